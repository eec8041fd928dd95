#include "common/tls/peer_rules.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <cstring>
#include <memory>
#include <set>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/check.h"
#include "common/base/parse.h"

namespace synod {
namespace {

struct PeerRules {
  std::set<std::string> revoked_serials;
  std::vector<std::string> common_names;
  std::vector<std::string> hostnames;
};

std::string SerialBytes(const ASN1_INTEGER* serial) {
  return {reinterpret_cast<const char*>(ASN1_STRING_get0_data(serial)),
          static_cast<size_t>(ASN1_STRING_length(serial))};
}

// Takes ownership of `crl`. Returns false if it is null.
bool AddRevokedSerials(X509_CRL* crl, PeerRules& rules) {
  if (crl == nullptr) return false;
  const STACK_OF(X509_REVOKED)* const revoked = X509_CRL_get_REVOKED(crl);
  for (int i = 0; i < sk_X509_REVOKED_num(revoked); ++i) {
    rules.revoked_serials.insert(
        SerialBytes(X509_REVOKED_get0_serialNumber(sk_X509_REVOKED_value(revoked, i))));
  }
  X509_CRL_free(crl);
  return true;
}

// Reads any number of certificate revocation lists (CRLs) in PEM format, or a single CRL in DER
// format. As in etcd, the file is trusted like the rest of the configuration, so neither its
// signature nor its dates are checked.
bool ReadCrl(const std::string& path, PeerRules& rules) {
  const std::unique_ptr<BIO, decltype(&BIO_free)> file(BIO_new_file(path.c_str(), "rb"), BIO_free);
  if (file == nullptr) return false;
  bool found = false;
  while (AddRevokedSerials(PEM_read_bio_X509_CRL(file.get(), nullptr, nullptr, nullptr), rules)) {
    found = true;
  }
  if (found) return ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
  return BIO_reset(file.get()) == 0 &&
         AddRevokedSerials(d2i_X509_CRL_bio(file.get(), nullptr), rules);
}

// Matches a DNS name or an IP address against the subject alternative names.
bool IsValidForHost(X509* certificate, absl::string_view name) {
  if (absl::ConsumePrefix(&name, "[")) absl::ConsumeSuffix(&name, "]");
  const std::string host(absl::StripSuffix(name, "."));
  constexpr int kNotAnAddress = -2;
  const int ip_match = X509_check_ip_asc(certificate, host.c_str(), 0);
  if (ip_match != kNotAnAddress) return ip_match == 1;
  constexpr unsigned kFlags =
      X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS;
  return X509_check_host(certificate, host.data(), host.size(), kFlags, nullptr) == 1;
}

int FindViolation(const PeerRules& rules, X509_STORE_CTX* store) {
  const auto is_revoked = [&rules](const X509* certificate) {
    return rules.revoked_serials.contains(SerialBytes(X509_get0_serialNumber(certificate)));
  };
  X509* const leaf = X509_STORE_CTX_get0_cert(store);
  if (is_revoked(leaf)) return X509_V_ERR_CERT_REVOKED;
  const STACK_OF(X509)* const presented_chain = X509_STORE_CTX_get0_untrusted(store);
  for (int i = 0; i < sk_X509_num(presented_chain); ++i) {
    if (is_revoked(sk_X509_value(presented_chain, i))) return X509_V_ERR_CERT_REVOKED;
  }
  const auto& names = rules.common_names;
  const auto& hosts = rules.hostnames;
  if (names.empty() && hosts.empty()) return X509_V_OK;
  const bool is_allowed =
      std::find(names.begin(), names.end(), CommonNameOf(leaf)) != names.end() ||
      std::any_of(hosts.begin(), hosts.end(),
                  [leaf](const std::string& host) { return IsValidForHost(leaf, host); });
  return is_allowed ? X509_V_OK : X509_V_ERR_APPLICATION_VERIFICATION;
}

int VerifyPeer(X509_STORE_CTX* store, void* rules) {
  if (X509_verify_cert(store) != 1) return 0;
  const int violation = FindViolation(*static_cast<const PeerRules*>(rules), store);
  X509_STORE_CTX_set_error(store, violation);
  return violation == X509_V_OK;
}

// Returns the ex_data index under which an SSL_CTX stores its PeerRules. The SSL_CTX must own the
// rules, because existing sessions keep using the old SSL_CTX after the certificates are reloaded.
int RulesExDataIndex() {
  static const int index = SSL_CTX_get_ex_new_index(
      0, nullptr, nullptr, nullptr,
      [](void*, void* rules, CRYPTO_EX_DATA*, int, long, void*) {  // NOLINT(google-runtime-int)
        delete static_cast<PeerRules*>(rules);
      });
  return index;
}

}  // namespace

absl::Status InstallPeerRules(SSL_CTX* context, const TlsFiles& files) {
  auto rules = std::make_unique<PeerRules>();
  rules->common_names = SplitList(files.allowed_common_names);
  rules->hostnames = SplitList(files.allowed_hostnames);
  const bool parsed = files.crl.empty() || ReadCrl(files.crl, *rules);
  ERR_clear_error();
  if (!parsed) {
    return absl::InvalidArgumentError(
        absl::StrCat(files.crl, ": not a certificate revocation list in PEM or DER"));
  }
  SSL_CTX_set_cert_verify_callback(context, VerifyPeer, rules.get());
  SYNOD_CHECK(SSL_CTX_set_ex_data(context, RulesExDataIndex(), rules.release()) == 1);
  return absl::OkStatus();
}

std::string CommonNameOf(const X509* certificate) {
  const X509_NAME* const subject = X509_get_subject_name(certificate);
  std::string name;
  for (int index = -1; (index = X509_NAME_get_index_by_NID(subject, NID_commonName, index)) >= 0;) {
    unsigned char* text = nullptr;
    const int size =
        ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, index)));
    if (size < 0) return "";
    name.assign(reinterpret_cast<const char*>(text), static_cast<size_t>(size));
    OPENSSL_free(text);
  }
  return name;
}

