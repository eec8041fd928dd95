// Implements --auto-tls and --peer-auto-tls, which encrypt connections without authenticating them.
//
// Thread safety: keeps no shared state. Calls for the same directory must not overlap.
#ifndef SYNOD_SERVICES_NODE_AUTO_TLS_H_
#define SYNOD_SERVICES_NODE_AUTO_TLS_H_

#include <memory>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "common/tls/tls_context.h"
#include "services/node/config/options.h"

namespace synod::node {

// Generates each of `options.self_signed_certificates` that is missing, unusable or close to its
// expiry at `now`. Blocks on disk I/O, and returns the error if a file cannot be written.
absl::Status RefreshSelfSignedCertificates(const NodeOptions& options, absl::Time now);

// Returns a context that is like `context`, but whose client sessions accept any certificate.
std::shared_ptr<TlsContext> WithoutServerVerification(std::shared_ptr<TlsContext> context);

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_AUTO_TLS_H_
