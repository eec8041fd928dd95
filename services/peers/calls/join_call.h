// The call with which a starting node learns its IDs from a running cluster. The node has no IDs to
// put in a hello yet, so the call uses a short-lived connection of its own.
//
// Thread-safety: may be called from any thread.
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

// Asks the member at `url` which member has `peer_urls`. `tls` is used for an https URL and may be
// null. Blocks for at most `timeout`, which includes name resolution. Errors:
//   NotFound                       it knows no such member;
//   FailedPrecondition             it runs another version of the peer protocol;
//   Unavailable, DeadlineExceeded  it cannot be reached or does not respond.
absl::StatusOr<JoinResult> RequestJoin(const Url& url, TlsContext* tls,
                                       const std::vector<std::string>& peer_urls,
                                       absl::Duration timeout);

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_PEERS_CALLS_JOIN_CALL_H_
