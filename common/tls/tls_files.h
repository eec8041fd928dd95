// TLS configuration for one side of a connection. The PEM files and flags are the same as etcd's.
#ifndef SYNOD_COMMON_TLS_TLS_FILES_H_
#define SYNOD_COMMON_TLS_TLS_FILES_H_

#include <string>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "common/config/flags.h"

namespace synod {

// The protocol versions and cipher suites that a connection may use.
struct TlsPolicy {
  std::string min_version = "TLS1.2";  // Or "TLS1.3".
  // Comma-separated IANA names of TLS 1.2 cipher suites. If empty, AES-GCM and ChaCha20 suites with
  // forward secrecy are used.
  std::string cipher_suites = {};
  std::string max_version = {};  // "TLS1.2" or "TLS1.3". If empty, there is no limit.

  bool operator==(const TlsPolicy&) const = default;

  // Registers --tls-min-version, --tls-max-version and --cipher-suites.
  void AddTo(Flags& flags);
};

struct TlsFiles {
  std::string certificate;  // Certificate file, including any intermediate certificates.
  std::string key;

  // CA file used to verify the peer's certificate. If it is empty, a client uses the system's CAs.
  // If it is set, a server requires a certificate from every client, as etcd does.
  std::string trusted_ca;

  TlsPolicy policy = {};

  // Additional checks on the peer's certificate, for both servers and clients. Connections that use
  // the gRPC library skip these checks.
  std::string crl = {};                   // Certificate revocation list file (PEM or DER).
  std::string allowed_common_names = {};  // Comma-separated. If empty, any name is allowed.
  std::string allowed_hostnames = {};     // Likewise, for subject alternative names.

  // If not empty, a client requires a server's certificate to have this ID (see spiffe.h) instead
  // of the server's host name. This also applies to connections that use the gRPC library.
  std::string spiffe_id = {};

  bool operator==(const TlsFiles&) const = default;
  bool empty() const { return certificate.empty() && key.empty() && trusted_ca.empty(); }
};

// A server's TLS flags. `prefix`, such as "peer-", is prepended to --cert-file, --key-file,
// --client-cert-auth, and --trusted-ca-file. If the prefix is not empty, it also replaces "client-"
// in --client-crl-file, --client-cert-allowed-cn, and --client-cert-allowed-hostname.
struct ServerTlsFlags {
  std::string prefix;
  TlsFiles files = {};
  bool client_cert_auth = false;

  // Registers the flags. `clients` is the word that the help text uses for the connecting side,
  // e.g. "clients".
  void AddTo(Flags& flags, absl::string_view clients);

  // If the combination of flags is invalid, returns an InvalidArgument error that names the flags.
  // `required_reason` explains why a certificate is required, for example "--listen-client-urls has
  // an https URL". It is empty if the certificate is optional.
  absl::Status Check(absl::string_view required_reason) const;
};

}  // namespace synod

#endif  // SYNOD_COMMON_TLS_TLS_FILES_H_
