// A function that one part is to call when something happens, and that another one may replace.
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
  // Takes the place of what was set before, which does not run any more when this returns. Null:
  // nothing.
  void Set(std::function<void()> function) {
    absl::MutexLock lock(&mutex_);
    function_ = std::move(function);
  }

  void Call() {
    absl::MutexLock lock(&mutex_);
    if (function_) function_();
  }

 private:
  absl::Mutex mutex_;  // held during the call
  std::function<void()> function_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_HOOK_H_
