#include "common/tls/issuer.h"

#include <arpa/inet.h>
#include <openssl/bn.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <memory>
#include <tuple>
#include <utility>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/tls/revocation_list.h"
#include "common/tls/x509.h"

namespace synod {
namespace {

using PrivateKey = OpenSslPtr<EVP_PKEY, EVP_PKEY_free>;
using MemoryFile = OpenSslPtr<BIO, BIO_free>;
using Crl = OpenSslPtr<X509_CRL, X509_CRL_free>;
using Asn1Integer = OpenSslPtr<ASN1_INTEGER, ASN1_INTEGER_free>;

MemoryFile OpenText(const std::string& text) {
  return MemoryFile(BIO_new_mem_buf(text.data(), static_cast<int>(text.size())));
}

std::string TextOf(const MemoryFile& file) {
  char* data = nullptr;
  const auto size =
      static_cast<size_t>(BIO_ctrl(file.get(), BIO_CTRL_INFO, 0, static_cast<void*>(&data)));
  return {data, size};
}

absl::StatusOr<Certificate> ParseCertificate(const std::string& text) {
  Certificate certificate(PEM_read_bio_X509(OpenText(text).get(), nullptr, nullptr, nullptr));
  ERR_clear_error();
  if (certificate == nullptr) return absl::InvalidArgumentError("no PEM certificate found");
  return certificate;
}

struct Signer {
  Certificate certificate;
  PrivateKey key;
};

absl::StatusOr<Signer> ParseCa(const KeyPair& ca) {
  Signer signer;
  ASSIGN_OR_RETURN(signer.certificate, ParseCertificate(ca.certificate));
  char no_password[] = "";  // Keeps OpenSSL from prompting for one.
  signer.key.reset(PEM_read_bio_PrivateKey(OpenText(ca.key).get(), nullptr, nullptr, no_password));
  const bool has_key = signer.key != nullptr &&
                       X509_check_private_key(signer.certificate.get(), signer.key.get()) == 1;
  ERR_clear_error();
  if (X509_check_ca(signer.certificate.get()) == 0)
    return absl::FailedPreconditionError("the CA's certificate may not sign others");
  if (signer.key == nullptr)
    return absl::FailedPreconditionError("the CA's key is not an unencrypted PEM private key");
  if (!has_key) return absl::FailedPreconditionError("the CA's key does not match its certificate");
  return signer;
}

// Returns an entry of a subjectAltName in OpenSSL's configuration syntax.
absl::StatusOr<std::string> AlternativeName(absl::string_view host) {
  absl::string_view address = host;
  if (absl::ConsumePrefix(&address, "[")) absl::ConsumeSuffix(&address, "]");
  if (OpenSslPtr<ASN1_OCTET_STRING, ASN1_OCTET_STRING_free>(
          a2i_IPADDRESS(std::string(address).c_str())))
    return absl::StrCat("IP:", address);
  const absl::string_view name = absl::StripSuffix(host, ".");
  const auto is_allowed = [](char c) { return absl::ascii_isalnum(c) || c == '-' || c == '_'; };
  for (const absl::string_view label : absl::StrSplit(absl::StripPrefix(name, "*."), '.')) {
    if (!label.empty() && std::ranges::all_of(label, is_allowed)) continue;
    return absl::InvalidArgumentError(absl::StrCat(
        QuoteValue(host), " is not a host name or an IP address; omit any scheme and port"));
  }
  return absl::StrCat("DNS:", name);
}

std::set<std::string> HostsOf(const X509* certificate) {
  const OpenSslPtr<GENERAL_NAMES, GENERAL_NAMES_free> names(static_cast<GENERAL_NAMES*>(
      X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr)));
  std::set<std::string> hosts;
  for (int i = 0; i < sk_GENERAL_NAME_num(names.get()); ++i) {
    int type = 0;
    const auto* const value = static_cast<const ASN1_STRING*>(
        GENERAL_NAME_get0_value(sk_GENERAL_NAME_value(names.get(), i), &type));
    if (type != GEN_DNS && type != GEN_IPADD) continue;
    const auto* const bytes = reinterpret_cast<const char*>(ASN1_STRING_get0_data(value));
    const auto size = static_cast<size_t>(ASN1_STRING_length(value));
    char address[INET6_ADDRSTRLEN];
    if (type == GEN_DNS) {
      hosts.emplace(bytes, size);
    } else if (size == sizeof(in_addr) || size == sizeof(in6_addr)) {
      const int family = size == sizeof(in_addr) ? AF_INET : AF_INET6;
      hosts.emplace(inet_ntop(family, bytes, address, sizeof(address)));
    }
  }
  return hosts;
}

// Returns the extensions by their numeric IDs, in OpenSSL's configuration syntax.
absl::StatusOr<std::vector<std::pair<int, std::string>>> ExtensionsOf(const CertificateSpec& spec) {
  std::vector<std::pair<int, std::string>> extensions;
  if (spec.kind == CertificateSpec::Kind::kCa) {
    extensions = {{NID_basic_constraints, "critical,CA:TRUE"},
                  {NID_key_usage, "critical,keyCertSign,cRLSign"},
                  {NID_subject_key_identifier, "hash"}};
  } else if (spec.kind == CertificateSpec::Kind::kLeaf) {
    extensions = {{NID_basic_constraints, "critical,CA:FALSE"},
                  {NID_key_usage, "critical,digitalSignature"},
                  {NID_ext_key_usage, spec.hosts.empty() ? "clientAuth" : "serverAuth,clientAuth"},
                  {NID_authority_key_identifier, "keyid,issuer"}};
  }
  std::vector<std::string> names;
  for (const std::string& host : spec.hosts) {
    ASSIGN_OR_RETURN(names.emplace_back(), AlternativeName(host));
  }
  if (!names.empty()) extensions.emplace_back(NID_subject_alt_name, absl::StrJoin(names, ","));
  return extensions;
}

absl::Status OpenSslFailure(absl::string_view step) {
  const char* const reason = ERR_reason_error_string(ERR_peek_last_error());
  ERR_clear_error();
  return absl::InternalError(absl::StrCat("cannot ", step, ": ", absl::NullSafeStringView(reason)));
}

// Sets the serial number, the validity and the signature. `issuer` may be `certificate` itself.
absl::StatusOr<std::string> Sign(X509* certificate, Validity validity, const X509* issuer,
                                 EVP_PKEY* issuer_key) {
  constexpr absl::Duration kBackdating = absl::Hours(1);
  constexpr int kSerialBits = 127;
  absl::Time not_after = validity.now + validity.lifetime;
  if (issuer != certificate) not_after = std::min(not_after, ToTime(X509_get0_notAfter(issuer)));
  if (not_after <= validity.now)
    return absl::FailedPreconditionError("the CA has expired; renew it first");

  const OpenSslPtr<BIGNUM, BN_free> serial(BN_new());
  const MemoryFile pem(BIO_new(BIO_s_mem()));
  const bool is_signed =
      serial && pem && BN_rand(serial.get(), kSerialBits, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) &&
      BN_to_ASN1_INTEGER(serial.get(), X509_get_serialNumber(certificate)) &&
      ASN1_TIME_set(X509_getm_notBefore(certificate), absl::ToTimeT(validity.now - kBackdating)) &&
      ASN1_TIME_set(X509_getm_notAfter(certificate), absl::ToTimeT(not_after)) &&
      X509_sign(certificate, issuer_key, /*md=*/nullptr) &&  // The key's default digest.
      PEM_write_bio_X509(pem.get(), certificate);
  if (!is_signed) return OpenSslFailure("sign the certificate");
  return TextOf(pem);
}

absl::StatusOr<std::vector<Crl>> ParseCrls(const std::string& text) {
  const MemoryFile input = OpenText(text);
  std::vector<Crl> lists;
  while (Crl list{PEM_read_bio_X509_CRL(input.get(), nullptr, nullptr, nullptr)})
    lists.push_back(std::move(list));
  const bool is_at_end = ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
  ERR_clear_error();
  // OpenSSL ignores a last list that is cut within its first line.
  if (text.empty() ||
      (is_at_end && absl::EndsWith(absl::StripAsciiWhitespace(text), "-----END X509 CRL-----"))) {
    return lists;
  }
  return absl::InvalidArgumentError("not a complete revocation list in PEM");
}

// Does nothing if `list` already has the hexadecimal `serial`. Returns false if OpenSSL fails.
bool AddCrlEntry(const std::string& serial, ASN1_TIME* now, X509_CRL* list) {
  const Asn1Integer number(s2i_ASN1_INTEGER(nullptr, ("0x" + serial).c_str()));
  if (!number) return false;
  const STACK_OF(X509_REVOKED)* const entries = X509_CRL_get_REVOKED(list);
  for (int i = 0; i < sk_X509_REVOKED_num(entries); ++i) {
    const X509_REVOKED* const entry = sk_X509_REVOKED_value(entries, i);
    if (ASN1_INTEGER_cmp(X509_REVOKED_get0_serialNumber(entry), number.get()) == 0) return true;
  }
  OpenSslPtr<X509_REVOKED, X509_REVOKED_free> entry(X509_REVOKED_new());
  if (!entry || !X509_REVOKED_set_serialNumber(entry.get(), number.get()) ||
      !X509_REVOKED_set_revocationDate(entry.get(), now) ||
      !X509_CRL_add0_revoked(list, entry.get())) {
    return false;
  }
  std::ignore = entry.release();  // The list owns it.
  return true;
}

}  // namespace

