// TLS credentials for gRPC C++ client channels. The certificate and key files are reloaded when
// they change.
#ifndef SYNOD_COMMON_GRPC_CREDENTIALS_H_
#define SYNOD_COMMON_GRPC_CREDENTIALS_H_

#include <memory>

#include "common/tls/tls_files.h"
#include "grpcpp/security/credentials.h"

namespace synod {

// Returns channel credentials for `files`. Validate the files with TlsContext::Check() first,
// because gRPC silently ignores unusable files. The settings in TlsPolicy are not applied, because
// gRPC does not support them.
std::shared_ptr<grpc::ChannelCredentials> ChannelCredentials(const TlsFiles& files);

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_CREDENTIALS_H_
