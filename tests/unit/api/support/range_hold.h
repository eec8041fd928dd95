// Simulates long scans by blocking range reads until they are canceled or the test calls
// Hold(false). Point reads are not affected.
//
// Thread safety: all methods may be called from any thread.
#ifndef SYNOD_TESTS_UNIT_API_SUPPORT_RANGE_HOLD_H_
#define SYNOD_TESTS_UNIT_API_SUPPORT_RANGE_HOLD_H_

#include <cstddef>
#include <memory>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "services/store/kv/state_machine.h"

namespace synod::api {

class RangeHold {
 public:
  // Returns a wrapper around `view` whose range reads can be blocked with Hold(). This object must
  // outlive all reads through the wrapper.
  std::shared_ptr<const kv::ReadView> Wrap(std::shared_ptr<const kv::ReadView> view);

  // Hold(true) makes range reads block. Hold(false) lets them continue.
  void Hold(bool held);
  // Waits until at least `count` range reads are blocked. Returns false on timeout.
  bool AwaitBlockedReads(size_t count);

  size_t started_count() const;  // Number of range reads started so far.
  size_t blocked_count() const;  // Number of range reads that are currently blocked.

 private:
  class BlockingView;

  bool BlockWhileHeld(kv::IsCancelled is_cancelled);  // Returns false if canceled.

  mutable absl::Mutex mutex_;
  bool held_ ABSL_GUARDED_BY(mutex_) = false;
  size_t blocked_count_ ABSL_GUARDED_BY(mutex_) = 0;
  size_t started_count_ ABSL_GUARDED_BY(mutex_) = 0;
};

}  // namespace synod::api

#endif  // SYNOD_TESTS_UNIT_API_SUPPORT_RANGE_HOLD_H_
