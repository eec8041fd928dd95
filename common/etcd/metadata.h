// The gRPC metadata keys used by clients, balancers and nodes. The keys that every gRPC server of
// Synod uses are in common/grpc/grpc_headers.h and common/grpc/outcome.h. See
// docs/internals/balancer-protocol.md.
#ifndef SYNOD_COMMON_ETCD_METADATA_H_
#define SYNOD_COMMON_ETCD_METADATA_H_

#include "common/grpc/grpc_headers.h"
#include "common/http/header_hints.h"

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
// Set by a balancer so that the node does not treat the balancer's client certificate as the
// caller's identity.
inline constexpr char kForwardedKey[] = "synod-forwarded";
// Set by a balancer to the percent-encoded common name in the client's certificate. A node ignores
// the name unless the balancer's own certificate is listed in --trusted-balancer-cn.
inline constexpr char kForwardedNameKey[] = "synod-forwarded-name";
// Set by a balancer to the comma-separated URLs at which its client reaches it. The responses of
// the Cluster service then contain these URLs once, in place of all client URLs of the members.
inline constexpr char kClientUrlsKey[] = "synod-client-urls";
// Set by a balancer to the URL that it listens on. On WatchView, this announces the balancer. With
// kClientUrlsKey, it requests the URLs of the other balancers too.
inline constexpr char kBalancerUrlKey[] = "synod-balancer-url";
// Set by a balancer on WatchView to its name, if it takes its shared settings from this cluster.
inline constexpr char kBalancerNameKey[] = "synod-balancer-name";
// Set by a balancer on calls to the winner of an election, to the percent-encoded key with which it
// has won, and to that key's create revision.
inline constexpr char kElectionKeyKey[] = "synod-election-key";
inline constexpr char kElectionRevisionKey[] = "synod-election-revision";
// An operator's percent-encoded login, on a call to a balancer's admin ports.
inline constexpr char kOperatorUserKey[] = "synod-user";
inline constexpr char kOperatorPasswordKey[] = "synod-password";
// Identifies a write within a session (see session_write.h).
inline constexpr char kSessionKey[] = "synod-session";
// Set by a balancer on Lock and Campaign calls. If the request names no lease, the node grants one
// with this ID, so that all attempts of the call use the same key.
inline constexpr char kLockLeaseKey[] = "synod-lock-lease";
// Set by a balancer on a Watch stream that it can resume. The value is "COUNT/NEXT_ID", and both
// numbers are 0 on a new stream. The first COUNT requests restore existing watchers, which keep
// their IDs even if the ID is 0. Automatically assigned IDs start at NEXT_ID.
//
// The node also sends checkpoints on such a stream. A checkpoint is a progress notification for the
// whole stream that has `fragment` set. The balancer does not forward checkpoints.
inline constexpr char kResumeWatchKey[] = "synod-resume-watch";
// Set by a balancer on a Watch stream whose watchers can follow a move (see watch_redirect.h).
inline constexpr char kWatchRedirectsKey[] = "synod-watch-redirects";
// Set by a balancer on a resumed Observe stream. The node starts at this revision.
inline constexpr char kResumeRevisionKey[] = "synod-resume-revision";
// Set on a MemberRemove call to the comma-separated decimal IDs of the voters that must be in sync
// and verified.
inline constexpr char kKeptVotersKey[] = "synod-kept-voters";
// If this is "true", MemberList returns only the members that the latest changes have removed.
inline constexpr char kListRemovedKey[] = "synod-list-removed";
// A balancer sets this to the UUID of its cluster. A node that belongs to a different cluster
// resets the stream with REFUSED_STREAM.
inline constexpr char kClusterKey[] = "synod-cluster";
// Set on a Snapshot call to accept the member's local data if a linearizable read fails.
inline constexpr char kAllowStaleKey[] = "synod-allow-stale";
// Set on a Snapshot call to omit the keys whose values are damaged and cannot be repaired.
inline constexpr char kSkipDamagedValuesKey[] = "synod-skip-damaged-values";
// Set on a Snapshot call to select an earlier revision of the keys. etcd ignores it, so the
// caller must check the revision in the response header.
inline constexpr char kBackupRevisionKey[] = "synod-backup-revision";
// If this is "true" on a Txn call that only compares the mod_revision of a key and puts that key,
// then only the put counts toward --max-request-bytes.
inline constexpr char kGuardedPutKey[] = "synod-guarded-put";

// The version of the shard map by which a balancer routed the call. Absent if it has no map.
inline constexpr char kMapVersionKey[] = "synod-map-version";
// Set by a balancer in a sharded cluster to the revisions that it has seen (revision_clock.h).
inline constexpr char kClockKey[] = "synod-clock";
// If this is "false", a write in a sharded cluster is acknowledged before the other shards have
// reached its revision.
inline constexpr char kAlignWritesKey[] = "synod-align-writes";
// Makes a balancer send a membership or maintenance call to the shard with this name.
inline constexpr char kShardKey[] = "synod-shard";
// The credentials of a call between shards (cluster::ShardCredentials). kClusterKey names the
// target.
inline constexpr char kShardCallerKey[] = "synod-shard-caller";
inline constexpr char kShardSecretKey[] = "synod-shard-secret";
// Accompanies the error of a call that reached the wrong shard or a frozen range (shard_map.h).
inline constexpr char kRedirectKey[] = "synod-redirect";

// Response metadata: the member that responded, and that member's revision.
inline constexpr char kMemberKey[] = "synod-member";
inline constexpr char kRevisionKey[] = "synod-revision";
// Accompanies kRevisionKey if the revision is above the one that kClockKey proves.
inline constexpr char kRevisionTagKey[] = "synod-revision-tag";
// Trailer of a Snapshot call that omitted keys. It names the keys in a form that is meant for
// users.
inline constexpr char kSkippedKeysKey[] = "synod-skipped-keys";
// Trailer of a successful Snapshot call. Holds the cluster UUID.
inline constexpr char kBackupClusterKey[] = "synod-backup-cluster";

// Indexing is safe because revisions are not secret, and because a balancer discards the session
// and client keys if a client sends them.
inline constexpr HeaderHints kHeaderHints = kGrpcHeaderHints.With({
    {kClusterKey},
    {kMemberKey},
    {kMapVersionKey},
    {.name = kClientKey, .may_index = true},
    {.name = kRequestIdKey, .is_per_call = true},
    {.name = kMinRevisionKey, .is_per_call = true, .may_index = true},
    {.name = kRevisionKey, .is_per_call = true, .may_index = true},
    {.name = kClockKey, .is_per_call = true},
    {.name = kRevisionTagKey, .is_per_call = true},
    {.name = kSessionKey, .is_per_call = true, .may_index = true},
});

}  // namespace synod::etcd

#endif  // SYNOD_COMMON_ETCD_METADATA_H_
