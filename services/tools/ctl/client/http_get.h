// HTTP requests to the client port of a node or a balancer. Unlike the gRPC library, these
// functions report why a connection or a TLS handshake failed. They never use a proxy.
//
// The functions are thread-safe and block.
#ifndef SYNOD_SERVICES_TOOLS_CTL_CLIENT_HTTP_GET_H_
#define SYNOD_SERVICES_TOOLS_CTL_CLIENT_HTTP_GET_H_

#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/tls/tls_files.h"

namespace synod::ctl {

// Sends a GET request and returns the response body. `endpoint` is host:port, or https://host:port
// to connect with the TLS files in `tls`. Returns Unavailable if the request fails, the HTTP status
// is not 200 or `timeout` expires, and DataLoss if the body exceeds 64 KiB. As a side effect, the
// process ignores SIGPIPE from then on.
absl::StatusOr<std::string> HttpGet(absl::string_view endpoint, absl::string_view path,
                                    const TlsFiles& tls, absl::Duration timeout);

// Connects to `target` (host:port or unix:path) and returns an error that describes the step that
// failed, if any. The error suggests TLS flags only if the server accepted the connection. `tls` is
// null for plaintext. `server_name` overrides the name that the certificate must match. Has the
// same side effect as HttpGet().
absl::Status ProbeConnection(absl::string_view target, const TlsFiles* tls,
                             const std::string& server_name, absl::Duration timeout);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_CLIENT_HTTP_GET_H_
