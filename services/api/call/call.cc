#include "services/api/call/call.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "common/base/utf8.h"
#include "common/etcd/metadata.h"
#include "common/grpc/outcome.h"
#include "common/grpc/slow_clients.h"
#include "services/api/call/call_audit.h"
#include "services/api/call/call_load.h"
#include "services/api/call/shard_waits.h"
#include "services/api/call/sharded_calls.h"
#include "services/api/wire/error_table.h"

namespace synod::api {
namespace {

constexpr absl::Duration kPieceRetryInterval = absl::Milliseconds(20);  // If the pool is full.

// Limit on a write's wait for the root shard if CallEnvironment::root_wait_budget is exhausted.
constexpr absl::Duration kMaxRootWaitOverBudget = absl::Milliseconds(500);

bool IsObserved(const ClientServerOptions& options, Method method) {
  return options.observer != nullptr && static_cast<int>(method) < kObservedMethodCount;
}

// Status and Defragment ignore `hasleader`. Synod's own methods are never deduplicated.
bool IgnoresMetadata(Method method) {
  using enum Method;
  return method == kStatus || method == kDefragment || method == kIdentify ||
         method == kOpenSession || method == kFinalizeUpgrade || method == kRecordBackup ||
         method == kTraceWrite;
}

absl::Status WrongMessageCountError() {
  return absl::InvalidArgumentError("synod: the request cannot be parsed");
}

}  // namespace

Call::Call(const LoopEnvironment& environment, Method method, const GrpcCallArgs& args)
    : AdmittedCall(environment, method, args),
      deadline_(&environment.server, timeout()),
      reader_(this, &deadline_, this),
      writer_(this, &deadline_, this),
      response_memory_(&environment.server.response_budget, client()) {
  if (IsObserved(options(), method)) options().observer->OnCallStarted(method);
}

Call::~Call() {
  if (unpin_timer_) loop().CancelTimer(*unpin_timer_);
  ReleaseResponseMemory();
}

void Call::OnMessage(absl::string_view bytes) {
  if (state_ != State::kAwaitingRequest) return Fail(WrongMessageCountError());
  state_ = State::kAwaitingHalfClose;
  request_bytes_ = bytes.size();
  if (const auto decoded = Decode(bytes, request_message()); !decoded.ok())
    return Fail(decoded.status());
  if (paused()) state_ = State::kAwaitingRequest;
}

void Call::OnHalfClose() {
  ResetDeadline();
  if (state_ == State::kAwaitingRequest) return Fail(WrongMessageCountError());
  state_ = State::kRunning;
  // An override of Fail() must not translate these errors, which are the same for all methods.
  if (const absl::Status status = ParseMetadata(); !status.ok()) return Call::Fail(status);
  Begin();
}

void Call::OnCancel() {
  if (state_ == State::kRunning) return OnAbandon();
  if (state_ == State::kSendingChunk) state_ = State::kRunning;
  Fail(ToStatus(kv::Error::kCancelled));
}

absl::Status Call::ParseMetadata() {
  if (IgnoresMetadata(method())) return absl::OkStatus();
  if (!IsUtf8(Metadata(etcd::kClientApiVersionKey))) {
    return ToStatus(errors::kInvalidClientApiVersion);
  }
  if (Metadata(etcd::kHasLeaderKey) == "true" && !backend().has_leader()) {
    return ToStatus(group::Failure::kNoLeader);
  }
  RETURN_IF_ERROR(reader_.ParseMetadata());
  return writer_.ParseMetadata();
}

void Call::ResetDeadline() {
  deadline_.Reset();
  reader_.Finish();
}

void Call::DetachFromClient() {
  deadline_.IgnoreClientDeadline();
  writer_.ActAsMember();  // Later writes come from this member, not from the client.
  ResetDeadline();
}

void Call::AwaitShardSync(std::function<void()> then) {
  if (!kv::IsSharded(backend().View()->shard_state())) return then();
  auto done = [this, then = std::move(then)](const absl::Status& status) {
    if (!status.ok()) return Fail(ShardWaitError(*this, status, ChangeState::kCommitted));
    then();
  };
  backend().sharding()->Sync(deadline_.value(), OnLoopOf(*this, std::move(done)));
}

bool Call::PrepareShardedWrite(const kv::Request& request, kv::CommandHeader& header,
                               std::function<void()> resume) {
  return sharded_calls().PrepareWrite(*this, request, header, std::move(resume));
}

// While the root is down, the waiting requests must not use up the memory and the upload turns of
// other writes. Those beyond their own budget stay throttled and wait only briefly.
MonotonicTime Call::BeginRootWait() {
  if (root_wait_memory_ == nullptr)
    root_wait_memory_ = std::make_unique<MemoryShare>(&environment().root_wait_budget, client());
  if (!root_wait_memory_->Resize(retained_bytes()))
    return std::min(deadline_.value(), backend().Now() + kMaxRootWaitOverBudget);
  ReleaseUploadTurn();
  return deadline_.value();
}

bool Call::ReserveResponseMemory(size_t bytes) {
  if (bytes < kMinChargedResponseBytes) return true;
  wanted_response_bytes_ = bytes;
  // A small read restarts as a large read, which waits for the client.
  if (reader_.is_small() && !environment().large_reads.HasCapacity(client())) return false;
  return response_memory_.Resize(bytes);
}

// A waiting read holds no memory, so two reads never wait for each other.
void Call::AwaitResponseMemory() {
  ReleaseResponseMemory();
  const auto try_reserve = [this] {
    if (!environment().large_reads.HasCapacity(client())) return false;
    // The response may have grown by the time the read runs again.
    const size_t bytes = wanted_response_bytes_;
    if (response_memory_.Resize(bytes + bytes / 8) || response_memory_.Resize(bytes)) return true;
    response_memory_.budget()->ReportShortage();  // Evicts the slow clients.
    return false;
  };
  const auto done = [this](bool is_reserved) {
    if (is_reserved) return reader_.RestartWithMemory();
    cancelled() ? Fail(ToStatus(kv::Error::kCancelled)) : FailWith(group::Failure::kOverloaded);
  };
  const MonotonicTime deadline =
      std::min(deadline_.client_deadline(), backend().Now() + options().max_read_duration);
  AwaitResource(*this, deadline, try_reserve, done, Limit::kUnreadResponses);
}

void Call::ReleaseResponseMemory() {
  if (response_memory_.charged_bytes() == 0) return;
  response_memory_.Resize(0);
  environment().large_reads.OnMemoryReleased(client());
}

void Call::OnResponseDropped() {
  if (reader_.kind() == ReadKind::kLarge) return PostToLoop([this] { AwaitResponseMemory(); });
  if (reader_.kind() != ReadKind::kNone) return reader_.FailOrRestart(kv::Error::kCancelled);
  RecordLimit(Limit::kResponseDropped);
  Fail(ToStatus(kv::Error::kResponseDropped));
}

void Call::FailWith(group::Failure failure) {
  if (failure == group::Failure::kOverloaded) RecordLimit(Limit::kWorkQueue);
  Fail(deadline_.FailureToStatus(failure));
}

void Call::PinView(std::shared_ptr<const kv::ReadView> view) {
  if (unpin_timer_) return;
  pinned_view_ = view;
  // The timer does nothing but own the view until it fires.
  unpin_timer_ = loop().AddTimer(options().max_view_pin_time(), [view = std::move(view)] {});
}

void Call::CompleteInPieces(std::unique_ptr<PiecewiseResponse> response,
                            std::shared_ptr<const kv::ReadView> view, kv::Revision revision) {
  const size_t total_bytes = response->remaining_bytes();
  auto [error, piece] = response->NextPiece(*view, /*is_original_view=*/true);
  if (error == kv::Error::kUnreadable) return Fail(UnreadableError(response->lost_key()));
  if (error != kv::Error::kNone) return reader_.FailOrRestart(error);
  if (response->remaining_bytes() == 0) return CompleteWith(std::move(piece), revision);
  // The remaining time depends on the client.
  if (IsObserved(options(), method())) RecordLatency(absl::OkStatus(), total_bytes);
  pieces_ = std::move(response);
  pieces_revision_ = revision;
  set_mid_message(true);
  PostToLoop([this, view = std::move(view)] { PinView(view); });
  SendChunk(std::move(piece));
}

// A response keeps its memory from piece to piece, so that it never waits for another response.
void Call::ScheduleNextPiece() {
  if (const size_t bytes = pieces_->memory_bytes(); bytes < response_memory_.charged_bytes()) {
    response_memory_.Resize(bytes);
    environment().large_reads.OnMemoryReleased(client());
  }
  if (environment().range_read_pool.Post(client(), [this] { SendNextPiece(); })) return;
  loop().AddTimer(kPieceRetryInterval, [this] { ScheduleNextPiece(); });
}

void Call::SendNextPiece() {
  if (cancelled()) return Fail(ToStatus(kv::Error::kCancelled));
  const std::shared_ptr<const kv::ReadView> view = pinned_view();
  auto [error, piece] = pieces_->NextPiece(view ? *view : *backend().View(), view != nullptr);
  if (error == kv::Error::kUnreadable) return Fail(UnreadableError(pieces_->lost_key()));
  if (error == kv::Error::kCompacted) RecordLimit(Limit::kSlowReader);
  if (error != kv::Error::kNone) return reader_.FailOrRestart(error);
  if (piece.empty()) return PostToLoop([this] { ScheduleNextPiece(); });
  if (pieces_->remaining_bytes() > 0) return SendChunk(std::move(piece));
  set_mid_message(false);
  CompleteWith(std::move(piece), pieces_revision_);
}

void Call::SendChunk(std::string messages) {
  RecordLoad(*this, {.calls = 0, .response_bytes = messages.size()}, &request_message());
  PostToLoop([this, messages = std::move(messages)]() mutable {
    if (cancelled()) return Fail(ToStatus(kv::Error::kCancelled));
    const bool reads_ahead =
        pieces_ != nullptr && unsent_size() + messages.size() <= kMaxOverlapBytes;
    if (!reads_ahead) state_ = State::kSendingChunk;
    Send(std::move(messages));
    if (reads_ahead) ScheduleNextPiece();
  });
}

void Call::OnAllSent() {
  if (state_ != State::kSendingChunk) return;
  state_ = State::kRunning;
  if (pieces_ != nullptr) return ScheduleNextPiece();
  ReleaseResponseMemory();
  ResetDeadline();
  OnChunkSent();
}

void Call::CompleteWith(std::string message, kv::Revision revision) {
  HeaderList trailers;
  trailers.AddStatic(etcd::kRevisionKey, absl::AlphaNum(revision).Piece(), /*never_index=*/true);
  if (is_sharded() && revision > caller_clock().newest.revision) AddRevisionTag(revision, trailers);
  SendResponse(absl::OkStatus(), std::move(message), std::move(trailers));
}

// Only the calls of a balancer have a clock. The revision of a response can come from the request,
// as in a replay, so only one that this member has reached is signed.
void Call::AddRevisionTag(kv::Revision revision, HeaderList& trailers) const {
  if (!HasMetadata(etcd::kClockKey)) return;
  const std::shared_ptr<const kv::ReadView> view = backend().View();
  if (revision > view->revision()) return;
  const uint64_t tag = etcd::SignRevision(view->shard_state()->clock_key(), revision);
  trailers.AddStatic(etcd::kRevisionTagKey, absl::AlphaNum(tag).Piece(), /*never_index=*/true);
}

void Call::SendResponse(const absl::Status& status, std::string message, HeaderList trailers) {
  trailers.AddStatic(etcd::kMemberKey, environment().name);
  if (IsObserved(options(), method()) && pieces_ == nullptr) RecordLatency(status, message.size());
  const google::protobuf::Message* const request = has_begun() ? &request_message() : nullptr;
  RecordLoad(*this, {.request_bytes = request_bytes_, .response_bytes = message.size()}, request);
  if (IsAudited(method())) {
    const bool started = reader_.has_authorized() || writer_.has_proposed();
    AuditCall(*this, CallAuditOutcome(status, started), status, request);
  }
  // A call may fail after one of its writes has been applied. In that case, the error must not
  // claim that the call had no effect.
  const bool partly_executed = writer_.has_written() && !status.ok();
  Finish(partly_executed ? rpc::WithExecution(status, rpc::Execution::kUnknown) : status,
         std::move(trailers), std::move(message));
}

RequestProgress Call::Progress() {
  return {.received = deadline_.start_time(),
          .finished = backend().Now(),
          .write = writer_.progress(),
          .read_round = reader_.round(),
          .read_started = reader_.first_start_time()};
}

void Call::RecordLatency(const absl::Status& status, size_t response_bytes) {
  const absl::Duration latency = backend().Now() - deadline_.start_time();
  options().observer->OnCallFinished(method(), status, latency);
  // Before Begin(), the latency includes the time that the client takes to send the request.
  if (!has_begun() || !environment().slow_requests.IsSlow(method(), latency)) return;
  options().observer->OnSlowCall();
  environment().slow_requests.Record({.method = method(),
                                      .progress = Progress(),
                                      .status = status,
                                      .user = authorizer().admitted_principal().user,
                                      .key = LoggedKey(),
                                      .request_bytes = request_message().ByteSizeLong(),
                                      .response_bytes = response_bytes,
                                      .trace = FindTraceContext(request_headers())});
}

}  // namespace synod::api
