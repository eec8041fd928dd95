// Disables stderr logging by the gRPC and protobuf libraries. The settings are process-wide, so
// call these functions before starting any threads.
#ifndef SYNOD_COMMON_GRPC_LIBRARY_LOGGING_H_
#define SYNOD_COMMON_GRPC_LIBRARY_LOGGING_H_

#include <google/protobuf/stubs/common.h>
#include <grpc/support/log.h>
#include <grpcpp/version_info.h>

// Protobuf 22 and gRPC 1.65 replaced their own logging by Abseil's.
#if GOOGLE_PROTOBUF_VERSION >= 4022000
#include "absl/log/globals.h"
#else
#include <google/protobuf/stubs/logging.h>
#endif

namespace synod {

// By default, protobuf logs an error for every message that contains invalid UTF-8, so any client
// could flood the log.
inline void DisableProtobufLogging() {
#if GOOGLE_PROTOBUF_VERSION >= 4022000
  absl::SetMinLogLevel(absl::LogSeverityAtLeast::kFatal);
#else
  google::protobuf::SetLogHandler(nullptr);
#endif
}

// Disables both gRPC and protobuf logging. gRPC's log is redundant, because gRPC also returns its
// errors to the caller.
inline void DisableGrpcLogging() {
#if GRPC_CPP_VERSION_MINOR < 65
  gpr_set_log_function([](gpr_log_func_args*) {});
#endif
  DisableProtobufLogging();
}

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_LIBRARY_LOGGING_H_
