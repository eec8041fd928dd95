#include "common/etcd/shard_map.h"

#include <algorithm>

#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"

namespace synod::etcd {
namespace {

// Returns the range that contains `key`, or else the first range after `key`.
auto SeekRange(const shardpb::ShardMap& map, absl::string_view key) {
  return std::partition_point(map.ranges().begin(), map.ranges().end(),
                              [key](const shardpb::Range& range) {
                                return range.prefix() < key.substr(0, range.prefix().size());
                              });
}

}  // namespace

const shardpb::Shard* FindShard(const shardpb::ShardMap& map, absl::string_view name) {
  for (const shardpb::Shard& shard : map.shards()) {
    if (shard.name() == name) return &shard;
  }
  return nullptr;
}

const shardpb::Range* FindRange(const shardpb::ShardMap& map, absl::string_view key) {
  const auto range = SeekRange(map, key);
  return range != map.ranges().end() && absl::StartsWith(key, range->prefix()) ? &*range : nullptr;
}

const shardpb::Range* FindMovingRange(const shardpb::ShardMap& map) {
  for (const shardpb::Range& range : map.ranges()) {
    if (range.phase() == shardpb::Range::COPYING || range.phase() == shardpb::Range::FROZEN)
      return &range;
  }
  return nullptr;
}

std::vector<std::string> UrlsOf(const shardpb::Shard& shard) {
  std::vector<std::string> urls;
  for (const auto* list : {&shard.client_urls(), &shard.endpoints()}) {
    for (const std::string& url : *list) {
      if (std::ranges::count(urls, url) == 0) urls.push_back(url);
    }
  }
  return urls;
}

std::string PrefixEnd(absl::string_view prefix) {
  std::string end(prefix);
  while (!end.empty() && end.back() == '\xff') end.pop_back();
  if (!end.empty()) end.back() = static_cast<char>(static_cast<uint8_t>(end.back()) + 1);
  return end;
}

absl::string_view ShardFor(const shardpb::Range* range, int64_t revision) {
  if (range == nullptr) return kRootShard;
  const bool is_before_move = range->phase() == shardpb::Range::MOVED && revision > 0 &&
                              revision <= range->final_revision();
  return is_before_move ? range->other() : range->owner();
}

std::vector<ShardSegment> SplitAtRanges(const shardpb::ShardMap& map, absl::string_view lower,
                                        absl::string_view upper) {
  std::vector<ShardSegment> segments;
  if (!upper.empty() && upper <= lower) return segments;
  auto next = SeekRange(map, lower);
  do {
    ShardSegment segment{segments.empty() ? std::string(lower) : segments.back().upper, "",
                         nullptr};
    if (next != map.ranges().end() && absl::StartsWith(segment.lower, next->prefix())) {
      segment.upper = PrefixEnd(next->prefix());
      segment.range = &*next++;
    } else if (next != map.ranges().end()) {
      segment.upper = next->prefix();
    }
    if (!upper.empty() && (segment.upper.empty() || upper < segment.upper))
      segment.upper = std::string(upper);
    segments.push_back(std::move(segment));
  } while (segments.back().upper != upper);
  return segments;
}

absl::string_view DescribeStopReason(shardpb::Stop::Reason reason) {
  switch (reason) {
    case shardpb::Stop::ROOT_REPLACED:
      return "another cluster has replaced its root";
    case shardpb::Stop::REMOVED:
      return "it has been removed from its cluster";
    default:
      return "its data has been rolled back";
  }
}

absl::Status ShardStoppedError(absl::string_view shard, const shardpb::Stop& stop) {
  return absl::DataLossError(absl::StrCat("synod: shard ", shard, " has stopped because ",
                                          DescribeStopReason(stop.reason()),
                                          "; run 'synodctl doctor'"));
}

std::string FormatShardRedirect(const ShardRedirect& redirect) {
  return absl::StrCat(redirect.map_version, "/", redirect.revision, "/", redirect.shard);
}

std::optional<ShardRedirect> ParseShardRedirect(absl::string_view text) {
  const std::vector<absl::string_view> fields = absl::StrSplit(text, absl::MaxSplits('/', 2));
  ShardRedirect redirect;
  if (fields.size() != 3 || !absl::SimpleAtoi(fields[0], &redirect.map_version) ||
      !absl::SimpleAtoi(fields[1], &redirect.revision))
    return std::nullopt;
  redirect.shard = std::string(fields[2]);
  return redirect;
}

}  // namespace synod::etcd
