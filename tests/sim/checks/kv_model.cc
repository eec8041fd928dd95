#include "tests/sim/checks/kv_model.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "common/base/bytes.h"
#include "tests/sim/world/trace.h"

namespace synod::sim {
namespace {

// Returns true if `candidate`, which must not be less than `key`, is in the range. As in etcd, an
// empty `range_end` selects a single key and "\0" selects all keys from `key` on.
bool IsInRange(const std::string& candidate, const std::string& key, const std::string& range_end) {
  if (range_end.empty()) return candidate == key;
  return range_end == std::string(1, '\0') || candidate < range_end;
}

template <class T>
bool CompareValues(const T& actual, kv::CompareResult result, const T& expected) {
  switch (result) {
    case kv::CompareResult::kEqual:
      return actual == expected;
    case kv::CompareResult::kGreater:
      return actual > expected;
    case kv::CompareResult::kLess:
      return actual < expected;
    case kv::CompareResult::kNotEqual:
      return actual != expected;
  }
  return false;
}

void AppendNumber(std::string& out, int64_t number) {
  AppendFixed(out, static_cast<uint64_t>(number));
}

void AppendKeyValue(std::string& out, const kv::KeyValue& kv) {
  AppendBytes(out, kv.key);
  AppendBytes(out, kv.value);
  AppendNumber(out, kv.create_revision);
  AppendNumber(out, kv.mod_revision);
  AppendNumber(out, kv.version);
  AppendNumber(out, kv.lease);
}

void AppendResponse(std::string& out, const kv::RangeResponse& response) {
  AppendNumber(out, response.count);
  AppendNumber(out, response.more ? 1 : 0);
  AppendNumber(out, static_cast<int64_t>(response.kvs.size()));
  for (const kv::KeyValue& kv : response.kvs) AppendKeyValue(out, kv);
}

void AppendResponse(std::string& out, const kv::PutResponse& response) {
  AppendNumber(out, response.prev_kv ? 1 : 0);
  if (response.prev_kv) AppendKeyValue(out, *response.prev_kv);
}

void AppendResponse(std::string& out, const kv::DeleteRangeResponse& response) {
  AppendNumber(out, response.deleted);
  AppendNumber(out, static_cast<int64_t>(response.prev_kvs.size()));
  for (const kv::KeyValue& kv : response.prev_kvs) AppendKeyValue(out, kv);
}

void AppendResponse(std::string& out, const kv::CompactResponse&) {
  AppendNumber(out, 0);
}

void AppendResponse(std::string& out, const kv::AlarmResponse& response) {
  for (const kv::Alarm& alarm : response.alarms) {
    AppendNumber(out, static_cast<int64_t>(alarm.member.value()));
    AppendNumber(out, static_cast<int64_t>(alarm.type));
  }
}

void AppendResponse(std::string& out, const kv::LeaseGrantResponse& response) {
  AppendNumber(out, response.id);
  AppendNumber(out, response.ttl);
  AppendNumber(out, response.grant);
}

void AppendResponse(std::string& out, const kv::LeaseRevokeResponse& response) {
  AppendNumber(out, response.id);
  AppendNumber(out, response.keys);
  AppendNumber(out, response.grant);
}

void AppendResponse(std::string&, const kv::LeaseCheckpointResponse&) {}
void AppendResponse(std::string&, const kv::AuthResponse&) {}
void AppendResponse(std::string&, const kv::OpenSessionResponse&) {}

void AppendResponse(std::string& out, const kv::TxnResponse& response) {
  AppendNumber(out, response.succeeded ? 1 : 0);
  for (const kv::OperationResponse& operation_response : response.responses) {
    AppendNumber(out, static_cast<int64_t>(operation_response.index()));
    std::visit([&out](const auto& inner) { AppendResponse(out, inner); }, operation_response);
  }
}

}  // namespace

KvModel::LatestVersions::const_iterator KvModel::Seek(const std::string& key) const {
  return std::lower_bound(keys_.begin(), keys_.end(), key,
                          [](const auto& version, const std::string& target_key) {
                            return version->kv.key < target_key;
                          });
}

const kv::KeyValue* KvModel::Find(const Version* newest, kv::Revision read_revision) {
  const Version* version = newest;
  while (version != nullptr && version->kv.mod_revision > read_revision)
    version = version->previous_version.get();
  return version != nullptr && version->kv.version > 0 ? &version->kv : nullptr;
}

const kv::KeyValue* KvModel::Find(const std::string& key, kv::Revision read_revision) const {
  const auto found = Seek(key);
  return found != keys_.end() && (*found)->kv.key == key ? Find(found->get(), read_revision)
                                                         : nullptr;
}

std::vector<const kv::KeyValue*> KvModel::FindAll(const std::string& key,
                                                  const std::string& range_end,
                                                  kv::Revision read_revision) const {
  std::vector<const kv::KeyValue*> found;
  for (auto newest = Seek(key); newest != keys_.end(); ++newest) {
    if (!IsInRange((*newest)->kv.key, key, range_end)) break;
    if (const kv::KeyValue* kv = Find(newest->get(), read_revision)) found.push_back(kv);
  }
  return found;
}

kv::RangeResponse KvModel::Range(const kv::RangeRequest& request,
                                 kv::Revision read_revision) const {
  kv::RangeResponse response;
  for (const kv::KeyValue* kv : FindAll(request.key, request.range_end, read_revision)) {
    ++response.count;
    if (request.count_only) continue;
    if (request.limit > 0 && response.count > request.limit) {
      response.more = true;
      continue;
    }
    response.kvs.push_back(*kv);
    if (request.keys_only) response.kvs.back().value.clear();
  }
  return response;
}

bool KvModel::Evaluate(const kv::Compare& compare) const {
  const kv::KeyValue* found = Find(compare.key, revision_);
  // For a missing key, numeric fields compare as zero and every value comparison fails.
  if (found == nullptr && compare.target == kv::CompareTarget::kValue) return false;
  const kv::KeyValue kv = found != nullptr ? *found : kv::KeyValue();
  switch (compare.target) {
    case kv::CompareTarget::kVersion:
      return CompareValues(kv.version, compare.result, compare.number);
    case kv::CompareTarget::kCreate:
      return CompareValues(kv.create_revision, compare.result, compare.number);
    case kv::CompareTarget::kMod:
      return CompareValues(kv.mod_revision, compare.result, compare.number);
    case kv::CompareTarget::kLease:
      return CompareValues(kv.lease, compare.result, compare.number);
    case kv::CompareTarget::kValue:
      return CompareValues(kv.value, compare.result, compare.value);
  }
  return false;
}

void KvModel::AddVersion(kv::KeyValue kv) {
  std::string serialized;
  AppendKeyValue(serialized, kv);
  digest_ += HashBytes(serialized);
  request_modified_keys_ = true;
  const auto position = keys_.begin() + (Seek(kv.key) - keys_.cbegin());
  if (position != keys_.end() && (*position)->kv.key == kv.key) {
    *position = std::make_shared<const Version>(Version{std::move(kv), *position});
  } else {
    keys_.insert(position, std::make_shared<const Version>(Version{std::move(kv), nullptr}));
  }
}

kv::PutResponse KvModel::Put(const kv::PutRequest& request) {
  const kv::Revision revision = revision_ + 1;
  kv::PutResponse response;
  kv::KeyValue next{request.key, request.value, revision, revision, 1, request.lease};
  if (const kv::KeyValue* previous = Find(request.key, revision)) {
    next.create_revision = previous->create_revision;
    next.version = previous->version + 1;
    if (request.prev_kv) response.prev_kv = *previous;
  }
  AddVersion(std::move(next));
  return response;
}

kv::DeleteRangeResponse KvModel::Delete(const kv::DeleteRangeRequest& request) {
  const kv::Revision revision = revision_ + 1;
  kv::DeleteRangeResponse response;
  for (const kv::KeyValue* found : FindAll(request.key, request.range_end, revision)) {
    const kv::KeyValue previous = *found;
    ++response.deleted;
    AddVersion({.key = previous.key, .mod_revision = revision});
    if (request.prev_kv) response.prev_kvs.push_back(previous);
  }
  return response;
}

kv::TxnResponse KvModel::Txn(const kv::TxnRequest& request) {
  kv::TxnResponse response;
  response.succeeded =
      std::all_of(request.compare.begin(), request.compare.end(),
                  [this](const kv::Compare& compare) { return Evaluate(compare); });
  for (const kv::Operation& operation : response.succeeded ? request.success : request.failure) {
    if (const auto* range = std::get_if<kv::RangeRequest>(&operation)) {
      response.responses.emplace_back(Range(*range, revision_ + 1));
    } else if (const auto* put = std::get_if<kv::PutRequest>(&operation)) {
      response.responses.emplace_back(Put(*put));
    } else if (const auto* delete_range = std::get_if<kv::DeleteRangeRequest>(&operation)) {
      response.responses.emplace_back(Delete(*delete_range));
    }
  }
  return response;
}

kv::Error KvModel::CheckRevision(kv::Revision read_revision) const {
  if (read_revision > revision_) return kv::Error::kFutureRevision;
  return read_revision > 0 && read_revision < compact_revision_ ? kv::Error::kCompacted
                                                                : kv::Error::kNone;
}

kv::Error KvModel::Compact(kv::Revision revision) {
  if (revision <= compact_revision_) return kv::Error::kCompacted;
  if (revision > revision_) return kv::Error::kFutureRevision;
  compact_revision_ = revision;
  digest_ += HashBytes(std::to_string(revision));
  return kv::Error::kNone;
}

int64_t KvModel::RevokeLease(int64_t id) {
  leases_.erase(id);
  std::vector<std::string> keys;
  for (const auto& newest : keys_) {
    if (newest->kv.version > 0 && newest->kv.lease == id) keys.push_back(newest->kv.key);
  }
  for (const std::string& key : keys) AddVersion({.key = key, .mod_revision = revision_ + 1});
  return static_cast<int64_t>(keys.size());
}

void KvModel::ApplyLeaseRequest(const kv::Request& request, const kv::CommandHeader& header,
                                kv::Result& result) {
  const std::pair ballot(header.ballot_round, header.ballot_node);
  if (const auto* grant = std::get_if<kv::LeaseGrantRequest>(&request)) {
    if (leases_.contains(grant->id)) {
      result.error = kv::Error::kLeaseExists;
    } else {
      leases_[grant->id] = ++last_grant_number_;
      result.response = kv::LeaseGrantResponse{grant->id, grant->ttl, last_grant_number_};
    }
  } else if (const auto* revoke = std::get_if<kv::LeaseRevokeRequest>(&request)) {
    const int64_t current_grant = leases_.contains(revoke->id) ? leases_.at(revoke->id) : 0;
    const int64_t target_grant = revoke->grant != 0 ? revoke->grant : current_grant;
    if (header.ballot_round != 0 && ballot != lease_ballot_) {
      result.error = kv::Error::kLeaderChanged;
    } else if (target_grant == 0) {
      result.error = kv::Error::kLeaseNotFound;
    } else {
      const int64_t deleted_keys = target_grant == current_grant ? RevokeLease(revoke->id) : 0;
      result.response =
          kv::LeaseRevokeResponse{.id = revoke->id, .keys = deleted_keys, .grant = target_grant};
    }
  } else if (std::holds_alternative<kv::LeaseCheckpointRequest>(request)) {
    result.response = kv::LeaseCheckpointResponse();
    if (ballot < lease_ballot_) result.error = kv::Error::kLeaderChanged;
    lease_ballot_ = std::max(lease_ballot_, ballot);
  }
}

kv::Result KvModel::Apply(const kv::Request& request, const kv::CommandHeader& header) {
  if (!header.request_id.empty()) {
    if (auto stored_result = request_ids_.Find(header.request_id, revision_))
      return *std::move(stored_result);
  }
  kv::Result result;
  request_modified_keys_ = false;
  if (const auto* put = std::get_if<kv::PutRequest>(&request)) {
    if (put->lease != 0 && !leases_.contains(put->lease)) {
      result.error = kv::Error::kLeaseNotFound;
    } else {
      result.response = Put(*put);
    }
  } else if (const auto* delete_range = std::get_if<kv::DeleteRangeRequest>(&request)) {
    result.response = Delete(*delete_range);
  } else if (const auto* txn = std::get_if<kv::TxnRequest>(&request)) {
    result.response = Txn(*txn);
  } else if (const auto* compact = std::get_if<kv::CompactRequest>(&request)) {
    result.response = kv::CompactResponse();
    result.error = Compact(compact->revision);
  } else {
    ApplyLeaseRequest(request, header, result);
  }
  if (request_modified_keys_) ++revision_;
  result.revision = revision_;
  if (!header.request_id.empty() && result.error == kv::Error::kNone) {
    revision_ = result.revision = request_ids_.Record(header.request_id, result);
  }
  return result;
}

std::string SerializeForComparison(const kv::Result& result) {
  std::string out;
  AppendNumber(out, static_cast<int64_t>(result.error));
  AppendNumber(out, result.revision);
  if (result.error != kv::Error::kNone) return out;
  AppendNumber(out, static_cast<int64_t>(result.response.index()));
  std::visit([&out](const auto& response) { AppendResponse(out, response); }, result.response);
  return out;
}

std::string SerializeForComparison(const kv::RangeResponse& response) {
  std::string out;
  AppendResponse(out, response);
  return out;
}

}  // namespace synod::sim
