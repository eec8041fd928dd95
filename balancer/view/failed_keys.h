// Remembers the last few hash keys whose calls have failed on one backend.
//
// Under ring_hash, all calls with one key reach the same backend, so a key whose calls would fail
// anywhere makes that backend look faulty. Its repeated failures therefore do not count. A faulty
// backend fails more keys than are remembered.
//
// Thread-safe.
#ifndef SYNOD_BALANCER_VIEW_FAILED_KEYS_H_
#define SYNOD_BALANCER_VIEW_FAILED_KEYS_H_

#include <algorithm>
#include <array>
#include <cstddef>
#include <optional>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"

namespace synod::balancer {

class FailedKeys {
 public:
  // Records a failure. Returns false if the key is one of those that have failed last.
  bool Add(size_t key_hash) {
    const absl::MutexLock lock(&mutex_);
    const auto replaced = std::ranges::find(keys_.begin(), keys_.end() - 1, key_hash);
    const bool is_new = *replaced != key_hash;
    std::shift_right(keys_.begin(), replaced + 1, 1);
    keys_.front() = key_hash;
    return is_new;
  }

 private:
  absl::Mutex mutex_;
  std::array<std::optional<size_t>, 3> keys_ ABSL_GUARDED_BY(mutex_);  // The latest comes first.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_VIEW_FAILED_KEYS_H_
