// Executes the requests that peers send over their connections.
//
// Thread safety: Serve() is called on the transport's event loop. Work that may block runs on the
// service's own threads.
#ifndef SYNOD_SERVICES_REPLICATION_PEERS_PEER_SERVICE_H_
#define SYNOD_SERVICES_REPLICATION_PEERS_PEER_SERVICE_H_

#include <atomic>
#include <memory>

#include "absl/status/statusor.h"
#include "common/thread/work_pool.h"
#include "services/replication/group/pipeline/snapshot_source.h"
#include "services/replication/peers/peer_transport.h"
#include "synod/paxos/v1/peer.pb.h"

namespace synod::peers {

// State of one connection's snapshot transfer. Only the service's snapshot thread accesses it.
struct SnapshotCursor {
  std::shared_ptr<const group::SnapshotSource> source;  // Null between transfers.
  group::SnapshotPosition next;
};

// An in-progress request from a peer.
struct IncomingCall {
  paxos::v1::Request request;
  std::shared_ptr<SnapshotCursor> snapshot_cursor;
  // Must be called exactly once, from any thread, even if the call has been canceled.
  PeerTransport::ResponseCallback respond;
  std::atomic<bool> canceled{false};
};

class PeerService final {
 public:
  // `options` must outlive the service.
  explicit PeerService(const PeerTransportOptions& options);

  // Starts executing the call. Never blocks.
  void Serve(const std::shared_ptr<IncomingCall>& call);

 private:
  using Result = absl::StatusOr<paxos::v1::Response>;
  using BlockingMethod = Result (PeerService::*)(const IncomingCall&) const;

  void ChangeMembers(const IncomingCall& call) const;
  void QueryLeases(const IncomingCall& call) const;
  Result FindSlotTimes(const IncomingCall& call) const;

  void RunOnPool(WorkPool& pool, BlockingMethod method, const std::shared_ptr<IncomingCall>& call);
  Result HashStore(const IncomingCall& call) const;
  Result ReportLoad(const IncomingCall& call) const;
  Result CopyValue(const IncomingCall& call) const;
  Result OpenSnapshot(const IncomingCall& call) const;
  Result ReadSnapshot(const IncomingCall& call) const;
  Result CloseSnapshot(const IncomingCall& call) const;

  const PeerTransportOptions& options_;
  WorkPool snapshot_pool_;  // Single-threaded, so that the requests of a transfer run in order.
  WorkPool hash_pool_;
  WorkPool load_pool_;
  WorkPool value_pool_;  // Separate, because reads on the peer wait for these requests.
};

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_REPLICATION_PEERS_PEER_SERVICE_H_
