#include "services/sharding/protocol/map_rules.h"

#include <algorithm>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/base/status_macros.h"

namespace synod::sharding {
namespace {

using shardpb::Move;
using shardpb::Range;
using shardpb::ShardMap;

constexpr size_t kMaxShardNameBytes = 63;

template <class... Parts>
absl::Status RuleViolation(const Parts&... parts) {
  return absl::FailedPreconditionError(absl::StrCat("synod: ", parts...));
}

auto RangeAt(absl::string_view prefix, ShardMap& map) {
  auto& ranges = *map.mutable_ranges();
  const auto range = std::find_if(ranges.begin(), ranges.end(),
                                  [&](const Range& entry) { return entry.prefix() == prefix; });
  SYNOD_CHECK(range != ranges.end()) << QuotePrefix(prefix);
  return range;
}

void SetPhase(Range::Phase phase, const ShardMap& map, Range& range) {
  range.set_phase(phase);
  range.set_phase_version(map.version());
}

// Fails if the previous owner of `range` still has to serve its history.
absl::Status CheckHistoryCompacted(const Range& range, kv::Revision compact_revision) {
  if (range.phase() != Range::MOVED || compact_revision > range.final_revision())
    return absl::OkStatus();
  return RuleViolation("shard ", range.other(), " holds the history of ",
                       QuotePrefix(range.prefix()), " through revision ", range.final_revision(),
                       "; wait for a later compaction, or run 'synodctl compaction ",
                       range.final_revision() + 1,
                       "', after which no key of any shard can be undone to an earlier revision");
}

// The code is Aborted because a purge ends without an operator, so the caller can simply retry.
absl::Status PurgePendingError(const Range& range) {
  return absl::AbortedError(absl::StrCat("synod: shard ",
                                         range.other().empty() ? range.owner() : range.other(),
                                         " is purging ", QuotePrefix(range.prefix())));
}

absl::Status CheckMoveArguments(const shardpb::MoveRequest& request, const ShardMap& map) {
  const std::string& prefix = request.prefix();
  if (prefix.empty() || prefix.size() > etcd::kMaxShardPrefixBytes) {
    return absl::InvalidArgumentError(
        absl::StrCat("synod: the prefix must have 1 to ", etcd::kMaxShardPrefixBytes, " bytes"));
  }
  if (request.observe_ms() < 0)
    return absl::InvalidArgumentError("synod: the observation time must not be negative");
  if (etcd::FindShard(map, request.destination()) == nullptr)
    return UnknownShardError(request.destination());
  for (const Range& range : map.ranges()) {
    if (range.prefix() == prefix) return absl::OkStatus();
    if (absl::StartsWith(prefix, range.prefix()) || absl::StartsWith(range.prefix(), prefix)) {
      return RuleViolation(QuotePrefix(prefix), " overlaps the range ", QuotePrefix(range.prefix()),
                           ", which must first return to the root and be purged");
    }
  }
  // All keys of Kubernetes start with a slash, whatever its --etcd-prefix.
  if (prefix.front() == '/' && prefix.back() == '/' && !request.force()) {
    return absl::InvalidArgumentError(
        "synod: a prefix that ends in '/' makes Kubernetes serve stale lists; remove the '/', or "
        "use --force if the keys are not those of Kubernetes");
  }
  if (map.ranges_size() >= etcd::kMaxShardRanges)
    return RuleViolation("the limit of ", etcd::kMaxShardRanges,
                         " ranges has been reached; move one to the root first");
  return absl::OkStatus();
}

absl::Status CheckShardIsUnused(const std::string& name, kv::Revision compact_revision,
                                const ShardMap& map) {
  absl::Status result;
  for (const Range& range : map.ranges()) {
    if (range.owner() == name) {
      return RuleViolation("shard ", name, " owns ", QuotePrefix(range.prefix()),
                           "; move the range to another shard first");
    }
    if (range.other() != name) continue;
    RETURN_IF_ERROR(CheckHistoryCompacted(range, compact_revision));
    // Keep searching, because an error that needs an operator is more useful than this transient
    // one.
    result = PurgePendingError(range);
  }
  return result;
}

// Returns the ranges of a lost shard to the root. Their older copies in other shards are erased, so
// that outdated keys do not reappear.
absl::Status DiscardRanges(const std::string& name, kv::Revision compact_revision, ShardMap& map) {
  // The loop runs backward because FinishPurge() may erase the range.
  for (int i = map.ranges_size() - 1; i >= 0; --i) {
    Range& range = *map.mutable_ranges(i);
    if (range.owner() != name && range.other() != name) continue;
    RETURN_IF_ERROR(CheckHistoryCompacted(range, compact_revision));
    if (range.owner() == name) {
      range.set_owner(etcd::kRootShard);
      if (range.other() == etcd::kRootShard) range.clear_other();
      range.set_final_revision(compact_revision - 1);
      SetPhase(Range::DISCARDING, map, range);
    } else if (range.phase() == Range::DISCARDING) {
      range.clear_other();
    } else {
      FinishPurge(range.prefix(), map);
    }
  }
  return absl::OkStatus();
}

}  // namespace

std::string QuotePrefix(absl::string_view prefix) {
  return absl::StrCat("\"", absl::CHexEscape(prefix), "\"");
}

absl::Status UnknownShardError(absl::string_view name) {
  return absl::NotFoundError(absl::StrCat("synod: there is no shard named ",
                                          QuotePrefix(name.substr(0, kMaxShardNameBytes)),
                                          "; see 'synodctl shard list'"));
}

absl::Status CheckShardName(absl::string_view name) {
  const auto is_allowed = [](char c) {
    return absl::ascii_islower(c) || absl::ascii_isdigit(c) || c == '-';
  };
  if (name.empty() || name.size() > kMaxShardNameBytes || name.front() == '-' ||
      name.back() == '-' || name == etcd::kRootShard ||
      !std::all_of(name.begin(), name.end(), is_allowed)) {
    return absl::InvalidArgumentError(
        absl::StrCat("synod: a shard name consists of up to ", kMaxShardNameBytes,
                     " lowercase letters, digits and inner dashes, and must not be 'root'"));
  }
  return absl::OkStatus();
}

absl::Status AddShardToMap(const shardpb::Shard& shard, ShardMap& map) {
  for (shardpb::Shard& existing : *map.mutable_shards()) {
    if (existing.uuid() == shard.uuid() && existing.name() == shard.name()) {
      *existing.mutable_endpoints() = shard.endpoints();
      return absl::OkStatus();
    }
    if (existing.uuid() == shard.uuid())
      return RuleViolation("these endpoints belong to shard ", existing.name());
    if (existing.name() == shard.name())
      return RuleViolation("shard ", shard.name(),
                           " is another cluster; remove it or choose another name");
  }
  if (map.shards_size() >= etcd::kMaxShards)
    return RuleViolation("the limit of ", etcd::kMaxShards,
                         " shards, including the root, has been reached");
  *map.add_shards() = shard;
  return absl::OkStatus();
}

absl::Status RemoveShardFromMap(const shardpb::RemoveShardRequest& request,
                                kv::Revision compact_revision, ShardMap& map) {
  const std::string& name = request.name();
  if (name == etcd::kRootShard)
    return absl::InvalidArgumentError("synod: the root cannot be removed");
  auto& shards = *map.mutable_shards();
  const auto shard = std::find_if(shards.begin(), shards.end(), [&](const shardpb::Shard& entry) {
    return entry.name() == name;
  });
  if (shard == shards.end()) return UnknownShardError(name);
  if (const Move& move = map.move();
      move.state() == Move::RUNNING && (move.source() == name || move.destination() == name)) {
    if (!request.discard_data())
      return RuleViolation("shard ", name, " takes part in the move of ",
                           QuotePrefix(move.prefix()), "; wait for the move or abort it");
    FailMove(MoveRecovery::kAbort, absl::StrCat("shard ", name, " was removed"), map);
  }
  RETURN_IF_ERROR(request.discard_data() ? DiscardRanges(name, compact_revision, map)
                                         : CheckShardIsUnused(name, compact_revision, map));
  shards.erase(shard);
  return absl::OkStatus();
}

absl::Status RequestMove(const shardpb::MoveRequest& request, kv::Revision compact_revision,
                         ShardMap& map) {
  RETURN_IF_ERROR(CheckMoveArguments(request, map));
  if (const Move& move = map.move(); move.state() == Move::RUNNING) {
    if (move.prefix() == request.prefix() && move.destination() == request.destination())
      return absl::OkStatus();
    return absl::AbortedError(absl::StrCat("synod: ", QuotePrefix(move.prefix()),
                                           " is still moving to shard ", move.destination()));
  }
  const Range* range = etcd::FindRange(map, request.prefix());
  if (etcd::ShardFor(range) == request.destination()) return absl::OkStatus();
  if (range != nullptr && range->phase() != Range::STABLE) {
    RETURN_IF_ERROR(CheckHistoryCompacted(*range, compact_revision));
    return PurgePendingError(*range);
  }
  Move& move = *map.mutable_move() = Move();
  move.set_id(map.version());
  move.set_prefix(request.prefix());
  move.set_source(std::string(etcd::ShardFor(range)));
  move.set_destination(request.destination());
  move.set_observe_ms(request.observe_ms());
  move.set_force(request.force());
  move.set_state(Move::RUNNING);
  return absl::OkStatus();
}

absl::Status RequestAbort(absl::string_view prefix, ShardMap& map) {
  const Move& move = map.move();
  if (move.state() == Move::NONE || move.prefix() != prefix)
    return RuleViolation(QuotePrefix(prefix.substr(0, etcd::kMaxShardPrefixBytes)),
                         " is not moving");
  if (move.state() == Move::COMPLETED)
    return RuleViolation(QuotePrefix(prefix), " has already moved to shard ", move.destination());
  if (move.state() == Move::RUNNING)
    FailMove(MoveRecovery::kAbort, "an operator aborted the move", map);
  return absl::OkStatus();
}

void StartCopy(ShardMap& map) {
  const Move& move = map.move();
  SYNOD_CHECK(move.state() == Move::RUNNING && etcd::FindMovingRange(map) == nullptr);
  if (etcd::FindRange(map, move.prefix()) == nullptr) {
    auto& ranges = *map.mutable_ranges();
    Range& added = *ranges.Add();
    added.set_prefix(move.prefix());
    added.set_owner(etcd::kRootShard);
    // The keys may have belonged to a range that has returned to the root. See FinishPurge().
    added.set_final_revision(map.final_revision());
    // Lookups need the ranges sorted by prefix.
    for (int i = ranges.size() - 1; i > 0 && ranges[i - 1].prefix() > move.prefix(); --i)
      ranges.SwapElements(i - 1, i);
  }
  Range& range = *RangeAt(move.prefix(), map);
  SYNOD_CHECK(range.phase() == Range::STABLE && range.owner() == move.source());
  range.set_other(move.destination());
  range.set_copy_id(map.version());
  SetPhase(Range::COPYING, map, range);
}

void FreezeRange(ShardMap& map) {
  Range& range = *RangeAt(map.move().prefix(), map);
  SYNOD_CHECK(range.phase() == Range::COPYING);
  SetPhase(Range::FROZEN, map, range);
}

void HandOverRange(kv::Revision final_revision, ShardMap& map) {
  Range& range = *RangeAt(map.move().prefix(), map);
  SYNOD_CHECK(range.phase() == Range::FROZEN);
  SYNOD_CHECK(range.owner() == map.move().source() && range.other() == map.move().destination());
  range.mutable_owner()->swap(*range.mutable_other());
  range.set_final_revision(final_revision);
  SetPhase(Range::MOVED, map, range);
  map.mutable_move()->set_state(Move::COMPLETED);
}

void FailMove(MoveRecovery recovery, const std::string& error, ShardMap& map) {
  Move& move = *map.mutable_move();
  SYNOD_CHECK(move.state() == Move::RUNNING && move.failures() <= kMaxMoveRetries);
  if (move.failures() == kMaxMoveRetries) recovery = MoveRecovery::kAbort;
  move.set_failures(move.failures() + 1);
  move.set_error(error);
  if (recovery == MoveRecovery::kAbort) move.set_state(Move::ABORTED);
  if (etcd::FindMovingRange(map) == nullptr) return;  // The copy has not started.
  SetPhase(recovery == MoveRecovery::kThaw ? Range::COPYING : Range::PURGING, map,
           *RangeAt(move.prefix(), map));
}

void StartPurge(absl::string_view prefix, ShardMap& map) {
  Range& range = *RangeAt(prefix, map);
  SYNOD_CHECK(range.phase() == Range::MOVED);
  SetPhase(Range::PURGING, map, range);
}

void FinishPurge(absl::string_view prefix, ShardMap& map) {
  const auto range = RangeAt(prefix, map);
  SYNOD_CHECK(&*range != etcd::FindMovingRange(map)) << QuotePrefix(prefix);
  if (range->owner() == etcd::kRootShard) {
    // The root must keep rejecting the request IDs that the previous owner may have executed.
    map.set_final_revision(std::max(map.final_revision(), range->final_revision()));
    map.mutable_ranges()->erase(range);
  } else {
    range->clear_other();
    SetPhase(Range::STABLE, map, *range);
  }
}

void CoverIsolation(absl::string_view uuid, const shardpb::Isolation& isolation,
                    kv::Revision last_revision, shardpb::ShardMap& map) {
  auto& shards = *map.mutable_shards();
  const auto shard = std::find_if(shards.begin(), shards.end(),
                                  [&](const auto& entry) { return entry.uuid() == uuid; });
  if (shard == shards.end() || shard->isolation_count() >= isolation.count()) return;
  shard->set_isolation_count(isolation.count());

  // The end is always higher than the previous one, which keeps the spans sorted.
  const kv::Revision last = std::max(last_revision, etcd::LastUnorderedRevision(map) + 1);
  shardpb::RevisionSpan& span = *map.add_unordered();
  span.set_first(isolation.first_revision());
  span.set_last(last);

  auto& spans = *map.mutable_unordered();
  if (spans.size() <= kMaxUnorderedSpans) return;
  spans[1].set_first(std::min(spans[0].first(), spans[1].first()));
  spans.erase(spans.begin());
}

}  // namespace synod::sharding
