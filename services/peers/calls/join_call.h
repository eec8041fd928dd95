// The RPC that a starting node uses to obtain its cluster ID and member ID from a running cluster.
// The handshake of a regular peer connection requires those IDs, so this RPC uses a separate,
// short-lived connection.
//
// Thread safety: may be called from any thread.
#ifndef SYNOD_SERVICES_PEERS_CALLS_JOIN_CALL_H_
#define SYNOD_SERVICES_PEERS_CALLS_JOIN_CALL_H_

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "common/net/url.h"
#include "common/tls/tls_context.h"
#include "services/peers/peer_transport.h"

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

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_PEERS_CALLS_JOIN_CALL_H_
