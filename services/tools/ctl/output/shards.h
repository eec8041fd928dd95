// Formats shards, ranges and moves for the terminal. The functions are pure.
#ifndef SYNOD_SERVICES_TOOLS_CTL_OUTPUT_SHARDS_H_
#define SYNOD_SERVICES_TOOLS_CTL_OUTPUT_SHARDS_H_

#include <string>

#include "common/etcd/shard_map.h"
#include "synod/sharding/v1/admin.pb.h"

namespace synod::ctl {

// Returns a table of the shards and a table of the ranges, followed by any errors.
std::string FormatShardList(const shardpb::ListShardsResponse& list);

// Returns the phase of `range` with its progress, or with the event that it is waiting for.
std::string DescribeRange(const shardpb::Range& range, const shardpb::Report& report);

// Returns a table of the clients that a move would break.
std::string FormatConflicts(const shardpb::CheckMoveResponse& response);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_OUTPUT_SHARDS_H_
