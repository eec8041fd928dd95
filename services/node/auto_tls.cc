#include "services/node/auto_tls.h"

#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/random.h"
#include "common/base/status_macros.h"
#include "common/tls/certificates.h"
#include "services/storage/durable_file.h"

namespace synod::node {
namespace {

// A certificate is backdated for clients whose clocks are behind.
constexpr absl::Duration kCertificateBackdating = absl::Hours(1);

bool AddAlternativeNames(X509* certificate, std::set<std::string> hosts) {
  hosts.insert("localhost");
  hosts.erase("");  // A Unix domain socket has no host.
  std::vector<std::string> names;
  for (const std::string& host : hosts) {
    ASN1_OCTET_STRING* const address = a2i_IPADDRESS(host.c_str());
    names.push_back(absl::StrCat(address != nullptr ? "IP:" : "DNS:", host));
    ASN1_OCTET_STRING_free(address);
  }
  const std::unique_ptr<X509_EXTENSION, decltype(&X509_EXTENSION_free)> extension(
      X509V3_EXT_conf_nid(nullptr, nullptr, NID_subject_alt_name,
                          absl::StrJoin(names, ",").c_str()),
      X509_EXTENSION_free);
  return extension != nullptr && X509_add_ext(certificate, extension.get(), -1) == 1;
}

absl::Status WritePemFile(const std::string& dir, absl::string_view name, BIO* pem) {
  char* data = nullptr;
  const auto size = static_cast<size_t>(BIO_ctrl(pem, BIO_CTRL_INFO, 0, static_cast<void*>(&data)));
  RETURN_IF_ERROR(storage::Env::Posix()->CreateDirs(dir));
  return storage::WriteDurably(storage::Env::Posix(), dir, name, {data, size});
}

absl::Status GenerateCertificate(const SelfSignedCertificate& spec, absl::Time now) {
  const std::unique_ptr<EVP_PKEY, decltype(&EVP_PKEY_free)> key(
      EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-256"), EVP_PKEY_free);
  const std::unique_ptr<X509, decltype(&X509_free)> owner(X509_new(), X509_free);
  const std::unique_ptr<BIO, decltype(&BIO_free)> key_pem(BIO_new(BIO_s_mem()), BIO_free);
  const std::unique_ptr<BIO, decltype(&BIO_free)> pem(BIO_new(BIO_s_mem()), BIO_free);
  X509* const x509 = owner.get();
  const uint64_t serial = RandomNumber();
  // A unique subject lets a client trust the certificates of several members at once.
  const std::string subject = absl::StrCat("Synod ", absl::Hex(serial));
  const bool succeeded =
      key && x509 && key_pem && pem && X509_set_version(x509, X509_VERSION_3) &&
      ASN1_INTEGER_set_uint64(X509_get_serialNumber(x509), serial) &&
      ASN1_TIME_set(X509_getm_notBefore(x509), absl::ToTimeT(now - kCertificateBackdating)) &&
      ASN1_TIME_set(X509_getm_notAfter(x509), absl::ToTimeT(now + spec.validity)) &&
      X509_NAME_add_entry_by_txt(X509_get_subject_name(x509), "O", MBSTRING_ASC,
                                 reinterpret_cast<const unsigned char*>(subject.c_str()), -1, -1,
                                 0) &&
      X509_set_issuer_name(x509, X509_get_subject_name(x509)) && X509_set_pubkey(x509, key.get()) &&
      AddAlternativeNames(x509, spec.hosts) && X509_sign(x509, key.get(), EVP_sha256()) &&
      PEM_write_bio_X509(pem.get(), x509) &&
      PEM_write_bio_PrivateKey(key_pem.get(), key.get(), nullptr, nullptr, 0, nullptr, nullptr);
  if (!succeeded) return absl::InternalError("cannot generate a certificate in " + spec.dir);
  // A crash between the writes leaves a mismatched pair, which the next start replaces.
  RETURN_IF_ERROR(WritePemFile(spec.dir, SelfSignedCertificate::kKeyFile, key_pem.get()));
  return WritePemFile(spec.dir, SelfSignedCertificate::kCertificateFile, pem.get());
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
