#include "services/tools/ctl/output/shards.h"

#include <algorithm>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/escaping.h"
#include "services/tools/ctl/output/table.h"
#include "services/tools/ctl/output/terminal.h"

namespace synod::ctl {
namespace {

Row ShardRow(const shardpb::Report::ShardState& shard) {
  if (!shard.error().empty())
    return {shard.name(), shard.has_stop() ? "stopped" : "unreachable", "-", "-", "-", "-"};
  return {shard.name(),
          shard.alarms().empty() ? "ok" : absl::StrJoin(shard.alarms(), ", "),
          absl::StrCat(shard.member_count()),
          ToSingleLine(shard.leader()),
          absl::StrCat(shard.revision()),
          FormatBytes(shard.db_size_bytes())};
}

std::string DescribeCopy(const shardpb::Report& report) {
  std::string text = absl::StrCat(report.copied_keys(), " of ", report.total_keys(), " keys, ",
                                  FormatBytes(static_cast<uint64_t>(report.copied_bytes())));
  if (report.lag_revisions() > 0) {
    absl::StrAppend(&text, ", ", report.lag_revisions(), " revisions behind");
  }
  return text;
}

}  // namespace

std::string DescribeRange(const shardpb::Range& range, const shardpb::Report& report) {
  switch (range.phase()) {
    case shardpb::Range::STABLE:
      return "stable";
    case shardpb::Range::COPYING:
      return absl::StrCat("copying to ", range.other(), ": ", DescribeCopy(report));
    case shardpb::Range::FROZEN:
      return absl::StrCat("frozen: handing over to ", range.other());
    case shardpb::Range::MOVED:
      return absl::StrCat("moved: ", range.other(), " keeps its history until compaction ",
                          range.final_revision() + 1);
    case shardpb::Range::PURGING:
      return absl::StrCat("purging: ", range.other(), " is erasing its copy");
    case shardpb::Range::DISCARDING:
      return "discarding: unavailable until all copies are erased";
    default:
      return "unknown; upgrade synodctl";
  }
}

std::string FormatShardList(const shardpb::ListShardsResponse& list) {
  std::vector<Row> shards;
  std::string notes;
  for (const shardpb::Report::ShardState& shard : list.report().shards()) {
    shards.push_back(ShardRow(shard));
    if (shard.error().empty()) continue;
    absl::StrAppend(&notes, shard.name(), ": ", ToSingleLine(shard.error()), "\n");
  }
  std::vector<Row> ranges;
  int64_t required_compaction = 0;
  for (const shardpb::Range& range : list.map().ranges()) {
    ranges.push_back(
        {QuoteForShell(range.prefix()), range.owner(), DescribeRange(range, list.report())});
    if (range.phase() != shardpb::Range::MOVED) continue;
    required_compaction = std::max(required_compaction, range.final_revision() + 1);
  }
  ranges.push_back({ranges.empty() ? "(all keys)" : "(other keys)", etcd::kRootShard, "stable"});
  // While a shard has an error, that history may be the last readable copy of its keys.
  if (notes.empty() && required_compaction > list.report().compact_revision()) {
    absl::StrAppend(&notes, "To discard that history now, run 'synodctl compaction ",
                    required_compaction,
                    "'. The range can then move again.\nThat also ends undo to earlier revisions, "
                    "for all keys.\n");
  }
  const shardpb::Move& move = list.map().move();
  if (!move.error().empty() && move.state() != shardpb::Move::COMPLETED) {
    absl::StrAppend(&notes, "The move of ", QuoteForShell(move.prefix()), " to ",
                    move.destination());
    absl::StrAppend(
        &notes, move.state() == shardpb::Move::RUNNING ? " is being retried: " : " was aborted: ",
        ToSingleLine(move.error()), "\n");
  }
  return FormatTable({"SHARD", "STATUS", "MEMBERS", "LEADER", "REVISION", "DB SIZE"}, shards) +
         FormatTable({"PREFIX", "OWNER", "PHASE"}, ranges) + notes;
}

std::string FormatConflicts(const shardpb::CheckMoveResponse& response) {
  std::vector<Row> rows;
  for (const shardpb::Conflict& conflict : response.conflicts()) {
    std::string keys = QuoteForShell(conflict.key());
    if (!conflict.range_end().empty()) {
      keys = absl::StrCat("[", keys, ", ", QuoteForShell(conflict.range_end()), ")");
    }
    const bool spans = conflict.kind() == shardpb::Conflict::SPANS_BOUNDARY;
    rows.push_back({ToSingleLine(conflict.address()), EscapeForDisplay(conflict.user()),
                    ToSingleLine(conflict.method()), keys, absl::StrCat(conflict.count()),
                    spans ? "spans the boundary" : "bypasses the balancer"});
  }
  return FormatTable({"CLIENT", "USER", "METHOD", "KEYS", "COUNT", "PROBLEM"}, rows);
}

}  // namespace synod::ctl
