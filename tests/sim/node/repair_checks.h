// Checks that damage is repaired and that good copies are kept (R2, R3 in
// docs/internals/testing.md). The functions inspect the states of simulated nodes without repairing
// them.
#ifndef SYNOD_TESTS_SIM_NODE_REPAIR_CHECKS_H_
#define SYNOD_TESTS_SIM_NODE_REPAIR_CHECKS_H_

#include <map>
#include <string>
#include <vector>

#include "services/replication/group/pipeline/applied_state.h"
#include "services/store/kv/mvcc/damage.h"

namespace synod::sim {

// Returns the damaged values that have not been compacted.
std::map<kv::VersionId, storage::ValueExtent> ListDamagedValues(const group::State& state);

bool HasGoodCopy(const std::vector<const group::State*>& sources, const kv::VersionId& id);

// Describes a damaged table of `state`, or a damaged value that has a good copy in `sources`.
// Returns an empty string if there is neither.
std::string FindRepairableDamage(const group::State& state,
                                 const std::vector<const group::State*>& sources);

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_NODE_REPAIR_CHECKS_H_
