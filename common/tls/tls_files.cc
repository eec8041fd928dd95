#include "common/tls/tls_files.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/parse.h"

namespace synod {
namespace {

std::string VerificationFlagPrefix(const std::string& prefix) {  // As in --client-crl-file.
  return prefix.empty() ? "client-" : prefix;
}

}  // namespace

void TlsPolicy::AddTo(Flags& flags) {
  flags.AddChoice("tls-min-version", &min_version, {"TLS1.2", "TLS1.3"}, "Minimum TLS version");
  flags.Add("tls-max-version=VERSION", &max_version,
            "Maximum TLS version, TLS1.2 or TLS1.3 (default: no limit)");
  flags.Add("cipher-suites=LIST", &cipher_suites,
            "Comma-separated list of TLS 1.2 cipher suites (IANA names)");
}

void ServerTlsFlags::AddTo(Flags& flags, absl::string_view clients) {
  flags.Add(absl::StrCat(prefix, "cert-file=FILE"), &files.certificate,
            absl::StrCat("Path to the TLS certificate (PEM) presented to ", clients,
                         "; reloaded on change"));
  flags.Add(absl::StrCat(prefix, "key-file=FILE"), &files.key, "Path to the TLS private key (PEM)");
  flags.Add(
      absl::StrCat(prefix, "client-cert-auth"), &client_cert_auth,
      absl::StrCat("Require ", clients, " to present a certificate signed by the trusted CA"));
  flags.Add(absl::StrCat(prefix, "trusted-ca-file=FILE"), &files.trusted_ca,
            absl::StrCat("Path to the CA certificate (PEM) used to verify ", clients, "; if set, ",
                         clients, " must present a certificate"));
  const std::string rule_prefix = VerificationFlagPrefix(prefix);
  flags.Add(rule_prefix + "crl-file=FILE", &files.crl,
            absl::StrCat("Certificate revocation list (PEM or DER) for ", clients,
                         "; reloaded on change"));
  flags.Add(rule_prefix + "cert-allowed-cn=LIST", &files.allowed_common_names,
            absl::StrCat("Comma-separated common names; ", clients,
                         " must present a certificate with one of them"));
  flags.Add(rule_prefix + "cert-allowed-hostname=LIST", &files.allowed_hostnames,
            absl::StrCat("Comma-separated host names or IP addresses; ", clients,
                         " must present a certificate valid for one of them"));
}

absl::Status ServerTlsFlags::Check(absl::string_view required_reason) const {
  const auto flag = [this](absl::string_view name) { return absl::StrCat("--", prefix, name); };
  if (files.certificate.empty() != files.key.empty()) {
    return absl::InvalidArgumentError(
        absl::StrCat(flag("cert-file"), " and ", flag("key-file"), " must be set together"));
  }
  if (!required_reason.empty() && files.certificate.empty()) {
    return absl::InvalidArgumentError(absl::StrCat(required_reason, ", which requires ",
                                                   flag("cert-file"), " and ", flag("key-file")));
  }
  if (client_cert_auth && files.trusted_ca.empty()) {
    return absl::InvalidArgumentError(
        absl::StrCat(flag("client-cert-auth"), " requires ", flag("trusted-ca-file")));
  }
  const std::string rule_prefix = "--" + VerificationFlagPrefix(prefix);
  if (!files.allowed_common_names.empty() && !files.allowed_hostnames.empty()) {
    return absl::InvalidArgumentError(absl::StrCat(rule_prefix, "cert-allowed-cn and ", rule_prefix,
                                                   "cert-allowed-hostname are mutually exclusive"));
  }
  // Without a trusted CA, the server does not request a client certificate, so these flags would
  // silently have no effect.
  for (const auto& [name, value] : {std::pair("crl-file", &files.crl),
                                    std::pair("cert-allowed-cn", &files.allowed_common_names),
                                    std::pair("cert-allowed-hostname", &files.allowed_hostnames)}) {
    if (value->empty()) continue;
    if (files.trusted_ca.empty()) {
      return absl::InvalidArgumentError(
          absl::StrCat(rule_prefix, name, " requires ", flag("trusted-ca-file")));
    }
    if (SplitList(*value).empty()) {
      return absl::InvalidArgumentError(
          absl::StrCat(rule_prefix, name, " must list at least one name"));
    }
  }
  return absl::OkStatus();
}

}  // namespace synod
