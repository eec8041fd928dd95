#include "services/node/config/listeners.h"

#include <unistd.h>

#include <algorithm>
#include <set>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/status_macros.h"
#include "common/net/socket.h"
#include "services/node/config/flag_error.h"

namespace synod::node {
namespace {

absl::Status CheckCanListenOn(const ServerUrl& url) {
  if (!url.is_unix()) return CheckCanListen(url.address.ToString());
  ASSIGN_OR_RETURN(const int fd, ListenUnix(url.socket_path));
  unlink(url.socket_path.c_str());
  close(fd);
  return absl::OkStatus();
}

}  // namespace

void ListenerFlags::AddTo(Flags& flags) {
  flags.Add("listen-client-urls=URLS", &client,
            "List of http, https, unix or unixs URLs to listen on for client traffic");
  flags.Add("listen-client-http-urls=URLS", &client_http,
            "List of additional URLs to listen on for HTTP clients (default: none)");
  flags.Add("listen-peer-urls=URLS", &peer, "List of URLs to listen on for peer traffic");
  flags.Add("listen-metrics-urls=URLS", &metrics,
            "List of additional URLs to listen on for the /metrics and health endpoints "
            "(default: none)");
  flags.Add("advertise-client-urls=URLS", &advertised_client,
            "List of this member's client URLs to advertise (default: the listen URLs)");
}

absl::StatusOr<ListenUrls> ListenerFlags::Parse(bool has_gateway,
                                                std::vector<std::string>& warnings) const {
  ListenUrls urls;
  // The gateway offers the whole API, so serving gRPC next to it exposes nothing more. Without the
  // gateway, an HTTP listener must not offer the API.
  const struct {
    absl::string_view flag;
    const std::string& text;
    bool is_required;
    std::vector<ServerUrl>& urls;
  } lists[] = {
      {"listen-client-urls", client, true, urls.client},
      {"listen-client-http-urls", client_http, false, has_gateway ? urls.client : urls.metrics},
      {"listen-peer-urls", peer, true, urls.peer},
      {"listen-metrics-urls", metrics, false, urls.metrics}};
  std::vector<Listener> tcp_listeners;
  std::set<std::string> socket_paths;
  for (const auto& list : lists) {
    if (list.text.empty() && !list.is_required) continue;
    const auto parsed = ParseServerUrlList(list.text);
    if (!parsed.ok()) return FlagError(list.flag, parsed.status().message());
    for (const ServerUrl& url : *parsed) {
      list.urls.push_back(url);
      if (!url.is_unix()) {
        tcp_listeners.push_back({list.flag, url.address});
      } else if (!socket_paths.insert(url.socket_path).second) {
        return FlagError(list.flag, absl::StrCat("another listener also uses ", url.socket_path));
      }
    }
  }
  RETURN_IF_ERROR(CheckNoAddressConflicts(tcp_listeners));
  auto advertised = ParseServerUrlList(advertised_client.empty() ? client : advertised_client);
  if (!advertised.ok()) {
    return FlagError("advertise-client-urls", advertised.status().message());
  }
  urls.advertised_client = *std::move(advertised);
  if (!client_http.empty()) {
    warnings.push_back(
        "--listen-client-http-urls does not remove the HTTP endpoints from --listen-client-urls");
  }
  return urls;
}

std::string DefaultAdvertisedPeerUrls(const ListenUrls& urls) {
  std::vector<ServerUrl> tcp_urls = urls.peer;
  std::erase_if(tcp_urls, [](const ServerUrl& url) { return url.is_unix(); });
  return tcp_urls.empty() ? kDefaultPeerUrl : absl::StrJoin(UrlStrings(tcp_urls), ",");
}

bool AnyUsesTls(const std::vector<ServerUrl>& urls) {
  return std::any_of(urls.begin(), urls.end(), [](const ServerUrl& url) { return url.tls; });
}

bool AllUseTls(const std::vector<ServerUrl>& urls) {
  return std::all_of(urls.begin(), urls.end(), [](const ServerUrl& url) { return url.tls; });
}

std::vector<std::string> UrlStrings(const std::vector<ServerUrl>& urls) {
  std::vector<std::string> strings;
  for (const ServerUrl& url : urls) strings.push_back(url.ToString());
  return strings;
}

absl::Status CheckCanListenOnAll(const ListenUrls& urls) {
  for (const std::vector<ServerUrl>* list : {&urls.client, &urls.peer, &urls.metrics}) {
    for (const ServerUrl& url : *list) RETURN_IF_ERROR(CheckCanListenOn(url));
  }
  return absl::OkStatus();
}

}  // namespace synod::node
