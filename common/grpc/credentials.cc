#include "common/grpc/credentials.h"

#include <fstream>
#include <sstream>
#include <string>
#include <utility>

#include "common/tls/tls_context.h"
#include "grpc/grpc_security.h"
#include "grpcpp/security/tls_certificate_provider.h"
#include "grpcpp/security/tls_credentials_options.h"

namespace synod {
namespace {

namespace tls = grpc::experimental;

constexpr unsigned kLookSeconds = 1;

std::string Contents(const std::string& path) {
  std::ostringstream text;
  text << std::ifstream(path).rdbuf();
  return text.str();
}

// Looks at the files for each connection. gRPC's own watcher would close the port while they do not
// fit together.
class FileCredentials final : public grpc::ServerCredentials {
 public:
  explicit FileCredentials(TlsFiles files) : files_(std::move(files)) {}

  void SetAuthMetadataProcessor(const std::shared_ptr<grpc::AuthMetadataProcessor>&) override {}

 private:
  int AddPortToServer(const std::string& address, grpc_server* server) override {
    const auto ask = files_.trusted_ca.empty()
                         ? GRPC_SSL_DONT_REQUEST_CLIENT_CERTIFICATE
                         : GRPC_SSL_REQUEST_AND_REQUIRE_CLIENT_CERTIFICATE_AND_VERIFY;
    grpc_server_credentials* const credentials = grpc_ssl_server_credentials_create_with_options(
        grpc_ssl_server_credentials_create_options_using_config_fetcher(ask, Fetch, &files_));
    const int port = grpc_server_add_http2_port(server, address.c_str(), credentials);
    grpc_server_credentials_release(credentials);
    return port;
  }

  static grpc_ssl_certificate_config_reload_status Fetch(
      void* argument, grpc_ssl_server_certificate_config** config) {
    const TlsFiles& files = *static_cast<const TlsFiles*>(argument);
    if (!TlsContext::Check(files).ok()) {
      return GRPC_SSL_CERTIFICATE_CONFIG_RELOAD_UNCHANGED;
    }
    const std::string key = Contents(files.key);
    const std::string certificate = Contents(files.certificate);
    const grpc_ssl_pem_key_cert_pair pair{key.c_str(), certificate.c_str()};
    // gRPC insists on authorities even when it asks no client for a certificate.
    const std::string trusted = files.trusted_ca.empty() ? certificate : Contents(files.trusted_ca);
    *config = grpc_ssl_server_certificate_config_create(trusted.c_str(), &pair, 1);
    return GRPC_SSL_CERTIFICATE_CONFIG_RELOAD_NEW;
  }

  TlsFiles files_;
};

}  // namespace

std::shared_ptr<grpc::ServerCredentials> ServerCredentials(const TlsFiles& files) {
  return std::make_shared<FileCredentials>(files);
}

std::shared_ptr<grpc::ChannelCredentials> ChannelCredentials(const TlsFiles& files) {
  tls::TlsChannelCredentialsOptions options;
  if (!files.empty()) {
    options.set_certificate_provider(std::make_shared<tls::FileWatcherCertificateProvider>(
        files.key, files.certificate, files.trusted_ca, kLookSeconds));
  }
  if (!files.certificate.empty()) options.watch_identity_key_cert_pairs();
  if (!files.trusted_ca.empty()) options.watch_root_certs();
  return tls::TlsCredentials(options);
}

}  // namespace synod
