#include "tests/support/model/reference_model.h"

#include <algorithm>
#include <variant>

#include "common/base/check.h"
#include "tests/support/model/queries.h"

namespace synod::kv {
namespace {

bool HasPut(const std::vector<Operation>& branch) {
  for (const Operation& operation : branch) {
    if (std::holds_alternative<PutRequest>(operation)) return true;
    const auto* nested = std::get_if<TxnRequest>(&operation);
    if (nested != nullptr && (HasPut(nested->success) || HasPut(nested->failure))) return true;
  }
  return false;
}

bool NeedsSpace(const Request& request) {
  if (const auto* txn = std::get_if<TxnRequest>(&request)) {
    return HasPut(txn->success) || HasPut(txn->failure);
  }
  return std::holds_alternative<PutRequest>(request) ||
         std::holds_alternative<LeaseGrantRequest>(request);
}

}  // namespace

Result ReferenceModel::Apply(const Request& request, const CommandHeader& header) {
  if (header.session) {
    if (auto stored_result = sessions_.Find(*header.session, revision_))
      return *std::move(stored_result);
  } else if (!header.request_id.empty()) {
    if (auto stored_result = request_ids_.Find(header.request_id, revision_))
      return *std::move(stored_result);
  }
  const uint64_t num_changes_before = keys_.num_changes();
  Result result;
  result.error = CheckAlarms(request);
  if (result.error == Error::kNone) result.error = Execute(request, header, result.response);
  if (keys_.num_changes() != num_changes_before) ++revision_;
  result.revision = revision_;
  if (result.error == Error::kAllowanceExceeded) return result;
  if (header.session) {
    sessions_.Record(*header.session, result);
  } else if (!header.request_id.empty() && result.error == Error::kNone) {
    revision_ = result.revision = request_ids_.Record(header.request_id, result);
  }
  return result;
}

ReadResult<RangeResponse> ReferenceModel::Range(const RangeRequest& request) const {
  if (request.revision <= 0) return RangeAt(request, revision_);
  if (request.revision > revision_) return std::unexpected(Error::kFutureRevision);
  if (request.revision < compact_revision_) return std::unexpected(Error::kCompacted);
  return RangeAt(request, request.revision);
}

RangeResponse ReferenceModel::RangeAt(const RangeRequest& request, Revision read_revision) const {
  return QueryRange(keys_, request, read_revision);
}

ReadResult<TxnResponse> ReferenceModel::ReadOnlyTxn(const TxnRequest& request) const {
  ReferenceModel copy = *this;
  TxnResponse response;
  if (const Error error = copy.Txn(request, response); error != Error::kNone)
    return std::unexpected(error);
  return response;
}

AlarmResponse ReferenceModel::AllAlarms() const {
  return {std::vector<Alarm>(alarms_.begin(), alarms_.end())};
}

std::vector<Lease> ReferenceModel::Leases() const {
  std::vector<Lease> leases;
  for (const auto& [id, lease] : leases_) leases.push_back(lease);
  return leases;
}

std::vector<std::string> ReferenceModel::KeysOfLease(int64_t id) const {
  std::vector<std::string> keys;
  for (const KeyValue* kv : keys_.Select("", std::string(1, '\0'), revision_)) {
    if (kv->lease == id) keys.push_back(kv->key);
  }
  return keys;
}

Error ReferenceModel::CheckAlarms(const Request& request) const {
  if (alarms_.empty() || std::holds_alternative<AlarmRequest>(request)) return Error::kNone;
  for (const Alarm& alarm : alarms_) {
    if (alarm.type == AlarmType::kCorrupt) return Error::kCorrupt;
  }
  return NeedsSpace(request) ? Error::kNoSpace : Error::kNone;
}

Error ReferenceModel::Execute(const Request& request, const CommandHeader& header,
                              Response& response) {
  if (const auto* put = std::get_if<PutRequest>(&request)) {
    return Put(*put, response.emplace<PutResponse>());
  }
  if (const auto* delete_range = std::get_if<DeleteRangeRequest>(&request)) {
    return DeleteRange(*delete_range, response.emplace<DeleteRangeResponse>());
  }
  if (const auto* txn = std::get_if<TxnRequest>(&request)) {
    const Revision checked_revision = header.value_checks ? header.value_checks->revision : 0;
    if (header.allowance > 0 &&
        QueryCompareCost(keys_, *txn, revision_, checked_revision) > header.allowance) {
      return Error::kAllowanceExceeded;
    }
    return Txn(*txn, response.emplace<TxnResponse>());
  }
  if (const auto* compact = std::get_if<CompactRequest>(&request)) {
    response = CompactResponse();
    return Compact(*compact);
  }
  if (const auto* alarm = std::get_if<AlarmRequest>(&request)) {
    return ChangeAlarm(*alarm, response.emplace<AlarmResponse>());
  }
  if (const auto* grant = std::get_if<LeaseGrantRequest>(&request)) {
    return GrantLease(*grant, response.emplace<LeaseGrantResponse>());
  }
  if (const auto* revoke = std::get_if<LeaseRevokeRequest>(&request)) {
    return RevokeLease(*revoke, header, response.emplace<LeaseRevokeResponse>());
  }
  if (const auto* open = std::get_if<OpenSessionRequest>(&request)) {
    sessions_.Open(open->secret);
    response = OpenSessionResponse();
    return Error::kNone;
  }
  if (std::holds_alternative<RaiseClusterVersionRequest>(request)) {
    response = RaiseClusterVersionResponse();  // Only version 1 is modeled.
    return Error::kNone;
  }
  if (std::holds_alternative<MarkTimeRequest>(request)) {
    response = MarkTimeResponse();  // The time index is not modeled.
    return Error::kNone;
  }
  SYNOD_CHECK(std::holds_alternative<LeaseCheckpointRequest>(request))
      << "the model does not support request type " << request.index();
  response = LeaseCheckpointResponse();
  return CheckpointLeases(header);
}

Error ReferenceModel::Put(const PutRequest& request, PutResponse& response) {
  if (request.lease != 0 && !leases_.contains(request.lease)) return Error::kLeaseNotFound;
  const KeyValue* previous = keys_.Find(request.key, write_revision());
  // With ignore_value or ignore_lease, the key must exist now and must also have existed before the
  // transaction started.
  if ((request.ignore_value || request.ignore_lease) &&
      (previous == nullptr || keys_.Find(request.key, revision_) == nullptr)) {
    return Error::kKeyNotFound;
  }
  KeyValue new_kv{.key = request.key,
                  .value = request.value,
                  .create_revision = write_revision(),
                  .mod_revision = write_revision(),
                  .version = 1,
                  .lease = request.lease};
  if (previous != nullptr) {
    new_kv.create_revision = previous->create_revision;
    new_kv.version = previous->version + 1;
    if (request.ignore_value) new_kv.value = previous->value;
    if (request.ignore_lease) new_kv.lease = previous->lease;
    if (request.prev_kv) response.prev_kv = *previous;
  }
  keys_.Put(std::move(new_kv));
  return Error::kNone;
}

Error ReferenceModel::DeleteRange(const DeleteRangeRequest& request,
                                  DeleteRangeResponse& response) {
  for (const KeyValue* kv : keys_.Select(request.key, request.range_end, write_revision())) {
    ++response.deleted;
    if (request.prev_kv) response.prev_kvs.push_back(*kv);
    keys_.Delete(kv->key, write_revision());
  }
  return Error::kNone;
}

Error ReferenceModel::Txn(const TxnRequest& request, TxnResponse& response) {
  // Even in a nested transaction, comparisons see the state from before the outermost transaction.
  response.succeeded = std::all_of(
      request.compare.begin(), request.compare.end(),
      [this](const Compare& compare) { return QueryCompare(keys_, compare, revision_); });
  const KeySpace keys_before = keys_;
  for (const Operation& operation : response.succeeded ? request.success : request.failure) {
    const Error error = ExecuteInTxn(operation, response.responses.emplace_back());
    if (error != Error::kNone) {
      keys_ = keys_before;
      return error;
    }
  }
  return Error::kNone;
}

Error ReferenceModel::ExecuteInTxn(const Operation& operation, OperationResponse& response) {
  if (const auto* range = std::get_if<RangeRequest>(&operation)) {
    return RangeInTxn(*range, response.emplace<RangeResponse>());
  }
  if (const auto* put = std::get_if<PutRequest>(&operation)) {
    return Put(*put, response.emplace<PutResponse>());
  }
  if (const auto* delete_range = std::get_if<DeleteRangeRequest>(&operation)) {
    return DeleteRange(*delete_range, response.emplace<DeleteRangeResponse>());
  }
  return Txn(std::get<TxnRequest>(operation), response.emplace<TxnResponse>());
}

// Unlike Range(), this method returns kCompacted for a negative revision that is below the
// compaction revision.
Error ReferenceModel::RangeInTxn(const RangeRequest& request, RangeResponse& response) const {
  if (request.revision > revision_) return Error::kFutureRevision;
  if (request.revision != 0 && request.revision < compact_revision_) return Error::kCompacted;
  response = RangeAt(request, request.revision > 0 ? request.revision : write_revision());
  return Error::kNone;
}

Error ReferenceModel::Compact(const CompactRequest& request) {
  if (request.revision <= compact_revision_) return Error::kCompacted;
  if (request.revision > revision_) return Error::kFutureRevision;
  compact_revision_ = request.revision;
  return Error::kNone;
}

Error ReferenceModel::ChangeAlarm(const AlarmRequest& request, AlarmResponse& response) {
  if (request.alarm.type == AlarmType::kNone) return Error::kNone;
  if (request.action == AlarmAction::kActivate) {
    alarms_.insert(request.alarm);
  } else if (alarms_.erase(request.alarm) == 0) {
    return Error::kNone;
  }
  response.alarms.push_back(request.alarm);
  return Error::kNone;
}

Error ReferenceModel::GrantLease(const LeaseGrantRequest& request, LeaseGrantResponse& response) {
  if (leases_.contains(request.id)) return Error::kLeaseExists;
  ++last_grant_id_;  // Grant IDs distinguish leases that reuse the same lease ID.
  leases_[request.id] = {.id = request.id, .ttl = request.ttl, .grant_id = last_grant_id_};
  response = {.id = request.id, .ttl = request.ttl, .grant_id = last_grant_id_};
  return Error::kNone;
}

Error ReferenceModel::RevokeLease(const LeaseRevokeRequest& request, const CommandHeader& header,
                                  LeaseRevokeResponse& response) {
  const std::pair ballot(header.ballot_round, header.ballot_node);
  if (header.ballot_round != 0 && ballot != lease_ballot_) return Error::kLeaderChanged;
  const int64_t current_grant_id =
      leases_.contains(request.id) ? leases_.at(request.id).grant_id : 0;
  const int64_t target_grant_id = request.grant_id != 0 ? request.grant_id : current_grant_id;
  if (target_grant_id == 0) return Error::kLeaseNotFound;
  response = {.id = request.id, .grant_id = target_grant_id};
  if (target_grant_id != current_grant_id) return Error::kNone;
  leases_.erase(request.id);
  for (const std::string& key : KeysOfLease(request.id)) {
    keys_.Delete(key, write_revision());
    ++response.keys;
  }
  return Error::kNone;
}

// A new leader takes over the leases by proposing a checkpoint. Once that checkpoint is applied,
// earlier leaders can no longer checkpoint or revoke leases.
Error ReferenceModel::CheckpointLeases(const CommandHeader& header) {
  const std::pair ballot(header.ballot_round, header.ballot_node);
  if (ballot < lease_ballot_) return Error::kLeaderChanged;
  lease_ballot_ = ballot;
  return Error::kNone;
}

}  // namespace synod::kv
