#include "tests/support/model/reference_model.h"

#include <algorithm>
#include <functional>
#include <utility>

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

bool HasPut(const Request& request) {
  const auto* txn = std::get_if<TxnRequest>(&request);
  if (txn == nullptr) {
    return std::holds_alternative<PutRequest>(request) ||
           std::holds_alternative<LeaseGrantRequest>(request);
  }
  return HasPut(txn->success) || HasPut(txn->failure);
}

}  // namespace

std::vector<KeyValue> ReferenceModel::Select(const State& state, const std::string& key,
                                             const std::string& range_end) {
  std::vector<KeyValue> selected;
  for (const auto& [name, kv] : state) {
    const bool in_range =
        range_end.empty() ? name == key
                          : name >= key && (range_end == std::string(1, '\0') || name < range_end);
    if (in_range) selected.push_back(kv);
  }
  return selected;
}

bool ReferenceModel::EvaluateCompare(const State& state, const Compare& compare) {
  std::vector<KeyValue> kvs = Select(state, compare.key, compare.range_end);
  if (kvs.empty() && compare.target == CompareTarget::kValue) return false;
  if (kvs.empty()) kvs.emplace_back();
  return std::all_of(kvs.begin(), kvs.end(), [&](const KeyValue& kv) {
    int order = 0;
    const auto compare_number = [&](int64_t actual) {
      order = actual < compare.number ? -1 : actual > compare.number ? 1 : 0;
    };
    if (compare.target == CompareTarget::kValue) order = kv.value.compare(compare.value);
    if (compare.target == CompareTarget::kVersion) compare_number(kv.version);
    if (compare.target == CompareTarget::kCreate) compare_number(kv.create_revision);
    if (compare.target == CompareTarget::kMod) compare_number(kv.mod_revision);
    if (compare.target == CompareTarget::kLease) compare_number(kv.lease);
    if (compare.result == CompareResult::kEqual) return order == 0;
    if (compare.result == CompareResult::kNotEqual) return order != 0;
    return compare.result == CompareResult::kLess ? order < 0 : order > 0;
  });
}

RangeResponse ReferenceModel::Read(const RangeRequest& request, const State& latest_state,
                                   bool changed) const {
  const bool is_historical = request.revision > 0 && (changed || request.revision < revision());
  const State& state =
      is_historical ? states_[static_cast<size_t>(request.revision - 1)] : latest_state;
  std::vector<KeyValue> kvs = Select(state, request.key, request.range_end);
  RangeResponse response{.count = static_cast<int64_t>(kvs.size())};
  if (request.count_only) return response;

  const auto limit = static_cast<size_t>(std::max<int64_t>(request.limit, 0));
  const auto limit_to = [&](size_t size) {
    if (limit > 0 && kvs.size() > size) kvs.resize(size);
  };
  const bool has_filters = request.min_mod_revision != 0 || request.max_mod_revision != 0 ||
                           request.min_create_revision != 0 || request.max_create_revision != 0;
  if (request.sort_order == SortOrder::kNone && !has_filters) limit_to(limit + 1);
  std::erase_if(kvs, [&](const KeyValue& kv) {
    const auto is_outside = [](Revision revision, Revision min, Revision max) {
      return revision < min || (max != 0 && revision > max);
    };
    return is_outside(kv.mod_revision, request.min_mod_revision, request.max_mod_revision) ||
           is_outside(kv.create_revision, request.min_create_revision, request.max_create_revision);
  });
  const auto sort_by = [&](const std::function<bool(const KeyValue&, const KeyValue&)>& less) {
    std::stable_sort(kvs.begin(), kvs.end(), [&](const KeyValue& a, const KeyValue& b) {
      return request.sort_order == SortOrder::kDescend ? less(b, a) : less(a, b);
    });
  };
  switch (request.sort_target) {
    case SortTarget::kKey:
      sort_by([](const auto& a, const auto& b) { return a.key < b.key; });
      break;
    case SortTarget::kVersion:
      sort_by([](const auto& a, const auto& b) { return a.version < b.version; });
      break;
    case SortTarget::kCreate:
      sort_by([](const auto& a, const auto& b) { return a.create_revision < b.create_revision; });
      break;
    case SortTarget::kMod:
      sort_by([](const auto& a, const auto& b) { return a.mod_revision < b.mod_revision; });
      break;
    case SortTarget::kValue:
      sort_by([](const auto& a, const auto& b) { return a.value < b.value; });
      break;
  }
  response.more = limit > 0 && kvs.size() > limit;
  limit_to(limit);
  for (KeyValue& kv : kvs) {
    if (request.keys_only) kv.value.clear();
  }
  response.kvs = std::move(kvs);
  return response;
}

