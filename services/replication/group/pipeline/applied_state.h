// The applied state, which consists of a storage engine and the state machine on top of it.
// Installing a snapshot replaces both. A read in progress keeps the old state alive until it
// completes.
//
// Thread safety: AppliedState is thread-safe. Replace() may be called only while the applier is
// paused (applier.h).
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_APPLIED_STATE_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_APPLIED_STATE_H_

#include <memory>
#include <string>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "services/storage/engine/engine.h"
#include "services/store/kv/state_machine.h"

namespace synod::group {

struct State {
  std::string dir;  // Directory that holds the engine's files.
  std::unique_ptr<storage::Engine> engine;
  std::unique_ptr<kv::StateMachine> machine;  // Stores its data in `engine`.
};

class AppliedState {
 public:
  explicit AppliedState(std::shared_ptr<State> state) : state_(std::move(state)) {}

  std::shared_ptr<State> Get() const {
    absl::ReaderMutexLock lock(&mutex_);
    return state_;
  }

  // Returns the latest view. The view keeps the underlying state alive.
  std::shared_ptr<const kv::ReadView> View() const;

  void Replace(std::shared_ptr<State> state) {
    absl::MutexLock lock(&mutex_);
    state_.swap(state);
  }

  // While a damaged state is being rebuilt, it may have the only good copies of some records.
  void SetQuarantined(std::shared_ptr<State> state);
  // Returns that state, or null once the current state has overtaken it.
  std::shared_ptr<State> quarantined() const;
  // Like View(), but prefers quarantined(). Only repairs may use the result.
  std::shared_ptr<const kv::ReadView> NewestView() const;

 private:
  mutable absl::Mutex mutex_;
  std::shared_ptr<State> state_ ABSL_GUARDED_BY(mutex_);
  mutable std::shared_ptr<State> quarantined_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_APPLIED_STATE_H_
