#include "services/store/kv/mvcc/mutation.h"

#include <optional>
#include <vector>

#include "common/base/check.h"
#include "common/base/status_macros.h"
#include "services/store/kv/mvcc/format.h"
#include "services/store/kv/mvcc/skip_path.h"

namespace synod::kv {
namespace {

// Estimated number of bytes copied per deleted key, used when the value has not been read.
constexpr size_t kAssumedVersionBytes = 4096;

// The history refers to the value log even if kCurrent has a copy of the value.
Version WithoutCopyOfValue(Version version) {
  if (!version.value_address.empty()) version.value = {};
  return version;
}

}  // namespace

DeferredRead Mutation::Defer(RangeRequest request) const {
  if (request.revision <= 0) {
    request.revision = bounds_.revision;
    request.sub_revision = change_count_;
  }
  return std::make_shared<const RangeRequest>(std::move(request));
}

absl::StatusOr<std::optional<KeyValue>> Mutation::ReadPair(absl::string_view key, Version version,
                                                           ValueReader& values,
                                                           RequestBudget& budget) {
  if (!budget.ChargeResponse(key, version.value_size())) return std::nullopt;
  RETURN_IF_ERROR(values.Fetch(key, &version));
  return ToKeyValue(key, version);
}

absl::StatusOr<PutResponse> Mutation::Put(const PutRequest& request, RequestBudget& budget) {
  std::string bytes;
  NewestRecord current;
  ASSIGN_OR_RETURN(const bool found, writes_.GetNewest(request.key, &bytes));
  if (found && !DecodeNewest(bytes, &current))
    return CorruptRecordError("version record", request.key);
  const Version& old_version = current.version;
  const Deletions* deletions = writes_.buckets().DeletionsAt(request.key);
  const bool key_exists =
      old_version.is_live() && FindDeletionPosition(deletions, old_version) == Position();

  PutResponse response;
  if (request.prev_kv && key_exists) {
    ValueReader values(writes_, ValueUse::kResponse);
    ASSIGN_OR_RETURN(response.prev_kv, ReadPair(request.key, old_version, values, budget));
    if (budget.is_exceeded()) response.deferred = Defer({.key = request.key});
  }
  Version new_version;
  new_version.position = next_position();
  new_version.create_revision =
      key_exists ? old_version.create_revision : new_version.position.revision;
  new_version.version = key_exists ? old_version.version + 1 : 1;
  new_version.lease = request.ignore_lease ? old_version.lease : request.lease;
  // Keep the key's grant if its lease is unchanged. Only a store with shards must look the lease up
  // again, because there a key can outlive its grant, and the ID may have been granted again.
  const bool may_have_new_grant = writes_.ownership() != nullptr && !request.ignore_lease;
  if (key_exists && new_version.lease == old_version.lease && !may_have_new_grant) {
    new_version.grant_id = old_version.grant_id;
  } else if (new_version.lease != 0) {
    ASSIGN_OR_RETURN(new_version.grant_id, AttachToLease(new_version.lease, request.key));
  }
  if (request.ignore_value) {
    new_version.value = old_version.value;
    new_version.value_address = old_version.value_address;
    new_version.plain_size = old_version.plain_size;
  } else {
    new_version.value = request.value;
    new_version.plain_size = static_cast<uint32_t>(request.plain_size);
  }
  writes_.StoreValue(new_version);
  RETURN_IF_ERROR(Write(request.key, found ? &current : nullptr, new_version));
  // Forget all ranges that are known to be empty if one contains the key. A KeySet cannot remove
  // one key, and the ranges only save time.
  if (empty_keys_.Contains(request.key)) empty_keys_ = {};
  ++put_count_;
  ++change_count_;
  return response;
}

absl::StatusOr<int64_t> Mutation::AttachToLease(int64_t lease, const std::string& key) {
  ASSIGN_OR_RETURN(std::optional<LeaseRecord> found, ReadLease(writes_, lease));
  if (!found.has_value())
    return CorruptRecordError("version record (its lease does not exist)", key);
  LeaseRecord& record = *found;
  if (key < record.first_key) {
    record.first_key = key;
    writes_.PutMeta(LeaseKey(lease), EncodeLease(record));
  }
  return record.grant_id;
}

absl::StatusOr<DeleteRangeResponse> Mutation::DeleteRange(const DeleteRangeRequest& request,
                                                          RequestBudget& budget) {
  DeleteRangeResponse response;
  const KeyRange range{request.key, request.range_end};
  if (request.prev_kv) {
    ValueReader values(writes_, ValueUse::kResponse);
    absl::StatusOr<std::optional<KeyValue>> pair = std::nullopt;
    const auto add_previous = [&](absl::string_view key, const Version& version) {
      pair = ReadPair(key, version, values, budget);
      if (!pair.ok() || !pair->has_value()) return false;
      response.prev_kvs.push_back(std::move(**pair));
      return true;
    };
    RETURN_IF_ERROR(request.range_end.empty()
                        ? WalkLiveKeys(writes_, range, {}, add_previous)
                        : WalkLiveKeysExcept(writes_, SpanOf(range), empty_keys_, add_previous));
    RETURN_IF_ERROR(pair.status());
    if (budget.is_exceeded())
      response = {.deferred = Defer({.key = request.key, .range_end = request.range_end})};
  }

  const Span span = SpanOf(range);
  if (span.empty()) return response;
  const Buckets::CoveredRange covered = writes_.buckets().FindCoveredRange(span.lower, span.upper);
  const auto [left_edge, right_edge] = EdgesOf(span, covered);
  ASSIGN_OR_RETURN(const int64_t left_deleted_count, DeleteRangeEdge(left_edge, next_position()));
  if (covered.live_keys > 0) writes_.DeleteCoveredRange(covered, next_position());
  ASSIGN_OR_RETURN(const int64_t right_deleted_count, DeleteRangeEdge(right_edge, next_position()));
  if (!request.range_end.empty()) empty_keys_.Add(span);
  response.deleted = left_deleted_count + covered.live_keys + right_deleted_count;
  if (response.deleted > 0) ++change_count_;
  delete_count_ += static_cast<uint32_t>(response.deleted);
  return response;
}

absl::StatusOr<int64_t> Mutation::DeleteRangeEdge(const Span& span, Position position) {
  std::vector<std::string> keys;
  size_t bytes = 0;
  absl::Status status = WalkLiveKeysExcept(writes_, span, empty_keys_,
                                           [&](absl::string_view key, const Version& version) {
                                             keys.emplace_back(key);
                                             bytes += key.size() + version.value.size();
                                             return true;
                                           });
  if (!status.ok()) return status;
  if (keys.size() > 1 && !writes_.CanDeleteIndividually(bytes)) {
    status = writes_.BulkDelete(keys.front(), keys.back() + '\0', position);
  } else {
    for (const std::string& key : keys) {
      if (status.ok()) status = Delete(key, position);
    }
  }
  if (!status.ok()) return status;
  return static_cast<int64_t>(keys.size());
}

absl::Status Mutation::DeleteLeaseKeys(LeaseGrantId grant, absl::Span<const std::string> keys,
                                       absl::string_view upper) {
  if (keys.empty()) return absl::OkStatus();
  SYNOD_CHECK(upper.empty() || keys.back() < upper) << "lease=" << grant.lease;
  const Position position = next_position();
  ++change_count_;
  if (!writes_.CanDeleteIndividually(keys.size() * kAssumedVersionBytes)) {
    return writes_.DeleteLeaseKeys(grant, keys, upper, position);
  }
  for (const std::string& key : keys) RETURN_IF_ERROR(Delete(key, position));
  return absl::OkStatus();
}

absl::Status Mutation::Delete(absl::string_view key, Position position) {
  std::string bytes;
  NewestRecord current;
  ASSIGN_OR_RETURN(const bool found, writes_.GetNewest(key, &bytes));
  if (!found || !DecodeNewest(bytes, &current)) return CorruptRecordError("version record", key);
  return Write(key, &current, {.position = position});
}

absl::Status Mutation::Write(absl::string_view key, const NewestRecord* current,
                             const Version& new_version) {
  const KeyOwnership* const ownership = writes_.ownership();
  SYNOD_CHECK(ownership == nullptr || ownership->PartAt(key).access == KeyAccess::kWritable)
      << "a command must not change a key that is frozen or belongs to another shard";
  HistoryRecord record{.kind = new_version.is_live() ? HistoryRecord::Kind::kPut
                                                     : HistoryRecord::Kind::kDelete};
  if (new_version.is_live()) record.written = WithoutCopyOfValue(new_version);
  SkipPath path;  // Speeds up searches of the key's history (see skip_path.h).
  if (current != nullptr) {
    const Deletions* deletions = writes_.buckets().DeletionsAt(key);
    const Version& old_version = current->version;
    const VersionLifetime replaced{WithoutCopyOfValue(old_version),
                                   FindDeletionPosition(deletions, old_version)};
    // A version that was deleted at or before the compaction revision may be garbage-collected at
    // any time, so treat it as absent.
    const bool is_readable = replaced.dead_since() == Position() ||
                             replaced.dead_since().revision > bounds_.compact_revision;
    if (is_readable) record.replaced = replaced;
    if (old_version.mod_revision() > bounds_.compact_revision && !path.Parse(current->skip_path)) {
      return CorruptRecordError("skip path", key);
    }
  }
  path.Push(new_version.position, bounds_.compact_revision);
  record.skip_pointer = path.skip_pointer();
  const std::string path_bytes = path.Encode();

  writes_.AppendHistory(new_version.position, key, record);
  writes_.PutNewest(key, current == nullptr ? nullptr : &current->version,
                    {new_version, path_bytes});
  return absl::OkStatus();
}

}  // namespace synod::kv
