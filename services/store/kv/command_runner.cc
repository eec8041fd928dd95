#include "services/store/kv/command_runner.h"

#include <algorithm>
#include <string>
#include <utility>
#include <variant>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/base/status_macros.h"
#include "services/store/kv/auth/access.h"
#include "services/store/kv/auth/logins.h"
#include "services/store/kv/balancer_records.h"
#include "services/store/kv/command/first_revision.h"
#include "services/store/kv/lease/leases.h"
#include "services/store/kv/mvcc/time_index.h"
#include "services/store/kv/shard/command_placement.h"
#include "services/store/kv/shard/grant_fences.h"
#include "services/store/kv/standby/standby.h"

namespace synod::kv {
namespace {

std::string PasswordHashOf(const AuthChange& change) {
  if (const auto* add = std::get_if<AddUser>(&change)) return add->password_hash;
  if (const auto* update = std::get_if<ChangePassword>(&change)) return update->password_hash;
  return "";
}

}  // namespace

absl::StatusOr<Result> CommandRunner::Run(absl::string_view command) {
  absl::StatusOr<Command> decoded = DecodeCommand(command);
  if (!decoded.ok()) {
    if (const std::optional<Revision> first = DecodeFirstRevision(command);
        first && state_.applied.next() == kFirstRevisionSlot) {
      state_.compact_revision = state_.revision = std::max(state_.revision, *first);
      DedupTable::InitAfterRestore(writes_, state_.revision);
      return MakeResult(CompactResponse());
    }
    // If this replica skipped the command, it would silently diverge from the replicas that can
    // decode it.
    return absl::FailedPreconditionError(absl::StrCat(
        "cannot decode a command of ", command.size(), " bytes in slot ",
        state_.applied.next().value(), "; if a newer release wrote it, upgrade this member"));
  }
  response_bytes_ = 0;
  if (shard_ != nullptr) {
    writes_.set_lease_grants(std::move(decoded->header.lease_grants));
    shard_commands().RaiseRevision(decoded->header.min_revision);
  }
  absl::StatusOr<Result> result =
      decoded->header.is_deduplicated() ? ExecuteDeduplicated(*decoded) : Execute(*decoded);
  if (shard_ != nullptr && result.ok()) AddPlacement(shard_->state(), decoded->request, *result);
  if (result.ok() && MustProposeAgain(result->error))
    result->unexecuted_request = std::make_shared<Request>(std::move(decoded->request));
  if (result.ok() && result->error == Error::kResponseUnreadable) result->response = {};
  return result;
}

absl::StatusOr<Error> CommandRunner::Authorize(const Command& command) const {
  if (!auth_->enabled() || command.header.is_internal()) return Error::kNone;
  return CheckAccess(*auth_, command.header.principal, RequiredAccessFor(command.request), writes_);
}

absl::StatusOr<Result> CommandRunner::Execute(const Command& command) {
  ASSIGN_OR_RETURN(const Error auth_error, Authorize(command));
  if (auth_error != Error::kNone) return Reject(auth_error);
  if (shard_ != nullptr) {  // Precedes the alarms, so that a full shard still redirects.
    const Error placement_error = CheckPlacement(shard_->state(), command);
    if (placement_error != Error::kNone) return Reject(placement_error);
    ASSIGN_OR_RETURN(const bool is_stale,
                     IsLeaseCheckStale(writes_, shard_->state(), command.header.lease_check_slot));
    if (is_stale) return Reject(Error::kStaleLeaseCheck);
  }
  ActiveAlarms alarms = alarms_.active();
  // A stopped shard keeps its keys and history for a recovery, although its leases expire.
  if (shard_ != nullptr && shard_->state().has_stop())
    alarms.corrupt |= !std::holds_alternative<OpenSessionRequest>(command.request);
  const Error error = CheckAlarms(alarms, command.request);
  if (error != Error::kNone) return Reject(error);
  header_ = &command.header;
  return std::visit([this](const auto& request) { return Handle(request); }, command.request);
}

absl::StatusOr<Result> CommandRunner::ExecuteDeduplicated(const Command& command) {
  auto retry = dedup_table_.Find(*auth_, command);
  if (!retry.ok()) return retry.status();
  if (retry->has_value()) {
    response_bytes_ = (*retry)->large_response_bytes;
    return std::move((*retry)->result);
  }
  absl::StatusOr<Result> result = Execute(command);
  // Store no result for a command that is proposed again under the same ID.
  if (!result.ok() || MustProposeAgain(result->error)) return result;
  RETURN_IF_ERROR(dedup_table_.Record(command, *result));
  return result;
}

RequestBudget CommandRunner::NewResponseBudget() const {
  return RequestBudget(rules_, rules_.max_inline_result_bytes, rules_.max_inline_result_keys);
}

// The limit on bytes grows with the allowance, so that one flag raises both limits.
ClusterVersionRules CommandRunner::RevocationRules() const {
  ClusterVersionRules rules = rules_;
  if (header_->allowance > 0) {
    const size_t bytes_per_key =
        rules.max_revoked_key_bytes / static_cast<size_t>(rules.max_revoked_keys);
    rules.max_revoked_key_bytes =
        std::max(rules.max_revoked_key_bytes, bytes_per_key * header_->allowance);
    rules.max_revoked_keys = rules.max_small_lease_keys = header_->allowance;
  }
  return rules;
}

Result CommandRunner::MakeResult(Response response) const {
  return {.error = Error::kNone, .response = std::move(response), .revision = state_.revision};
}

Result CommandRunner::Reject(Error error) const {
  return {.error = error, .response = {}, .revision = state_.revision};
}

template <class T>
absl::StatusOr<Result> CommandRunner::FinishMutation(const Mutation& mutation,
                                                     absl::StatusOr<T> response,
                                                     const RequestBudget& budget) {
  if (!response.ok()) return response.status();
  SYNOD_CHECK((mutation.revision() > state_.revision) ==
              (mutation.put_count() > 0 || mutation.delete_count() > 0))
      << "a write must get a revision if and only if it changes a key";
  response_bytes_ = rules_.max_inline_result_bytes - budget.remaining_response_bytes();
  state_.revision = mutation.revision();
  Result result = MakeResult(*std::move(response));
  if (writes_.has_lost_key()) {
    result.error = Error::kResponseUnreadable;
    result.lost_key = writes_.TakeLostKey();
  }
  result.has_deferred_reads = budget.is_exceeded();
  result.put_count = mutation.put_count();
  result.delete_count = mutation.delete_count();
  return result;
}

absl::StatusOr<Result> CommandRunner::Handle(const PutRequest& request) {
  ASSIGN_OR_RETURN(const Error error, CheckPut(writes_, request));
  if (error != Error::kNone) return Reject(error);
  Mutation mutation(writes_, bounds());
  RequestBudget budget = NewResponseBudget();
  return FinishMutation(mutation, mutation.Put(request, budget), budget);
}

absl::StatusOr<Result> CommandRunner::Handle(const DeleteRangeRequest& request) {
  Mutation mutation(writes_, bounds());
  RequestBudget budget = NewResponseBudget();
  return FinishMutation(mutation, mutation.DeleteRange(request, budget), budget);
}

absl::StatusOr<Result> CommandRunner::Handle(const TxnRequest& request) {
  ASSIGN_OR_RETURN(const std::optional<TxnPath> path, CompareWithinAllowance(request));
  if (!path) return Reject(Error::kAllowanceExceeded);

  ASSIGN_OR_RETURN(const Error error, CheckTxn(writes_, request, *path, bounds()));
  if (error != Error::kNone) return Reject(error);

  Mutation mutation(writes_, bounds());
  RequestBudget budget = NewResponseBudget();
  return FinishMutation(mutation, RunTxn(mutation, request, *path, budget), budget);
}

absl::StatusOr<std::optional<TxnPath>> CommandRunner::CompareWithinAllowance(
    const TxnRequest& request) const {
  RequestBudget allowance(rules_, /*max_response_bytes=*/0, AllowanceOr(rules_.max_compared_keys));
  CompareEvaluator evaluator(writes_, allowance);
  if (header_->value_checks) evaluator.UseValueChecks(*header_->value_checks, request, bounds());
  ASSIGN_OR_RETURN(TxnPath path, ChooseBranches(request, evaluator));
  if (allowance.is_exceeded()) return std::nullopt;
  return path;
}

// `request.physical` is ignored here because it affects only the timing of the response. Compaction
// rewrites no data, and history below the compaction revision becomes unreadable immediately.
absl::StatusOr<Result> CommandRunner::Handle(const CompactRequest& request) {
  if (request.revision <= state_.compact_revision) return Reject(Error::kCompacted);
  if (request.revision > state_.revision) return Reject(Error::kFutureRevision);
  state_.compact_revision = request.revision;
  return MakeResult(CompactResponse());
}

absl::StatusOr<Result> CommandRunner::Handle(const AlarmRequest& request) {
  AlarmResponse response = request.action == AlarmAction::kActivate
                               ? alarms_.Activate(request.alarm, AllowanceOr(rules_.max_alarms))
                               : alarms_.Deactivate(request.alarm);
  if (!response.alarms.empty()) writes_.PutMeta(kAlarmsKey, alarms_.Encode());
  return MakeResult(std::move(response));
}

absl::StatusOr<Result> CommandRunner::Handle(const AuthRequest& request) {
  const auto updated_auth = std::make_shared<AuthStore>(*auth_);
  const Error error = updated_auth->Apply(request.change);
  if (error != Error::kNone) return Reject(error);
  std::string bytes = updated_auth->Encode();
  if (const size_t max_bytes = AllowanceOr(rules_.max_auth_bytes); bytes.size() > max_bytes) {
    const size_t old_bytes = auth_->Encode().size();
    // The store may already exceed the limit, for example after a restore. It must then still be
    // possible to log in, which requires a token key, and to delete users and roles.
    const bool enables_login =
        std::holds_alternative<InitTokenKey>(request.change) && old_bytes > max_bytes;
    if (!enables_login && bytes.size() > old_bytes) return Reject(Error::kAuthStoreTooLarge);
  }
  writes_.PutMeta(kAuthKey, std::move(bytes));
  auth_ = updated_auth;
  if (shard_ != nullptr) shard_commands().IncrementAuthVersion();
  if (const auto* delete_user = std::get_if<DeleteUser>(&request.change)) {
    RETURN_IF_ERROR(dedup_table_.RemoveUser(delete_user->name));
    EraseLogins(writes_, delete_user->name);
  }
  return MakeResult(AuthResponse{PasswordHashOf(request.change)});
}

absl::StatusOr<Result> CommandRunner::Handle(const OpenSessionRequest& request) {
  ASSIGN_OR_RETURN(const int64_t id,
                   dedup_table_.OpenSession(header_->principal.user, request.secret));
  return MakeResult(OpenSessionResponse{id});
}

absl::StatusOr<Result> CommandRunner::Handle(const LeaseGrantRequest& request) {
  ASSIGN_OR_RETURN(const auto existing_lease, ReadLease(writes_, request.id));
  if (existing_lease.has_value()) return Reject(Error::kLeaseExists);
  ASSIGN_OR_RETURN(const LeaseGrantResponse grant_response,
                   GrantLease(writes_, request, header_->principal.user));
  return MakeResult(grant_response);
}

absl::StatusOr<Result> CommandRunner::Handle(const LeaseRevokeRequest& request) {
  ASSIGN_OR_RETURN(const bool is_from_lease_leader, IsFromLeaseLeader(writes_, *header_));
  if (!is_from_lease_leader) return Reject(Error::kLeaderChanged);  // Sent by a stale leader.
  // If the lease has been granted since the check, it did not exist at some time during the call.
  if (request.grant_id == 0 && !writes_.lease_grants().empty()) {
    ASSIGN_OR_RETURN(const auto lease, ReadLease(writes_, request.id));
    if (lease && lease->grant_id != writes_.lease_grants().front().grant_id)
      return Reject(Error::kLeaseNotFound);
  }
  Mutation mutation(writes_, bounds());
  ASSIGN_OR_RETURN(const auto revoke_response,
                   RevokeLease(writes_, mutation, request, RevocationRules()));
  if (!revoke_response.has_value()) return Reject(Error::kLeaseNotFound);
  state_.revision = mutation.revision();
  return MakeResult(*revoke_response);
}

absl::StatusOr<Result> CommandRunner::Handle(const LeaseCheckpointRequest& request) {
  ASSIGN_OR_RETURN(const auto response, CheckpointLeases(writes_, *header_, request));
  if (!response.has_value()) return Reject(Error::kLeaderChanged);
  return MakeResult(*response);
}

absl::StatusOr<Result> CommandRunner::Handle(const RaiseClusterVersionRequest& request) {
  if (request.version > state_.cluster_version) {
    SYNOD_CHECK(request.version <= kNewestClusterVersion) << "the decoder accepted this version";
    state_.cluster_version = request.version;
    writes_.PutMeta(kFormatKey, EncodeFormat(request.version));
  }
  return MakeResult(RaiseClusterVersionResponse{state_.cluster_version});
}

// The latest report wins even if its time is earlier, so that a report from a member with a wrong
// clock cannot hide later ones.
absl::StatusOr<Result> CommandRunner::Handle(const RecordBackupRequest& request) {
  if (request.backup.revision > state_.revision) return Reject(Error::kFutureRevision);
  const std::string record = EncodeBackupRecord(request.backup);
  if (request.is_continuous) writes_.PutMeta(kLastArchiveKey, record);
  if (request.backup.revision != 0) writes_.PutMeta(kLastBackupKey, record);
  return MakeResult(RecordBackupResponse());
}

absl::StatusOr<Result> CommandRunner::Handle(const ExtendLoginRequest& request) {
  if (auth_->FindUser(request.user) == nullptr) return Reject(Error::kUserNotFound);
  RETURN_IF_ERROR(ExtendLogin(writes_, request, AllowanceOr(rules_.max_extended_logins)));
  return MakeResult(ExtendLoginResponse());
}

absl::StatusOr<Result> CommandRunner::Handle(const ShardRequest& request) {
  if (!header_->is_internal()) return Reject(Error::kPermissionDenied);
  shardpb::Command command;
  if (!command.ParseFromString(request.command)) return MakeResult(ShardResponse());
  if (command.has_import_page()) {  // An import needs space, like a put.
    const Error error = CheckAlarms(alarms_.active(), PutRequest());
    if (error != Error::kNone) return Reject(error);
  }
  ASSIGN_OR_RETURN(const bool is_accepted, shard_commands().Apply(command, RevocationRules()));
  return MakeResult(ShardResponse{is_accepted});
}

absl::StatusOr<Result> CommandRunner::Handle(const MarkTimeRequest& request) {
  if (!header_->is_internal()) return Reject(Error::kPermissionDenied);
  if (request.mark.revision > state_.revision) return Reject(Error::kFutureRevision);
  // Drop the mark of a deposed leader. Such a leader observes an old revision at a later time,
  // which would look like a rollback.
  ASSIGN_OR_RETURN(const bool is_deposed, IsFromDeposedLeader(writes_, *header_));
  if (is_deposed) return Reject(Error::kLeaderChanged);
  UpdateTimeIndex(writes_, request);
  return MakeResult(MarkTimeResponse());
}

absl::StatusOr<Result> CommandRunner::Handle(const StandbyRequest& request) {
  ASSIGN_OR_RETURN(Result result, ApplyStandbyRequest(request, writes_, state_));
  alarms_.set_standby(std::get<StandbyResponse>(result.response).state.is_read_only());
  return result;
}

absl::StatusOr<Result> CommandRunner::Handle(const BalancerRecordsRequest& request) {
  if (!header_->is_internal()) return Reject(Error::kPermissionDenied);
  ASSIGN_OR_RETURN(const BalancerRecordsResponse response, ChangeBalancerRecords(writes_, request));
  return MakeResult(response);
}

}  // namespace synod::kv
