#include "common/grpc/credentials.h"

#include <functional>
#include <string>
#include <utility>

#include "common/tls/spiffe.h"
#include "grpcpp/security/tls_certificate_provider.h"
#include "grpcpp/security/tls_certificate_verifier.h"
#include "grpcpp/security/tls_credentials_options.h"

namespace synod {
namespace {

namespace tls = grpc::experimental;

constexpr unsigned kRefreshIntervalSeconds = 1;

// Replaces only the check of the host name. gRPC calls it after it has verified the chain.
class SpiffeVerifier final : public tls::ExternalCertificateVerifier {
 public:
  explicit SpiffeVerifier(std::string id) : id_(std::move(id)) {}

  bool Verify(tls::TlsCustomVerificationCheckRequest* request, std::function<void(grpc::Status)>,
              grpc::Status* status) override {
    const grpc::string_ref pem = request->peer_cert();
    *status = PemHasSpiffeId({pem.data(), pem.size()}, id_)
                  ? grpc::Status::OK
                  : grpc::Status(grpc::StatusCode::UNAUTHENTICATED,
                                 "the certificate does not have the SPIFFE ID " + id_);
    return true;  // The result is in `status`, and the callback is not used.
  }
  void Cancel(tls::TlsCustomVerificationCheckRequest*) override {}

 private:
  const std::string id_;
};

}  // namespace

std::shared_ptr<grpc::ChannelCredentials> ChannelCredentials(const TlsFiles& files) {
  tls::TlsChannelCredentialsOptions options;
  if (!files.empty()) {
    options.set_certificate_provider(std::make_shared<tls::FileWatcherCertificateProvider>(
        files.key, files.certificate, files.trusted_ca, kRefreshIntervalSeconds));
  }
  if (!files.certificate.empty()) options.watch_identity_key_cert_pairs();
  if (!files.trusted_ca.empty()) options.watch_root_certs();
  if (!files.spiffe_id.empty()) {
    options.set_certificate_verifier(
        tls::ExternalCertificateVerifier::Create<SpiffeVerifier>(files.spiffe_id));
    options.set_check_call_host(false);  // It would look for each call's authority among the names.
  }
  return tls::TlsCredentials(options);
}

}  // namespace synod
