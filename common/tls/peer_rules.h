// Checks on the peer's certificate in addition to chain verification: revocation and allowed names.
//
// Thread safety: the rules are immutable once installed.
#ifndef SYNOD_COMMON_TLS_PEER_RULES_H_
#define SYNOD_COMMON_TLS_PEER_RULES_H_

#include <string>

#include "absl/status/status.h"
#include "common/tls/tls_files.h"

struct ssl_ctx_st;  // OpenSSL's SSL_CTX
struct x509_st;     // OpenSSL's X509

namespace synod {

// Makes every handshake of `context` enforce the CRL and the allowed names of `files`. A violation
// fails verification with X509_V_ERR_CERT_REVOKED or X509_V_ERR_APPLICATION_VERIFICATION. Returns
// InvalidArgument, naming the file, if the CRL cannot be parsed.
absl::Status InstallPeerRules(ssl_ctx_st* context, const TlsFiles& files);

// Returns the subject's common name, or an empty string. If there are several, returns the last
// one, as Go and therefore etcd do.
std::string CommonNameOf(const x509_st* certificate);

}  // namespace synod

#endif  // SYNOD_COMMON_TLS_PEER_RULES_H_
