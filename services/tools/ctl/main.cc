#include <malloc.h>

#include <csignal>

#include "common/grpc/library_logging.h"
#include "common/process/deadlock_detection.h"
#include "services/tools/ctl/program.h"

int main(int argc, char** argv) {
  // Backups pass large buffers between threads. With several arenas, glibc would keep the peak
  // usage of each thread resident.
  mallopt(M_ARENA_MAX, 1);
  // If the parent has left SIGCHLD ignored, the kernel discards the exit status of each child.
  std::signal(SIGCHLD, SIG_DFL);
  synod::DisableDeadlockDetection();
  synod::DisableGrpcLogging();
  return synod::ctl::Run(argc, argv);
}
