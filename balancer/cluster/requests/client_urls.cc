#include "balancer/cluster/requests/client_urls.h"

#include <algorithm>
#include <vector>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "common/net/url.h"

namespace synod::balancer {
namespace {

// etcd's Go client 3.5.0 sends all of its endpoints, in the form "#initially=[a:1;https://b:2]".
std::vector<HostPort> AddressesInAuthority(absl::string_view authority) {
  if (absl::ConsumePrefix(&authority, "#initially=[")) absl::ConsumeSuffix(&authority, "]");
  std::vector<HostPort> addresses;
  for (absl::string_view endpoint : absl::StrSplit(authority, ';')) {
    endpoint = absl::StripPrefix(absl::StripPrefix(endpoint, "http://"), "https://");
    if (const auto address = ParseHostPort(endpoint); address.ok()) addresses.push_back(*address);
  }
  return addresses;
}

// Before 1.52, gRPC-Go sends the authority of the client's first endpoint to all of its endpoints.
bool MayNameOtherEndpoint(absl::string_view user_agent) {
  constexpr absl::string_view kProduct = "grpc-go/1.";
  const size_t start = user_agent.find(kProduct);
  if (start == absl::string_view::npos) return false;
  user_agent.remove_prefix(start + kProduct.size());
  int minor_version = 0;
  return absl::SimpleAtoi(user_agent.substr(0, user_agent.find('.')), &minor_version) &&
         minor_version < 52;
}

}  // namespace

std::string UrlsUsedByClient(const HeaderList& request, absl::string_view local_address,
                             bool uses_tls) {
  // The client knows best under which name it reaches the balancer, for example through NAT.
  const absl::string_view authority = request.Get(":authority");
  std::vector<HostPort> addresses = AddressesInAuthority(authority);
  // A proxy in front of the balancer may have terminated TLS.
  const bool is_secure = uses_tls || request.Get(":scheme") == "https";
  if (const auto local = ParseHostPort(local_address); local.ok()) {
    // Some gRPC clients omit the port. With TLS, the certificate may be valid only for their name.
    // The name may also be a placeholder, so the client gets the local address too.
    const bool lacks_port = addresses.empty();
    if (lacks_port && is_secure) {
      const auto guess = ParseHostPort(absl::StrCat(authority, ":", uses_tls ? local->port : 443));
      if (guess.ok()) addresses.push_back(*guess);
    }
    const bool is_listed = std::ranges::any_of(addresses, [&](const HostPort& address) {
      return address == *local || address == HostPort{"localhost", local->port};
    });
    if (!is_listed && (lacks_port || MayNameOtherEndpoint(request.Get("user-agent"))))
      addresses.push_back(*local);
  }

  return absl::StrJoin(addresses, ",", [is_secure](std::string* out, const HostPort& address) {
    absl::StrAppend(out, is_secure ? "https://" : "http://", address.ToString());
  });
}

}  // namespace synod::balancer
