#include "common/grpc/library_logging.h"
#include "services/ctl/program.h"

int main(int argc, char** argv) {
  synod::DisableGrpcLogging();
  return synod::ctl::Run(argc, argv);
}
