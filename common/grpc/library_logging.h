// Keeps the lines of gRPC's and protobuf's libraries off stderr. For the whole process; before any
// thread starts.
#ifndef SYNOD_COMMON_GRPC_LIBRARY_LOGGING_H_
#define SYNOD_COMMON_GRPC_LIBRARY_LOGGING_H_

#include <google/protobuf/stubs/logging.h>
#include <grpc/support/log.h>

namespace synod {

// Otherwise every message whose text is no UTF-8 makes a line, and anybody can send them.
inline void DisableProtobufLogging() {
  google::protobuf::SetLogHandler(nullptr);
}

// What it tells reaches us as a status.
inline void DisableGrpcLogging() {
  gpr_set_log_function([](gpr_log_func_args*) {});
  DisableProtobufLogging();
}

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_LIBRARY_LOGGING_H_
