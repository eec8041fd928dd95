// The edits of the shared settings that operators' commands make. Each edit takes the settings at
// the version of `snapshot`, and leaves them ready to be stored as the next version. `pool` is this
// balancer's name for a pool, and may be POOL/SHARD.
//
// Thread safety: the functions are stateless.
#ifndef SYNOD_BALANCER_ADMIN_OVERRIDE_EDITS_H_
#define SYNOD_BALANCER_ADMIN_OVERRIDE_EDITS_H_

#include <optional>
#include <string>

#include "balancer/admin/settings_editor.h"
#include "balancer/view/view.h"

namespace synod::balancer {

// For a whole cluster, also removes the policies of its shards. POOL/root is the root alone.
void StorePolicy(const SharedSnapshot& snapshot, const std::string& pool, const std::string& policy,
                 cluster::v1::SharedSettings& settings);

void StoreWeights(const SharedSnapshot& snapshot, const std::string& pool, const WeightMap& weights,
                  cluster::v1::SharedSettings& settings);
// Returns the stored weights, if they apply to this balancer.
std::optional<WeightMap> FindStoredWeights(const SharedSnapshot& snapshot, const std::string& pool);

void StoreDrain(const SharedSnapshot& snapshot, const std::string& pool, const Backend& backend,
                bool ends_calls, cluster::v1::SharedSettings& settings);
// Also ends the local drains of the backend.
void StoreUndrain(const SharedSnapshot& snapshot, const std::string& pool,
                  const std::string& backend, cluster::v1::SharedSettings& settings);

// For these two functions, an empty `pool` stands for all pools, even those that no balancer has.
// Returns false if there was no such drain.
bool EraseDrain(const SharedSnapshot& snapshot, const std::string& pool, const std::string& backend,
                cluster::v1::SharedSettings& settings);
// Erases the policies and the weights, including those of the shards.
void ResetOverrides(const SharedSnapshot& snapshot, const std::string& pool,
                    cluster::v1::SharedSettings& settings);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_ADMIN_OVERRIDE_EDITS_H_
