// Disables stderr logging by the gRPC and protobuf libraries. The settings are process-wide, so
// call these functions before starting any threads.
#ifndef SYNOD_COMMON_GRPC_LIBRARY_LOGGING_H_
#define SYNOD_COMMON_GRPC_LIBRARY_LOGGING_H_

#include <google/protobuf/stubs/logging.h>
#include <grpc/support/log.h>

namespace synod {

// By default, protobuf logs an error for every message that contains invalid UTF-8, so any client
// could flood the log.
inline void DisableProtobufLogging() {
  google::protobuf::SetLogHandler(nullptr);
}

// Disables both gRPC and protobuf logging. gRPC's log is redundant, because gRPC also returns its
// errors to the caller.
inline void DisableGrpcLogging() {
  gpr_set_log_function([](gpr_log_func_args*) {});
  DisableProtobufLogging();
}

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_LIBRARY_LOGGING_H_
