// Parsers for user-supplied addresses: host:port, etcd-style URL lists (`http://h:p,http://h:p`),
// and etcd-style cluster lists (`name=url,name=url`).
//
// Hosts (names, IPv4 addresses, or bracketed IPv6 addresses) are kept as written and resolved at
// connect time. All parse errors are InvalidArgument. Their messages quote the input and describe
// the problem.
#ifndef SYNOD_COMMON_NET_URL_H_
#define SYNOD_COMMON_NET_URL_H_

#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"

namespace synod {

struct HostPort {
  std::string host;  // Without brackets.
  uint16_t port = 0;

  // Returns "host:port", or "[host]:port" if the host is an IPv6 address.
  std::string ToString() const;

  friend bool operator==(const HostPort&, const HostPort&) = default;
};

// Parses host:port. Port 0 is valid and means "any free port" to a listener.
absl::StatusOr<HostPort> ParseHostPort(absl::string_view text);

// A listen address and the name of the flag that set it, without leading dashes.
struct Listener {
  absl::string_view flag;
  HostPort address;
};

// Checks that no two listeners conflict. A wildcard address conflicts with every address on the
// same port. The error names both flags.
absl::Status CheckNoAddressConflicts(const std::vector<Listener>& listeners);

// Returns the FailedPrecondition error that all servers report when they cannot listen. The message
// includes `address` (host:port), `reason` (such as "Address already in use"), and a suggested fix.
absl::Status CannotListen(absl::string_view address, absl::string_view reason);

struct Url {
  std::string scheme;  // "http" or "https"
  HostPort address;

  std::string ToString() const;

  friend bool operator==(const Url&, const Url&) = default;
};

// Parses scheme://host:port. The URL must not contain a path, query, or user. White space around
// it, the case of the scheme and a trailing slash are ignored.
absl::StatusOr<Url> ParseUrl(absl::string_view text);

// Parses one or more comma-separated URLs.
absl::StatusOr<std::vector<Url>> ParseUrlList(absl::string_view text);

// A URL on which a server listens or at which a client reaches it. Unlike a Url, it may name a Unix
// domain socket.
struct ServerUrl {
  bool tls = false;              // The scheme is https or unixs.
  HostPort address = {};         // Unused for a Unix domain socket.
  std::string socket_path = {};  // Empty for a TCP address.

  bool is_unix() const { return !socket_path.empty(); }
  std::string ToString() const;

  friend bool operator==(const ServerUrl&, const ServerUrl&) = default;
};

// Parses an http, https, unix or unixs URL. As in etcd, everything after "unix://" or "unix:" is
// the path of the socket, so unix://localhost:0 names the file "localhost:0" in the working
// directory.
absl::StatusOr<ServerUrl> ParseServerUrl(absl::string_view text);

// Parses an address that a client connects to: a server URL, or host:port. `tls` applies unless the
// scheme is http or https.
absl::StatusOr<ServerUrl> ParseEndpoint(absl::string_view text, bool tls);

// Parses one or more comma-separated server URLs and drops duplicates.
absl::StatusOr<std::vector<ServerUrl>> ParseServerUrlList(absl::string_view text);

// Returns whether `text` has the scheme unix or unixs.
bool HasUnixScheme(absl::string_view text);

// Returns whether a listener on `host` accepts connections on every interface.
bool IsWildcardAddress(absl::string_view host);

// Validates the peer URLs given for a member in a membership change. Returns them in canonical
// form, sorted and deduplicated. There must be 1 to 16 URLs of at most 512 bytes each, and no port
// may be 0.
absl::StatusOr<std::vector<std::string>> NormalizePeerUrls(const std::vector<std::string>& texts);

// Checks that `name` is safe to print and can be an item of a list: 1 to 255 bytes of UTF-8 without
// control characters, commas, equal signs or surrounding spaces.
absl::Status CheckMemberName(absl::string_view name);

struct ClusterMember {
  std::string name;
  std::vector<Url> peer_urls;

  friend bool operator==(const ClusterMember&, const ClusterMember&) = default;
};

// Parses one or more comma-separated `name=url` pairs. A repeated name adds a URL to that member.
// Members are returned in order of first appearance. A duplicate URL is an error.
absl::StatusOr<std::vector<ClusterMember>> ParseCluster(absl::string_view text);

}  // namespace synod

#endif  // SYNOD_COMMON_NET_URL_H_
