// Finds the shards of a cluster, and the endpoints that serve each of them. Requires no role, and
// requires a quorum only to log in.
//
// The functions are thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CTL_CLIENT_SHARD_LOOKUP_H_
#define SYNOD_SERVICES_TOOLS_CTL_CLIENT_SHARD_LOOKUP_H_

#include <map>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "common/diagnosis/evidence.h"
#include "services/tools/ctl/client/session.h"
#include "synod/cluster/v1/cluster.pb.h"
#include "synod/cluster/v1/diagnosis.pb.h"

namespace synod::ctl {

// Returns the shard of the node that sent `view`. A cluster without shards counts as the root.
std::string ShardOf(const cluster::v1::View& view);

// Returns the names of the other shards if `view` is from the root, and nothing otherwise.
std::vector<std::string> OtherShards(const cluster::v1::View& view);

// Adds the shard's name to the message of an error.
absl::Status AboutShard(const std::string& name, const absl::Status& status);

// Returns an error with a remedy if the cluster may have shards that OtherShards() does not return,
// because `view` is restricted or is not from the root.
absl::Status CheckListsAllShards(const cluster::v1::View& view);

// Returns those of `endpoints` that are balancers without the credentials to read the shard map.
std::vector<std::string> BalancersWithoutCredentials(const Session& session,
                                                     std::vector<std::string> endpoints);

// Returns a session for the membership and maintenance calls of the shard `name`. Its endpoints are
// those of `session` that respond for that shard, which are balancers and the shard's own members.
// If there are none, its endpoints are the URLs in the shard map. Returns NotFound if the map has
// no such shard.
absl::StatusOr<Session> SelectShard(const Session& session, const std::string& name);

struct ShardSurvey {
  cluster::v1::View root_view;  // The view that knows the most about the shards.
  std::map<std::string, absl::StatusOr<diagnosis::Evidence>> others;  // By name.

  // Returns one verdict for the `root` and all other shards.
  cluster::v1::Diagnosis Diagnose(const diagnosis::Evidence& root) const;
  // Returns an error unless all members of the `root` and of all other shards have responded.
  absl::Status CheckComplete(const diagnosis::Evidence& root) const;
};

// Surveys the other shards that `root` knows concurrently. Removes their members from `root`, where
// they would look like a split brain.
ShardSurvey SurveyShards(const Session& session, diagnosis::Evidence& root);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_CLIENT_SHARD_LOOKUP_H_
