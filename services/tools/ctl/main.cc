#include <malloc.h>

#include <csignal>
#include <iostream>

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
  const synod::ctl::ExitCode code = synod::ctl::Run(argc, argv);
  if (std::cout.flush() || code != synod::ctl::kOk) return code;
  std::cerr << "Error: cannot write to stdout; the output is incomplete\n";
  return synod::ctl::kError;
}
