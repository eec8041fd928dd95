// The environment of the production Repairer and StallHandover on a simulated node.
//
// A simulated thread cannot block. A request for a value therefore completes at once, and an
// applier that has to keep waiting for a value stays blocked until its process is restarted.
#include <algorithm>
#include <limits>

#include "services/store/kv/read/compares.h"
#include "tests/sim/node/node.h"
#include "tests/sim/node/repair_checks.h"

namespace synod::sim {
namespace {

constexpr absl::Duration kMeanRestartDelay = absl::Milliseconds(200);
const absl::Duration kMeanBlockedTime = absl::Seconds(1.5);

// Returns the revision through which the commands after `applied` need no value.
kv::Revision CheckedRevision(const storage::AcceptorLog& log, Slot applied) {
  const auto slots = log.ReadAbove(applied);
  if (!slots.ok()) return 0;
  kv::Revision revision = std::numeric_limits<kv::Revision>::max();
  for (const paxos::AcceptedValue& slot : *slots) {
    for (const paxos::CommandView& view : slot.value.Commands()) {
      const kv::Command command = kv::DecodeCommand(view.payload).value_or(kv::Command());
      const auto* txn = std::get_if<kv::TxnRequest>(&command.request);
      if (txn == nullptr || kv::FindValueDependencies(*txn).empty()) continue;
      revision =
          std::min(revision, command.header.value_checks.value_or(kv::ValueChecks()).revision);
    }
  }
  return revision;
}

}  // namespace

std::shared_ptr<group::State> Node::NewestState() const {
  const group::AppliedState& states = *volatile_state_->storage.state;
  return states.quarantined() != nullptr ? states.quarantined() : states.Get();
}

bool Node::NeedsNewState() const {
  return FaultyEngine::Of(state()).has_damaged_table() || applied() < truncated_through();
}

bool Node::CanCall(const Node& peer, absl::Duration timeout) {
  return peer.IsLinkedTo(id()) && !peer.paused() &&
         network_.TryRoundTrip(id(), peer.id(), timeout, repair_random_);
}

absl::StatusOr<cluster::ValueCopy> Node::FetchValue(NodeId peer_id, const kv::VersionId& version,
                                                    absl::Duration timeout) {
  const Node& peer = NodeOf(peer_id);
  if (!peer.HasJoined()) return absl::UnavailableError("the peer is down");
  if (!CanCall(peer, timeout)) {
    world_.coverage.Hit(CoveragePoint::kValueFetchTimedOut);
    return absl::DeadlineExceededError("no response");
  }
  cluster::ValueCopy copy = peer.volatile_state_->member->CopyValue(version);
  world_.Record(id(), "fetch-value",
                {{"peer", peer_id.value()},
                 {"revision", static_cast<uint64_t>(version.position.revision)},
                 {"found", copy.value.has_value()}},
                version.key);
  if (copy.value && IsInjected(Bug::kRepairWithWrongValue)) copy.value->back() ^= 1;
  return copy;
}

bool Node::WaitForCopy() {
  if (repair_random_.Chance(0.8)) return true;
  world_.Record(id(), "apply-blocked", {});
  world_.coverage.Hit(CoveragePoint::kApplierAwaitedValue);
  volatile_state_->is_applier_blocked = true;
  After(DrawDuration(repair_random_, kMeanBlockedTime), [this] {
    if (have_faults_ended_) RestoreLostValues();
    ExitAndRestart();
  });
  return false;
}

void Node::RestoreLostValues() {
  const auto damaged_values = ListDamagedValues(state());
  if (damaged_values.empty()) return;
  std::vector<const group::State*> sources;
  for (const cluster::Member& member : volatile_state_->member->Status().members) {
    const Node& peer = NodeOf(member.id);
    if (&peer == this || CanCall(peer, election_timeout())) sources.push_back(&peer.state());
  }
  const kv::Revision checked =
      CheckedRevision(*replica_group().deps().log, state().machine->applied());
  for (const auto& [version, address] : damaged_values) {
    if (version.position.revision <= checked) continue;  // Must not block the applier.
    if (!HasGoodCopy(sources, version)) FaultyEngine::Of(state()).RestoreValue(address);
  }
}

void Node::ExitAndRestart() {
  if (!running()) return;
  Exit();
  restart_time_ = world_.loop.now() + DrawDuration(repair_random_, kMeanRestartDelay);
  world_.loop.After(restart_time_ - world_.loop.now(), [this] { Restart(); });
}

void Node::StallApply(absl::Duration duration) {
  const MonotonicTime now = world_.loop.now();
  if (apply_stalled_until_ <= now) apply_stalled_since_ = now;
  apply_stalled_until_ = std::max(apply_stalled_until_, now + duration);
}

absl::Duration Node::InjectedStall() const {
  const MonotonicTime now = world_.loop.now();
  return now < apply_stalled_until_ ? now - apply_stalled_since_ : absl::ZeroDuration();
}

// Mirrors node::HealthMonitor.
void Node::SampleHealth() {
  constexpr absl::Duration kInterval = node::ConditionTracker::kSampleInterval;
  After(kInterval, [this] { SampleHealth(); });
  const cluster::NodeStatus status = volatile_state_->member->Status();
  node::HealthSample sample{.time = clock_.Monotonic(),
                            .wall_time = {},
                            .chosen = status.chosen,
                            .state_stall = volatile_state_->member->StateStall(),
                            .damage = status.damage};
  std::set<NodeId> impaired_peers;
  for (const cluster::Member& member : status.members) {
    const Node& peer = NodeOf(member.id);
    if (&peer == this || !CanCall(peer, kInterval)) continue;
    sample.peers[member.id] = {.is_connected = true,
                               .chosen = peer.Status()->chosen_through,
                               .is_voter = !member.non_voting,
                               .state_stall = peer.volatile_state_->member->StateStall()};
    node::PeerSample& probe = sample.peers[member.id];
    probe.is_damaged = peer.ReportedDamage().is_impaired();
    if (probe.is_damaged || probe.state_stall > kInterval) impaired_peers.insert(member.id);
  }
  volatile_state_->member->SetImpairedPeers(std::move(impaired_peers));
  if (const NodeId successor = volatile_state_->handover.Update(sample, status.is_leader)) {
    world_.Record(id(), "hand-over", {{"to", successor.value()}});
    world_.coverage.Hit(status.damage.is_impaired() ? CoveragePoint::kDamagedLeaderHandedOver
                                                    : CoveragePoint::kStalledLeaderHandedOver);
    replica_group().TransferLeadership(successor);
  }
}

}  // namespace synod::sim
