// The URLs on which a node listens, and the flags that set them.
#ifndef SYNOD_SERVICES_NODE_CONFIG_LISTENERS_H_
#define SYNOD_SERVICES_NODE_CONFIG_LISTENERS_H_

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "common/config/flags.h"
#include "common/net/initial_cluster.h"
#include "common/net/url.h"

namespace synod::node {

struct ListenUrls {
  std::vector<ServerUrl> client;
  std::vector<ServerUrl> peer;
  std::vector<ServerUrl> metrics;  // If empty, there is no metrics listener.
  std::vector<ServerUrl> advertised_client;
};

bool AnyUsesTls(const std::vector<ServerUrl>& urls);
bool AllUseTls(const std::vector<ServerUrl>& urls);
std::vector<std::string> UrlStrings(const std::vector<ServerUrl>& urls);

// Returns FailedPrecondition if the node could not listen on one of the URLs now.
absl::Status CheckCanListenOnAll(const ListenUrls& urls);

// Returns the default of --initial-advertise-peer-urls, which is the TCP URLs among `urls.peer`.
// Peers never connect to a Unix domain socket.
std::string DefaultAdvertisedPeerUrls(const ListenUrls& urls);

struct ListenerFlags {
  std::string client = "http://localhost:2379";
  std::string client_http;
  std::string peer = kDefaultPeerUrl;
  std::string metrics;
  std::string advertised_client;

  void AddTo(Flags& flags);

  // Returns InvalidArgument, naming the flag, for a malformed URL or for two listeners on the same
  // address. `has_gateway` is --enable-grpc-gateway. May append to `warnings`.
  absl::StatusOr<ListenUrls> Parse(bool has_gateway, std::vector<std::string>& warnings) const;
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_CONFIG_LISTENERS_H_
