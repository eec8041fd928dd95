// A simulated balancer. It runs the production code of the control plane, the router, the call
// state machine, and the session pool. Streams and sockets are replaced by messages in virtual
// time. Each node periodically sends the balancer its "view" of the cluster, which includes the
// members and the leader.
//
// Messages between the balancer and a node stay in order, as over TCP. If a connection stalls, its
// messages arrive when the stall ends. The balancer has no persistent state and restarts with only
// its seed addresses. The simulator checks these rules:
//   B1. The balancer takes the leader from the view with the highest ballot so far.
//   B2. The balancer sends no calls to a node that has been down for longer than the idle timeout.
//   B3. The call that opens a session is retried until a node responds or the call is canceled.
#ifndef SYNOD_TESTS_SIM_CLIENTS_BALANCER_H_
#define SYNOD_TESTS_SIM_CLIENTS_BALANCER_H_

#include <cstdint>
#include <limits>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "balancer/cluster/stages/session_pool.h"
#include "balancer/control/core/view_updater.h"
#include "balancer/failover/call_state_machine.h"
#include "common/base/monotonic_time.h"
#include "common/base/random.h"
#include "tests/sim/clients/deliver.h"
#include "tests/sim/node/bug.h"
#include "tests/sim/node/node.h"
#include "tests/sim/world/process.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

struct BalancerOptions {
  balancer::Settings settings;
  int num_seed_nodes = 3;                            // Nodes 1 to N are in --backends.
  absl::Duration latency = absl::Microseconds(200);  // One-way latency to a node.
  absl::Duration max_wait;    // See RetryRules. If zero, calls neither wait nor move.
  bool use_sessions = false;  // Applies to writes without a request ID. Requires a `max_wait`.
  Bug bug = Bug::kNone;
};

std::string BackendAddressOf(NodeId node);
// Builds the cluster view that `node` reports to balancers. Requires node.HasJoined().
balancer::NodeView ViewOf(const Node& node);

// What a client sends to a balancer besides the operation.
struct CallMetadata {
  absl::Duration timeout = absl::InfiniteDuration();
  // Nodes reject the attempts that arrive at this time or later.
  MonotonicTime token_expiry = MonotonicTime::InfiniteFuture();
};

class Balancer {
 public:
  // All references must outlive the balancer.
  struct Deps {
    const std::vector<std::unique_ptr<Node>>& nodes;          // Indexed by node ID - 1.
    const std::vector<std::unique_ptr<Balancer>>& balancers;  // Includes this balancer.
    History& history;
  };

  Balancer(World& world, const Deps& deps, BalancerOptions options, Random random);
  ~Balancer();

  void Start();
  // Kills the process. Pending calls complete with an ambiguous outcome.
  void Crash();
  void Restart() {
    if (!running()) Start();
  }
  bool running() const { return process_.alive(); }

  // Stall() delays all traffic to and from the node for `duration`. DelayViews() delays only the
  // cluster views that the node sends. Heal() ends all such delays and calls Restart().
  void Stall(NodeId node, absl::Duration duration);
  void DelayViews(NodeId node, absl::Duration duration);
  void Heal();

  // IsMonitoring() returns true if the balancer has a backend monitor for the node. It requires
  // running(). AddSeeds() adds nodes to the --backends list.
  bool IsMonitoring(NodeId node) const;
  void AddSeeds(const std::vector<NodeId>& nodes);

  // Starts a call for the operation at `operation_index` in the history. `done` runs exactly once
  // unless the call is canceled. Requires running().
  void StartCall(size_t operation_index, ReplyCallback done, const CallMetadata& metadata = {});
  // Cancels a call whose client has timed out.
  void Cancel(size_t operation_index);

 private:
  static constexpr absl::Duration kTickInterval = absl::Milliseconds(50);  // As in ControlOptions.
  // Takes the place of an index into the history for the call that opens a session.
  static constexpr size_t kOpenSessionCall = std::numeric_limits<size_t>::max();

  // One connection to a node.
  struct Link {
    MonotonicTime stalled_until;
    MonotonicTime views_delayed_until;
    MonotonicTime last_request_arrival;  // Arrival times of the latest message of each kind.
    MonotonicTime last_response_arrival;
    MonotonicTime last_view_arrival;
  };
  // Simulates control/backend_monitor.h for one address.
  struct BackendMonitor {
    uint64_t stream_id = 0;  // Zero if no stream is open.
    uint64_t node_boot_id = 0;
    MonotonicTime last_activity_time;
    MonotonicTime retry_at;
    balancer::LeaderBallot ballot;  // Ballot and leader from the last view received.
    uint64_t leader = 0;
  };
  class Call;
  // State that is lost when the process dies.
  struct VolatileState {
    explicit VolatileState(uint64_t seed, const balancer::DesiredState& desired);

    balancer::ViewUpdater view_updater{/*generic=*/false};
    balancer::ObservedBackends observed;
    std::map<std::string, BackendMonitor> monitors;  // Keyed by address.
    balancer::CallCounters<std::atomic<uint64_t>> counters;
    balancer::CallContext context;
    balancer::SessionPool sessions;
    std::set<size_t> calls_awaiting_session;
    std::map<size_t, std::shared_ptr<Call>> calls;  // Keyed by index into the history.
    // For each node, the last time that it was running or that one of its views arrived.
    std::vector<MonotonicTime> last_alive_times;
    balancer::LeaderBallot highest_ballot;  // Highest ballot in any view, for checking B1.
    uint64_t leader = 0;
  };

  bool IsInjected(Bug bug) const { return options_.bug == bug; }

  // Control plane (balancer.cc).
  void Tick();
  void UpdateMonitors();
  void OpenViewStream(const std::string& address, BackendMonitor& monitor);
  void PublishView(const std::string& address, uint64_t stream_id);
  void OnView(const std::string& address, uint64_t stream_id, balancer::NodeView view);
  void Disconnect(const std::string& address, const std::string& error);
  balancer::ObservedBackends ObservationsWithBug() const;  // Applies any injected bug.
  void CheckLeader();
  void TrackLeaderDisagreement();
  absl::Duration DrawDeliveryDelay(MonotonicTime stalled_until, MonotonicTime& last_arrival);
  size_t NodeIndexOf(const std::string& address) const;

  // Data plane (balancer_calls.cc).
  void AcquireSessionSlot(size_t operation_index);
  void OnSessionOpened(const WriteReply& reply, int64_t secret);
  void NotifyCallsOfView();
  void CloseBrokenStreams();
  void AbortCalls();
  void CheckBackendRecentlyAlive(size_t node_index);

  World& world_;
  const std::vector<std::unique_ptr<Node>>& nodes_;
  const std::vector<std::unique_ptr<Balancer>>& balancers_;
  History& history_;
  const BalancerOptions options_;
  balancer::DesiredState desired_;
  Random random_;
  Process process_;
  std::vector<Link> links_;  // One link per node.
  uint64_t next_stream_id_ = 1;
  std::unique_ptr<VolatileState> volatile_state_;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CLIENTS_BALANCER_H_
