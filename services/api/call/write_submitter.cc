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
#include "common/base/status_macros.h"
#include "common/etcd/metadata.h"
#include "services/api/call/call_audit.h"
#include "services/api/call/shard_waits.h"
#include "services/api/core/error_table.h"
#include "services/api/core/placement_error.h"
#include "services/kv/auth/access.h"
#include "services/kv/check_values.h"
#include "services/kv/command/validate.h"
#include "services/kv/dedup/request_id.h"

namespace synod::api {
namespace {

// The limit leaves room for two UUIDs. It is kept small because replicas store the IDs of recent
// writes.
constexpr size_t kMaxRequestIdBytes = 80;

// Hints may also use what their request leaves of --max-request-bytes.
constexpr size_t kMaxCompareHintsBytes = 2 << 20;
constexpr absl::Duration kMaxSmallCompareTime = absl::Milliseconds(100);
// If concurrent writes keep changing the compared keys, the allowance doubles up to this often.
constexpr int kMaxAllowanceDoublings = 3;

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

}  // namespace

absl::Status WriteSubmitter::ParseMetadata() {
  if (const absl::string_view text = call_.Metadata(etcd::kSessionKey); text.data() != nullptr) {
    header_.session = etcd::ParseSessionWrite(text);
    if (!header_.session)
      return absl::InvalidArgumentError("synod: malformed synod-session metadata");
  }
  const absl::string_view request_id = call_.Metadata(etcd::kRequestIdKey);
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

void WriteSubmitter::Submit(kv::Request request) {
  if (Precheck(request).ok()) return Schedule(std::move(request));
  // The local state may be stale: an alarm may have been cleared, or the user may have been granted
  // permission. Check again after a linearizable read. Unlike a proposal, the read adds nothing to
  // the log.
  call_.read_gate().Await(call_.client(), deadline_.value(),
                          [this, request = std::move(request)](group::Failure failure) mutable {
                            if (failure != group::Failure::kNone) return FailWith(failure);
                            Recheck(std::move(request));
                          });
}

void WriteSubmitter::Recheck(kv::Request request) {
  const absl::Status rejection = Precheck(request);
  if (rejection.ok()) return Schedule(std::move(request));
  if (header_.is_deduplicated() &&
      call_.backend().CheckAdmission(request, header_) == kv::Error::kNoSpace) {
    return HandleRetryDuringNoSpaceAlarm(std::move(request));
  }
  owner_.Fail(rejection);
}

void WriteSubmitter::HandleRetryDuringNoSpaceAlarm(kv::Request request) {
  const std::shared_ptr<const kv::ReadView> view = call_.backend().View();
  absl::StatusOr<kv::Principal> principal = call_.authorizer().Identify(view->auth());
  if (!principal.ok()) return owner_.Fail(principal.status());
  header_.principal = *std::move(principal);
  auto [error, result] = view->FindRetryResult({std::move(request), header_});
  if (error == kv::Error::kNone) error = result ? result->error : kv::Error::kNoSpace;
  if (result && HasTakenEffect(error)) owner_.OnExecuted(*result);
  if (error != kv::Error::kNone)
    return owner_.Fail(result ? WriteError(*result, header_.session.has_value()) : ToStatus(error));
  has_written_ = true;
  owner_.OnApplied(*std::move(result));
}

absl::Status WriteSubmitter::Precheck(const kv::Request& request) {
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
  if (error != kv::Error::kNone) header_.principal = {};  // Recheck() identifies the caller again.
  return ToStatus(error);
}

void WriteSubmitter::Schedule(kv::Request request) {
  if (const size_t key_bytes = kv::MaxPutKeyBytes(request); key_bytes > kv::kMaxKeyBytes) {
    call_.RecordLimit(Limit::kKeySize);
    return owner_.Fail(absl::InvalidArgumentError(
        absl::StrCat("synod: key is too long (", key_bytes, " bytes, limit ", kv::kMaxKeyBytes,
                     "); move the excess data into the value")));
  }
  if (call_.is_sharded()) return ConsultOtherShards(std::move(request));
  ProbeIfNeeded(std::move(request));
}

void WriteSubmitter::ConsultOtherShards(kv::Request request) {
  if (!header_.member) call_.RecordUsage(request);
  ShardDependencies needs = FindShardDependencies(request, header_.request_id);
  if (call_.is_in_root()) needs.leases.clear();
  const auto is_behind = [this, revision = needs.revision] {
    return revision > 0 && call_.backend().View()->revision() < revision;
  };
  if (needs.leases.empty() && !is_behind()) return ProbeIfNeeded(std::move(request));
  const auto proceed = [this, write = std::make_shared<kv::Request>(std::move(request)),
                        leases = std::move(needs.leases)](group::Failure failure) {
    if (failure != group::Failure::kNone) return FailWith(failure);
    CheckLeases(write, leases);
  };
  const auto align_if_behind = [this, is_behind, proceed](group::Failure failure) {
    if (failure != group::Failure::kNone || !is_behind()) return proceed(failure);
    AwaitAlignment(call_, deadline_.value(), proceed);
  };
  call_.loop().Post([this, is_behind, align_if_behind] {
    if (!is_behind()) return align_if_behind(group::Failure::kNone);
    call_.read_gate().Await(call_.client(), deadline_.value(), align_if_behind);
  });
}

void WriteSubmitter::CheckLeases(std::shared_ptr<kv::Request> request,
                                 std::vector<int64_t> leases) {
  if (leases.empty()) return ProbeIfNeeded(std::move(*request));
  const MonotonicTime deadline = owner_.BeginRootWait();
  auto done = [this, request, deadline](absl::StatusOr<std::vector<kv::LeaseGrantId>> grants) {
    if (!grants.ok() && deadline < deadline_.value()) call_.RecordLimit(Limit::kRequestMemory);
    if (!grants.ok())
      return owner_.Fail(ShardWaitError(call_, grants.status(), ChangeState::kNotCommitted));
    header_.lease_grants = *std::move(grants);
    ProbeIfNeeded(std::move(*request));
  };
  call_.backend().sharding()->CheckLeases(std::move(leases), deadline,
                                          OnLoopOf(call_, std::move(done)));
}

void WriteSubmitter::ProbeIfNeeded(kv::Request&& request) {
  if (call_.backend().may_be_damaged()) return Probe(std::move(request), /*is_large_read=*/false);
  CheckValuesIfNeeded(std::move(request));
}

void WriteSubmitter::Probe(kv::Request request, bool is_large_read) {
  auto probe = [this, is_large_read, request = std::move(request)]() mutable {
    const MonotonicTime end =
        is_large_read ? deadline_.value() : call_.backend().Now() + kMaxSmallCompareTime;
    const std::shared_ptr<const kv::ReadView> view = call_.backend().View();
    if (header_.is_deduplicated()) {
      const auto [error, result] = view->FindRetryResult({request, header_});
      if (error != kv::Error::kNone) return owner_.Fail(ToStatus(error));
      // The retry of an applied write is not executed again.
      if (result && result->error == kv::Error::kNone) return Enqueue(std::move(request));
    }
    const auto [error, key] =
        view->ProbeWrite(request, [&] { return call_.backend().Now() >= end; });
    if (error == kv::Error::kNone) return CheckValuesIfNeeded(std::move(request));
    // An earlier attempt may still be in flight, so the error must not be marked as stored.
    if (error != kv::Error::kCancelled) return owner_.Fail(UnwritableError(key));
    if (is_large_read) return FailWith(group::Failure::kOverloaded);
    Probe(std::move(request), /*is_large_read=*/true);
  };
  PostRead(std::move(probe), is_large_read);
}

void WriteSubmitter::CheckValuesIfNeeded(kv::Request request) {
  header_.value_checks.reset();
  const auto* txn = std::get_if<kv::TxnRequest>(&request);
  if (txn == nullptr) return Enqueue(std::move(request));
  const kv::ValueDependencies values = kv::FindValueDependencies(*txn);
  if (values.empty()) return Enqueue(std::move(request));
  const bool is_point_read =
      values.sorts.empty() && values.compares.size() == 1 && values.compares[0]->range_end.empty();
  CheckValues(std::move(request), is_point_read ? ReadKind::kPoint : ReadKind::kRange);
}

void WriteSubmitter::CheckValues(kv::Request request, ReadKind kind) {
  auto check = [this, kind, request = std::move(request)]() mutable {
    const MonotonicTime end =
        kind == ReadKind::kLarge ? deadline_.value() : call_.backend().Now() + kMaxSmallCompareTime;
    const auto is_late = [&] { return call_.backend().Now() >= end; };
    std::string lost_key;
    auto [error, checks] = kv::CheckValues(
        *call_.backend().View(), kv::FindValueDependencies(std::get<kv::TxnRequest>(request)),
        {.is_cancelled = is_late, .lost_key = &lost_key, .may_repair = kind != ReadKind::kPoint});
    header_.value_checks = std::move(checks);
    if (error == kv::Error::kNone) return Enqueue(std::move(request));
    if (error != kv::Error::kCancelled) return owner_.Fail(UnreadableError(lost_key));
    if (kind == ReadKind::kLarge) return FailWith(group::Failure::kOverloaded);
    CheckValues(std::move(request), kind == ReadKind::kPoint ? ReadKind::kRange : ReadKind::kLarge);
  };
  if (kind == ReadKind::kPoint) return check();
  PostRead(std::move(check), kind == ReadKind::kLarge);
}

void WriteSubmitter::PostRead(std::function<void()> read, bool is_large_read) {
  CallEnvironment& env = call_.environment();
  const bool is_queued = is_large_read ? env.large_reads.Post(call_.client(), std::move(read))
                                       : env.range_read_pool.Post(call_.client(), std::move(read));
  if (!is_queued) FailWith(group::Failure::kOverloaded);
}

void WriteSubmitter::Enqueue(kv::Request request) {
  write_ = call_.environment().write_scheduler.Describe(request);
  // The write queue treats all connections of an authenticated user as a single client.
  write_.client =
      header_.principal.user.empty() ? call_.client() : ClientId{call_.client().principal};
  header_.compare_hints.reset();
  header_.allowance = 0;
  const auto* revocation = std::get_if<kv::LeaseRevokeRequest>(&request);
  const bool needs_read =
      write_.is_unbounded ? std::holds_alternative<kv::TxnRequest>(request) : revocation != nullptr;
  if (!needs_read || !kv::RulesOf(call_.backend().View()->cluster_version()).honors_allowance)
    return AwaitTurn(std::move(request));
  if (revocation != nullptr) return CountLeaseKeys(*revocation);
  PrecomputeCompares(std::move(request));
}

void WriteSubmitter::CountLeaseKeys(const kv::LeaseRevokeRequest& request) {
  const bool posted = call_.environment().range_read_pool.Post(call_.client(), [this, request] {
    const MonotonicTime end = call_.backend().Now() + kMaxLeaseCountTime;
    const auto [error, keys] = call_.backend().View()->KeysOfLease(
        request.id, {[&] { return call_.backend().Now() >= end; }, kMaxCountedLeaseBytes});
    if (error == kv::Error::kNone) {
      write_.operations += std::ssize(keys) / kRevokedKeysPerOperation;
      header_.allowance =
          static_cast<uint32_t>(std::ssize(keys) + kv::kNewestRules.max_small_lease_keys);
    }
    AwaitTurn(request);
  });
  if (!posted) AwaitTurn(request);
}

void WriteSubmitter::PrecomputeCompares(kv::Request request, bool is_large_read) {
  write_.is_unbounded = true;
  auto read = [this, is_large_read, request = std::move(request)]() mutable {
    const MonotonicTime end =
        is_large_read ? deadline_.value()
                      : std::min(deadline_.value(), call_.backend().Now() + kMaxSmallCompareTime);
    // A write on behalf of this member cleans up after a client that may have disconnected.
    const auto should_stop = [&] {
      return (call_.cancelled() && !header_.member) || call_.backend().Now() >= end;
    };
    if (is_large_read && should_stop()) return FailWith(group::Failure::kOverloaded);
    const size_t max_hint_bytes =
        std::max(call_.options().max_request_bytes, write_.bytes + kMaxCompareHintsBytes) -
        write_.bytes;
    auto [error, hints] = call_.backend().View()->PrecomputeCompares(
        std::get<kv::TxnRequest>(request), header_.compare_hints, {should_stop, max_hint_bytes});
    if (error == kv::Error::kCancelled) {
      if (is_large_read) return FailWith(group::Failure::kOverloaded);
      return PrecomputeCompares(std::move(request), /*is_large_read=*/true);
    }
    if (error == kv::Error::kResponseTooLarge) {
      call_.RecordLimit(Limit::kTxnKeys);
      return owner_.Fail(absl::ResourceExhaustedError(
          absl::StrCat("synod: the keys that fail the comparisons exceed ", max_hint_bytes >> 20,
                       " MiB; use fewer nested transactions or raise --max-request-bytes")));
    }
    if (error != kv::Error::kNone) return owner_.Fail(ToStatus(error));
    header_.compare_hints = std::move(hints);
    AwaitTurn(std::move(request));
  };
  PostRead(std::move(read), is_large_read);
}

void WriteSubmitter::AwaitTurn(kv::Request request) {
  WriteScheduler& scheduler = call_.environment().write_scheduler;
  if (scheduler.TryStart(write_)) return Propose(std::move(request));
  auto done = [this, request = std::move(request)](std::optional<WriteQueue::Write> write) mutable {
    // Report overload rather than a timeout. The write had no effect, and a long wait in the queue
    // does not mean that the member is unhealthy.
    if (!write) return FailWith(group::Failure::kOverloaded);
    write_ = *write;
    Propose(std::move(request));
  };
  if (!scheduler.Add({write_, deadline_.value(), std::move(done)}))
    FailWith(group::Failure::kOverloaded);
}

void WriteSubmitter::Propose(kv::Request request) {
  has_proposed_ = true;
  kv::Command command{std::move(request), header_};
  if (header_.is_deduplicated() && header_.principal.user.empty()) {
    command.header.client_hash = static_cast<uint8_t>(absl::HashOf(call_.client().groups().back()));
  }
  if (std::holds_alternative<kv::TxnRequest>(command.request))
    command.header.allowance = write_.allowance
                               << std::min(stale_hints_count_, kMaxAllowanceDoublings);
  // The audit log needs the result of a range delete even if the client does not wait for it.
  const bool is_audited = HasRangeDelete(command.request);
  const MonotonicTime deadline =
      is_audited ? deadline_.start_time() + call_.options().request_timeout : deadline_.value();
  call_.backend().ProposeWithLateResult(
      std::move(command), deadline,
      [this](group::ProposeOutcome outcome) { OnOutcome(std::move(outcome)); },
      is_audited ? owner_.MakeLateResultHandler() : nullptr);
}

void WriteSubmitter::FailWith(group::Failure failure) {
  if (failure == group::Failure::kOverloaded) call_.RecordLimit(Limit::kWriteQueue);
  owner_.Fail(deadline_.FailureToStatus(failure));
}

void WriteSubmitter::OnOutcome(group::ProposeOutcome outcome) {
  call_.environment().write_scheduler.Finish(write_, outcome);
  progress_ = {outcome.sequence, outcome.failure};
  const kv::Error error = outcome.result.error;
  if (error == kv::Error::kAllowanceExceeded) {
    stale_hints_count_ += header_.compare_hints.has_value();
    return PrecomputeCompares(std::move(*outcome.result.unexecuted_request));
  }
  // The request ID and the session apply only to this write, but the RPC may propose more writes.
  header_.request_id.clear();
  const bool is_in_session = ExchangeSession(std::nullopt).has_value();
  if (outcome.failure != group::Failure::kNone) return FailWith(outcome.failure);
  if (HasTakenEffect(error)) owner_.OnExecuted(outcome.result);
  if (error == kv::Error::kTooManyKeys) call_.RecordLimit(Limit::kTxnKeys);
  if (error == kv::Error::kResponseTooLarge) call_.RecordLimit(Limit::kResponseSize);
  if (error == kv::Error::kResponseDropped) call_.RecordLimit(Limit::kResponseDropped);
  if (error == kv::Error::kAuthStoreTooLarge) call_.RecordLimit(Limit::kAuthSize);
  if (error != kv::Error::kNone) return owner_.Fail(WriteError(outcome.result, is_in_session));
  has_written_ = true;
  owner_.OnApplied(std::move(outcome.result));
}

}  // namespace synod::api
