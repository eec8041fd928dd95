// Makes range reads behave like long scans, which block until they are canceled or released. Point
// reads are not affected.
//
// Thread safety: all methods may be called from any thread.
#ifndef SYNOD_TESTS_UNIT_API_SUPPORT_RANGE_HOLD_H_
#define SYNOD_TESTS_UNIT_API_SUPPORT_RANGE_HOLD_H_

#include <cstddef>
#include <memory>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "services/kv/state_machine.h"

namespace synod::api {

class RangeHold {
 public:
  // Returns a view of the same state whose range reads this object controls. This object must
  // outlive those reads.
  std::shared_ptr<const kv::ReadView> Wrap(std::shared_ptr<const kv::ReadView> view);

  // Blocks range reads while `held` is true.
  void Hold(bool held);
  // Waits until at least `count` range reads are blocked. Returns false on timeout.
  bool AwaitWaiting(size_t count);

  size_t started() const;  // Number of range reads so far.
  size_t waiting() const;  // Number of range reads that are currently blocked.

 private:
  class HeldView;

  bool BlockWhileHeld(kv::IsCancelled is_cancelled);  // Returns false if canceled.

  mutable absl::Mutex mutex_;
  bool held_ ABSL_GUARDED_BY(mutex_) = false;
  size_t waiting_ ABSL_GUARDED_BY(mutex_) = 0;
  size_t started_ ABSL_GUARDED_BY(mutex_) = 0;
};

}  // namespace synod::api

#endif  // SYNOD_TESTS_UNIT_API_SUPPORT_RANGE_HOLD_H_
