// TLS credentials for gRPC library channels. The files are reloaded when they change.
#ifndef SYNOD_COMMON_GRPC_CREDENTIALS_H_
#define SYNOD_COMMON_GRPC_CREDENTIALS_H_

#include <memory>

#include "common/tls/tls_files.h"
#include "grpcpp/security/credentials.h"

namespace synod {

// Returns channel credentials for `files`, which must have passed TlsContext::Check() because gRPC
// silently ignores unusable files. The TlsPolicy is not applied because gRPC does not support it.
std::shared_ptr<grpc::ChannelCredentials> ChannelCredentials(const TlsFiles& files);

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_CREDENTIALS_H_
