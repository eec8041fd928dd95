// Additional rules for the peer's certificate: it must not be revoked, and it must have an allowed
// name. The rules are checked after the certificate chain has been verified.
//
// Thread safety: the rules are immutable once installed.
#ifndef SYNOD_COMMON_TLS_PEER_RULES_H_
#define SYNOD_COMMON_TLS_PEER_RULES_H_

#include <string>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "common/tls/tls_files.h"

struct ssl_ctx_st;  // OpenSSL's SSL_CTX
struct ssl_st;      // OpenSSL's SSL
struct x509_st;     // OpenSSL's X509

namespace synod {

// Configures `context` to enforce the certificate revocation list (CRL), the allowed names and the
// SPIFFE ID from `files` in every handshake. If the peer violates a rule, verification fails with
// X509_V_ERR_CERT_REVOKED or X509_V_ERR_APPLICATION_VERIFICATION. If the CRL cannot be parsed,
// returns an InvalidArgument error that names the file.
absl::Status InstallPeerRules(ssl_ctx_st* context, const TlsFiles& files);

// Returns whether the certificate of an established session's peer has been revoked since the
// handshake.
bool IsPeerRevoked(const ssl_st* session);

// Returns the subject's common name, or an empty string if there is none. If there are several,
// returns the last one, as etcd does.
std::string CommonNameOf(const x509_st* certificate);

// Returns what a proxy passes on about the certificate of the session's peer, which must have one.
// SplitDescription() returns the parts, which are empty if `description` is.
std::string DescribeCertificate(const ssl_st* session);

struct CertificateDescription {
  absl::string_view serials;  // The value of kForwardedSerialsKey (revocation_list.h).
  // In the format of Envoy's x-forwarded-client-cert header, such as
  // `Hash=468e...;Subject="CN=app,O=Shop";URI=spiffe://shop/app;DNS=app.shop`. In URI and DNS
  // values, delimiters and unprintable bytes are percent-encoded.
  absl::string_view identity;
};
CertificateDescription SplitDescription(absl::string_view description);

}  // namespace synod

#endif  // SYNOD_COMMON_TLS_PEER_RULES_H_
