#include "services/api/call/call.h"

#include <memory>
#include <utility>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/base/utf8.h"
#include "common/etcd/metadata.h"
#include "common/etcd/outcome.h"
#include "common/grpc/slow_clients.h"
#include "services/api/call/call_audit.h"
#include "services/api/core/error_table.h"

namespace synod::api {
namespace {

bool IsObserved(const ClientServerOptions& options, Method method) {
  return options.observer != nullptr && static_cast<int>(method) < kObservedMethodCount;
}

}  // namespace

Call::Call(const LoopEnvironment& environment, Method method, const GrpcCallArgs& args)
    : AdmittedCall(environment, method, args),
      deadline_(&environment.server, timeout()),
      read_(this, &deadline_),
      write_submitter_(this, &deadline_, this),
      response_memory_(&environment.server.response_budget, client()) {
  if (IsObserved(options(), method)) options().observer->OnCallStarted(method);
}

Call::~Call() {
  ReleaseResponseMemory();
}

// --- Requests -----------------------------------------------------------------------------------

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

void Call::OnCancel() {
  const bool is_in_progress = begin_called_ && !std::exchange(sending_chunk_, false);
  is_in_progress ? OnAbandon() : Fail(ToStatus(kv::Error::kCancelled));
}

absl::Status Call::ParseMetadata() {
  if (!IsUtf8(Metadata(etcd::kClientApiVersionKey))) {
    return ToStatus(errors::kInvalidClientApiVersion);
  }
  if (Metadata(etcd::kHasLeaderKey) == "true" && !backend().has_leader()) {
    return ToStatus(group::Failure::kNoLeader);
  }
  const absl::string_view min_revision = Metadata(etcd::kMinRevisionKey);
  if (!min_revision.empty() && !absl::SimpleAtoi(min_revision, &min_revision_)) {
    return absl::InvalidArgumentError(absl::StrCat("synod: invalid synod-min-revision '",
                                                   min_revision, "'; must be a decimal integer"));
  }
  if (const absl::string_view text = Metadata(etcd::kSessionKey); text.data() != nullptr) {
    const std::optional<kv::SessionWrite> session = etcd::ParseSessionWrite(text);
    if (!session) return absl::InvalidArgumentError("synod: malformed synod-session metadata");
    ExchangeSession(session);
  }
  return write_submitter_.SetRequestId(Metadata(etcd::kRequestIdKey));
}

void Call::ResetDeadline() {
  deadline_.Reset();
  read_.set_kind(ReadKind::kNone);
}

void Call::DetachFromClient() {
  deadline_.IgnoreClientDeadline();
  write_submitter_.ActAsMember();  // Later writes come from this member, not from the client.
  ResetDeadline();
}

// --- Authorization and reads --------------------------------------------------------------------

void Call::BeginAuthorization(bool linearizable) {
  authorize_only_ = true;
  AwaitView(linearizable, ReadKind::kPoint);
}

void Call::BeginRead(bool linearizable, ReadKind kind) {
  authorize_only_ = false;
  AwaitView(linearizable, kind);
}

void Call::AwaitView(bool linearizable, ReadKind kind) {
  read_.set_kind(kind);
  if (!linearizable && (min_revision_ == 0 || backend().View()->revision() >= min_revision_)) {
    return DispatchRead();
  }
  awaited_linearizable_read_ = true;
  read_gate().Await(client(), Deadline(), [this](group::Failure failure) {
    read_round_ = read_gate().completing_round();
    if (failure != group::Failure::kNone) return Fail(FailureToStatus(failure));
    DispatchRead();
  });
}

void Call::DispatchRead() {
  if (read_.kind() == ReadKind::kPoint) return RunWithLatestView();  // See scheduled_read.h.
  if (!read_.Post([this] { RunWithLatestView(); }))
    Fail(FailureToStatus(group::Failure::kOverloaded));
}

void Call::RunWithLatestView() {
  if (read_.IsAbandoned()) {
    // If a large read times out in the queue, the node is busy rather than unhealthy, so report
    // overload instead of a timeout.
    if (read_.kind() == ReadKind::kLarge) return Fail(FailureToStatus(group::Failure::kOverloaded));
    return FailRead(kv::Error::kCancelled);
  }
  read_.OnStarted();
  const std::shared_ptr<const kv::ReadView> view = backend().View();
  if (view->revision() < min_revision_) {
    const absl::Status revision_error = absl::UnavailableError(
        absl::StrCat("synod: synod-min-revision ", min_revision_,
                     " is ahead of this member's revision ", view->revision()));
    return Fail(
        etcd::WithOutcome(revision_error, etcd::Reason::kRejected, etcd::Execution::kNotExecuted));
  }
  if (!CheckAccess(*view)) return;
  if (!authorize_only_) return Read(*view);
  authorized_ = true;
  OnAuthorized();
}

bool Call::CheckAccess(const kv::ReadView& view) {
  if (!view.auth().enabled()) return true;
  const absl::Status rejection =
      authorizer().Authorize(RequiredAccess(), view, [this] { return IsReadCancelled(); });
  if (rejection.ok()) return true;
  if (absl::IsCancelled(rejection)) {
    FailRead(kv::Error::kCancelled);
  } else if (awaited_linearizable_read_) {
    Fail(rejection);
  } else {
    PostToLoop([this, denial = rejection] { ReauthorizeAfterLinearizableRead(denial); });
  }
  return false;
}

void Call::ReauthorizeAfterLinearizableRead(const absl::Status& denial) {
  awaited_linearizable_read_ = true;
  read_gate().Await(client(), Deadline(), [this, denial](group::Failure failure) {
    if (IsQuorumUnavailable(failure)) return Fail(denial);
    if (failure != group::Failure::kNone) return Fail(FailureToStatus(failure));
    DispatchRead();
  });
}

void Call::FailRead(kv::Error error) {
  if (Logger* const logger = environment().options.logger; logger && error == kv::Error::kCorrupt) {
    logger->Error("a read found corrupt or unreadable data; rebuild this member's state");
  }
  if (!read_.ShouldRestartAsLarge(error)) return Fail(read_.ErrorToStatus(error));
  read_.set_kind(ReadKind::kLarge);
  DispatchRead();
}

// --- Responses ----------------------------------------------------------------------------------

bool Call::ReserveResponseMemory(size_t bytes) {
  if (bytes < kMinChargedResponseBytes) return true;
  if (read_.is_small() && !environment().large_reads.HasCapacity(client())) return false;
  if (read_.kind() != ReadKind::kLarge) return response_memory_.Resize(bytes);
  return response_memory_.Await(bytes, [this] { return read_.IsAbandoned(); });
}

void Call::ReleaseResponseMemory() {
  if (response_memory_.charged_bytes() == 0) return;
  response_memory_.Resize(0);
  environment().large_reads.OnMemoryReleased(client());
}

void Call::OnResponseDropped() {
  if (read_.kind() == ReadKind::kNone) return Fail(ToStatus(kv::Error::kResponseDropped));
  FailRead(kv::Error::kCancelled);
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

void Call::Complete(kv::Revision revision) {
  HeaderList trailers;
  trailers.Add(etcd::kRevisionKey, absl::StrCat(revision), /*never_index=*/true);
  SendResponse(absl::OkStatus(), TakeResponse(), std::move(trailers));
}

void Call::SendResponse(const absl::Status& status, std::string message, HeaderList trailers) {
  trailers.Add(etcd::kMemberKey, environment().name);
  if (IsObserved(options(), method())) RecordLatency(status, message.size());
  if (IsAudited(method())) {
    const bool started = authorized_ || write_submitter_.has_proposed();
    AuditCall(*this, CallAuditOutcome(status, started), status,
              begin_called_ ? &request_message() : nullptr);
  }
  // A call may fail after one of its writes has been applied. In that case, the error must not
  // claim that the call had no effect.
  const bool partly_executed = write_submitter_.has_written() && !status.ok();
  Finish(partly_executed ? etcd::WithExecution(status, etcd::Execution::kUnknown) : status,
         std::move(trailers), std::move(message));
}

// --- Tracing ------------------------------------------------------------------------------------

RequestProgress Call::Progress() {
  return {.received = deadline_.start_time(),
          .finished = backend().Now(),
          .write = write_submitter_.progress(),
          .read_round = read_round_,
          .read_started = read_.first_start_time()};
}

void Call::RecordLatency(const absl::Status& status, size_t response_bytes) {
  const absl::Duration latency = backend().Now() - deadline_.start_time();
  options().observer->OnCallFinished(method(), status, latency);
  // Before Begin(), the latency includes the time that the client takes to send the request.
  if (!begin_called_ || !environment().slow_requests.IsSlow(method(), latency)) return;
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

// --- Hooks that a subclass must override if it starts the corresponding step --------------------

void Call::OnAuthorized() {
  SYNOD_CHECK(false) << MethodName(method());
}

void Call::Read(const kv::ReadView&) {
  SYNOD_CHECK(false) << MethodName(method());
}

void Call::OnApplied(kv::Result) {
  SYNOD_CHECK(false) << MethodName(method());
}

void Call::OnChunkSent() {
  SYNOD_CHECK(false) << MethodName(method());
}

}  // namespace synod::api
