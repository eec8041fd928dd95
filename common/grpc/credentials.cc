#include "common/grpc/credentials.h"

#include "grpcpp/security/tls_certificate_provider.h"
#include "grpcpp/security/tls_credentials_options.h"

namespace synod {
namespace {

namespace tls = grpc::experimental;

constexpr unsigned kRefreshIntervalSeconds = 1;

}  // namespace

std::shared_ptr<grpc::ChannelCredentials> ChannelCredentials(const TlsFiles& files) {
  tls::TlsChannelCredentialsOptions options;
  if (!files.empty()) {
    options.set_certificate_provider(std::make_shared<tls::FileWatcherCertificateProvider>(
        files.key, files.certificate, files.trusted_ca, kRefreshIntervalSeconds));
  }
  if (!files.certificate.empty()) options.watch_identity_key_cert_pairs();
  if (!files.trusted_ca.empty()) options.watch_root_certs();
  return tls::TlsCredentials(options);
}

}  // namespace synod
