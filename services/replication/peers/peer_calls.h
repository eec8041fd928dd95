// Functions that make RPCs to another member over a PeerTransport connection. All functions except
// FetchLoad(), FetchElection() and OpenSnapshotStream() block until the response arrives.
//
// If there is no connection, a call sends nothing and fails with FailedPrecondition. If the
// connection closes before the response arrives, the call fails with Unavailable. `is_cancelled` is
// polled every 20 ms. If it returns true, the call fails with Cancelled.
//
// Thread safety: the functions may be called from any thread except the transport's event loop.
#ifndef SYNOD_SERVICES_REPLICATION_PEERS_PEER_CALLS_H_
#define SYNOD_SERVICES_REPLICATION_PEERS_PEER_CALLS_H_

#include <functional>
#include <memory>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "common/base/ids.h"
#include "services/replication/interface/lease_query.h"
#include "services/replication/interface/member_change.h"
#include "services/replication/interface/peer_client.h"
#include "services/replication/peers/peer_transport.h"

namespace synod::peers {

// The member to call and the transport to use.
struct Callee {
  PeerTransport* transport;
  NodeId member;
};

// Forwards a membership change to the leader. Returns FailedPrecondition if there is no connection
// or the callee is not the leader. That error guarantees that nothing has changed. After any other
// error, the outcome is unknown.
absl::StatusOr<cluster::MemberOutcome> ForwardMemberChange(Callee leader,
                                                           const cluster::MemberChange& change,
                                                           absl::Duration timeout,
                                                           kv::IsCancelled is_cancelled);

// Forwards at most kMaxLeaseQueries queries to the leader and returns their results in order.
absl::StatusOr<std::vector<cluster::LeaseResult>> QueryLeases(
    Callee leader, const std::vector<cluster::LeaseQuery>& queries, absl::Duration timeout,
    kv::IsCancelled is_cancelled);

// Returns the hash of the callee's store at `revision`. The calling node must already have applied
// that revision. Returns OutOfRange if the callee has compacted the revision, and DataLoss if it
// cannot read its store.
absl::StatusOr<kv::HashResponse> FetchHash(Callee callee, kv::Revision revision,
                                           absl::Duration timeout, kv::IsCancelled is_cancelled);

// See cluster::ValueFetcher.
absl::StatusOr<cluster::ValueCopy> FetchValue(Callee callee, const kv::VersionId& id,
                                              absl::Duration timeout, kv::IsCancelled is_cancelled);

// Returns the callee's timing of a recent slot, without the apply times. Only the differences
// between the times are meaningful.
absl::StatusOr<group::SlotTimes> FetchSlotTimes(Callee callee, Slot slot, absl::Duration timeout,
                                                kv::IsCancelled is_cancelled);

// Probes `members` concurrently, and returns those that report within `timeout` that they can
// serve. See ProbeResponse.
std::vector<NodeId> FindServingMembers(PeerTransport* transport, const std::vector<NodeId>& members,
                                       absl::Duration timeout);

// Fetches the load of the callee's clients, without blocking. `done` runs exactly once, on the
// transport's event loop, and the transport must exist until then.
void FetchLoad(Callee callee, const store::v1::LoadRequest& query, absl::Duration timeout,
               std::function<void(absl::StatusOr<store::v1::LoadResponse>)> done);

// Fetches the last election that the callee knows, without blocking. `done` runs exactly once, at
// the latest when the connection ends.
void FetchElection(Callee callee, std::function<void(absl::StatusOr<cluster::v1::Election>)> done);

// Starts fetching a snapshot from `sender`, without blocking. The sender stays at most a few chunks
// ahead of the stream's reader. The transport must outlive the stream. See
// cluster::PeerClient::OpenSnapshot().
std::unique_ptr<cluster::SnapshotStream> OpenSnapshotStream(Callee sender,
                                                            const cluster::SnapshotRequest& request,
                                                            std::function<void()> on_ready);

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_REPLICATION_PEERS_PEER_CALLS_H_
