// A replaceable callback that is set by one component and invoked by another.
//
// Thread-safe.
#ifndef SYNOD_COMMON_BASE_HOOK_H_
#define SYNOD_COMMON_BASE_HOOK_H_

#include <functional>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"

namespace synod {

class Hook {
 public:
  // Replaces the callback. Once Set() returns, the previous callback is not running and will not
  // run again. Pass null to clear the callback.
  void Set(std::function<void()> function) {
    absl::MutexLock lock(&mutex_);
    function_ = std::move(function);
  }

  void Call() {
    absl::MutexLock lock(&mutex_);
    if (function_) function_();
  }

 private:
  absl::Mutex mutex_;  // Held while the callback runs.
  std::function<void()> function_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_HOOK_H_
