// A simulated cluster with its clients, faults, and checkers. See run.h for the phases of a run.
//
// Not thread-safe. Owned by a single run.
#ifndef SYNOD_TESTS_SIM_CLUSTER_H_
#define SYNOD_TESTS_SIM_CLUSTER_H_

#include <memory>
#include <optional>
#include <ostream>
#include <vector>

#include "common/base/monotonic_time.h"
#include "tests/sim/checks/coverage_tracker.h"
#include "tests/sim/checks/lease_checker.h"
#include "tests/sim/checks/observer.h"
#include "tests/sim/clients/balancer.h"
#include "tests/sim/clients/barriers.h"
#include "tests/sim/clients/client.h"
#include "tests/sim/clients/lease_holder.h"
#include "tests/sim/clients/watcher.h"
#include "tests/sim/faults/nemesis.h"
#include "tests/sim/faults/operator.h"
#include "tests/sim/faults/swarm.h"
#include "tests/sim/liveness_oracle.h"
#include "tests/sim/run.h"

namespace synod::sim {

class Cluster {
 public:
  Cluster(const RunSpec& spec, std::ostream* trace);
  // Pending events hold resources that belong to nodes, such as snapshots on disk, so the events
  // must be destroyed before the nodes.
  ~Cluster() { world_.loop.Clear(); }
  static Schedule ScheduleOf(uint64_t seed);
  void Simulate();
  RunResult Result(uint64_t seed) const;

 private:
  void MakeNodes();
  void MakeBalancers(Random random);
  // Runs until `done` returns true, `duration` elapses, or a rule is violated. Returns true only in
  // the first case.
  template <class Done>
  bool RunUntil(absl::Duration duration, Done done);
  void RunFor(absl::Duration duration);
  absl::Duration ElectionTimeout() const;
  absl::Duration MaxMessageDelay() const;
  // A promise that does not fit in one message is sent in parts. Returns the extra time that an
  // election may take for each additional part (docs/internals/protocol.md, "How long a new leader
  // takes").
  absl::Duration TimePerPromisePart() const;
  // Returns the time within which a healed cluster must make progress. The timeout is long enough
  // for delayed messages to arrive, a slow sync to finish, and a few elections to complete. It also
  // includes time to reapply the whole log, in case a node never flushed its state.
  absl::Duration ProgressTimeout() const;
  // Permanently stops members that were removed from the cluster but have not learned of their
  // removal. An operator would do the same.
  void RetireRemovedMembers();
  void HealMajority(NodeSet healed_nodes);
  // A starting balancer cannot discover the cluster if all of its seed nodes have been removed.
  // This method adds the current voters as seeds, as an operator would.
  void ReseedBalancers(NodeSet healed_nodes);
  // Returns true if a barrier has succeeded on every healthy voter in `expected_nodes`. A barrier
  // is a write that tests whether the cluster makes progress (see clients/barriers.h).
  bool AllNodeBarriersPassed(NodeSet expected_nodes) const;
  bool AllBalancerBarriersPassed() const;
  // Returns the time by which all delayed messages from the fault phase will have arrived and all
  // slow syncs will have finished.
  MonotonicTime QuiescentAt(NodeSet healed_nodes) const;
  // Waits for a leader and checks that it was elected in time (rule L3 in
  // docs/internals/testing.md). Returns false if the cluster failed to bootstrap and therefore
  // cannot elect a leader.
  bool ExpectLeader(NodeSet healed_nodes);
  // Checks that a leader is elected (L3) and that writes succeed on every node (L1) and through
  // every balancer (L4). Returns false if the cluster failed to bootstrap and therefore cannot make
  // progress.
  bool ExpectProgress(NodeSet healed_nodes);
  // Waits until all states are intact (rule R4). Returns false if that is impossible.
  bool ExpectNewStates();
  void HealAll();
  bool HasConverged() const;
  void ExpectConvergence();
  // Describes damage that a member can still repair, or returns an empty string. Requires
  // HasConverged().
  std::string FindPendingRepair() const;
  // Checks rule R2, and then restores the lost values so that the states can be compared.
  void ExpectRepairs();
  void CompareStates();
  void VerifyHistory();

  Random random_;
  RunOptions options_;
  World world_;
  Network network_;
  Observer observer_;
  CoverageTracker coverage_tracker_;
  History history_;
  std::optional<LeaseChecker> lease_checker_;          // Set if clients use leases.
  std::optional<kv::DedupLimits> small_dedup_limits_;  // Set to force eviction of request IDs.
  std::vector<std::unique_ptr<Node>> nodes_;
  std::vector<std::unique_ptr<Balancer>> balancers_;
  const LivenessOracle oracle_{observer_, nodes_, options_.faulty_disks};
  Barriers barriers_;
  Operator operator_;
  Nemesis nemesis_;  // Injects faults.
  std::vector<std::unique_ptr<Client>> clients_;
  std::vector<std::unique_ptr<LeaseHolder>> lease_holders_;
  Watcher watcher_;
  RunResult result_;  // Results collected during the run.
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CLUSTER_H_
