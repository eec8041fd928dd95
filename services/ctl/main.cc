#include "common/grpc/library_logging.h"
#include "common/process/deadlock_detection.h"
#include "services/ctl/program.h"

int main(int argc, char** argv) {
  synod::DisableDeadlockDetection();
  synod::DisableGrpcLogging();
  return synod::ctl::Run(argc, argv);
}
