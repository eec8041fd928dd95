#include "absl/synchronization/mutex.h"
#include "common/grpc/library_logging.h"
#include "services/ctl/program.h"

int main(int argc, char** argv) {
  // Debian's Abseil enables deadlock detection, which is slow and aborts on a suspected cycle.
  absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore);
  synod::DisableGrpcLogging();
  return synod::ctl::Run(argc, argv);
}
