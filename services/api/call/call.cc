#include "services/api/call/call.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/base/status_macros.h"
#include "common/base/utf8.h"
#include "common/etcd/metadata.h"
#include "common/grpc/outcome.h"
#include "common/grpc/slow_clients.h"
#include "services/api/call/call_load.h"
#include "services/api/call/shard_steps.h"
#include "services/api/call/shard_waits.h"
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
         method == kTraceWrite || method == kChangeSettings || method == kReportBalancer;
}

absl::Status WrongMessageCountError() {
  return absl::InvalidArgumentError("synod: the request cannot be parsed");
}

}  // namespace

Call::Call(const LoopEnvironment& environment, Method method, const GrpcCallArgs& args,
           const Handler* handler)
    : AdmittedCall(environment, method, args),
      handler_(*handler),
      request_(handler->NewRequest()),
      deadline_(&environment.server, timeout()),
      reader_(this),
      writer_(this),
      response_memory_(&environment.server.response_budget, client()) {
  if (IsObserved(options(), method)) options().observer->OnCallStarted(method);
}

Call::~Call() {
  owned_.reset();  // The destructors may use the call.
  handler_.Wipe(*request_);
  if (unpin_timer_) loop().CancelTimer(*unpin_timer_);
  ReleaseResponseMemory();
}

bool Call::IsWrite() const {
  const etcd::MethodInfo& info = etcd::GetMethodInfo(method());
  return info.kind == etcd::MethodKind::kWrite ||
         info.retry_policy == etcd::RetryPolicy::kWithSession;
}

// --- The request ---------------------------------------------------------------------------------

void Call::OnMessage(absl::string_view bytes) {
  if (state_ != State::kAwaitingRequest) return Fail(WrongMessageCountError());
  state_ = State::kAwaitingHalfClose;
  request_bytes_ = bytes.size();
  if (const auto decoded = Decode(bytes, *request_); !decoded.ok()) return Fail(decoded.status());
  if (paused()) state_ = State::kAwaitingRequest;
}

absl::Status Call::TooManyFieldsError() const {
  return method() == Method::kTxn ? ToStatus(kv::Error::kTooManyOps)
                                  : AdmittedCall::TooManyFieldsError();
}

void Call::OnHalfClose() {
  ResetDeadline();
  if (state_ == State::kAwaitingRequest) return Fail(WrongMessageCountError());
  state_ = State::kRunning;
  // These errors are the same for all methods, so they are not translated.
  if (const absl::Status status = ParseMetadata(); !status.ok()) return SendResponse(status, {});
  handler_.Run(*this, *request_);
}

void Call::OnCancel() {
  if (state_ == State::kRunning) {  // A step is pending, and will end the call.
    if (on_abandon_) on_abandon_();
    return;
  }
  if (state_ == State::kSendingChunk) state_ = State::kRunning;
  reader_.Fail(ToStatus(kv::Error::kCancelled));
}

absl::Status Call::ParseMetadata() {
  if (IgnoresMetadata(method())) return absl::OkStatus();
  if (!IsUtf8(Metadata(etcd::kClientApiVersionKey))) {
    return ToStatus(etcd::Error::kInvalidClientApiVersion);
  }
  if (Metadata(etcd::kHasLeaderKey) == "true" && !backend().has_leader()) {
    return ToStatus(group::Failure::kNoLeader);
  }
  RETURN_IF_ERROR(reader_.ParseMetadata());
  return writer_.ParseMetadata();
}

// --- Steps ---------------------------------------------------------------------------------------

void Call::Write(kv::Request request, WriteCallback then) {
  if (ConcernsOtherShards(request))
    return WriteAcrossShards(*this, std::move(request), std::move(then));
  writer_.Submit(std::move(request), std::move(then));
}

