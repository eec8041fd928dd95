// Measures the link to each peer with a request on the connection that carries the Paxos messages.
// At most one request per peer is outstanding.
//
// Thread safety: all methods are thread-safe.
#ifndef SYNOD_SERVICES_NODE_PEER_PROBER_H_
#define SYNOD_SERVICES_NODE_PEER_PROBER_H_

#include <prometheus/family.h>
#include <prometheus/gauge.h>
#include <prometheus/histogram.h>
#include <prometheus/registry.h>

#include <map>
#include <optional>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/base/clock.h"
#include "services/cluster/interface/node_status.h"
#include "services/node/condition_tracker.h"
#include "services/peers/peer_transport.h"

namespace synod::node {

class PeerProber {
 public:
  // `registry` and `clock` must outlive the prober. The prober must outlive `transport`, which
  // completes the outstanding requests when it is destroyed.
  PeerProber(peers::PeerTransport* transport, prometheus::Registry& registry, const Clock* clock);

  // Returns the latest measurements for the other members in `status`, and sends new requests.
  // Never blocks.
  std::map<NodeId, PeerSample> Poll(const cluster::NodeStatus& status);

 private:
  struct Peer {
    prometheus::Histogram* round_trip_seconds = nullptr;
    prometheus::Gauge* clock_offset_seconds = nullptr;
    std::optional<MonotonicTime> send_time;  // Set while a request is outstanding.
    PeerSample sample;
  };

  Peer& FindOrAdd(NodeId id) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void OnResponse(NodeId id, const absl::StatusOr<paxos::v1::Response>& response);

  peers::PeerTransport* const transport_;
  const Clock* const clock_;
  prometheus::Family<prometheus::Histogram>& round_trips_;
  prometheus::Family<prometheus::Gauge>& clock_offsets_;
  absl::Mutex mutex_;
  std::map<NodeId, Peer> peers_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_PEER_PROBER_H_
