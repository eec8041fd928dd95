// A member uses this interface to send messages and requests to the other members. The
// implementations are in services/replication/peers and in the simulator.
//
// Thread safety: PeerClient is thread-safe, and none of its methods block. Each `done` callback
// runs exactly once, on any thread, possibly before the method returns.
#ifndef SYNOD_SERVICES_REPLICATION_INTERFACE_PEER_CLIENT_H_
#define SYNOD_SERVICES_REPLICATION_INTERFACE_PEER_CLIENT_H_

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "absl/status/statusor.h"
#include "common/base/ids.h"
#include "common/base/monotonic_time.h"
#include "services/paxos/message.h"
#include "services/replication/group/pipeline/snapshot_source.h"
#include "services/replication/interface/lease_query.h"
#include "services/replication/interface/member_change.h"
#include "services/replication/interface/peer_info.h"
#include "services/store/kv/model/types.h"

namespace synod::cluster {

struct SnapshotRequest {
  Slot min_slot;  // The snapshot must include at least this slot.
  group::SnapshotPosition start_position;
};

// A snapshot stream consists of one SnapshotBegin, the chunks in order, and one SnapshotEnd.
struct SnapshotBegin {
  std::string descriptor;  // An encoded storage::SnapshotDescriptor.
};
using SnapshotChunk = group::SnapshotChunk;
// Ends the stream. If the transfer fails, SnapshotEnd may arrive at any point, with one of these
// errors or with an error from the sender's disk:
//   FailedPrecondition  There is no connection, or the sender has not reached `min_slot`.
//   Unavailable         The connection was lost.
//   NotFound            The sender no longer has the snapshot that the request tried to resume.
struct SnapshotEnd {
  absl::Status status;
};
using SnapshotMessage = std::variant<SnapshotBegin, SnapshotChunk, SnapshotEnd>;

// An incoming snapshot transfer. Destroying the stream cancels the transfer. Not thread-safe.
class SnapshotStream {
 public:
  virtual ~SnapshotStream() = default;

  // Returns the next message, or nullopt if that message has not arrived yet. Do not call Poll()
  // again after receiving SnapshotEnd.
  virtual std::optional<SnapshotMessage> Poll() = 0;
};

// A request for the hash of a member's store at a revision that the requester has applied.
struct HashQuery {
  NodeId member;  // May be the requester itself.
  kv::Revision revision = 0;
  std::function<bool()> is_cancelled;  // Returns true once the result is no longer needed.
};
using HashCallback = std::function<void(absl::StatusOr<kv::HashResponse>)>;

using ForwardedChangeCallback = std::function<void(absl::StatusOr<MemberOutcome>)>;
using LeaseResultCallback = std::function<void(LeaseResult)>;

class PeerClient {
 public:
  virtual ~PeerClient() = default;

  // Replaces the set of members to connect to. `peers` must not contain this member.
  virtual void SetPeers(PeerUrls peers, uint64_t configuration_version) = 0;

  // Sends Paxos messages. Delivery is best effort.
  virtual void Send(std::vector<paxos::Message> messages) = 0;

  // Forwards a membership change to the leader. A FailedPrecondition error guarantees that the
  // membership has not changed. For example, this error is returned if `leader` is no longer the
  // leader. After any other error, the outcome is unknown. Cancelled means that this member is
  // stopping.
  virtual void ForwardMemberChange(NodeId leader, MemberChange change, MonotonicTime deadline,
                                   ForwardedChangeCallback done) = 0;

  // Forwards a lease query to the leader. If the call fails or times out, the result is kRetry.
  virtual void ForwardLeaseQuery(NodeId leader, const LeaseQuery& query,
                                 LeaseResultCallback done) = 0;

  // Fetches the hash of a member's store for the corruption check. Fails with OutOfRange if the
  // member has compacted the revision, and with DataLoss if the member cannot read its store.
  virtual void FetchHash(HashQuery query, HashCallback done) = 0;

  // Starts a snapshot transfer from `sender`. The transfer has no timeout. `on_ready` runs whenever
  // a new message may be available from Poll(). `on_ready` may still run shortly after the stream
  // has been destroyed.
  virtual std::unique_ptr<SnapshotStream> OpenSnapshot(NodeId sender,
                                                       const SnapshotRequest& request,
                                                       std::function<void()> on_ready) = 0;
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_INTERFACE_PEER_CLIENT_H_