void Call::Authorize(ReadOptions options, std::function<void()> then) {
  SYNOD_CHECK(options.kind == ReadKind::kPoint) << MethodName(method());
  Read(std::move(options), [this, then = std::move(then)](const kv::ReadView&) {
    has_authorized_ = true;
    // A slow check has been restarted on a thread pool.
    const bool is_on_loop = reader_.kind() == ReadKind::kPoint;
    reader_.Finish();  // Nothing that follows may restart this step.
    is_on_loop ? then() : PostToLoop(then);
  });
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

absl::Status Call::RecordFailure(group::Failure failure) const {
  if (failure == group::Failure::kOverloaded) RecordLimit(Limit::kWorkQueue);
  return deadline_.FailureToStatus(failure);
}

void Call::PinView(std::shared_ptr<const kv::ReadView> view) {
  if (unpin_timer_) return;
  pinned_view_ = view;
  // The timer does nothing but own the view until it fires.
  unpin_timer_ = loop().AddTimer(options().max_view_pin_time(), [view = std::move(view)] {});
}

// --- The response --------------------------------------------------------------------------------
//
// Sending a response is the last part of the read that produced it, so its errors go to
// ScheduledRead::Fail().

void Call::RespondWithinBudget(const google::protobuf::Message& response,
                               etcdserverpb::ResponseHeader* header, kv::Revision revision,
                               std::string encoded_fields) {
  if (header != nullptr) FillHeader(revision, header);
  const size_t bytes = encoded_fields.size() + response.ByteSizeLong();
  if (!ReserveResponseMemory(bytes)) return OnResponseDropped();

  if (header != nullptr && bytes >= kMinReplayableBytes) AnnounceOrigin(*header);
  CompleteWith(GrpcFrame(response, std::move(encoded_fields)), revision);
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
    reader_.Fail(cancelled() ? ToStatus(kv::Error::kCancelled)
                             : RecordFailure(group::Failure::kOverloaded));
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

void Call::RespondInPieces(std::unique_ptr<PiecewiseResponse> response,
                           std::shared_ptr<const kv::ReadView> view, kv::Revision revision) {
  const size_t total_bytes = response->remaining_bytes();
  auto piece = response->NextPiece(*view, /*is_original_view=*/true);
  const kv::Error error = piece.error_or(kv::Error::kNone);
  if (error == kv::Error::kUnreadable) return reader_.Fail(UnreadableError(response->lost_key()));
  if (error != kv::Error::kNone) return reader_.FailOrRestart(error);
  if (response->remaining_bytes() == 0) return CompleteWith(*std::move(piece), revision);
  // The remaining time depends on the client.
  if (IsObserved(options(), method())) RecordLatency(absl::OkStatus(), total_bytes);
  pieces_ = std::move(response);
  pieces_revision_ = revision;
  set_mid_message(true);
  PostToLoop([this, view = std::move(view)] { PinView(view); });
  SendChunk(*std::move(piece), /*then=*/nullptr);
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
  if (cancelled()) return reader_.Fail(ToStatus(kv::Error::kCancelled));
  const std::shared_ptr<const kv::ReadView> view = pinned_view();
  auto piece = pieces_->NextPiece(view ? *view : *backend().View(), view != nullptr);
  const kv::Error error = piece.error_or(kv::Error::kNone);
  if (error == kv::Error::kUnreadable) return reader_.Fail(UnreadableError(pieces_->lost_key()));
  if (error == kv::Error::kCompacted) RecordLimit(Limit::kSlowReader);
  if (error != kv::Error::kNone) return reader_.FailOrRestart(error);
  if (piece->empty()) return PostToLoop([this] { ScheduleNextPiece(); });
  if (pieces_->remaining_bytes() > 0) return SendChunk(*std::move(piece), /*then=*/nullptr);
  set_mid_message(false);
  CompleteWith(*std::move(piece), pieces_revision_);
}

void Call::SendChunk(std::string messages, std::function<void()> then) {
  SYNOD_CHECK((then == nullptr) == (pieces_ != nullptr)) << MethodName(method());
  after_chunk_ = std::move(then);
  RecordLoad(*this, {.calls = 0, .response_bytes = messages.size()}, request_.get());
  PostToLoop([this, messages = std::move(messages)]() mutable {
    if (cancelled()) return reader_.Fail(ToStatus(kv::Error::kCancelled));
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
  std::exchange(after_chunk_, nullptr)();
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

void Call::Fail(const absl::Status& status) {
  SYNOD_CHECK(!status.ok()) << MethodName(method());
  SendResponse(handler_.TranslateError(status), {});
}

void Call::SendResponse(const absl::Status& status, std::string message, HeaderList trailers) {
  trailers.AddStatic(etcd::kMemberKey, environment().name);
  if (IsObserved(options(), method()) && pieces_ == nullptr) RecordLatency(status, message.size());
  RecordLoad(*this, {.request_bytes = request_bytes_, .response_bytes = message.size()},
             has_begun() ? request_.get() : nullptr);
  if (is_audited()) WriteAuditRecord(status);
  if (options().tracer != nullptr) RecordSpans(status);

  // A call may fail after one of its writes has been applied. In that case, the error must not
  // claim that the call had no effect.
  const bool partly_executed = writer_.has_written() && !status.ok();
  Finish(partly_executed ? rpc::WithExecution(status, rpc::Execution::kUnknown) : status,
         std::move(trailers), std::move(message));
}

// --- Records of the call -------------------------------------------------------------------------

void Call::WriteAuditRecord(const absl::Status& status) {
  // A request that has not been read completely counts as an empty one without details.
  const auto empty = has_begun() ? nullptr : handler_.NewRequest();
  AuditDetails details(options().logger);
  handler_.Audit(empty ? *empty : *request_, details);
  if (!has_begun()) details.fields.clear();

  const bool has_started = has_authorized_ || writer_.has_proposed();
  AuditCall(*this, CallAuditOutcome(status, has_started), status, std::move(details));
}

RequestProgress Call::Progress() const {
  return {.received = deadline_.start_time(),
          .finished = backend().Now(),
          .write = writer_.progress(),
          .read_round = reader_.round(),
          .read_started = reader_.first_start_time()};
}

// The calls with which balancers keep themselves informed start no trace.
void Call::RecordSpans(const absl::Status& status) {
  const std::optional<tracing::SpanContext> span = options().tracer->sampler.Sample(
      request_headers(), /*may_start_trace=*/static_cast<int>(method()) < kObservedMethodCount);
  if (!span) return;
  environment().call_tracer->Record({.span = *span,
                                     .method = method(),
                                     .code = status.code(),
                                     .client_address = connection().host(),
                                     .progress = Progress(),
                                     .has_begun = has_begun()});
}

void Call::RecordLatency(const absl::Status& status, size_t response_bytes) {
  const absl::Duration latency = backend().Now() - deadline_.start_time();
  options().observer->OnCallFinished(method(), status, latency);
  // Before the handler runs, the latency includes the time that the client takes to send the
  // request.
  if (!has_begun() || !environment().slow_requests.IsSlow(method(), latency)) return;
  options().observer->OnSlowCall();
  environment().slow_requests.Record({.method = method(),
                                      .progress = Progress(),
                                      .status = status,
                                      .user = authorizer().admitted_principal().user,
                                      .key = handler_.LoggedKey(*request_),
                                      .request_bytes = request_->ByteSizeLong(),
                                      .response_bytes = response_bytes,
                                      .trace = FindTraceContext(request_headers())});
}

}  // namespace synod::api
