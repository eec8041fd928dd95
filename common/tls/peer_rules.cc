#include "common/tls/peer_rules.h"

#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <cstring>
#include <memory>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "common/base/check.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/tls/revocation_list.h"
#include "common/tls/spiffe.h"
#include "common/tls/x509.h"

namespace synod {
namespace {

struct PeerRules {
  std::shared_ptr<RevocationList> revocations;  // May be null.
  std::vector<std::string> common_names;
  std::vector<std::string> hostnames;
  std::string spiffe_id;  // May be empty.
};

// Returns the serial numbers of `leaf`, of its key, and of the other certificates that were
// presented with it.
std::vector<std::string> SerialsOf(const X509* leaf, const STACK_OF(X509) * chain) {
  std::vector<std::string> serials = {SerialOf(leaf), KeySerialOf(leaf)};
  for (int i = 0; i < sk_X509_num(chain); ++i) {
    if (sk_X509_value(chain, i) != leaf) serials.push_back(SerialOf(sk_X509_value(chain, i)));
  }
  return serials;
}

bool IsRevoked(const PeerRules& rules, const X509* leaf, const STACK_OF(X509) * chain) {
  if (rules.revocations == nullptr) return false;
  const auto revoked = rules.revocations->Current();
  if (revoked->empty()) return false;  // Saves a hash for each read and write.
  return std::ranges::any_of(SerialsOf(leaf, chain),
                             [&](const std::string& serial) { return revoked->contains(serial); });
}

// Matches a DNS name or an IP address against the subject alternative names.
bool IsValidForHost(X509* certificate, absl::string_view name) {
  if (absl::ConsumePrefix(&name, "[")) absl::ConsumeSuffix(&name, "]");
  const std::string host(absl::StripSuffix(name, "."));
  constexpr int kNotAnAddress = -2;
  const int ip_match = X509_check_ip_asc(certificate, host.c_str(), 0);
  if (ip_match != kNotAnAddress) return ip_match == 1;
  return X509_check_host(certificate, host.data(), host.size(), kHostCheckFlags, nullptr) == 1;
}

// As in Go, only the extended key usages of the chain restrict the peer's role. OpenSSL's own check
// also rejects key usages that are common in certificates for etcd, such as keyEncipherment alone.
bool HasUsageOfPeer(X509_STORE_CTX* store) {
  const auto* const session = static_cast<const SSL*>(
      X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx()));
  const uint32_t usages = XKU_ANYEKU | (SSL_is_server(session) ? XKU_SSL_CLIENT : XKU_SSL_SERVER);
  const STACK_OF(X509)* const chain = X509_STORE_CTX_get0_chain(store);
  for (int i = 0; i < sk_X509_num(chain); ++i) {
    // A certificate without the extension has all usages.
    if ((X509_get_extended_key_usage(sk_X509_value(chain, i)) & usages) == 0) return false;
  }
  return true;
}

int FindViolation(const PeerRules& rules, X509_STORE_CTX* store) {
  if (!HasUsageOfPeer(store)) return X509_V_ERR_INVALID_PURPOSE;
  X509* const leaf = X509_STORE_CTX_get0_cert(store);
  if (IsRevoked(rules, leaf, X509_STORE_CTX_get0_untrusted(store))) return X509_V_ERR_CERT_REVOKED;
  if (!rules.spiffe_id.empty() && !HasSpiffeId(leaf, rules.spiffe_id))
    return X509_V_ERR_APPLICATION_VERIFICATION;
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
  X509_VERIFY_PARAM_set_purpose(X509_STORE_CTX_get0_param(store), X509_PURPOSE_ANY);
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
  rules->spiffe_id = files.spiffe_id;
  ASSIGN_OR_RETURN(rules->revocations, RevocationList::Load(files.crl));
  SSL_CTX_set_cert_verify_callback(context, VerifyPeer, rules.get());
  SYNOD_CHECK(SSL_CTX_set_ex_data(context, RulesExDataIndex(), rules.release()) == 1);
  return absl::OkStatus();
}

bool IsPeerRevoked(const SSL* session) {
  const auto* const rules = static_cast<const PeerRules*>(
      SSL_CTX_get_ex_data(SSL_get_SSL_CTX(session), RulesExDataIndex()));
  const X509* const leaf = SSL_get0_peer_certificate(session);
  return rules != nullptr && leaf != nullptr &&
         IsRevoked(*rules, leaf, SSL_get_peer_cert_chain(session));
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

std::string DescribeCertificate(const SSL* session) {
  const X509* const certificate = SSL_get0_peer_certificate(session);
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
      absl::StrJoin(SerialsOf(certificate, SSL_get_peer_cert_chain(session)), ","),
      " Hash=", absl::BytesToHexString({reinterpret_cast<const char*>(hash), hash_size}),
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

CertificateDescription SplitDescription(absl::string_view description) {
  const std::pair<absl::string_view, absl::string_view> parts =
      absl::StrSplit(description, absl::MaxSplits(' ', 1));
  return {.serials = parts.first, .identity = parts.second};
}

}  // namespace synod
