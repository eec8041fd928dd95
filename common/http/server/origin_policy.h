// Keeps web pages from using a visitor's browser to reach a server on the visitor's network.
//
// A page can send a cross-origin POST to any address, even though it cannot read the response.
// AllowedOrigins rejects such requests. A page can also make its own host name resolve to the
// server's address (DNS rebinding) so that its requests appear to be same-origin. AllowedHosts
// rejects those requests.
//
// Thread safety: both classes are immutable.
#ifndef SYNOD_COMMON_HTTP_SERVER_ORIGIN_POLICY_H_
#define SYNOD_COMMON_HTTP_SERVER_ORIGIN_POLICY_H_

#include <string>
#include <vector>

#include "absl/strings/string_view.h"
#include "common/http/header_list.h"

namespace synod {

// Returns true if the request has an Origin header that names the scheme and the host of its URL.
bool HasSameOrigin(const HeaderList& request);

// Implements --host-whitelist.
class AllowedHosts {
 public:
  // Allows every host.
  AllowedHosts() = default;
  // `list` is a comma-separated list of host names or IP addresses. If it is empty or contains "*",
  // Allows() is true for all hosts.
  explicit AllowedHosts(absl::string_view list);

  // Requests over TLS are always allowed, because the browser has verified the host name. gRPC
  // calls that do not come from a browser are also allowed, because their :authority header is
  // often not a host name. Only the headers are consulted, so the result is the same behind a
  // proxy.
  bool Allows(const HeaderList& request) const { return allows_all_ || IsListedOrExempt(request); }

  // A stricter check, for requests that must be safe from DNS rebinding even if all hosts are
  // allowed. Returns true if the request uses TLS, or if its host is an IP address, localhost, or
  // listed by name.
  bool RulesOutRebinding(const HeaderList& request) const;

  // Returns true if a browser has sent the request for a page of the same origin, and rebinding
  // cannot be ruled out. Such a request must be rejected even if all hosts are allowed. Programs
  // other than browsers may use any name.
  bool MayBeRebinding(const HeaderList& request) const;

 private:
  bool IsListedOrExempt(const HeaderList& request) const;

  bool allows_all_ = true;
  std::vector<std::string> hosts_;
};

// Implements --cors.
class AllowedOrigins {
 public:
  // Allows only same-origin requests.
  AllowedOrigins() = default;
  // `list` is a comma-separated list of origins such as https://example.com. "*" allows all
  // origins.
  explicit AllowedOrigins(absl::string_view list);

  // Requests without an Origin header, and those from the server's own origin, are always allowed.
  bool Allows(const HeaderList& request) const;

 private:
  std::vector<std::string> origins_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_SERVER_ORIGIN_POLICY_H_
