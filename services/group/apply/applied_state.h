// The applied state: an engine and the state machine in it. It is replaced as a whole when a
// snapshot is installed; a read that is under way keeps the old one until it has ended.
//
// Thread-safety: AppliedState's methods from any thread; Replace only from where nothing is being
// applied (applier.h).
#ifndef SYNOD_SERVICES_GROUP_APPLY_APPLIED_STATE_H_
#define SYNOD_SERVICES_GROUP_APPLY_APPLIED_STATE_H_

#include <memory>
#include <string>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "services/kv/state_machine.h"
#include "services/storage/engine/engine.h"

namespace synod::group {

struct State {
  std::string dir;
  std::unique_ptr<storage::Engine> engine;
  std::unique_ptr<kv::StateMachine> machine;  // in the engine
};

class AppliedState {
 public:
  explicit AppliedState(std::shared_ptr<State> state) : state_(std::move(state)) {}

  std::shared_ptr<State> Get() const {
    absl::ReaderMutexLock lock(&mutex_);
    return state_;
  }

  // The newest view; it keeps its state.
  std::shared_ptr<const kv::ReadView> View() const;

  void Replace(std::shared_ptr<State> state) {
    absl::MutexLock lock(&mutex_);
    state_.swap(state);
  }

 private:
  mutable absl::Mutex mutex_;
  std::shared_ptr<State> state_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_APPLY_APPLIED_STATE_H_
