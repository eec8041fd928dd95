#include "common/http/server/origin_policy.h"

#include <arpa/inet.h>

#include <algorithm>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/parse.h"

namespace synod {
namespace {

// Returns the host part of `authority`. For example, "[::1]:2379", "[::1]", and "::1" all yield
// "::1".
absl::string_view WithoutPort(absl::string_view authority) {
  if (absl::ConsumePrefix(&authority, "[")) return authority.substr(0, authority.find(']'));
  const size_t colon = authority.find(':');
  return colon == authority.rfind(':') ? authority.substr(0, colon) : authority;
}

bool ContainsIgnoringCase(const std::vector<std::string>& list, absl::string_view text) {
  return std::ranges::any_of(
      list, [text](const std::string& entry) { return absl::EqualsIgnoreCase(entry, text); });
}

// A browser sends Origin with every method except GET and HEAD. A page can turn it into "null" with
// its referrer policy. A page can change Accept-Language but cannot remove it. Some HTTP libraries
// send that header too, but together with Sec-Fetch-Mode, which a page cannot set, and which a
// browser sends only to loopback addresses or over TLS.
bool MayBeFromPageOfSameOrigin(const HeaderList& request, absl::string_view method) {
  if (method == "GET" || method == "HEAD")
    return request.Has("accept-language") && !request.Has("sec-fetch-mode");
  const absl::string_view origin = request.Get("origin");
  return !origin.empty() && (origin == "null" || HasSameOrigin(request));
}

}  // namespace

bool HasSameOrigin(const HeaderList& request) {
  const absl::string_view origin = request.Get("origin");
  return !origin.empty() &&
         absl::EqualsIgnoreCase(
             origin, absl::StrCat(request.Get(":scheme"), "://", request.Get(":authority")));
}

AllowedHosts::AllowedHosts(absl::string_view list) {
  for (const std::string& host : SplitList(list)) {
    hosts_.emplace_back(WithoutPort(host));
  }
  allows_all_ = hosts_.empty() || ContainsIgnoringCase(hosts_, "*");
}

bool AllowedHosts::IsListedOrExempt(const HeaderList& request) const {
  if (request.Get(":scheme") == "https") return true;
  const bool is_grpc = request.Get(":method") == "POST" &&
                       absl::StartsWith(request.Get("content-type"), "application/grpc");
  if (is_grpc && !request.Has("origin")) return true;
  return ContainsIgnoringCase(hosts_, WithoutPort(request.Get(":authority")));
}

bool AllowedHosts::RulesOutRebinding(const HeaderList& request) const {
  const std::string host(WithoutPort(request.Get(":authority")));
  in6_addr address;
  return request.Get(":scheme") == "https" || host == "localhost" ||
         inet_pton(AF_INET, host.c_str(), &address) == 1 ||
         inet_pton(AF_INET6, host.c_str(), &address) == 1 || ContainsIgnoringCase(hosts_, host);
}

bool AllowedHosts::MayBeRebinding(const HeaderList& request) const {
  return MayBeFromPageOfSameOrigin(request, request.Get(":method")) && !RulesOutRebinding(request);
}

AllowedOrigins::AllowedOrigins(absl::string_view list) {
  for (const std::string& origin : SplitList(list)) {
    origins_.emplace_back(absl::StripSuffix(origin, "/"));
  }
}

bool AllowedOrigins::Allows(const HeaderList& request) const {
  if (!request.Has("origin")) return true;
  return HasSameOrigin(request) || ContainsIgnoringCase(origins_, request.Get("origin")) ||
         ContainsIgnoringCase(origins_, "*");
}

}  // namespace synod
