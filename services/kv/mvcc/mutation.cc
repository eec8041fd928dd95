#include "services/kv/mvcc/mutation.h"

#include <algorithm>
#include <optional>
#include <string>
#include <vector>

#include "services/kv/mvcc/format.h"
#include "services/kv/mvcc/skip_path.h"
#include "services/kv/mvcc/versions.h"

namespace synod::kv {
namespace {

// Cost of deleting one key individually, in budget keys, and the maximum number of such deletes in
// the buckets at both ends of a range.
constexpr int64_t kKeyDeleteCost = 4;
constexpr int64_t kMaxIndividualDeletes = 1024;

// Bytes that deleting a key individually is assumed to copy when its value has not been read.
constexpr size_t kAssumedVersionBytes = 4096;

}  // namespace

absl::StatusOr<PutResponse> Mutation::Put(const PutRequest& request, RequestBudget& budget) {
  std::string bytes;
  NewestRecord current;
  const absl::StatusOr<bool> found = writes_.GetNewest(request.key, &bytes);
  if (!found.ok()) return found.status();
  if (*found && !DecodeNewest(bytes, &current)) return CorruptRecordError("version", request.key);
  const Version& old = current.version;
  const Deletions* deletions = writes_.buckets().DeletionsAt(request.key);
  const bool live = old.live() && DeletedAfter(deletions, old) == Position();

  PutResponse response;
  if (request.prev_kv && live) {
    std::string value;
    Version previous = old;
    const absl::Status status = FetchValue(writes_, request.key, &previous, &value);
    if (!status.ok()) return status;
    response.prev_kv = ToKeyValue(request.key, previous);
    if (!budget.ChargeResponse(*response.prev_kv)) return response;
  }
  Version next;
  next.position = next_position();
  next.create_revision = live ? old.create_revision : next.position.revision;
  next.version = live ? old.version + 1 : 1;
  next.lease = request.ignore_lease ? old.lease : request.lease;
  if (live && next.lease == old.lease) {
    next.grant = old.grant;
  } else if (next.lease != 0) {
    const absl::StatusOr<int64_t> grant = Attach(next.lease, request.key);
    if (!grant.ok()) return grant.status();
    next.grant = *grant;
  }
  next.value = request.ignore_value ? old.value : absl::string_view(request.value);
  next.value_position = request.ignore_value ? old.value_position : Position();
  const absl::Status status = Write(request.key, *found ? &current : nullptr, next);
  if (!status.ok()) return status;
  ++changes_;
  return response;
}

absl::StatusOr<int64_t> Mutation::Attach(int64_t lease, const std::string& key) {
  absl::StatusOr<std::optional<LeaseRecord>> found = ReadLease(writes_, lease);
  if (!found.ok()) return found.status();
  if (!found->has_value()) return CorruptRecordError("version (missing lease)", key);
  LeaseRecord& record = **found;
  if (key < record.first_key) {
    record.first_key = key;
    writes_.PutMeta(LeaseKey(lease), EncodeLease(record));
  }
  return record.grant;
}

absl::StatusOr<DeleteRangeResponse> Mutation::DeleteRange(const DeleteRangeRequest& request,
                                                          RequestBudget& budget) {
  DeleteRangeResponse response;
  const KeyRange range{request.key, request.range_end};
  if (request.prev_kv) {
    const absl::Status status = WalkLive(writes_, range, {.fetch_values = true},
                                         [&](absl::string_view key, const Version& version) {
                                           response.prev_kvs.push_back(ToKeyValue(key, version));
                                           return budget.ChargeResponse(response.prev_kvs.back());
                                         });
    if (!status.ok()) return status;
    if (budget.error() != Error::kNone) return response;
  }

  const Span span = SpanOf(range);
  if (span.empty() || !budget.ChargeKeys(kRangeBaseCost)) return response;
  const Buckets::CoveredRange covered = writes_.buckets().FindCovered(span.lower, span.upper);
  const auto [left_edge, right_edge] = EdgesOf(span, covered);
  const absl::StatusOr<int64_t> first = DeleteEdge(left_edge, next_position());
  if (!first.ok()) return first.status();
  if (covered.live > 0) writes_.DeleteCovered(covered, next_position());
  const absl::StatusOr<int64_t> last = DeleteEdge(right_edge, next_position());
  if (!last.ok()) return last.status();
  response.deleted = *first + covered.live + *last;
  if (response.deleted > 0) ++changes_;
  // The charge must be the same on all replicas, so it cannot depend on bucket boundaries.
  budget.ChargeKeys(kKeyDeleteCost * std::min(response.deleted, kMaxIndividualDeletes));
  return response;
}

absl::StatusOr<int64_t> Mutation::DeleteEdge(const Span& span, Position position) {
  std::vector<std::string> keys;
  size_t bytes = 0;
  absl::Status status =
      WalkLiveIn(writes_, span, {}, [&](absl::string_view key, const Version& version) {
        keys.emplace_back(key);
        bytes += key.size() + version.value.size();
        return true;
      });
  if (!status.ok()) return status;
  if (keys.size() > 1 && !writes_.MayCopy(bytes)) {
    status = writes_.BulkDelete(keys.front(), keys.back() + '\0', position);
  } else {
    for (const std::string& key : keys) {
      if (status.ok()) status = Delete(key, position);
    }
  }
  if (!status.ok()) return status;
  return static_cast<int64_t>(keys.size());
}

absl::Status Mutation::DeleteLeaseKeys(int64_t lease, absl::Span<const std::string> keys,
                                       absl::string_view upper) {
  if (keys.empty()) return absl::OkStatus();
  const Position position = next_position();
  ++changes_;
  if (!writes_.MayCopy(keys.size() * kAssumedVersionBytes)) {
    return writes_.DeleteLeaseKeys(lease, keys, upper, position);
  }
  for (const std::string& key : keys) {
    if (absl::Status status = Delete(key, position); !status.ok()) return status;
  }
  return absl::OkStatus();
}

absl::Status Mutation::Delete(absl::string_view key, Position position) {
  std::string bytes;
  NewestRecord current;
  const absl::StatusOr<bool> found = writes_.GetNewest(key, &bytes);
  if (!found.ok()) return found.status();
  if (!*found || !DecodeNewest(bytes, &current)) return CorruptRecordError("version", key);
  return Write(key, &current, {.position = position});
}

absl::Status Mutation::Write(absl::string_view key, const NewestRecord* current,
                             const Version& next) {
  HistoryRecord record{.kind =
                           next.live() ? HistoryRecord::Kind::kPut : HistoryRecord::Kind::kDelete};
  SkipPath path;
  if (current != nullptr) {
    const Deletions* deletions = writes_.buckets().DeletionsAt(key);
    const Version& old = current->version;
    const ReplacedVersion replaced{old, DeletedAfter(deletions, old)};
    // A version that is invisible above the floor may be swept at any time, so treat it as absent.
    const bool readable =
        replaced.dead_since() == Position() || replaced.dead_since().revision > bounds_.floor;
    if (readable) record.replaced = replaced;
    if (old.mod_revision() > bounds_.floor && !path.Parse(current->path)) {
      return CorruptRecordError("skip path", key);
    }
  }
  path.Push(next.position, bounds_.floor);
  record.jump = path.jump();
  std::string path_bytes;
  path.AppendTo(path_bytes);

  writes_.AppendHistory(next.position, key, record);
  writes_.PutNewest(key, current == nullptr ? nullptr : &current->version, {next, path_bytes});
  return absl::OkStatus();
}

}  // namespace synod::kv
