// The RPCs that a starting node uses to obtain its cluster ID and member ID from a running cluster.
// The handshake of a regular peer connection requires those IDs, so each of these RPCs uses a
// separate, short-lived connection.
//
// Thread safety: may be called from any thread.
#ifndef SYNOD_SERVICES_REPLICATION_PEERS_JOIN_CALL_H_
#define SYNOD_SERVICES_REPLICATION_PEERS_JOIN_CALL_H_

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "common/net/url.h"
#include "common/tls/tls_context.h"
#include "services/replication/peers/peer_transport.h"

namespace synod::peers {

// Sends a Join request to `url`, asking for the IDs of the member whose peer URLs are `peer_urls`.
// `tls` is used for an https URL and may be null. Blocks for at most `timeout`, which includes name
// resolution. Errors:
//   NotFound                       No member has these peer URLs.
//   FailedPrecondition             The peer uses a different version of the peer protocol.
//   Unavailable, DeadlineExceeded  The peer is unreachable or does not respond.
absl::StatusOr<cluster::JoinResult> RequestJoin(const Url& url, TlsContext* tls,
                                                const std::vector<std::string>& peer_urls,
                                                absl::Duration timeout);

// Asks the node at `url` to describe itself and its cluster. The arguments and errors are those of
// RequestJoin(), except that NotFound is never returned.
absl::StatusOr<cluster::DiscoveryResult> RequestDiscovery(const Url& url, TlsContext* tls,
                                                          const std::vector<std::string>& peer_urls,
                                                          absl::Duration timeout);

// Asks the member at `url` to add `member` to the cluster `uuid`. Blocks for at most three seconds.
// The error message explains a rejection. After Unavailable or DeadlineExceeded, the member may
// have been added. `cluster_token` must equal the token of the member at `url`.
absl::Status RequestAutoJoin(const Url& url, TlsContext* tls, const cluster::JoinMember& member,
                             ClusterUuid uuid, const std::string& cluster_token);

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_REPLICATION_PEERS_JOIN_CALL_H_
