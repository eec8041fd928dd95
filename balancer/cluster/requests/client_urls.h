// Determines the URLs under which a client finds the balancer in the member list.
//
// Thread safety: pure function.
#ifndef SYNOD_BALANCER_CLUSTER_REQUESTS_CLIENT_URLS_H_
#define SYNOD_BALANCER_CLUSTER_REQUESTS_CLIENT_URLS_H_

#include <string>

#include "absl/strings/string_view.h"
#include "common/http/header_list.h"

namespace synod::balancer {

// Returns the comma-separated URLs at which the sender of `request` can reach this balancer.
// `local_address` is the host:port at which its connection has arrived.
std::string UrlsUsedByClient(const HeaderList& request, absl::string_view local_address,
                             bool uses_tls);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_REQUESTS_CLIENT_URLS_H_
