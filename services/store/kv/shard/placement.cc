#include "services/store/kv/shard/placement.h"

#include <algorithm>
#include <utility>
#include <variant>

namespace synod::kv {
namespace {

// Combines the placements of the parts of a request.
class Locator {
 public:
  explicit Locator(const shardpb::ShardState& state) : state_(state), map_(state.map()) {}

  // The shard that serves `keys` at `revision` must also have their history at `read_revision`.
  void AddKeys(KeyRange keys, Revision revision = 0, Revision read_revision = 0) {
    if (boundary_ != nullptr) return;
    // The first key also places an empty span.
    AddRange(etcd::FindRange(map_, keys.key), revision, read_revision);
    if (keys.range_end.empty()) return;
    const Span span = SpanOf(keys);
    for (const etcd::ShardSegment& segment : etcd::SplitAtRanges(map_, span.lower, span.upper))
      AddRange(segment.range, revision, read_revision);
  }

  void operator()(const PutRequest& put) { AddKeys({put.key, {}}); }
  void operator()(const DeleteRangeRequest& request) { AddKeys({request.key, request.range_end}); }
  void operator()(const RangeRequest& range) {
    AddKeys({range.key, range.range_end}, /*revision=*/0, range.revision);
  }
  void operator()(const TxnRequest& txn) {
    for (const Compare& compare : txn.compare) AddKeys({compare.key, compare.range_end});
    for (const auto* branch : {&txn.success, &txn.failure}) {
      for (const Operation& operation : *branch) std::visit(*this, operation);
    }
  }
  void operator()(const CompactRequest&) { shard_ = etcd::kRootShard; }
  void operator()(const LeaseGrantRequest&) { shard_ = etcd::kRootShard; }
  void operator()(const LeaseRevokeRequest&) { shard_ = etcd::kRootShard; }
  void operator()(const AuthRequest&) { shard_ = etcd::kRootShard; }
  template <class Other>
  void operator()(const Other&) {}

  Placement Finish() && {
    result_.map_version = map_.version();
    if (boundary_ != nullptr) return Take(Placement::Kind::kSpansShards, boundary_);
    if (!shard_.empty() && shard_ != state_.name())
      return Take(Placement::Kind::kElsewhere, first_range_);
    if (frozen_range_ != nullptr) return Take(Placement::Kind::kFrozen, frozen_range_);
    if (is_compacted_) return Take(Placement::Kind::kCompacted, first_range_);
    return std::move(result_);
  }

 private:
  void AddRange(const shardpb::Range* range, Revision revision, Revision read_revision) {
    absl::string_view shard = etcd::ShardFor(range, revision);
    const Revision final_revision = FinalRevisionOf(map_, range);
    result_.final_revision = std::max(result_.final_revision, final_revision);
    is_compacted_ |=
        read_revision > 0 && read_revision <= final_revision && shard == etcd::ShardFor(range);
    if (range != nullptr) {
      result_.max_revision = std::min(result_.max_revision, MaxRevisionOf(*range));
      if (IsFrozen(*range, revision)) {
        frozen_range_ = range;
        shard = state_.name();  // A destination may already be the owner in the root's map.
      }
    }
    if (shard_.empty()) {
      shard_ = shard;
      first_range_ = range;
    } else if (shard != shard_ && boundary_ == nullptr) {
      // One of the two shards is not the root, so its keys are in a range.
      boundary_ = shard_ == etcd::kRootShard ? range : first_range_;
      if (shard_ == etcd::kRootShard) shard_ = shard;
    }
  }

  bool IsFrozen(const shardpb::Range& range, Revision revision) const {
    if (range.phase() == shardpb::Range::DISCARDING) return range.owner() == state_.name();
    if (range.phase() != shardpb::Range::FROZEN) return false;
    if (range.owner() != state_.name()) return range.other() == state_.name();
    return revision <= 0 || revision > state_.frozen_revision();
  }

  Revision MaxRevisionOf(const shardpb::Range& range) const {
    if (range.phase() == shardpb::Range::FROZEN && range.owner() == state_.name())
      return state_.frozen_revision();
    if (range.phase() == shardpb::Range::MOVED && range.other() == state_.name())
      return range.final_revision();
    return std::numeric_limits<Revision>::max();
  }

  Placement Take(Placement::Kind kind, const shardpb::Range* range) {
    result_.kind = kind;
    if (kind == Placement::Kind::kElsewhere || kind == Placement::Kind::kSpansShards)
      result_.shard = std::string(shard_);
    if (range != nullptr) result_.prefix = range->prefix();
    return std::move(result_);
  }

  const shardpb::ShardState& state_;
  const shardpb::ShardMap& map_;
  Placement result_;
  absl::string_view shard_;  // Serves `boundary_` if that is set, and otherwise all keys so far.
  const shardpb::Range* first_range_ = nullptr;
  const shardpb::Range* boundary_ = nullptr;
  const shardpb::Range* frozen_range_ = nullptr;
  bool is_compacted_ = false;
};

// Returns the highest revision that `txn` reads, or 0 unless all it does is read past revisions.
Revision PastRevisionOf(const TxnRequest& txn) {
  if (!txn.compare.empty() || !txn.failure.empty()) return 0;
  Revision revision = 0;
  for (const Operation& operation : txn.success) {
    const auto* range = std::get_if<RangeRequest>(&operation);
    if (range == nullptr || range->revision <= 0) return 0;
    revision = std::max(revision, range->revision);
  }
  return revision;
}

}  // namespace

Revision FinalRevisionOf(const shardpb::ShardMap& map, const shardpb::Range* range) {
  if (range == nullptr) return map.final_revision();
  // A range that has not left the root yet may contain an earlier range that did.
  return range->final_revision() > 0 ? range->final_revision() : map.final_revision();
}

Placement Locate(const shardpb::ShardState& state, KeyRange keys, Revision revision) {
  Locator locator(state);
  locator.AddKeys(keys, revision, revision);
  return std::move(locator).Finish();
}

Placement Locate(const shardpb::ShardState& state, const TxnRequest& txn) {
  // A previous owner can serve such reads. The STM of etcd's Go client depends on them.
  if (const Revision revision = PastRevisionOf(txn); revision > 0) {
    Locator past(state);
    for (const Operation& operation : txn.success) {
      const auto& range = std::get<RangeRequest>(operation);
      past.AddKeys({range.key, range.range_end}, revision, range.revision);
    }
    Placement placement = std::move(past).Finish();
    if (placement.kind != Placement::Kind::kSpansShards) return placement;
  }
  Locator locator(state);
  locator(txn);
  return std::move(locator).Finish();
}

Placement Locate(const shardpb::ShardState& state, const Request& request) {
  Locator locator(state);
  std::visit(locator, request);
  return std::move(locator).Finish();
}

}  // namespace synod::kv
