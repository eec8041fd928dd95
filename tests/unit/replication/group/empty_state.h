// Creates an empty in-memory store for tests that need a real state machine.
#ifndef SYNOD_TESTS_UNIT_REPLICATION_GROUP_EMPTY_STATE_H_
#define SYNOD_TESTS_UNIT_REPLICATION_GROUP_EMPTY_STATE_H_

#include <memory>

#include "services/replication/group/pipeline/applied_state.h"
#include "services/store/kv/state_machine.h"
#include "tests/support/memory_engine.h"

namespace synod::group {

inline std::shared_ptr<State> EmptyState() {
  auto state = std::make_shared<State>();
  state->engine = storage::OpenMemoryEngine(std::make_shared<storage::MemoryDisk>()).value();
  state->machine = kv::StateMachine::Open(state->engine.get()).value();
  return state;
}

}  // namespace synod::group

#endif  // SYNOD_TESTS_UNIT_REPLICATION_GROUP_EMPTY_STATE_H_
