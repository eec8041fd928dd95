#include "common/tls/tls_files.h"

#include "absl/strings/str_cat.h"

namespace synod {

void TlsPolicy::AddTo(Flags& flags) {
  flags.AddChoice("tls-min-version", &min_version, {"TLS1.2", "TLS1.3"},
                  "Oldest TLS that is spoken");
  flags.Add("cipher-suites", &cipher_suites,
            "IANA names of the cipher suites for TLS 1.2, with commas between them");
}

void ServerTlsFlags::AddTo(Flags& flags, absl::string_view whose) {
  flags.Add(
      absl::StrCat(prefix, "cert-file"), &files.certificate,
      absl::StrCat("PEM file with the certificate for ", whose, "; read again when it changes"));
  flags.Add(absl::StrCat(prefix, "key-file"), &files.key, "PEM file with that certificate's key");
  flags.Add(absl::StrCat(prefix, "client-cert-auth"), &client_cert_auth,
            absl::StrCat("Let in only ", whose, " with a certificate of the trusted authority"));
  flags.Add(absl::StrCat(prefix, "trusted-ca-file"), &files.trusted_ca,
            absl::StrCat("PEM file with the authority that signs the certificates of ", whose,
                         "; with it they must have one"));
}

absl::Status ServerTlsFlags::Check(absl::string_view why) const {
  const auto flag = [this](absl::string_view name) { return absl::StrCat("--", prefix, name); };
  if (files.certificate.empty() != files.key.empty()) {
    return absl::InvalidArgumentError(
        absl::StrCat(flag("cert-file"), " and ", flag("key-file"), " go together: give both"));
  }
  if (!why.empty() && files.certificate.empty()) {
    return absl::InvalidArgumentError(
        absl::StrCat(why, ", which needs ", flag("cert-file"), " and ", flag("key-file")));
  }
  if (client_cert_auth && files.trusted_ca.empty()) {
    return absl::InvalidArgumentError(
        absl::StrCat(flag("client-cert-auth"), " needs ", flag("trusted-ca-file")));
  }
  return absl::OkStatus();
}

}  // namespace synod