ReadResult<RangeResponse> ReferenceModel::Range(const RangeRequest& request) const {
  if (request.revision > revision()) return {Error::kFutureRevision, {}};
  if (request.revision > 0 && request.revision < compact_revision_) return {Error::kCompacted, {}};
  return {Error::kNone, Read(request, committed_state(), false)};
}

ReadResult<TxnResponse> ReferenceModel::ReadOnlyTxn(const TxnRequest& request) const {
  PendingChanges pending{.state = committed_state()};
  TxnResponse response = Txn(request, pending);
  return {pending.error, std::move(response)};
}

std::optional<KeyValue> ReferenceModel::PreviousKv(const std::string& key) const {
  const auto found = committed_state().find(key);
  return found == committed_state().end() ? std::nullopt : std::optional(found->second);
}

PutResponse ReferenceModel::Put(const PutRequest& request, PendingChanges& pending) const {
  const auto existing = pending.state.find(request.key);
  const bool exists = existing != pending.state.end() && committed_state().count(request.key) > 0;
  if (request.lease != 0 && leases_.count(request.lease) == 0) {
    pending.error = Error::kLeaseNotFound;
    return {};
  }
  if ((request.ignore_value || request.ignore_lease) && !exists) {
    pending.error = Error::kKeyNotFound;
    return {};
  }
  PutResponse response;
  KeyValue next{.key = request.key, .value = request.value, .lease = request.lease};
  next.create_revision = next.mod_revision = revision() + 1;
  next.version = 1;
  if (existing != pending.state.end()) {
    next.create_revision = existing->second.create_revision;
    next.version = existing->second.version + 1;
    if (request.ignore_value) next.value = existing->second.value;
    if (request.ignore_lease) next.lease = existing->second.lease;
    if (request.prev_kv) response.prev_kv = existing->second;
  }
  const bool created = next.create_revision == next.mod_revision;
  pending.changes.push_back({false, next, created ? std::nullopt : PreviousKv(request.key)});
  pending.state[request.key] = next;
  pending.changed = true;
  return response;
}

DeleteRangeResponse ReferenceModel::DeleteRange(const DeleteRangeRequest& request,
                                                PendingChanges& pending) const {
  const std::vector<KeyValue> kvs = Select(pending.state, request.key, request.range_end);
  for (const KeyValue& kv : kvs) {
    pending.changes.push_back(
        {true, {.key = kv.key, .mod_revision = revision() + 1}, PreviousKv(kv.key)});
    pending.state.erase(kv.key);
  }
  pending.changed = pending.changed || !kvs.empty();
  return {.deleted = static_cast<int64_t>(kvs.size()),
          .prev_kvs = request.prev_kv ? kvs : std::vector<KeyValue>()};
}

RangeResponse ReferenceModel::RangeInTxn(const RangeRequest& request,
                                         PendingChanges& pending) const {
  if (request.revision > revision()) pending.error = Error::kFutureRevision;
  if (request.revision != 0 && request.revision < compact_revision_)
    pending.error = Error::kCompacted;
  if (pending.error != Error::kNone) return {};
  return Read(request, pending.state, pending.changed);
}

TxnResponse ReferenceModel::Txn(const TxnRequest& request, PendingChanges& pending) const {
  TxnResponse response;
  response.succeeded =
      std::all_of(request.compare.begin(), request.compare.end(),
                  [&](const Compare& c) { return EvaluateCompare(committed_state(), c); });
  for (const Operation& operation : response.succeeded ? request.success : request.failure) {
    if (const auto* range = std::get_if<RangeRequest>(&operation)) {
      response.responses.emplace_back(RangeInTxn(*range, pending));
    } else if (const auto* put = std::get_if<PutRequest>(&operation)) {
      response.responses.emplace_back(Put(*put, pending));
    } else if (const auto* delete_range = std::get_if<DeleteRangeRequest>(&operation)) {
      response.responses.emplace_back(DeleteRange(*delete_range, pending));
    } else {
      response.responses.emplace_back(Txn(std::get<TxnRequest>(operation), pending));
    }
    if (pending.error != Error::kNone) break;
  }
  return response;
}