std::string DescribeCertificate(const X509* certificate) {
  unsigned char hash[EVP_MAX_MD_SIZE];
  unsigned int hash_size = 0;
  const std::unique_ptr<BIO, decltype(&BIO_free)> subject(BIO_new(BIO_s_mem()), BIO_free);
  // RFC 2253 escapes quotation marks and unprintable bytes.
  if (X509_digest(certificate, EVP_sha256(), hash, &hash_size) != 1 ||
      X509_NAME_print_ex(subject.get(), X509_get_subject_name(certificate), 0, XN_FLAG_RFC2253) <
          0) {
    return "";
  }
  char* subject_data = nullptr;
  const auto subject_size = static_cast<size_t>(
      BIO_ctrl(subject.get(), BIO_CTRL_INFO, 0, static_cast<void*>(&subject_data)));
  std::string text = absl::StrCat(
      "Hash=", absl::BytesToHexString({reinterpret_cast<const char*>(hash), hash_size}),
      ";Subject=\"", absl::string_view(subject_data, subject_size), "\"");

  const std::unique_ptr<GENERAL_NAMES, decltype(&GENERAL_NAMES_free)> names(
      static_cast<GENERAL_NAMES*>(
          X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr)),
      GENERAL_NAMES_free);
  for (int i = 0; i < sk_GENERAL_NAME_num(names.get()); ++i) {
    const GENERAL_NAME* const name = sk_GENERAL_NAME_value(names.get(), i);
    if (name->type != GEN_URI && name->type != GEN_DNS) continue;
    text += name->type == GEN_URI ? ";URI=" : ";DNS=";
    for (int j = 0; j < ASN1_STRING_length(name->d.ia5); ++j) {
      const unsigned char byte = ASN1_STRING_get0_data(name->d.ia5)[j];
      if (absl::ascii_isgraph(byte) && std::strchr(",;=\"\\", byte) == nullptr) {
        text += static_cast<char>(byte);
      } else {
        absl::StrAppend(&text, "%", absl::Hex(byte, absl::kZeroPad2));
      }
    }
  }
  return text;
}

}  // namespace synod
