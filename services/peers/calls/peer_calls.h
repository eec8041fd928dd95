// Typed, blocking calls to another member, over the connection of a PeerTransport.
//
// Every call fails with FailedPrecondition if there is no connection, in which case nothing was
// sent, and with Unavailable if the connection ends before the response. `is_cancelled` is polled
// about fifty times per second and ends the call with Cancelled.
//
// Thread safety: the functions may be called from any thread except the transport's event loop.
#ifndef SYNOD_SERVICES_PEERS_CALLS_PEER_CALLS_H_
#define SYNOD_SERVICES_PEERS_CALLS_PEER_CALLS_H_

#include <cstdint>
#include <functional>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/base/ids.h"
#include "services/cluster/interface/lease_query.h"
#include "services/cluster/interface/member_change.h"
#include "services/group/snapshot/snapshot_source.h"
#include "services/peers/peer_transport.h"

namespace synod::peers {

// The member to call and the transport to use.
struct Callee {
  PeerTransport* transport;
  NodeId member;
};

// Forwards a membership change to the leader. FailedPrecondition, which is also returned if the
// callee is not the leader, guarantees that nothing has changed. After any other error, the outcome
// is unknown.
absl::StatusOr<cluster::MemberOutcome> ForwardMemberChange(Callee leader,
                                                           const cluster::MemberChange& change,
                                                           absl::Duration timeout,
                                                           kv::IsCancelled is_cancelled);

// Forwards at most kMaxLeaseQueries queries to the leader and returns their results in order.
absl::StatusOr<std::vector<cluster::LeaseResult>> QueryLeases(
    Callee leader, const std::vector<cluster::LeaseQuery>& queries, absl::Duration timeout,
    kv::IsCancelled is_cancelled);

// Returns the hash of the callee's store at a revision that this node has applied. Returns
// OutOfRange if the callee has compacted the revision, and DataLoss if it cannot read its store.
absl::StatusOr<kv::HashResponse> FetchHash(Callee callee, kv::Revision revision,
                                           absl::Duration timeout, kv::IsCancelled is_cancelled);

struct SnapshotRequest {
  Slot min_slot;
  group::SnapshotPosition start_position;
};

// Receives a snapshot on the calling thread. An error ends the transfer.
struct SnapshotSink {
  std::function<absl::Status(absl::string_view descriptor)> begin;  // Called once, before `write`.
  std::function<absl::Status(uint32_t file, uint64_t offset, absl::string_view data)> write;
};

// Streams the sender's snapshot to `sink`, starting at the requested position. The sender stays at
// most a few chunks ahead of the sink. Returns any error from the sink or the sender, such as
// NotFound if the snapshot to resume no longer exists. There is no timeout.
absl::Status FetchSnapshot(Callee sender, const SnapshotRequest& request, const SnapshotSink& sink,
                           kv::IsCancelled is_cancelled);

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_PEERS_CALLS_PEER_CALLS_H_