AlarmResponse ReferenceModel::AllAlarms() const {
  AlarmResponse all{alarms_};
  std::sort(all.alarms.begin(), all.alarms.end());
  return all;
}

AlarmResponse ReferenceModel::ApplyAlarm(const AlarmRequest& request) {
  if (request.alarm.type == AlarmType::kNone) return {};
  const auto erased = std::erase(alarms_, request.alarm);
  if (request.action == AlarmAction::kDeactivate && erased == 0) return {};
  if (request.action == AlarmAction::kActivate) alarms_.push_back(request.alarm);
  return {{request.alarm}};
}

std::vector<Lease> ReferenceModel::Leases() const {
  std::vector<Lease> leases;
  for (const auto& [id, lease] : leases_) leases.push_back(lease);
  return leases;
}

std::vector<std::string> ReferenceModel::KeysOfLease(int64_t id) const {
  std::vector<std::string> keys;
  for (const auto& [key, kv] : committed_state()) {
    if (kv.lease == id) keys.push_back(key);
  }
  return keys;
}

Result ReferenceModel::ApplyGrant(const LeaseGrantRequest& request) {
  if (leases_.contains(request.id)) return {Error::kLeaseExists, {}, revision()};
  leases_[request.id] = {.id = request.id, .ttl = request.ttl, .grant = ++last_grant_id_};
  return {Error::kNone, LeaseGrantResponse{request.id, request.ttl, last_grant_id_}, revision()};
}

Result ReferenceModel::ApplyRevoke(const LeaseRevokeRequest& request) {
  if (leases_.erase(request.id) == 0) return {Error::kLeaseNotFound, {}, revision()};
  PendingChanges pending{.state = committed_state()};
  const std::vector<std::string> keys = KeysOfLease(request.id);
  for (const std::string& key : keys) DeleteRange({.key = key}, pending);
  Commit(std::move(pending));
  return {Error::kNone, LeaseRevokeResponse{request.id, static_cast<int64_t>(keys.size())},
          revision()};
}

Error ReferenceModel::AlarmError(const Request& request) const {
  Error error = Error::kNone;
  for (const Alarm& alarm : alarms_) {
    if (alarm.type == AlarmType::kCorrupt) return Error::kCorrupt;
    if (HasPut(request)) error = Error::kNoSpace;
  }
  return error;
}

Result ReferenceModel::Apply(const Request& request) {
  if (const auto* alarm = std::get_if<AlarmRequest>(&request)) {
    return {Error::kNone, ApplyAlarm(*alarm), revision()};
  }
  if (const Error error = AlarmError(request); error != Error::kNone)
    return {error, {}, revision()};
  if (const auto* compact = std::get_if<CompactRequest>(&request)) {
    if (compact->revision <= compact_revision_) return {Error::kCompacted, {}, revision()};
    if (compact->revision > revision()) return {Error::kFutureRevision, {}, revision()};
    compact_revision_ = compact->revision;
    return {Error::kNone, CompactResponse(), revision()};
  }
  if (const auto* grant = std::get_if<LeaseGrantRequest>(&request)) return ApplyGrant(*grant);
  if (const auto* revoke = std::get_if<LeaseRevokeRequest>(&request)) return ApplyRevoke(*revoke);
  PendingChanges pending{.state = committed_state()};
  Result result;
  if (const auto* put = std::get_if<PutRequest>(&request)) {
    result.response = Put(*put, pending);
  } else if (const auto* delete_range = std::get_if<DeleteRangeRequest>(&request)) {
    result.response = DeleteRange(*delete_range, pending);
  } else {
    result.response = Txn(std::get<TxnRequest>(request), pending);
  }
  result.error = pending.error;
  Commit(std::move(pending));
  result.revision = revision();
  return result;
}

void ReferenceModel::Commit(PendingChanges pending) {
  if (pending.error != Error::kNone || !pending.changed) return;
  states_.push_back(std::move(pending.state));
  changes_.push_back(std::move(pending.changes));
}

}  // namespace synod::kv
