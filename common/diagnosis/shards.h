// Combines the diagnoses of all shards into one verdict.
//
// Thread safety: the functions have no shared state.
#ifndef SYNOD_COMMON_DIAGNOSIS_SHARDS_H_
#define SYNOD_COMMON_DIAGNOSIS_SHARDS_H_

#include <map>
#include <string>

#include "common/diagnosis/findings.h"
#include "synod/cluster/v1/diagnosis.pb.h"
#include "synod/sharding/v1/map.pb.h"

namespace synod::diagnosis {

// Returns the problems of `root` and `other_shards`, which are results of Diagnose(), with the
// shard's name in each title. Adds the shards that the root cannot reach, and a move that is
// failing. `report` is null if the observer has no view from the root's leader.
cluster::v1::Diagnosis DiagnoseShards(
    const cluster::v1::Diagnosis& root,
    const std::map<std::string, cluster::v1::Diagnosis>& other_shards,
    const sharding::v1::ShardMap& map, const sharding::v1::Report* report);

// Inserts `finding` among the problems, and makes it the verdict if it is the most severe one.
void AddFinding(Finding finding, cluster::v1::Diagnosis& diagnosis);

// Adds the critical problem that `balancer`, a display name, lacks the credentials to read the
// shard map.
void AddUnreadableShardMap(const std::string& balancer, cluster::v1::Diagnosis& diagnosis);

}  // namespace synod::diagnosis

#endif  // SYNOD_COMMON_DIAGNOSIS_SHARDS_H_
