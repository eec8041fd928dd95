// Lets a fixture start at the cluster version of a real cluster. An empty engine has the initial
// version, which a new cluster leaves as soon as it has a leader.
#ifndef SYNOD_TESTS_SUPPORT_CLUSTER_VERSION_H_
#define SYNOD_TESTS_SUPPORT_CLUSTER_VERSION_H_

#include <memory>

#include "common/base/check.h"
#include "services/storage/engine/engine.h"
#include "services/store/kv/model/cluster_version.h"
#include "services/store/kv/mvcc/format.h"
#include "services/store/kv/state_machine.h"

namespace synod::testing {

// Changes the cluster version without using a slot. It applies to the next state machine
// that is opened on `engine`.
inline void StoreClusterVersion(storage::Engine& engine, kv::ClusterVersion version) {
  const auto batch = engine.NewBatch();
  batch->Put(storage::Column::kMeta, kv::kFormatKey, kv::EncodeFormat(version));
  SYNOD_CHECK(engine.Write(*batch).ok());
}

// Opens a state machine at `version`. `engine` must outlive it.
inline std::unique_ptr<kv::StateMachine> OpenStateMachine(
    storage::Engine* engine, const kv::StateMachine::Options& options = {},
    kv::ClusterVersion version = kv::kNewestClusterVersion) {
  SYNOD_CHECK(kv::StateMachine::Open(engine, options).ok());  // Initializes an empty engine.
  StoreClusterVersion(*engine, version);
  std::unique_ptr<kv::StateMachine> machine = kv::StateMachine::Open(engine, options).value();
  SYNOD_CHECK(machine->View()->cluster_version() == version);
  return machine;
}

}  // namespace synod::testing

#endif  // SYNOD_TESTS_SUPPORT_CLUSTER_VERSION_H_
