#include "services/api/core/call/call.h"

#include <algorithm>
#include <utility>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/base/utf8.h"
#include "common/etcd/metadata.h"
#include "common/etcd/outcome.h"
#include "common/grpc/slow_clients.h"
#include "services/api/core/error_table.h"
#include "services/kv/dedup/request_id.h"

namespace synod::api {
namespace {

// A tenth of the client's timeout, up to kMaxDeadlineMargin, is reserved for delivering the
// response.
constexpr int kDeadlineMarginDivisor = 10;
constexpr absl::Duration kMaxDeadlineMargin = absl::Milliseconds(250);

// Minimum client timeout for which a timed-out call is attributed to this node. Shorter timeouts
// are attributed to the client, which could otherwise make a healthy node appear slow.
constexpr absl::Duration kMinAttributableTimeout = absl::Milliseconds(800);

// Reads are time-limited because each one occupies a pool thread and keeps the database files of
// its view open, even after a snapshot has replaced them. Full scans have a dedicated thread and
// are limited only by the client's deadline.
constexpr absl::Duration kMaxReadDuration = absl::Seconds(60);
constexpr size_t kMaxSmallResponseBytes = 4 << 20;
constexpr size_t kMaxLargeResponseBytes = 128 << 20;

// Large enough for two UUIDs. Kept small because replicas store the IDs of recent writes.
constexpr size_t kMaxRequestIdBytes = 80;

// Returns the client's timeout minus the margin for delivering the response.
absl::Duration TimeoutWithMargin(absl::Duration timeout) {
  return timeout - std::min(timeout / kDeadlineMarginDivisor, kMaxDeadlineMargin);
}

}  // namespace

Call::Call(const LoopEnvironment& environment, Method method, const GrpcCallArgs& args)
    : AdmittedCall(environment, method, args),
      environment_(environment.server),
      read_gate_(environment.read_gate),
      method_(method),
      start_time_(environment_.backend->Now()) {
  client_deadline_ = start_time_ + TimeoutWithMargin(timeout());
  if (options().observer != nullptr) options().observer->OnCallStarted(method_);
}

Call::~Call() {
  ReleaseResponseMemory();
}

void Call::OnMessage(absl::string_view bytes) {
  if (std::exchange(request_received_, true)) {
    return Fail(absl::InvalidArgumentError("synod: the request cannot be parsed"));
  }
  if (const auto decoded = Decode(bytes, request_message()); !decoded.ok()) Fail(decoded.status());
}

void Call::OnHalfClose() {
  ResetDeadline();
  if (!request_received_)
    return Fail(absl::InvalidArgumentError("synod: the request cannot be parsed"));
  begin_called_ = true;
  Begin();
}

void Call::ResetDeadline() {
  start_time_ = backend().Now();
  deadline_ = std::min(client_deadline_, start_time_ + options().request_timeout);
  read_kind_ = ReadKind::kNone;
}

void Call::DetachFromClient() {
  client_deadline_ = absl::InfiniteDuration();
  header_.member = environment_.self;
  ResetDeadline();
}

void Call::OnCancel() {
  const bool is_working = begin_called_ && !std::exchange(sending_chunk_, false);
  is_working ? OnAbandon() : Fail(ToStatus(kv::Error::kCancelled));
}

absl::Status Call::ParseMetadata() {
  if (!IsUtf8(Metadata(etcd::kClientApiVersionKey))) {
    return ToStatus(errors::kInvalidClientApiVersion);
  }
  if (Metadata(etcd::kHasLeaderKey) == "true" && !backend().Status().leader) {
    return ToStatus(group::Failure::kNoLeader);
  }
  const absl::string_view min_revision = Metadata(etcd::kMinRevisionKey);
  if (!min_revision.empty() && !absl::SimpleAtoi(min_revision, &min_revision_)) {
    return absl::InvalidArgumentError(absl::StrCat("synod: invalid synod-min-revision '",
                                                   min_revision, "'; must be a decimal revision"));
  }
  const absl::string_view request_id = Metadata(etcd::kRequestIdKey);
  if (request_id.size() > kMaxRequestIdBytes) {
    return absl::InvalidArgumentError(absl::StrCat("synod: synod-request-id is too long (",
                                                   request_id.size(), " bytes, limit ",
                                                   kMaxRequestIdBytes, ")"));
  }
  if (request_id.data() != nullptr && !kv::ParseRequestId(request_id).has_value()) {
    return absl::InvalidArgumentError(absl::StrCat(
        "synod: invalid synod-request-id '", request_id,
        "'; must be REVISION/TEXT, where REVISION is a store revision observed before the first "
        "attempt and TEXT is unique to this write"));
  }
  header_.request_id = std::string(request_id);
  return absl::OkStatus();
}

void Call::BeginRead(bool linearizable, ReadKind kind) {
  read_kind_ = kind;
  if (!linearizable && (min_revision_ == 0 || backend().View()->revision() >= min_revision_)) {
    return kind == ReadKind::kPoint ? ReadLatest() : PostRead();
  }
  caught_up_ = true;
  read_gate_.Await(client(), Deadline(), [this](group::Failure failure) {
    if (failure != group::Failure::kNone) return Fail(FailureToStatus(failure));
    read_kind_ == ReadKind::kPoint ? ReadLatest() : PostRead();
  });
}

// The pools bound the number of concurrent reads across all clients.
void Call::PostRead() {
  const auto read = [this] { ReadLatest(); };
  const bool posted = read_kind_ == ReadKind::kLarge ? environment_.large_reads.Post(client(), read)
                      : read_kind_ == ReadKind::kFullScan
                          ? environment_.full_scan_pool.Post(client(), read)
                          : environment_.range_read_pool.Post(client(), read);
  if (!posted) Fail(FailureToStatus(group::Failure::kOverloaded));
}

bool Call::ReserveResponseMemory(size_t bytes) {
  if (bytes < kMinChargedResponseBytes) return true;
  if (is_small_read() && !environment_.large_reads.HasCapacity(client())) return false;
  if (read_kind_ != ReadKind::kLarge) return response_memory_.Resize(bytes);
  return response_memory_.Await(bytes, [this] { return IsAbandoned(); });
}

void Call::ReleaseResponseMemory() {
  if (response_memory_.charged_bytes() == 0) return;
  response_memory_.Resize(0);
  environment_.large_reads.OnMemoryReleased(client());
}

void Call::SendChunk(std::string messages) {
  PostToLoop([this, messages = std::move(messages)]() mutable {
    if (cancelled()) return Fail(ToStatus(kv::Error::kCancelled));
    sending_chunk_ = true;
    Send(std::move(messages));
  });
}

void Call::OnAllSent() {
  if (!std::exchange(sending_chunk_, false)) return;
  ReleaseResponseMemory();
  ResetDeadline();
  OnChunkSent();
}

void Call::OnChunkSent() {
  SYNOD_CHECK(false) << MethodName(method_);
}

void Call::OnResponseDropped() {
  if (read_kind_ == ReadKind::kNone) return Fail(ToStatus(kv::Error::kResponseDropped));
  FailRead(kv::Error::kCancelled);
}

void Call::ReadLatest() {
  if (IsAbandoned()) {
    // A large read that expires in the queue indicates overload, not an unhealthy node.
    if (read_kind_ == ReadKind::kLarge) return Fail(FailureToStatus(group::Failure::kOverloaded));
    return FailRead(kv::Error::kCancelled);
  }
  read_start_time_ = backend().Now();
  const std::shared_ptr<const kv::ReadView> view = backend().View();
  if (view->revision() < min_revision_) {
    const absl::Status revision_error = absl::UnavailableError(
        absl::StrCat("synod: synod-min-revision ", min_revision_,
                     " is ahead of this member's revision ", view->revision()));
    return Fail(
        etcd::WithOutcome(revision_error, etcd::Reason::kRejected, etcd::Execution::kNotExecuted));
  }
  if (AuthorizeRead(*view)) Read(*view);
}

bool Call::AuthorizeRead(const kv::ReadView& view) {
  if (!view.auth().enabled()) return true;
  const absl::Status rejection =
      authorizer().Authorize(RequiredAccess(), view, [this] { return IsReadCancelled(); });
  if (rejection.ok()) return true;
  if (absl::IsCancelled(rejection)) {
    FailRead(kv::Error::kCancelled);
  } else if (caught_up_) {
    Fail(rejection);
  } else {
    PostToLoop([this, denial = rejection] { ReauthorizeAfterRead(denial); });
  }
  return false;
}

void Call::ReauthorizeAfterRead(const absl::Status& denial) {
  caught_up_ = true;
  read_gate_.Await(client(), Deadline(), [this, denial](group::Failure failure) {
    if (IsQuorumUnavailable(failure)) return Fail(denial);
    if (failure != group::Failure::kNone) return Fail(FailureToStatus(failure));
    read_kind_ == ReadKind::kPoint ? ReadLatest() : PostRead();
  });
}

void Call::SchedulePasswordHash(const ClientId& client_id, std::function<void()> work) {
  // Skip abandoned calls so that they do not delay other calls.
  const bool posted = environment_.password_pool.Post(client_id, [this, work = std::move(work)] {
    if (cancelled()) return Fail(ToStatus(kv::Error::kCancelled));
    if (backend().Now() >= deadline_) return Fail(FailureToStatus(group::Failure::kTimeout));
    work();
  });
  if (!posted) Fail(FailureToStatus(group::Failure::kOverloaded));
}

size_t Call::max_response_bytes() const {
  return is_small_read() ? kMaxSmallResponseBytes : kMaxLargeResponseBytes;
}

bool Call::IsReadCancelled() const {
  return IsAbandoned() || (is_small_read() && environment_.backend->Now() - read_start_time_ >
                                                  options().max_small_read_duration);
}

bool Call::IsAbandoned() const {
  const bool full_scan = read_kind_ == ReadKind::kFullScan;
  const absl::Duration read_deadline =
      full_scan ? client_deadline_ : std::min(client_deadline_, start_time_ + kMaxReadDuration);
  return cancelled() || environment_.backend->Now() >= read_deadline;
}

void Call::FailRead(kv::Error error) {
  const bool needs_large_read =
      error == kv::Error::kResponseTooLarge || error == kv::Error::kCancelled;
  if (is_small_read() && needs_large_read && !IsAbandoned()) {
    read_kind_ = ReadKind::kLarge;
    return PostRead();
  }
  if (error == kv::Error::kResponseTooLarge) return Fail(ResponseTooLarge(kMaxLargeResponseBytes));
  const bool timed_out = error == kv::Error::kCancelled && !cancelled();
  Fail(timed_out ? FailureToStatus(group::Failure::kTimeout) : ToStatus(error));
}

void Call::Read(const kv::ReadView&) {
  SYNOD_CHECK(false) << MethodName(method_);
}

void Call::Complete(kv::Revision revision) {
  HeaderList trailers;
  trailers.Add(etcd::kRevisionKey, absl::StrCat(revision), /*never_index=*/true);
  SendResponse(absl::OkStatus(), TakeResponse(), std::move(trailers));
}

void Call::SendResponse(const absl::Status& status, std::string message, HeaderList trailers) {
  trailers.Add(etcd::kMemberKey, environment_.name);
  if (options().observer != nullptr) {
    options().observer->OnCallFinished(method_, status, backend().Now() - start_time_);
  }
  // The failure of a later step does not undo the writes of earlier steps.
  const bool partly_executed = has_written_ && !status.ok();
  Finish(partly_executed ? etcd::WithExecution(status, etcd::Execution::kUnknown) : status,
         std::move(trailers), std::move(message));
}

absl::Status Call::FailureToStatus(group::Failure failure) const {
  const bool isolated =
      failure == group::Failure::kTimeout && environment_.backend->Status().quorum_contact_age >
                                                 environment_.options.quorum_contact_timeout;
  if (isolated) {
    return etcd::WithOutcome(ToStatus(errors::kTimeoutDueToConnectionLost), etcd::Reason::kIsolated,
                             etcd::Execution::kUnknown);
  }
  const bool timed_out =
      failure == group::Failure::kTimeout || failure == group::Failure::kTimeoutNotApplied;
  if (timed_out && client_deadline_ - start_time_ < kMinAttributableTimeout) {
    return etcd::WithOutcome(ToStatus(failure), etcd::Reason::kDeadline, etcd::Execution::kUnknown);
  }
  return ToStatus(failure);
}

}  // namespace synod::api
