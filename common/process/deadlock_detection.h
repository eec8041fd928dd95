#ifndef SYNOD_COMMON_PROCESS_DEADLOCK_DETECTION_H_
#define SYNOD_COMMON_PROCESS_DEADLOCK_DETECTION_H_

#include "absl/synchronization/mutex.h"

namespace synod {

// Disables Abseil's deadlock detection, which Debian's build enables. Call it first in main().
//
// The detection costs a node about 4% of its CPU time. On Debian 13, it can also overwrite errno
// when it allocates memory, which makes gRPC 1.51 report a pending connect() as failed
// (https://github.com/grpc/grpc/issues/35064). ThreadSanitizer checks the order of locks instead.
inline void DisableDeadlockDetection() {
  absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore);
}

}  // namespace synod

#endif  // SYNOD_COMMON_PROCESS_DEADLOCK_DETECTION_H_