absl::StatusOr<KeyPair> IssueCertificate(const CertificateSpec& spec, const KeyPair* ca) {
  ASSIGN_OR_RETURN(const auto extensions, ExtensionsOf(spec));
  Signer signer;
  if (ca != nullptr) {
    ASSIGN_OR_RETURN(signer, ParseCa(*ca));
  }
  const PrivateKey key(EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-256"));
  const Certificate certificate(X509_new());
  const MemoryFile key_pem(BIO_new(BIO_s_mem()));
  if (!key || !certificate || !key_pem) return OpenSslFailure("generate a key");
  X509* const issuer = ca != nullptr ? signer.certificate.get() : certificate.get();

  const bool is_anonymous = spec.kind == CertificateSpec::Kind::kAnonymous;
  if (!X509_NAME_add_entry_by_txt(
          X509_get_subject_name(certificate.get()), is_anonymous ? "O" : "CN", MBSTRING_UTF8,
          reinterpret_cast<const unsigned char*>(spec.name.c_str()), -1, -1, 0)) {
    ERR_clear_error();
    return absl::InvalidArgumentError(
        absl::StrCat("the name ", QuoteValue(spec.name), " must be 1 to 64 characters of UTF-8"));
  }
  bool is_complete =
      X509_set_version(certificate.get(), X509_VERSION_3) &&
      X509_set_issuer_name(certificate.get(), X509_get_subject_name(issuer)) &&
      X509_set_pubkey(certificate.get(), key.get()) &&
      PEM_write_bio_PrivateKey(key_pem.get(), key.get(), nullptr, nullptr, 0, nullptr, nullptr);
  X509V3_CTX context{};
  X509V3_set_ctx(&context, issuer, certificate.get(), nullptr, nullptr, 0);
  for (const auto& [id, value] : extensions) {
    const OpenSslPtr<X509_EXTENSION, X509_EXTENSION_free> extension(
        X509V3_EXT_conf_nid(nullptr, &context, id, value.c_str()));
    is_complete = is_complete && extension && X509_add_ext(certificate.get(), extension.get(), -1);
  }
  if (!is_complete) return OpenSslFailure("create the certificate");

  ASSIGN_OR_RETURN(std::string pem, Sign(certificate.get(), spec.validity, issuer,
                                         ca != nullptr ? signer.key.get() : key.get()));
  return KeyPair{std::move(pem), TextOf(key_pem)};
}

absl::StatusOr<std::string> RenewCertificate(const std::string& certificate, Validity validity,
                                             const KeyPair& ca) {
  ASSIGN_OR_RETURN(const Certificate renewed, ParseCertificate(certificate));
  ASSIGN_OR_RETURN(const Signer signer, ParseCa(ca));
  if (!IsSignedBy(certificate, ca.certificate))
    return absl::FailedPreconditionError("another CA has issued it");
  const bool is_own = X509_cmp(renewed.get(), signer.certificate.get()) == 0;
  return Sign(renewed.get(), validity, is_own ? renewed.get() : signer.certificate.get(),
              signer.key.get());
}

absl::StatusOr<std::string> AddRevocations(const std::string& lists,
                                           const std::vector<std::string>& serials, absl::Time now,
                                           const KeyPair& ca) {
  ASSIGN_OR_RETURN(const Signer signer, ParseCa(ca));
  ASSIGN_OR_RETURN(std::vector<Crl> parsed, ParseCrls(lists));
  const auto own = std::ranges::find_if(
      parsed, [&](const Crl& list) { return X509_CRL_verify(list.get(), signer.key.get()) == 1; });
  ERR_clear_error();
  X509_CRL* const list = (own != parsed.end() ? *own : parsed.emplace_back(X509_CRL_new())).get();

  // The list lasts as long as its CA, because nothing would refresh it.
  const X509* const issuer = signer.certificate.get();
  const OpenSslPtr<ASN1_TIME, ASN1_TIME_free> time(ASN1_TIME_set(nullptr, absl::ToTimeT(now)));
  bool is_complete = list != nullptr && time && X509_CRL_set_version(list, X509_CRL_VERSION_2) &&
                     X509_CRL_set_issuer_name(list, X509_get_subject_name(issuer)) &&
                     X509_CRL_set1_lastUpdate(list, time.get()) &&
                     X509_CRL_set1_nextUpdate(list, X509_get0_notAfter(issuer));
  for (const std::string& serial : serials)
    is_complete = is_complete && AddCrlEntry(serial, time.get(), list);
  is_complete =
      is_complete && X509_CRL_sort(list) && X509_CRL_sign(list, signer.key.get(), /*md=*/nullptr);

  const MemoryFile pem(BIO_new(BIO_s_mem()));
  for (const Crl& each : parsed)
    is_complete = is_complete && pem && PEM_write_bio_X509_CRL(pem.get(), each.get());
  if (!is_complete) return OpenSslFailure("sign the revocation list");
  return TextOf(pem);
}

absl::StatusOr<CertificateSummary> SummarizeCertificate(const std::string& certificate) {
  ASSIGN_OR_RETURN(const Certificate parsed, ParseCertificate(certificate));
  return CertificateSummary{X509_check_ca(parsed.get()) != 0,
                            ToTime(X509_get0_notBefore(parsed.get())),
                            ToTime(X509_get0_notAfter(parsed.get())),
                            HostsOf(parsed.get()),
                            {SerialOf(parsed.get()), KeySerialOf(parsed.get())}};
}

std::string ExtractCertificates(const std::string& text) {
  const MemoryFile input = OpenText(text);
  const MemoryFile output(BIO_new(BIO_s_mem()));
  while (const Certificate certificate{PEM_read_bio_X509(input.get(), nullptr, nullptr, nullptr)})
    PEM_write_bio_X509(output.get(), certificate.get());
  ERR_clear_error();
  return TextOf(output);
}

bool IsSignedBy(const std::string& certificate, const std::string& ca) {
  const absl::StatusOr<Certificate> subject = ParseCertificate(certificate);
  const absl::StatusOr<Certificate> issuer = ParseCertificate(ca);
  const bool is_signed = subject.ok() && issuer.ok() &&
                         X509_verify(subject->get(), X509_get0_pubkey(issuer->get())) == 1;
  ERR_clear_error();
  return is_signed;
}

}  // namespace synod
