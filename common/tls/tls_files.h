// The files of one end of TLS connections: PEM, as etcd takes them, and by its flags.
#ifndef SYNOD_COMMON_TLS_TLS_FILES_H_
#define SYNOD_COMMON_TLS_TLS_FILES_H_

#include <string>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "common/config/flags.h"

namespace synod {

// What the other end must speak.
struct TlsPolicy {
  std::string min_version = "TLS1.2";  // or "TLS1.3"
  // For TLS 1.2: IANA's names with commas between them. Empty: AES-GCM and ChaCha20 with forward
  // secrecy.
  std::string cipher_suites = {};

  // As --tls-min-version and --cipher-suites.
  void AddTo(Flags& flags);
};

struct TlsFiles {
  std::string certificate;  // and those between it and its authority's
  std::string key;

  // Who signs the other end's certificates; a client without it trusts the system's authorities. A
  // server with it demands a certificate of every client, as etcd does.
  std::string trusted_ca;

  TlsPolicy policy = {};

  // Further conditions on the other end's certificate, for servers and clients alike. The gRPC
  // library's channels do not enforce them.
  std::string crl = {};                   // A file of revoked serial numbers, in PEM or DER.
  std::string allowed_common_names = {};  // Comma-separated. Empty allows any.
  std::string allowed_hostnames = {};     // Likewise, for subject alternative names.

  bool empty() const { return certificate.empty() && key.empty() && trusted_ca.empty(); }
};

// A server's flags: --cert-file, --key-file, --client-cert-auth, --trusted-ca-file, with `prefix`
// ("peer-") before each. Also --client-crl-file, --client-cert-allowed-cn and
// --client-cert-allowed-hostname, where a prefix replaces "client-".
struct ServerTlsFlags {
  std::string prefix;
  TlsFiles files = {};
  bool client_cert_auth = false;

  // `whose` connections: "clients".
  void AddTo(Flags& flags, absl::string_view clients);

  // InvalidArgument, naming the flags, for a combination that cannot work. `why`: the reason for a
  // certificate ("--listen-client-urls has an https URL"), or empty.
  absl::Status Check(absl::string_view required_by) const;
};

}  // namespace synod

#endif  // SYNOD_COMMON_TLS_TLS_FILES_H_
