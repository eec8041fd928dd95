// TLS for channels of the gRPC library. The files are read again when they change.
#ifndef SYNOD_COMMON_GRPC_CREDENTIALS_H_
#define SYNOD_COMMON_GRPC_CREDENTIALS_H_

#include <memory>

#include "common/tls/tls_files.h"
#include "grpcpp/security/credentials.h"

namespace synod {

// `files` must have passed TlsContext::Check: gRPC says nothing about files that it cannot use.
// It has no way to follow their TlsPolicy.
std::shared_ptr<grpc::ChannelCredentials> ChannelCredentials(const TlsFiles& files);

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_CREDENTIALS_H_
