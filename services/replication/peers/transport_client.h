// Implements cluster::PeerClient on top of a PeerTransport. The functions in peer_calls.h are
// blocking, so this class runs them on its own threads.
//
// Thread safety: all methods are thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_PEERS_TRANSPORT_CLIENT_H_
#define SYNOD_SERVICES_REPLICATION_PEERS_TRANSPORT_CLIENT_H_

#include <atomic>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/thread/work_pool.h"
#include "services/replication/interface/lease_query.h"
#include "services/replication/interface/peer_client.h"
#include "services/replication/peers/peer_transport.h"

namespace synod::peers {

// Forwards this node's lease keep-alive and time-to-live requests to the leader. Requests that
// arrive while an RPC is in progress are sent together in the next one, so thousands of renewals
// need only a few RPCs.
//
// Thread safety: all methods are thread-safe.
class LeaseLink {
 public:
  // The callback is called once and must not block. It runs on this object's own thread, so that
  // responding to clients does not delay Paxos messages. If too many requests are queued, Query()
  // calls the callback directly instead.
  using ResultCallback = std::function<void(cluster::LeaseResult)>;

  // `transport` must outlive this object. `timeout` applies to each RPC.
  LeaseLink(PeerTransport* transport, absl::Duration timeout)
      : transport_(transport), timeout_(timeout) {}
  // Completes the pending requests with LeaseResult::Kind::kRetry. Query() must not be called after
  // destruction has begun.
  ~LeaseLink() { stopping_.store(true); }

  // Sends the request to `leader`. If the RPC fails, the result is kRetry.
  void Query(NodeId leader, const cluster::LeaseQuery& query, ResultCallback done);

 private:
  struct PendingQuery {
    cluster::LeaseQuery query;
    ResultCallback done;
  };

  // Runs on `thread_` until the queue is empty.
  void SendBatches();

  PeerTransport* const transport_;
  const absl::Duration timeout_;
  std::atomic<bool> stopping_{false};
  absl::Mutex mutex_;
  NodeId leader_ ABSL_GUARDED_BY(mutex_);  // Destination of the next batch.
  std::deque<PendingQuery> queue_ ABSL_GUARDED_BY(mutex_);
  bool sending_ ABSL_GUARDED_BY(mutex_) = false;
  WorkPool thread_{"lease-query", /*max_threads=*/1, /*max_tasks=*/2};
};

class TransportClient final : public cluster::PeerClient {
 public:
  struct Options {
    NodeId self;
    absl::Duration lease_call_timeout;
    // Handles FetchHash() when the member to query is `self`. See PeerTransportOptions::hash_store.
    std::function<absl::StatusOr<kv::HashResponse>(kv::Revision, kv::IsCancelled)> hash_local_store;
  };

  // `transport` and `clock` must outlive the client.
  TransportClient(Options options, PeerTransport* transport, const Clock* clock);

  // Completes all calls and stops the threads. No other method may be called concurrently.
  ~TransportClient() override { CancelCalls(); }

  // Makes all current and future ForwardMemberChange() and FetchHash() calls fail with Cancelled.
  // Does not wait for them to finish.
  void CancelCalls() { canceled_.store(true); }

  void SetPeers(cluster::PeerUrls peers, uint64_t configuration_version) override;
  void Send(std::vector<paxos::Message> messages) override;
  void ForwardMemberChange(NodeId leader, cluster::MemberChange change, MonotonicTime deadline,
                           cluster::ForwardedChangeCallback done) override;
  void ForwardLeaseQuery(NodeId leader, const cluster::LeaseQuery& query,
                         cluster::LeaseResultCallback done) override;
  void FetchHash(cluster::HashQuery query, cluster::HashCallback done) override;
  std::unique_ptr<cluster::SnapshotStream> OpenSnapshot(NodeId sender,
                                                        const cluster::SnapshotRequest& request,
                                                        std::function<void()> on_ready) override;

 private:
  struct PeerUpdate {
    cluster::PeerUrls peers;
    uint64_t configuration_version = 0;
  };

  void ApplyPeerUpdate();

  const Options options_;
  PeerTransport* const transport_;
  const Clock* const clock_;
  std::atomic<bool> canceled_{false};
  absl::Mutex mutex_;
  std::optional<PeerUpdate> pending_update_ ABSL_GUARDED_BY(mutex_);

  // These members own threads, so they are declared last and destroyed first.
  // Runs ApplyPeerUpdate().
  WorkPool update_pool_{"peer-update", /*max_threads=*/1, /*max_tasks=*/2};
  LeaseLink lease_link_;  // Forwards lease queries to the leader.
  // Runs membership and hash calls.
  WorkPool call_pool_{"peer-call", /*max_threads=*/1, /*max_tasks=*/256};
};

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_REPLICATION_PEERS_TRANSPORT_CLIENT_H_
