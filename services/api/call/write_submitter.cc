#include "services/api/call/write_submitter.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <utility>

#include "absl/hash/hash.h"
#include "absl/status/statusor.h"
#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/base/status_macros.h"
#include "common/etcd/metadata.h"
#include "services/api/call/call.h"
#include "services/api/call/shard_waits.h"
#include "services/api/call/sharded_calls.h"
#include "services/api/wire/error_table.h"
#include "services/store/kv/auth/access.h"
#include "services/store/kv/check_values.h"
#include "services/store/kv/command/validate.h"
#include "services/store/kv/dedup/request_id.h"
#include "services/store/kv/lease_reads.h"
#include "services/store/kv/metadata_reads.h"
#include "services/store/kv/probe_write.h"

namespace synod::api {
namespace {

// The limit leaves room for two UUIDs. It is kept small because replicas store the IDs of recent
// writes.
constexpr size_t kMaxRequestIdBytes = 80;

// A slower preparation moves to the threads for large reads, so that it delays no small ones.
constexpr absl::Duration kMaxSmallPreparationTime = absl::Milliseconds(100);

// A larger lease, of about 3,000 keys, is revoked by an unbounded write.
constexpr size_t kMaxCountedLeaseBytes = 512 << 10;
constexpr absl::Duration kMaxLeaseCountTime = absl::Milliseconds(20);
constexpr int64_t kRevokedKeysPerOperation = 8;

template <class RequestOrOperation>
bool HasRangeDelete(const RequestOrOperation& request) {
  if (const auto* deletion = std::get_if<kv::DeleteRangeRequest>(&request))
    return !deletion->range_end.empty();
  const auto* txn = std::get_if<kv::TxnRequest>(&request);
  return txn != nullptr && (std::ranges::any_of(txn->success, HasRangeDelete<kv::Operation>) ||
                            std::ranges::any_of(txn->failure, HasRangeDelete<kv::Operation>));
}

bool IsKeyResponse(const kv::Response& response) {
  return std::holds_alternative<kv::PutResponse>(response) ||
         std::holds_alternative<kv::DeleteRangeResponse>(response) ||
         std::holds_alternative<kv::TxnResponse>(response);
}

}  // namespace

absl::Status WriteSubmitter::ParseMetadata() {
  const absl::string_view session = call_.Metadata(etcd::kSessionKey);
  const bool has_session = session.data() != nullptr;
  if (has_session) {
    header_.session = etcd::ParseSessionWrite(session);
    if (!header_.session)
      return absl::InvalidArgumentError("synod: malformed synod-session metadata");
  }
  const absl::string_view request_id = call_.Metadata(etcd::kRequestIdKey);
  if (request_id.size() > kMaxRequestIdBytes) {
    return absl::InvalidArgumentError(absl::StrCat("synod: synod-request-id is too long (",
                                                   request_id.size(), " bytes, limit ",
                                                   kMaxRequestIdBytes, ")"));
  }
  const bool has_request_id = request_id.data() != nullptr;
  if (has_request_id && !kv::ParseRequestId(request_id).has_value()) {
    return absl::InvalidArgumentError(absl::StrCat(
        "synod: invalid synod-request-id '", request_id,
        "'; must be REVISION/TEXT, where REVISION is a store revision observed before the first "
        "attempt and TEXT is unique to this write"));
  }
  header_.request_id = std::string(request_id);
  return absl::OkStatus();
}

void WriteSubmitter::ActAsMember() {
  header_.member = call_.environment().self;
}

bool WriteSubmitter::IsCancelled() const {
  return call_.cancelled() && !header_.member;
}

void WriteSubmitter::Submit(kv::Request request, WriteCallback then) {
  SYNOD_CHECK(then_ == nullptr) << MethodName(call_.method()) << " already has a pending write";
  request_.emplace(std::move(request));
  then_ = std::move(then);
  RunFrom(has_proposed_ || has_written_ ? Stage::kCheckKeySize : Stage::kAdmit);
}

// An ordinary put passes all stages in one call, without waiting.
void WriteSubmitter::RunFrom(Stage first) {
  const auto enter = [this, first](Stage stage) {
    stage_ = stage;
    return stage >= first;
  };
  if (enter(Stage::kAdmit) && !Admit()) return;
  if (enter(Stage::kCheckKeySize) && !CheckKeySize()) return;
  // The next two stages attach sharding and repair. They precede the scheduler, so that waiting for
  // another shard or for a good copy does not delay other writes.
  if (enter(Stage::kConsultShards) && call_.is_sharded() && !ConsultShards()) return;
  if (enter(Stage::kCheckForDamage) && !CheckForDamage()) return;
  if (enter(Stage::kEstimateCost) && !EstimateCost()) return;
  if (enter(Stage::kAwaitTurn) && !AwaitTurn()) return;
  if (enter(Stage::kPropose)) Propose();
}

void WriteSubmitter::Resume() {
  SYNOD_CHECK(stage_ < Stage::kPropose) << "the write has already been proposed";
  RunFrom(static_cast<Stage>(static_cast<int>(stage_) + 1));
}

bool WriteSubmitter::Admit() {
  if (Precheck().ok()) return true;
  // The local state may be stale: an alarm may have been cleared, or the user may have been granted
  // permission. Check again after a linearizable read. Unlike a proposal, the read adds nothing to
  // the log.
  call_.read_gate().Await(call_.client(), call_.deadline().value(), [this](group::Failure failure) {
    if (failure != group::Failure::kNone) return FailWith(failure);
    const absl::Status rejection = Precheck();
    if (rejection.ok()) return Resume();
    if (header_.is_deduplicated() &&
        call_.backend().CheckAdmission(*request_, header_) == kv::Error::kNoSpace) {
      return RejectUnlessApplied(kv::Error::kNoSpace);
    }
    Fail(rejection);
  });
  return false;
}

void WriteSubmitter::RejectUnlessApplied(kv::Error rejection) {
  const std::shared_ptr<const kv::ReadView> view = call_.backend().View();
  absl::StatusOr<kv::Principal> principal = call_.authorizer().Identify(view->auth());
  if (!principal.ok()) return Fail(principal.status());
  header_.principal = *std::move(principal);
  auto found = kv::FindRetryResult(*view, {*std::move(request_), header_});
  if (!found) return Fail(ToStatus(found.error()));
  std::optional<kv::Result>& result = *found;
  const kv::Error error = result ? result->error : rejection;
  if (error == kv::Error::kAllowanceExceeded) return FailWithTooManyComparedKeys();
  if (result && HasTakenEffect(error))
    range_deletes_.Record(call_, AuditedWrite::Executed(*result));
  if (error != kv::Error::kNone)
    return Fail(result ? WriteError(*result, header_.session.has_value()) : ToStatus(error));
  Acknowledge(*std::move(result));
}

absl::Status WriteSubmitter::Precheck() {
  const kv::Request& request = *request_;
  kv::Error error = call_.backend().CheckAdmission(request, header_);
  if (error != kv::Error::kUserEmpty) return ToStatus(error);  // kUserEmpty: a user is required.
  const std::shared_ptr<const kv::ReadView> view = call_.backend().View();
  ASSIGN_OR_RETURN(header_.principal, call_.authorizer().Identify(view->auth()));
  error = call_.backend().CheckAdmission(request, header_);
  if (error != kv::Error::kNone || !view->auth().enabled()) return ToStatus(error);
  // Check permissions now, so that a write that would be denied does not take up space in the log.
  // This check skips the keys attached to leases, because they would have to be read from the
  // store. The state machine performs the full check.
  kv::RequiredAccess access = kv::RequiredAccessFor(request);
  access.leases.clear();
  error = view->Authorize(header_.principal, access, [] { return false; });
  if (error != kv::Error::kNone) header_.principal = {};  // The next check identifies it again.
  return ToStatus(error);
}

bool WriteSubmitter::CheckKeySize() {
  const size_t key_bytes = kv::MaxPutKeyBytes(*request_);
  if (key_bytes <= kv::kMaxKeyBytes) return true;
  call_.RecordLimit(Limit::kKeySize);
  Fail(absl::InvalidArgumentError(absl::StrCat("synod: key is too long (", key_bytes,
                                               " bytes, limit ", kv::kMaxKeyBytes,
                                               "); move the excess data into the value")));
  return false;
}

bool WriteSubmitter::ConsultShards() {
  return call_.sharded_calls().PrepareWrite(
      call_, *request_, header_,
      [this](const absl::Status& status) { status.ok() ? Resume() : Fail(status); });
}

// Fails a write that needs unreadable data, because its command would stop the applier.
bool WriteSubmitter::CheckForDamage() {
  header_.value_checks.reset();
  if (call_.backend().may_be_damaged())
    return Prepare(&WriteSubmitter::ProbeAndCheckValues, ReadKind::kRange);
  const auto* txn = std::get_if<kv::TxnRequest>(&*request_);
  if (txn == nullptr) return true;
  const kv::ValueDependencies values = kv::FindValueDependencies(*txn);
  if (values.empty()) return true;
  const bool is_point_read =
      values.sorts.empty() && values.compares.size() == 1 && values.compares[0]->range_end.empty();
  return Prepare(&WriteSubmitter::CheckValues, is_point_read ? ReadKind::kPoint : ReadKind::kRange);
}

absl::Status WriteSubmitter::ProbeAndCheckValues(const kv::ReadView& view, kv::ReadLimits limits) {
  if (header_.is_deduplicated()) {
    const auto result = kv::FindRetryResult(view, {*request_, header_});
    if (!result) return ToStatus(result.error());
    // The retry of an applied write is not executed again.
    if (result->has_value() && (*result)->error == kv::Error::kNone) return absl::OkStatus();
  }
  std::string key;
  const kv::Error error = kv::ProbeWrite(view, *request_, limits.is_cancelled, &key);
  if (error == kv::Error::kNone) return CheckValues(view, limits);
  // An earlier attempt may still be in flight, so the error must not be marked as stored.
  if (error == kv::Error::kReadFailed) return ToStatus(error);
  return error == kv::Error::kCancelled ? absl::CancelledError() : UnwritableError(key);
}

absl::Status WriteSubmitter::CheckValues(const kv::ReadView& view, kv::ReadLimits limits) {
  const auto* txn = std::get_if<kv::TxnRequest>(&*request_);
  const auto values = txn != nullptr ? kv::FindValueDependencies(*txn) : kv::ValueDependencies();
  if (values.empty()) return absl::OkStatus();
  std::string lost_key;
  limits.lost_key = &lost_key;
  auto checks = kv::CheckValues(view, values, limits);
  const kv::Error error = checks.error_or(kv::Error::kNone);
  if (error == kv::Error::kCancelled) return absl::CancelledError();
  if (error == kv::Error::kReadFailed) return ToStatus(error);
  if (error != kv::Error::kNone) return UnreadableError(lost_key);
  header_.value_checks = *std::move(checks);
  return absl::OkStatus();
}

bool WriteSubmitter::EstimateCost() {
  write_ = call_.environment().write_scheduler.Describe(*request_);
  // The write queue treats all connections of an authenticated user as a single client.
  write_.client =
      header_.principal.user.empty() ? call_.client() : ClientId{call_.client().principal};
  if (write_.compared_dead_keys > call_.options().max_compared_keys) {
    RejectForDeadKeys();
    return false;
  }
  header_.allowance = 0;
  const auto* revocation = std::get_if<kv::LeaseRevokeRequest>(&*request_);
  if (revocation == nullptr || write_.is_unbounded()) return true;
  const auto count_and_resume = [this, lease = revocation->id] {
    CountLeaseKeys(lease);
    Resume();
  };
  const bool is_queued = call_.environment().range_read_pool.Post(call_.client(), count_and_resume);
  // Continue without the count if the pool is full, because the count is only an optimization.
  return !is_queued;
}

void WriteSubmitter::RejectForDeadKeys() {
  if (!header_.is_deduplicated()) return FailWithTooManyComparedKeys();
  // An earlier stage may have moved the write to a pool, but the gate belongs to the event loop.
  call_.loop().Post([this] {
    call_.read_gate().Await(call_.client(), call_.deadline().value(),
                            [this](group::Failure failure) {
                              if (failure != group::Failure::kNone) return FailWith(failure);
                              RejectUnlessApplied(kv::Error::kAllowanceExceeded);
                            });
  });
}

void WriteSubmitter::CountLeaseKeys(int64_t lease) {
  const MonotonicTime end = call_.backend().Now() + kMaxLeaseCountTime;
  const auto keys =
      kv::KeysOfLease(*call_.backend().View(), lease,
                      {[&] { return call_.backend().Now() >= end; }, kMaxCountedLeaseBytes});
  if (!keys) return;
  write_.operations += std::ssize(*keys) / kRevokedKeysPerOperation;
  header_.allowance =
      static_cast<uint32_t>(std::ssize(*keys) + kv::kNewestRules.max_small_lease_keys);
}

bool WriteSubmitter::Prepare(Preparation preparation, ReadKind kind) {
  if (kind == ReadKind::kPoint) return PrepareOnThisThread(preparation, kind);
  const auto read = [this, preparation, kind] {
    if (PrepareOnThisThread(preparation, kind)) Resume();
  };
  CallEnvironment& env = call_.environment();
  const bool is_queued = kind == ReadKind::kLarge ? env.large_reads.Post(call_.client(), read)
                                                  : env.range_read_pool.Post(call_.client(), read);
  if (!is_queued) FailWith(group::Failure::kOverloaded);
  return false;
}

bool WriteSubmitter::PrepareOnThisThread(Preparation preparation, ReadKind kind) {
  const MonotonicTime end = kind == ReadKind::kLarge
                                ? call_.deadline().value()
                                : call_.backend().Now() + kMaxSmallPreparationTime;
  const bool is_on_pool = kind != ReadKind::kPoint;
  const auto should_stop = [&] {
    const MonotonicTime now = call_.backend().Now();
    const bool is_abandoned = now >= call_.deadline().value() || IsCancelled();
    return now >= end || (is_on_pool && is_abandoned);
  };
  const absl::Status status =
      kind == ReadKind::kLarge && should_stop()
          ? absl::CancelledError()
          : (this->*preparation)(*call_.backend().View(),
                                 {.is_cancelled = should_stop, .may_repair = is_on_pool});
  if (status.ok()) return true;
  if (!absl::IsCancelled(status)) {
    Fail(status);
  } else if (IsCancelled()) {
    Fail(ToStatus(kv::Error::kCancelled));
  } else if (kind == ReadKind::kLarge) {
    FailWith(group::Failure::kOverloaded);
  } else {
    Prepare(preparation, is_on_pool ? ReadKind::kLarge : ReadKind::kRange);
  }
  return false;
}

bool WriteSubmitter::AwaitTurn() {
  WriteScheduler& scheduler = call_.environment().write_scheduler;
  if (scheduler.TryStart(write_)) return true;
  auto done = [this](std::optional<WriteQueue::Write> write) {
    // Report overload rather than a timeout. The write had no effect, and a long wait in the queue
    // does not mean that the member is unhealthy.
    if (!write) return FailWith(group::Failure::kOverloaded);
    write_ = *write;
    Resume();
  };
  if (!scheduler.Add({write_, call_.deadline().value(), std::move(done)}))
    FailWith(group::Failure::kOverloaded);
  return false;
}

void WriteSubmitter::Propose() {
  has_proposed_ = true;
  kv::Command command{*std::move(request_), header_};
  if (header_.is_deduplicated() && header_.principal.user.empty()) {
    command.header.client_hash = static_cast<uint8_t>(absl::HashOf(call_.client().groups().back()));
  }
  if (std::holds_alternative<kv::TxnRequest>(command.request)) {
    const auto limit = static_cast<uint32_t>(call_.options().max_compared_keys);
    command.header.allowance = write_.is_unbounded() ? limit : std::min(write_.allowance, limit);
  }
  // The audit log needs the result of a range delete even if the client does not wait for it.
  const bool is_audited = HasRangeDelete(command.request);
  const MonotonicTime deadline =
      is_audited ? call_.deadline().start_time() + call_.options().request_timeout
                 : call_.deadline().value();
  // A write may be proposed more than once, so each proposal gets a copy of the handler.
  auto late_handler = is_audited      ? range_deletes_.MakeLateHandler(call_)
                      : late_handler_ ? std::make_unique<group::LateResultHandler>(*late_handler_)
                                      : nullptr;
  call_.backend().ProposeWithOptions(
      std::move(command), deadline,
      [this](group::ProposeOutcome outcome) { OnOutcome(std::move(outcome)); },
      {.late_handler = std::move(late_handler), .executor = &call_.loop_environment().executor});
}

void WriteSubmitter::Fail(const absl::Status& status) {
  const AuditOutcome outcome = CallAuditOutcome(status, has_proposed_);
  if (outcome != AuditOutcome::kFailure)
    range_deletes_.Record(call_, {.outcome = outcome, .status = status});
  // Move the callback out, because it may submit the next write or destroy the call.
  std::exchange(then_, nullptr)(status);
}

void WriteSubmitter::FailWith(group::Failure failure) {
  if (failure == group::Failure::kOverloaded) call_.RecordLimit(Limit::kWriteQueue);
  Fail(call_.deadline().FailureToStatus(failure));
}

// No session records this rejection, so the error is not marked as stored.
void WriteSubmitter::FailWithTooManyComparedKeys() {
  call_.RecordLimit(Limit::kTxnKeys);
  Fail(ToStatus(kv::Error::kAllowanceExceeded));
}

void WriteSubmitter::OnOutcome(group::ProposeOutcome&& outcome) {
  call_.environment().write_scheduler.Finish(write_, outcome);
  progress_ = {outcome.sequence, outcome.failure};
  const kv::Error error = outcome.result.error;
  if (error == kv::Error::kAllowanceExceeded && !write_.is_unbounded()) {
    // The estimate was too low. The transaction had no effect, so it can take another turn.
    request_ = std::move(*outcome.result.unexecuted_request);
    write_.RaiseAllowance();
    return RunFrom(Stage::kAwaitTurn);
  }
  if (error == kv::Error::kStaleLeaseCheck) {
    request_ = std::move(*outcome.result.unexecuted_request);
    return RunFrom(Stage::kConsultShards);
  }
  // These settings apply only to this write, but the RPC may propose more writes.
  late_handler_.reset();
  header_.request_id.clear();
  const bool is_in_session = ExchangeSession(std::nullopt).has_value();
  if (outcome.failure != group::Failure::kNone) return FailWith(outcome.failure);
  if (HasTakenEffect(error)) range_deletes_.Record(call_, AuditedWrite::Executed(outcome.result));
  if (error == kv::Error::kAllowanceExceeded) return FailWithTooManyComparedKeys();
  if (error == kv::Error::kResponseDropped) call_.RecordLimit(Limit::kResponseDropped);
  if (error == kv::Error::kAuthStoreTooLarge) call_.RecordLimit(Limit::kAuthSize);
  if (error != kv::Error::kNone) return Fail(WriteError(outcome.result, is_in_session));
  Acknowledge(std::move(outcome.result));
}

void WriteSubmitter::Acknowledge(kv::Result&& result) {
  has_written_ = true;
  // No client receives the revision of a write on behalf of this member.
  if (!IsKeyResponse(result.response) || header_.member || !MustAlignWrite(call_))
    return std::exchange(then_, nullptr)(std::move(result));
  const kv::Revision revision = result.revision;
  auto done = [this,
               held = std::make_shared<kv::Result>(std::move(result))](const absl::Status& status) {
    status.ok() ? std::exchange(then_, nullptr)(std::move(*held)) : Fail(status);
  };
  AlignWrite(call_, revision, std::move(done));
}

}  // namespace synod::api
