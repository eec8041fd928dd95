#include "services/node/recovery/shard_copies.h"

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"

namespace synod::recovery {
namespace {

using Directories = std::vector<ShardDirectory>;
using DirectoryIndexes = std::map<std::string, size_t>;  // By shard.

template <class... Parts>
absl::Status CannotRecover(const Parts&... parts) {
  return absl::FailedPreconditionError(absl::StrCat("cannot recover: ", parts...));
}

// A root that has stopped after a rollback to before its first shard has no map.
std::string RootUuid(const ShardDirectory& directory) {
  const shardpb::Shard* root = etcd::FindShard(directory.state->map(), etcd::kRootShard);
  return root == nullptr ? directory.uuid : root->uuid();
}

absl::StatusOr<const shardpb::ShardMap*> FindNewestMap(const Directories& directories) {
  for (const ShardDirectory& directory : directories) {
    if (!directory.state) {
      return CannotRecover(directory.path, " does not belong to a sharded cluster; if its shard ",
                           "has lost its data, omit this directory and use --lost-shard=NAME; ",
                           "for an unsharded cluster, pass only one directory");
    }
    if (RootUuid(directory) != RootUuid(directories.front())) {
      return CannotRecover(directories.front().path, " and ", directory.path,
                           " belong to different sharded clusters");
    }
  }
  // The last map in the root's log may never have been chosen, unlike a map that a shard received.
  const auto newest = std::ranges::max_element(directories, {}, [](const ShardDirectory& entry) {
    return std::pair(entry.state->map().version(), !kv::IsRoot(&*entry.state));
  });
  return &newest->state->map();
}

bool IsLost(const std::vector<std::string>& lost_shards, const std::string& name) {
  return std::ranges::count(lost_shards, name) > 0;
}

// Returns the most advanced directory of each shard in `map`.
absl::StatusOr<DirectoryIndexes> MatchDirectories(const Directories& directories,
                                                  const shardpb::ShardMap& map,
                                                  const std::vector<std::string>& lost_shards) {
  DirectoryIndexes indexes;
  for (size_t i = 0; i < directories.size(); ++i) {
    const ShardDirectory& directory = directories[i];
    const std::string& name = directory.state->name();
    const shardpb::Shard* shard = etcd::FindShard(map, name);
    if (shard == nullptr || (!directory.uuid.empty() && directory.uuid != shard->uuid())) {
      return CannotRecover(directory.path, " belongs to a shard ", name,
                           " that is not in the shard map; omit this directory");
    }
    size_t& best = indexes.try_emplace(name, i).first->second;
    if (directory.last_slot > directories[best].last_slot) best = i;
  }
  if (IsLost(lost_shards, kAllOtherShards)) return indexes;
  for (const std::string& name : lost_shards) {
    if (etcd::FindShard(map, name) == nullptr)
      return CannotRecover("--lost-shard=", name, " is not in the shard map");
  }
  for (const shardpb::Shard& shard : map.shards()) {
    if (indexes.contains(shard.name()) || IsLost(lost_shards, shard.name())) continue;
    return CannotRecover("shard ", shard.name(), " is missing; add the data directory of one of ",
                         "its members, or use --lost-shard=", shard.name(),
                         " to recover without its data");
  }
  return indexes;
}

// Splits all keys into spans that cross no boundary of any map.
std::vector<kv::Span> SplitAtAllRanges(const Directories& directories) {
  std::set<std::string> bounds = {""};
  for (const ShardDirectory& directory : directories) {
    for (const shardpb::Range& range : directory.state->map().ranges())
      bounds.insert({range.prefix(), etcd::PrefixEnd(range.prefix())});
  }
  std::vector<kv::Span> spans;
  for (const std::string& bound : bounds) {
    if (!spans.empty()) spans.back().upper = bound;
    spans.push_back({bound, ""});
  }
  return spans;
}

// Returns the revision at which the directory's copy of `key` is current, or nullopt if it has no
// complete copy.
std::optional<kv::Revision> CopyRevision(const ShardDirectory& directory, const std::string& key,
                                         const shardpb::ShardMap& newest_map) {
  const shardpb::ShardState& state = *directory.state;
  const shardpb::Range* range = etcd::FindRange(state.map(), key);
  const shardpb::Range::Phase phase = range == nullptr ? shardpb::Range::STABLE : range->phase();
  if (phase == shardpb::Range::DISCARDING) return std::nullopt;
  if (etcd::ShardFor(range) == state.name()) {
    const kv::Revision revision =
        phase == shardpb::Range::FROZEN ? state.frozen_revision() : directory.revision;
    const shardpb::Range* newest = etcd::FindRange(newest_map, key);
    if (etcd::ShardFor(newest) == state.name()) return revision;
    // Votes that were never chosen must not let a previous owner outrank the current one.
    return std::min(revision, newest ? newest->final_revision() : newest_map.final_revision());
  }
  if (range == nullptr || range->other() != state.name()) return std::nullopt;
  // The other shard of a range is the previous owner after a move, and the destination during one.
  if (phase == shardpb::Range::MOVED) return range->final_revision();
  // A copy that ends in the middle of a revision would hold only part of a transaction.
  const shardpb::Cursor& cursor = state.copy().cursor();
  const bool has_imported_all = range == etcd::FindMovingRange(state.map()) &&
                                cursor.has_all_keys() && cursor.sub_revision() == 0 &&
                                cursor.change_key().empty();
  return has_imported_all ? std::optional(cursor.revision()) : std::nullopt;
}

std::string DescribeKeys(const shardpb::Range* range) {
  return range == nullptr ? "the keys outside the ranges"
                          : absl::StrCat("range \"", absl::CHexEscape(range->prefix()), "\"");
}

}  // namespace

absl::StatusOr<ShardCopies> ChooseShardCopies(const Directories& directories,
                                              const std::vector<std::string>& lost_shards) {
  ASSIGN_OR_RETURN(const shardpb::ShardMap* map, FindNewestMap(directories));
  ASSIGN_OR_RETURN(const auto indexes, MatchDirectories(directories, *map, lost_shards));
  ShardCopies copies;
  const auto warn = [&](const auto&... parts) {
    const std::string warning = absl::StrCat(parts...);
    if (std::ranges::count(copies.warnings, warning) == 0) copies.warnings.push_back(warning);
  };
  // Every shard has a copy of the users and roles, so the newest copy can replace a lost root.
  copies.root = std::ranges::max_element(indexes, {}, [&](const auto& entry) {
                  const shardpb::ShardState* state = &*directories[entry.second].state;
                  return std::pair(kv::IsRoot(state), state->auth_version());
                })->second;
  const bool is_partial = IsLost(lost_shards, kAllOtherShards);
  if (!indexes.contains(etcd::kRootShard) && !is_partial)
    warn("all leases and their keys are lost with the root");
  for (const auto& [name, index] : indexes) {
    const shardpb::Stop& stop = directories[index].state->stop();
    if (stop.reason() != shardpb::Stop::ROLLED_BACK) continue;
    warn(directories[index].path,
         " has been rolled back, so it lacks acknowledged writes of shard ", name, ": ",
         stop.evidence());
  }

  for (const kv::Span& span : SplitAtAllRanges(directories)) {
    const shardpb::Range* range = etcd::FindRange(*map, span.lower);
    if (range != nullptr && range->phase() == shardpb::Range::DISCARDING) continue;
    const std::string owner(etcd::ShardFor(range));
    if (is_partial && !indexes.contains(owner)) continue;
    // The newest complete copy wins. A tie goes to the owner, which needs no warning.
    const auto& [shard, index] = *std::ranges::max_element(indexes, {}, [&](const auto& entry) {
      return std::pair(CopyRevision(directories[entry.second], span.lower, *map),
                       entry.first == owner);
    });
    if (const auto revision = CopyRevision(directories[index], span.lower, *map)) {
      copies.parts.push_back({span, index});
      if (shard == owner) continue;
      warn("using the copy of ", DescribeKeys(range), " in shard ", shard,
           ", which lacks the writes that shard ", owner, " made after revision ", *revision);
    } else if (IsLost(lost_shards, owner)) {
      warn("omitted ", DescribeKeys(range), " of the lost shard ", owner);
    } else {
      return CannotRecover("no directory has a complete copy of ", DescribeKeys(range),
                           "; use a more recent member of shard ", owner,
                           ", or use --lost-shard=", owner, " to omit these keys");
    }
  }
  return copies;
}

}  // namespace synod::recovery
