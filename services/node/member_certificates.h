// Keeps the certificates of clients off the peer port, where TLS is the only authentication.
//
// If one CA issues the certificates of both members and clients, as with kubeadm, its signature
// does not identify a member. Unless the operator has listed the allowed names, a caller then needs
// a certificate with which it could also respond at the peer URL of a member.
//
// Thread safety: the functions and the returned context are safe for concurrent use.
#ifndef SYNOD_SERVICES_NODE_MEMBER_CERTIFICATES_H_
#define SYNOD_SERVICES_NODE_MEMBER_CERTIFICATES_H_

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "common/log/logger.h"
#include "common/tls/tls_context.h"
#include "services/node/config/options.h"

namespace synod::node {

// Returns the peer URLs of the current members. Must be thread-safe.
using PeerUrlSource = std::function<std::vector<std::string>()>;

// Returns InvalidArgument if the TLS listeners of the peer port could not tell members from others.
absl::Status CheckMembersAreIdentifiable(const NodeOptions& options);

// Adds the rule above to the peer port's `context`. The members are those of --initial-cluster and
// of `peer_urls`, which may be null. `logger` must outlive the context and its sessions.
std::shared_ptr<TlsContext> AcceptOnlyMembers(std::shared_ptr<TlsContext> context,
                                              const NodeOptions& options, PeerUrlSource peer_urls,
                                              Logger* logger);

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_MEMBER_CERTIFICATES_H_
