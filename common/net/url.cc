#include "common/net/url.h"

#include <sys/un.h>

#include <algorithm>
#include <set>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/base/utf8.h"

namespace synod {
namespace {

absl::Status InvalidAddress(absl::string_view text, absl::string_view problem) {
  return absl::InvalidArgumentError(absl::StrCat(QuoteValue(text), " ", problem));
}

bool IsHostCharacter(char c) {
  return absl::ascii_isalnum(static_cast<unsigned char>(c)) || c == '.' || c == '-' || c == '_';
}

bool IsIpv6Character(char c) {
  return absl::ascii_isxdigit(static_cast<unsigned char>(c)) || c == ':' || c == '.';
}

// A link-local address may include an interface name, as in fe80::1%eth0.
bool IsIpv6Address(absl::string_view host) {
  const size_t percent = host.find('%');
  const absl::string_view address = host.substr(0, percent);
  const bool is_valid = absl::StrContains(address, ":") &&
                        std::all_of(address.begin(), address.end(), IsIpv6Character);
  if (percent == absl::string_view::npos) return is_valid;
  const absl::string_view scope = host.substr(percent + 1);
  return is_valid && !scope.empty() && std::all_of(scope.begin(), scope.end(), IsHostCharacter);
}

// Returns the items of a list of URLs or members, which must not be empty.
absl::StatusOr<std::vector<std::string>> SplitUrlList(absl::string_view text) {
  constexpr size_t kMaxListedUrls = 2048;  // 128 members with 16 URLs each.
  std::vector<std::string> items = SplitList(text);
  if (items.empty()) return InvalidAddress(text, "is not a URL; expected http://host:port");
  if (items.size() <= kMaxListedUrls) return items;
  return absl::InvalidArgumentError(
      absl::StrCat("the list has ", items.size(), " URLs; the limit is ", kMaxListedUrls));
}

// Unicode's second block of control characters, U+0080 to U+009F, also affects terminals.
bool HasControlCharacter(absl::string_view utf8) {
  const auto is_second_block = [](unsigned char a, unsigned char b) {
    return a == 0xc2 && b < 0xa0;
  };
  return std::ranges::any_of(utf8, absl::ascii_iscntrl) ||
         std::ranges::adjacent_find(utf8, is_second_block) != utf8.end();
}

bool AddressesConflict(const HostPort& a, const HostPort& b) {
  if (a.port != b.port || a.port == 0) return false;
  return a.host == b.host || IsWildcardAddress(a.host) || IsWildcardAddress(b.host);
}

}  // namespace

bool IsWildcardAddress(absl::string_view host) {
  return host == "0.0.0.0" || host == "::";
}

std::string HostPort::ToString() const {
  const bool is_ipv6 = absl::StrContains(host, ":");
  return absl::StrCat(is_ipv6 ? "[" : "", host, is_ipv6 ? "]:" : ":", port);
}

absl::StatusOr<HostPort> ParseHostPort(absl::string_view text) {
  if (absl::StrContains(text, "://")) return InvalidAddress(text, "is a URL; expected host:port");
  const size_t colon = text.rfind(':');
  if (colon == absl::string_view::npos)
    return InvalidAddress(text, "has no port; expected host:port");
  absl::string_view host = text.substr(0, colon);
  const absl::string_view port_text = text.substr(colon + 1);

  if (absl::ConsumePrefix(&host, "[")) {
    if (!absl::ConsumeSuffix(&host, "]")) return InvalidAddress(text, "has an unclosed [");
    if (!IsIpv6Address(host))
      return InvalidAddress(text, "has an invalid IPv6 address in brackets");
  } else if (absl::StrContains(host, ":")) {
    return InvalidAddress(text, "has an IPv6 address without brackets; expected [host]:port");
  } else if (!std::all_of(host.begin(), host.end(), IsHostCharacter)) {
    return InvalidAddress(text, "has an invalid character in the host name");
  }
  if (host.empty()) return InvalidAddress(text, "has no host; expected host:port");

  uint32_t port = 0;
  if (port_text.empty() || !std::all_of(port_text.begin(), port_text.end(), absl::ascii_isdigit) ||
      !absl::SimpleAtoi(port_text, &port) || port > 65535) {
    return InvalidAddress(text, "has an invalid port; expected a number from 0 to 65535");
  }
  return HostPort{std::string(host), static_cast<uint16_t>(port)};
}

absl::Status CheckNoAddressConflicts(const std::vector<Listener>& listeners) {
  for (auto second = listeners.begin(); second != listeners.end(); ++second) {
    const auto first = std::find_if(listeners.begin(), second, [&](const Listener& other) {
      return AddressesConflict(other.address, second->address);
    });
    if (first == second) continue;
    return absl::InvalidArgumentError(absl::StrCat(
        "--", second->flag, ": ", second->address.ToString(), " conflicts with --", first->flag,
        " (", first->address.ToString(), "); use a different port for each listener"));
  }
  return absl::OkStatus();
}

absl::Status CannotListen(absl::string_view address, absl::string_view reason) {
  return absl::FailedPreconditionError(absl::StrCat("cannot listen on ", address, ": ", reason,
                                                    "; free the port or use another address"));
}

std::string Url::ToString() const {
  return absl::StrCat(scheme, "://", address.ToString());
}

absl::StatusOr<Url> ParseUrl(absl::string_view text) {
  text = absl::StripAsciiWhitespace(text);
  const size_t separator = text.find("://");
  if (separator == absl::string_view::npos) {
    return InvalidAddress(text, "is not a URL; expected http://host:port");
  }
  if (HasUnixScheme(text)) {
    return InvalidAddress(text, "is a Unix domain socket; expected http://host:port");
  }
  Url url;
  url.scheme = absl::AsciiStrToLower(text.substr(0, separator));
  if (url.scheme != "http" && url.scheme != "https") {
    return InvalidAddress(text, "has a scheme other than http and https");
  }
  const absl::string_view host_port = absl::StripSuffix(text.substr(separator + 3), "/");
  if (host_port.find_first_of("/?#@") != absl::string_view::npos) {
    return InvalidAddress(text,
                          "must not contain a path, query, or user; expected http://host:port");
  }
  auto address = ParseHostPort(host_port);
  if (!address.ok())
    return InvalidAddress(text, absl::StrCat("is not a URL: ", address.status().message()));
  url.address = *std::move(address);
  return url;
}

absl::StatusOr<std::vector<Url>> ParseUrlList(absl::string_view text) {
  std::vector<Url> urls;
  ASSIGN_OR_RETURN(const std::vector<std::string> items, SplitUrlList(text));
  for (const std::string& item : items) {
    ASSIGN_OR_RETURN(Url url, ParseUrl(item));
    urls.push_back(std::move(url));
  }
  return urls;
}

std::string ServerUrl::ToString() const {
  return is_unix() ? absl::StrCat(tls ? "unixs://" : "unix://", socket_path)
                   : absl::StrCat(tls ? "https://" : "http://", address.ToString());
}

bool HasUnixScheme(absl::string_view text) {
  return absl::StartsWithIgnoreCase(text, "unix:") || absl::StartsWithIgnoreCase(text, "unixs:");
}

absl::StatusOr<ServerUrl> ParseServerUrl(absl::string_view text) {
  text = absl::StripAsciiWhitespace(text);
  if (!HasUnixScheme(text)) {
    ASSIGN_OR_RETURN(const Url url, ParseUrl(text));
    return ServerUrl{.tls = url.scheme == "https", .address = url.address};
  }
  absl::string_view path = text.substr(text.find(':') + 1);
  absl::ConsumePrefix(&path, "//");
  constexpr size_t kMaxPathBytes = sizeof(sockaddr_un::sun_path) - 1;
  if (path.empty() || path.size() > kMaxPathBytes ||
      std::any_of(path.begin(), path.end(), absl::ascii_iscntrl)) {
    return InvalidAddress(
        text, absl::StrCat("must have a socket path of 1 to ", kMaxPathBytes, " printable bytes"));
  }
  return ServerUrl{.tls = absl::StartsWithIgnoreCase(text, "unixs:"),
                   .socket_path = std::string(path)};
}

absl::StatusOr<ServerUrl> ParseEndpoint(absl::string_view text, bool tls) {
  text = absl::StripAsciiWhitespace(text);
  if (!HasUnixScheme(text) && !absl::StrContains(text, "://")) {
    ASSIGN_OR_RETURN(HostPort address, ParseHostPort(absl::StripSuffix(text, "/")));
    return ServerUrl{.tls = tls, .address = std::move(address)};
  }
  ASSIGN_OR_RETURN(ServerUrl url, ParseServerUrl(text));
  if (url.is_unix()) url.tls |= tls;  // As in etcdctl.
  return url;
}

absl::StatusOr<std::vector<ServerUrl>> ParseServerUrlList(absl::string_view text) {
  std::vector<ServerUrl> urls;
  ASSIGN_OR_RETURN(const std::vector<std::string> items, SplitUrlList(text));
  for (const std::string& item : items) {
    ASSIGN_OR_RETURN(ServerUrl url, ParseServerUrl(item));
    if (std::find(urls.begin(), urls.end(), url) == urls.end()) urls.push_back(std::move(url));
  }
  return urls;
}

absl::StatusOr<std::vector<std::string>> NormalizePeerUrls(const std::vector<std::string>& texts) {
  constexpr size_t kMaxUrls = 16;
  constexpr size_t kMaxUrlBytes = 512;
  if (texts.empty() || texts.size() > kMaxUrls) {
    return absl::InvalidArgumentError(
        absl::StrCat("a member must have 1 to ", kMaxUrls, " peer URLs; got ", texts.size()));
  }
  std::set<std::string> urls;
  for (const std::string& text : texts) {
    if (text.size() > kMaxUrlBytes) {
      return absl::InvalidArgumentError(
          absl::StrCat("a peer URL is ", text.size(), " bytes long; the limit is ", kMaxUrlBytes));
    }
    ASSIGN_OR_RETURN(const Url url, ParseUrl(text));
    if (url.address.port == 0) return InvalidAddress(text, "has port 0");
    urls.insert(url.ToString());
  }
  return std::vector<std::string>(urls.begin(), urls.end());
}

absl::Status CheckMemberName(absl::string_view name) {
  constexpr size_t kMaxNameBytes = 255;
  if (name.empty()) return absl::InvalidArgumentError("must not be empty");
  if (name.size() > kMaxNameBytes) {
    return InvalidAddress(name, absl::StrCat("is longer than ", kMaxNameBytes, " bytes"));
  }
  if (!IsUtf8(name)) return InvalidAddress(name, "is not valid UTF-8");
  if (HasControlCharacter(name)) return InvalidAddress(name, "contains a control character");
  if (name.find_first_of(",=") != absl::string_view::npos) {
    return InvalidAddress(name, "contains a comma or an equal sign");
  }
  if (absl::StripAsciiWhitespace(name) != name) {
    return InvalidAddress(name, "starts or ends with a space");
  }
  return absl::OkStatus();
}

absl::StatusOr<std::vector<ClusterMember>> ParseCluster(absl::string_view text) {
  std::vector<ClusterMember> members;
  std::set<std::string> seen_urls;
  ASSIGN_OR_RETURN(const std::vector<std::string> items, SplitUrlList(text));
  for (const std::string& item : items) {
    const auto [name, address] = SplitAssignment(item);
    if (name.empty() || address.empty()) {
      return InvalidAddress(item, "is not a valid member; expected name=http://host:port");
    }
    RETURN_IF_ERROR(CheckMemberName(name));
    ASSIGN_OR_RETURN(Url url, ParseUrl(address));
    if (!seen_urls.insert(url.ToString()).second)
      return InvalidAddress(address, "is listed more than once");
    auto member = std::ranges::find(members, name, &ClusterMember::name);
    if (member == members.end()) {
      member = members.insert(member, ClusterMember{name, {}});
    }
    member->peer_urls.push_back(std::move(url));
  }
  return members;
}

}  // namespace synod
