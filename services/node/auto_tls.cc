#include "services/node/auto_tls.h"

#include <openssl/ssl.h>

#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/random.h"
#include "common/base/status_macros.h"
#include "common/tls/certificates.h"
#include "common/tls/issuer.h"
#include "services/storage/durable_file.h"

namespace synod::node {
namespace {

absl::Status GenerateCertificate(const SelfSignedCertificate& spec, absl::Time now) {
  // A unique subject lets a client trust the certificates of several members at once.
  CertificateSpec request{.kind = CertificateSpec::Kind::kAnonymous,
                          .name = absl::StrCat("Synod ", absl::Hex(RandomNumber())),
                          .hosts = spec.hosts,
                          .validity = {now, spec.validity}};
  request.hosts.insert("localhost");
  request.hosts.erase("");  // A Unix domain socket has no host.
  ASSIGN_OR_RETURN(const KeyPair pair, IssueCertificate(request, /*ca=*/nullptr));

  // A crash between the writes leaves a mismatched pair, which the next start replaces.
  storage::Env* const env = storage::Env::Posix();
  RETURN_IF_ERROR(env->CreateDirs(spec.dir));
  RETURN_IF_ERROR(storage::WriteDurably(env, spec.dir, SelfSignedCertificate::kKeyFile, pair.key));
  return storage::WriteDurably(env, spec.dir, SelfSignedCertificate::kCertificateFile,
                               pair.certificate);
}

bool HasUsableCertificate(const SelfSignedCertificate& spec, absl::Time now) {
  TlsFlagGroup group;
  spec.SetPaths(group.files);
  if (!TlsContext::Check(group.files).ok()) return false;
  std::vector<std::string> warnings;
  return CheckExpiries({group}, now, warnings).ok() && warnings.empty();
}

class UnverifiedTlsContext final : public TlsContext {
 public:
  explicit UnverifiedTlsContext(std::shared_ptr<TlsContext> base) : base_(std::move(base)) {}

  TlsSession Accept(int fd) override { return base_->Accept(fd); }
  TlsSession Connect(int fd, const std::string& host) override {
    TlsSession session = base_->Connect(fd, host);
    SSL_set_verify(session.get(), SSL_VERIFY_NONE, nullptr);
    return session;
  }
  uint64_t CaRemovalCount() override { return base_->CaRemovalCount(); }

 private:
  const std::shared_ptr<TlsContext> base_;
};

}  // namespace

absl::Status RefreshSelfSignedCertificates(const NodeOptions& options, absl::Time now) {
  for (const SelfSignedCertificate& spec : options.self_signed_certificates) {
    if (!HasUsableCertificate(spec, now)) RETURN_IF_ERROR(GenerateCertificate(spec, now));
  }
  return absl::OkStatus();
}

std::shared_ptr<TlsContext> WithoutServerVerification(std::shared_ptr<TlsContext> context) {
  return std::make_shared<UnverifiedTlsContext>(std::move(context));
}

}  // namespace synod::node
