// Wraps the production Paxos core of a simulated node. Reports the core's inputs and outputs to the
// coverage tracker and to the observer, which checks invariants. Injects bugs (bug.h) by modifying
// those inputs and outputs.
//
// Not thread-safe. Owned by a single simulation run.
#ifndef SYNOD_TESTS_SIM_NODE_OBSERVED_CORE_H_
#define SYNOD_TESTS_SIM_NODE_OBSERVED_CORE_H_

#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "common/base/random.h"
#include "services/paxos/replica.h"
#include "services/storage/log/acceptor_log.h"
#include "tests/sim/checks/coverage_tracker.h"
#include "tests/sim/checks/observer.h"
#include "tests/sim/node/bug.h"
#include "tests/sim/world/world.h"
#include "tests/support/forwarding_replica.h"

namespace synod::sim {

class ObservedCore final : public testing::ForwardingReplica {
 public:
  struct Identity {
    NodeId node;
    uint64_t boot_id = 0;  // Changes on every restart of the node.
    int election_ticks = 0;
    Bug bug = Bug::kNone;
  };
  // All references must outlive this object.
  struct Deps {
    World& world;
    Observer& observer;
    CoverageTracker& coverage_tracker;
    const storage::AcceptorLog& log;
  };

  ObservedCore(Identity identity, const Deps& deps, std::unique_ptr<Replica> core, Random random)
      : ForwardingReplica(std::move(core)), identity_(identity), deps_(deps), random_(random) {}

  void Step(paxos::Message message) override;
  paxos::Admission Propose(paxos::Command command) override;
  void OnSnapshotInstalled(Slot slot, paxos::ConfigurationHistory configurations) override;
  void OnSnapshotFetchFailed() override;
  bool HasReady() const override;
  paxos::Ready TakeReady() override;

 private:
  bool IsInjected(Bug bug) const { return identity_.bug == bug; }
  void ReportStatus(const paxos::ReplicaStatus& status);

  // Bug injection (core_bugs.cc). A revocation is a command that revokes a lease.
  static void StripBallotFromRevocation(paxos::Command& command);
  static void StripGrantIdFromRevocation(paxos::Command& command);
  static void SkipMovedPhase(paxos::Command& command);
  void InjectReadyBugs(paxos::Ready& ready);
  void InjectChosenBugs(std::vector<paxos::ChosenValue>& chosen) const;
  void InjectReceiveBugs(paxos::Message& message);
  void InjectResponseBugs(paxos::Message& message);
  void SendCatchUpFromStaleLog(const paxos::LearnReply& reply, paxos::Ready& ready) const;

  const Identity identity_;
  const Deps deps_;
  Random random_;
  paxos::Ballot last_leader_ballot_;                 // The ballot at which this node last led.
  std::optional<paxos::CommandId> last_checkpoint_;  // The latest proposed lease checkpoint.
  paxos::Ready forged_output_;  // Forged by an injected bug. Added to the next Ready.
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_NODE_OBSERVED_CORE_H_
