// Forwards this node's lease keep-alive and time-to-live requests to the leader. Requests that
// arrive while an RPC is in progress are sent together in the next one, so thousands of renewals
// need only a few RPCs.
//
// Thread safety: all methods are thread-safe.
#ifndef SYNOD_SERVICES_PEERS_LEASE_LINK_H_
#define SYNOD_SERVICES_PEERS_LEASE_LINK_H_

#include <atomic>
#include <deque>
#include <functional>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/ids.h"
#include "common/base/work_pool.h"
#include "services/cluster/interface/lease_query.h"
#include "services/peers/peer_transport.h"

namespace synod::peers {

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
  WorkPool thread_{/*threads=*/1, /*max_tasks=*/2};
};

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_PEERS_LEASE_LINK_H_
