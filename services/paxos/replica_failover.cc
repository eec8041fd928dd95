// Replaces a leader that has failed or whose log is slow (docs/protocol.md, "Election"). These
// rules decide only when an election starts, so safety does not depend on them.
#include <algorithm>
#include <cstdint>
#include <iterator>
#include <optional>
#include <vector>

#include "absl/container/inlined_vector.h"
#include "services/paxos/replica_core.h"

namespace synod::paxos {
namespace {

// If the disks are slow, the leader's timeouts grow to this many sync durations. A record may wait
// for the sync in progress and then for its own sync. The rest is a margin for variance.
constexpr uint64_t kSyncsPerTimeout = 4;
// The timeouts grow to at most this multiple of their normal value, so that the leader still steps
// down if all disks hang.
constexpr uint64_t kMaxTimeoutFactor = 8;

// The leader's sync is slow if it takes at least this many times as long as the other voters'
// syncs.
constexpr uint64_t kSlowSyncFactor = 4;
// The leader transfers leadership only after this many consecutive slow syncs, which must span this
// many times ReplicaOptions::election_ticks. A brief slowdown therefore causes no transfer, and two
// transfers are at least that far apart.
constexpr int kMinSlowSyncs = 5;
constexpr uint64_t kMinSlowElectionTimeouts = 8;

}  // namespace

void Replica::Core::OnPeerDown(NodeId peer) {
  if (election_.role() != Role::kFollower || election_.leader_ballot().node != peer) return;
  StepDown();
  if (!MayLead()) return;
  // All followers notice the failure at about the same time. To avoid dueling, each one waits a
  // tick for every other follower with a lower ID. A follower that must catch up goes last.
  const std::vector<NodeId>& voters = history_.latest().configuration->voters();
  auto rank = std::count_if(voters.begin(), voters.end(),
                            [&](NodeId voter) { return voter != peer && voter < options_.self; });
  if (catch_up_.IsBehind(learner_.chosen_through())) rank += std::ssize(voters);
  election_.ScheduleEarlyPreVotes(static_cast<int>(rank));
  if (rank == 0 && !IsLogDelayed()) StartPreVote();
}

void Replica::Core::TickFollower() {
  // The election in progress may be waiting for this node's promise. Another election would have to
  // wait for the same disk.
  if (IsLogDelayed() && !election_.leader_ballot()) election_.ResetTimer();
  if (!election_.Tick()) return;
  // Forget an unresponsive leader even if this node cannot become the leader itself.
  if (!MayLead() || IsLogDelayed()) return StepDown();
  // A candidate keeps its ballot until the new pre-vote succeeds. Voters that are still syncing
  // their promises deny the pre-vote, and those promises then elect the candidate.
  election_.StepDown(election_.ticks_since_contact());
  StartPreVote();
}

bool Replica::Core::IsLogDelayed() const {
  return outbox_.PendingSyncTicks(now_) > static_cast<uint64_t>(options_.election_ticks / 2);
}

std::optional<uint64_t> Replica::Core::SyncTicksOfOtherVoters() const {
  const Configuration& configuration = *history_.latest().configuration;
  absl::InlinedVector<uint64_t, 8> sync_ticks;
  for (const auto& [node, peer] : leadership_->peers) {
    if (node != options_.self && configuration.IsVoter(node) && IsResponsive(peer)) {
      sync_ticks.push_back(peer.sync_ticks);
    }
  }
  if (sync_ticks.size() < configuration.quorum_size()) return std::nullopt;
  std::sort(sync_ticks.begin(), sync_ticks.end());
  return sync_ticks[configuration.quorum_size() - 1];
}

uint64_t Replica::Core::TimeoutForSyncs(int normal_ticks) const {
  // If every quorum includes this node, no other leader could be faster than the local log.
  const uint64_t sync_ticks = SyncTicksOfOtherVoters().value_or(outbox_.last_sync_ticks());
  const auto min_ticks = static_cast<uint64_t>(normal_ticks);
  return std::clamp(kSyncsPerTimeout * sync_ticks, min_ticks, kMaxTimeoutFactor * min_ticks);
}

// Called after each sync. The leader applies a value only once it is durable in the local log, so a
// slow log delays every write even though the other voters form a quorum.
void Replica::Core::TransferLeadershipIfLogIsSlow() {
  const uint64_t own_ticks = outbox_.last_sync_ticks();
  const std::optional<uint64_t> other_ticks =
      own_ticks >= static_cast<uint64_t>(options_.slow_sync_ticks) ? SyncTicksOfOtherVoters()
                                                                   : std::nullopt;
  // A sync that was measured as N ticks may have taken almost N + 1 ticks.
  const bool is_slow = other_ticks && own_ticks / kSlowSyncFactor > *other_ticks;
  if (!is_slow || !AcceptsCommands()) {
    leadership_->slow_sync_count = 0;
    return;
  }
  if (leadership_->slow_sync_count++ == 0) leadership_->slow_since_tick = now_;
  const uint64_t min_ticks =
      kMinSlowElectionTimeouts * static_cast<uint64_t>(options_.election_ticks);
  if (leadership_->slow_sync_count < kMinSlowSyncs ||
      now_ - leadership_->slow_since_tick < min_ticks) {
    return;
  }
  leadership_->slow_sync_count = 0;
  if (const NodeId successor = ChooseFastestSuccessor()) {
    ++slow_log_transfers_;
    TransferLeadership(successor);
  } else {
    leadership_->attempted_successors.clear();  // Start over with the next attempt.
  }
}

NodeId Replica::Core::ChooseFastestSuccessor() const {
  NodeId successor;
  uint64_t successor_ticks = outbox_.last_sync_ticks() / kSlowSyncFactor;
  for (const auto& [node, peer] : leadership_->peers) {
    const bool is_eligible = node != options_.self && IsResponsive(peer) &&
                             history_.latest().configuration->IsVoter(node) &&
                             peer.chosen_through + options_.window >= learner_.chosen_through() &&
                             !leadership_->attempted_successors.contains(node);
    if (is_eligible && peer.sync_ticks < successor_ticks) {
      successor = node;
      successor_ticks = peer.sync_ticks;
    }
  }
  return successor;
}

}  // namespace synod::paxos
