// The gRPC metadata keys used by clients, balancers and nodes.
#ifndef SYNOD_COMMON_ETCD_METADATA_H_
#define SYNOD_COMMON_ETCD_METADATA_H_

namespace synod::etcd {

// Request metadata defined by etcd.
inline constexpr char kTokenKey[] = "token";
inline constexpr char kAuthorizationKey[] = "authorization";
inline constexpr char kHasLeaderKey[] = "hasleader";
inline constexpr char kClientApiVersionKey[] = "client-api-version";

// Identifies a write, so that it takes effect at most once even if it is retried.
inline constexpr char kRequestIdKey[] = "synod-request-id";
// The minimum revision that a member must have applied before it serves a read.
inline constexpr char kMinRevisionKey[] = "synod-min-revision";
// Set by a balancer so that the node can distinguish clients that share the balancer's connection.
inline constexpr char kClientKey[] = "synod-client";
// Set by a balancer so that the node does not treat the balancer's client certificate as the
// caller's identity.
inline constexpr char kForwardedKey[] = "synod-forwarded";
// A balancer sets this to the UUID of its cluster. A node that belongs to a different cluster
// resets the stream with REFUSED_STREAM.
inline constexpr char kClusterKey[] = "synod-cluster";

// Response metadata: the member that responded, that member's revision, and whether a failed call
// may have taken effect (see outcome.h).
inline constexpr char kMemberKey[] = "synod-member";
inline constexpr char kRevisionKey[] = "synod-revision";
inline constexpr char kOutcomeKey[] = "synod-outcome";

}  // namespace synod::etcd

#endif  // SYNOD_COMMON_ETCD_METADATA_H_
