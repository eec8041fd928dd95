// The simulated network between nodes. Each message is encoded and decoded as in production.
// Messages are delayed and may be lost, duplicated, or reordered. Each direction of a link has its
// own latency and can be cut, clogged, or hit by a storm. A clogged link delivers messages only
// after the clog ends. A storm causes heavy loss, duplication, and delay.
//
// A cut link drops all newly sent messages. Messages already in flight still arrive.
#ifndef SYNOD_TESTS_SIM_WORLD_NETWORK_H_
#define SYNOD_TESTS_SIM_WORLD_NETWORK_H_

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/monotonic_time.h"
#include "common/base/random.h"
#include "services/paxos/message.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

struct NetworkOptions {
  absl::Duration latency = absl::Milliseconds(1);  // Mean message delay.
  bool vary_link_latency = false;  // Scales each link's mean latency by a factor between 1/4 and 4.
  double loss_probability = 0;
  double duplication_probability = 0;
  double clog_probability = 0;  // Probability that a message is delayed by about clog_time.
  absl::Duration clog_time = absl::Seconds(1);
  bool ordered = false;  // Delivers messages in order on each link, as over a TCP connection.
};

class Network {
 public:
  using Receiver = std::function<void(paxos::Message)>;

  // Node IDs range from 1 to `num_nodes`.
  Network(World& world, NetworkOptions options, Random random, int num_nodes);

  // Registers the node's message handler. The handler is called even while the node is down.
  void Attach(NodeId node, Receiver receiver);

  void Send(const paxos::Message& message);

  // Sends data that is not a Paxos message, for example a snapshot chunk or a forwarded request.
  // Runs `on_arrival` when the data arrives. Such data uses a separate connection and arrives in
  // order. Returns false if the data is lost because the connection breaks.
  bool SendBulk(NodeId from, NodeId to, EventLoop::Action on_arrival);

  // Returns whether a blocking request would get its response within `timeout`. Takes no time.
  bool TryRoundTrip(NodeId from, NodeId to, absl::Duration timeout, Random& random);

  // Cuts may overlap. A link works again once every Cut() is matched by a Restore().
  void Cut(NodeId from, NodeId to);
  void Restore(NodeId from, NodeId to);
  // Delays all messages sent on the link until `duration` has elapsed.
  void Clog(NodeId from, NodeId to, absl::Duration duration);
  void StartStorm(NodeId from, NodeId to, absl::Duration duration);
  // Reverts all cuts, clogs, and storms.
  void HealLinks();

  // Stops random loss, duplication, and clogging, and caps latency at `max_delay`. Links that are
  // cut stay cut.
  void StopFaults(absl::Duration max_delay);
  // Returns the arrival time of the last message in flight.
  MonotonicTime busy_until() const { return busy_until_; }

  uint64_t num_sent() const { return num_sent_; }
  uint64_t num_disturbed() const { return num_disturbed_; }  // Lost, duplicated, or delayed.

 private:
  struct Link {
    absl::Duration latency;
    int num_cuts = 0;
    MonotonicTime clogged_until;
    MonotonicTime storm_until;
    MonotonicTime last_arrival;
    MonotonicTime last_bulk_arrival;  // Arrival time of the last SendBulk() data.
  };

  Link& LinkOf(NodeId from, NodeId to);
  void ScheduleDelivery(const paxos::Message& message, Link& link);
  absl::Duration DrawDelay(Link& link);
  void OnArrival(const std::string& bytes, NodeId from, NodeId to);

  World& world_;
  MonotonicTime busy_until_;
  absl::Duration max_delay_ = absl::InfiniteDuration();
  NetworkOptions options_;
  Random random_;
  Random bulk_random_;
  const size_t num_nodes_;
  std::vector<Link> links_;
  std::vector<Receiver> receivers_;
  uint64_t num_sent_ = 0;
  uint64_t num_disturbed_ = 0;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_WORLD_NETWORK_H_
