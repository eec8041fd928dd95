#include "services/replication/cluster/membership/member_changes.h"

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <tuple>
#include <utility>
#include <variant>
#include <vector>

#include "common/log/audit_record.h"
#include "services/replication/cluster/membership/member_attributes.h"
#include "services/replication/cluster/status/leader_call.h"

namespace synod::cluster {
namespace {

using group::Failure;

// Join requests come from nodes that are not members. This lower limit keeps them from crowding
// out an operator's changes.
constexpr int kMaxChangesInFlightForJoin = 8;

// A member is considered absent once it has been silent for this multiple of
// Options::max_silent_ticks. By default, the total is about one minute.
constexpr int kAbsentSilenceFactor = 90;

// How often to check whether a leadership transfer or a seal is complete.
constexpr absl::Duration kPollInterval = absl::Milliseconds(10);

// A connection is considered stable once it has been up for this many election timeouts, or for
// etcd's HealthInterval, which is as long as installers wait.
constexpr int kStableConnectionElectionTimeouts = 5;
constexpr absl::Duration kEtcdHealthInterval = absl::Seconds(5);

// An automatic promotion is retried if it does not complete within this time.
constexpr absl::Duration kPromotionTimeout = absl::Seconds(5);

MemberOutcome FailedOutcome(Failure failure) {
  return {failure, MemberRejection::kNone, {}, {}};
}

// Returns whether a majority of the voters of `configuration` has responded to the leader within
// the last `period`.
bool HasQuorumRespondedWithin(absl::Duration period, const paxos::Configuration& configuration,
                              const std::vector<paxos::MemberProgress>& progress,
                              const MemberChanges::Options& options) {
  // `progress` is rounded down to ticks, and it is published once per tick.
  constexpr int kUncertainTicks = 2;
  const absl::Duration max_tick = options.election_timeout / options.max_silent_ticks;
  size_t responded = configuration.IsVoter(options.self) ? 1 : 0;
  for (const paxos::MemberProgress& member : progress) {
    responded += member.id != options.self && configuration.IsVoter(member.id) &&
                 (member.ticks_since_contact + kUncertainTicks) * max_tick <= period;
  }
  return responded > configuration.voters().size() / 2;
}

}  // namespace

struct MemberChanges::Call final : LeaderCall {
  Call(MemberChanges* member_changes, MonotonicTime deadline)
      : LeaderCall({member_changes->deps_.leader_tasks, member_changes->deps_.status_cache,
                    member_changes->deps_.clock},
                   deadline, kMinRetryDelay),
        owner(member_changes) {}

  void RunAsLeader() override { owner->AttemptAsLeader(SharedFromThis<Call>()); }

  void ForwardTo(NodeId leader) override {
    // Never forward a change a second time. The member that originally forwarded it will resend it
    // to the new leader.
    if (forwarded) return Fail(Failure::kNoLeader);
    owner->ForwardToLeader(leader, SharedFromThis<Call>());
  }

  void Fail(Failure failure) override { done(FailedOutcome(failure)); }

  MemberChanges* const owner;
  MemberChange change;
  bool forwarded = false;  // If true, the change must not be forwarded (again).
  MemberChangeCallback done;
  bool transfer_attempted = false;  // Set when the leader tries to step down before its removal.
  std::optional<MonotonicTime> removal_valid_since;  // When a voter's removal was first allowed.
  // A voter is in sync if it learns `sync_slot` by `sync_deadline`.
  std::optional<Slot> sync_slot;
  MonotonicTime sync_deadline;
  MonotonicTime report_deadline;  // Until then, a promotion waits for the learner's progress.
};

MemberChanges::MemberChanges(Options options, Deps deps, Callbacks callbacks)
    : options_(options), deps_(deps), callbacks_(std::move(callbacks)) {
  // Poll often enough that a promotion is delayed by less than an election timeout.
  deps_.leader_tasks->RunEvery(options_.election_timeout / 4,
                               [this](const paxos::ReplicaStatus&, std::function<void()> done) {
                                 PromoteReadyMember(std::move(done));
                               });
}

void MemberChanges::Change(MemberChange change, MonotonicTime deadline, bool forwarded,
                           MemberChangeCallback done) {
  const int limit = std::holds_alternative<JoinMember>(change) ? kMaxChangesInFlightForJoin
                                                               : options_.max_changes_in_flight;
  if (changes_in_flight_.fetch_add(1) >= limit) {
    changes_in_flight_.fetch_sub(1);
    return done(FailedOutcome(Failure::kOverloaded));
  }
  const auto call = std::make_shared<Call>(this, deadline);
  call->change = std::move(change);
  call->forwarded = forwarded;
  call->report_deadline = Now() + std::min(options_.election_timeout, (deadline - Now()) / 2);
  call->done = [this, done = std::move(done)](MemberOutcome outcome) {
    changes_in_flight_.fetch_sub(1);
    done(std::move(outcome));
  };
  call->Attempt();
}

void MemberChanges::AttemptAsLeader(const CallPtr& call) {
  // Wait as a linearizable read would, so that the change is validated against the latest
  // configuration.
  callbacks_.await_readable(call->deadline(), [this, call](Failure failure) {
    if (failure == Failure::kNoLeader) return call->RetryLater(failure);
    if (failure != Failure::kNone) return call->Fail(failure);
    ValidateAndPropose(call);
  });
}

void MemberChanges::ValidateAndPropose(const CallPtr& call) {
  const paxos::ConfigurationHistory history = deps_.members->Get();
  // Only one change may be in progress. Rejections wait too, because "not found" tells the caller
  // of a repeated removal that the member may stop.
  if (history.empty() || !deps_.status_cache->IsSealed(VersionOf(history)))
    return call->RetryLater(Failure::kSuperseded);
  const paxos::Configuration& current = *history.latest().configuration;
  const NextConfiguration next =
      ApplyChange(current, call->change, ObserveMembers(), callbacks_.random_member_id());
  // A learner serves before its next heartbeat reply shows the leader that it has caught up.
  if (next.rejection == MemberRejection::kNotReady && Now() < call->report_deadline)
    return call->RetryLater(Failure::kTimeout);
  if (!next.configuration) return call->done({Failure::kNone, next.rejection, {}, {}});
  const auto* removal = std::get_if<RemoveMember>(&call->change);
  const bool removes_voter = removal != nullptr && current.IsVoter(removal->id);
  if (removes_voter && options_.strict_reconfig_check) {
    // A voter that has just failed still counts as connected. Wait until the remaining voters have
    // responded, or until the rules notice the failure and reject the removal.
    if (!call->removal_valid_since) call->removal_valid_since = Now();
    if (!HasQuorumRespondedWithin(Now() - *call->removal_valid_since, *next.configuration,
                                  deps_.status_cache->progress(), options_)) {
      return call->RetryLater(Failure::kTimeout);
    }
  }
  std::string detail;
  if (const MemberRejection rejection =
          CheckRemainingVoters(*call, current, *next.configuration, detail);
      rejection != MemberRejection::kNone) {
    if (Now() < call->sync_deadline) return call->RetryLater(Failure::kTimeout);
    return call->done({Failure::kNone, rejection, {}, {}, std::move(detail)});
  }
  if (current.IsVoter(options_.self) && !next.configuration->Contains(options_.self) &&
      !call->transfer_attempted) {
    call->transfer_attempted = true;
    // The leader itself is being removed. Transfer leadership first, and then retry so that the
    // change is forwarded to the new leader.
    const NodeId successor = ChooseSuccessor(*next.configuration);
    if (successor)
      return TransferLeadership(successor, call->deadline(), [call] { call->Attempt(); });
  }
  callbacks_.propose(
      paxos::ConfigurationChange{history.latest().chosen_at, *next.configuration}.Encode(),
      call->deadline(),
      [=, this, new_member_id = next.added_id](const group::ProposeOutcome& outcome) {
        if (outcome.failure == Failure::kSuperseded) return call->RetryLater(outcome.failure);
        if (outcome.failure != Failure::kNone) return call->Fail(outcome.failure);
        if (removes_voter) return AcknowledgeOnceSealed(call);
        if (const auto* join = std::get_if<JoinMember>(&call->change)) {
          deps_.logger->Info("member joined")
              .With("member", join->name)
              .With("member_id", HexId(join->id))
              .With("replaced_id", join->replaced_id ? HexId(join->replaced_id) : "none");
        }
        call->done({Failure::kNone, MemberRejection::kNone, new_member_id,
                    deps_.status_cache->Read(Now()).members});
      });
}

void MemberChanges::AcknowledgeOnceSealed(const CallPtr& call) {
  const uint64_t version = VersionOf(deps_.members->Get());
  Await([this, version] { return deps_.status_cache->IsSealed(version); }, call->deadline(),
        [call, members = deps_.status_cache->Read(Now()).members](bool is_sealed) {
          if (!is_sealed) return call->Fail(Failure::kTimeout);
          call->done({Failure::kNone, MemberRejection::kNone, {}, members});
        });
}

MemberRejection MemberChanges::CheckRemainingVoters(Call& call, const paxos::Configuration& current,
                                                    const paxos::Configuration& next,
                                                    std::string& detail) {
  const auto* join = std::get_if<JoinMember>(&call.change);
  const auto* removal = std::get_if<RemoveMember>(&call.change);
  const bool replaces_voter = join != nullptr && current.IsVoter(join->replaced_id);
  if (!replaces_voter && (removal == nullptr || removal->kept_voters.empty())) {
    return MemberRejection::kNone;
  }
  if (!call.sync_slot) {
    call.sync_slot = deps_.status_cache->Read(Now()).chosen;
    // Leave time for a rejection to reach the caller.
    call.sync_deadline =
        Now() + std::min(options_.election_timeout, (call.deadline() - Now()) * 3 / 4);
  }
  std::set<NodeId> connected = ObserveMembers().connected;
  std::vector<NodeId> connected_voters = {options_.self};
  std::set<NodeId> in_sync = {options_.self};
  for (const paxos::MemberProgress& member : deps_.status_cache->progress()) {
    if (!current.IsVoter(member.id) || !connected.contains(member.id)) continue;
    connected_voters.push_back(member.id);
    if (member.chosen_through >= *call.sync_slot) in_sync.insert(member.id);
  }
  std::erase_if(in_sync, [&](NodeId id) { return !next.IsVoter(id); });
  const auto is_majority = [&](size_t count) { return 2 * count > next.voters().size(); };
  const auto is_sufficient = [&](const std::set<NodeId>& voters) {
    const auto is_fit = [&](NodeId id) { return voters.contains(id) && in_sync.contains(id); };
    return removal != nullptr
               ? std::ranges::all_of(removal->kept_voters, is_fit)
               : is_majority(static_cast<size_t>(std::ranges::count_if(next.voters(), is_fit)));
  };
  if (!is_sufficient(in_sync)) return MemberRejection::kNotInSync;
  // A lagging voter that is not kept must be removed first.
  if (!is_majority(in_sync.size())) return MemberRejection::kUnhealthy;
  // A stuck voter must not prevent its own removal if its hash cannot change the result.
  if (removal != nullptr && 2 * removal->kept_voters.size() > current.voters().size()) {
    std::erase_if(connected_voters,
                  [&](NodeId id) { return std::ranges::count(removal->kept_voters, id) == 0; });
  }
  // An empty node at the same address shows that the replaced copy is gone. One source is then
  // enough, because a damaged voter may be waiting for this join before it rebuilds its state.
  const bool is_copy_gone =
      replaces_voter && AttributesOf(*current.Find(join->replaced_id)).peer_urls == join->peer_urls;
  const NodeId removed = removal != nullptr ? removal->id : join->replaced_id;
  connected.insert(options_.self);
  return verifier_.Poll(
      {std::move(connected_voters), current.voters().size(), std::move(connected),
       is_copy_gone ? NodeId() : removed},
      [&](const std::set<NodeId>& verified) {
        return is_copy_gone ? !verified.empty() : is_sufficient(verified);
      },
      detail);
}

void MemberChanges::ForwardToLeader(NodeId leader, const CallPtr& call) {
  callbacks_.forward_change(
      leader, call->change, call->deadline(), [call](absl::StatusOr<MemberOutcome> result) {
        // Nothing was proposed, so it is safe to retry with a new leader.
        if (absl::IsFailedPrecondition(result.status()) ||
            (result.ok() && result->failure == Failure::kNoLeader)) {
          return call->RetryLater(Failure::kNoLeader);
        }
        if (result.ok()) return call->done(*std::move(result));
        call->Fail(absl::IsCancelled(result.status()) ? Failure::kStopped
                                                      : Failure::kTimeoutLeaderFailed);
      });
}

void MemberChanges::PromoteReadyMember(std::function<void()> done) {
  const paxos::ConfigurationHistory history = deps_.members->Get();
  const NodeId member_id =
      history.empty() ? NodeId()
                      : FindPromotableMember(*history.latest().configuration, ObserveMembers());
  if (!member_id) return done();
  Change(PromoteMember{member_id}, Now() + kPromotionTimeout, /*forwarded=*/true,
         [this, member_id, done = std::move(done)](const MemberOutcome& outcome) {
           if (outcome.failure == Failure::kNone && outcome.rejection == MemberRejection::kNone) {
             deps_.logger->Info("member caught up; promoted to voter").With("member", member_id);
             deps_.logger->Audit(
                 {.action = "MemberPromote",
                  .details = {{"member", deps_.logger->member_names().NameOf(member_id)},
                              {"member_id", HexId(member_id)}}});
           }
           done();
         });
}

void MemberChanges::MoveLeader(NodeId to, MonotonicTime deadline, Backend::TransferCallback done) {
  if (!deps_.status_cache->Read(Now()).is_leader) return done(TransferOutcome::kNotLeader);
  const paxos::ConfigurationHistory history = deps_.members->Get();
  if (history.empty() || !history.latest().configuration->IsVoter(to)) {
    return done(TransferOutcome::kBadTransferee);
  }
  if (to == options_.self) return done(TransferOutcome::kDone);
  TransferLeadership(to, deadline, [this, to, done = std::move(done)] {
    done(deps_.status_cache->Read(Now()).leader == to ? TransferOutcome::kDone
                                                      : TransferOutcome::kTimeout);
  });
}

void MemberChanges::Resign(MonotonicTime deadline, std::function<void()> done) {
  const paxos::ConfigurationHistory history = deps_.members->Get();
  const bool is_leader = deps_.status_cache->Read(Now()).is_leader && !history.empty();
  const NodeId successor = is_leader ? ChooseSuccessor(*history.latest().configuration) : NodeId();
  if (!successor) return done();
  TransferLeadership(successor, deadline, std::move(done));
}

NodeId MemberChanges::ChooseSuccessor(const paxos::Configuration& configuration) const {
  const std::set<NodeId> impaired = deps_.status_cache->impaired_peers();
  const auto links = deps_.status_cache->link_up_times();
  const auto rank = [&](const paxos::MemberProgress& member) {
    uint32_t priority =
        member.follows_live_log && links.contains(member.id) ? member.leader_priority : 0;
    if (!member.is_fit_to_lead) priority = std::min(priority, paxos::kDefaultLeaderPriority);
    return std::tuple(!impaired.contains(member.id), priority, member.chosen_through);
  };
  paxos::MemberProgress best;
  for (const paxos::MemberProgress& member : deps_.status_cache->progress()) {
    if (member.id == options_.self || !configuration.IsVoter(member.id)) continue;
    if (member.ticks_since_contact > options_.max_silent_ticks) continue;
    if (!best.id || rank(member) > rank(best)) best = member;
  }
  return best.id;
}

void MemberChanges::TransferLeadership(NodeId to, MonotonicTime deadline,
                                       std::function<void()> done) {
  deps_.logger->Info("transferring leadership").With("to", to);
  callbacks_.transfer_leadership(to);
  const auto has_new_leader = [this] {
    const NodeId leader = deps_.status_cache->leadership().leader;
    return leader && leader != options_.self;
  };
  Await(has_new_leader, std::min(deadline, Now() + options_.election_timeout),
        [done = std::move(done)](bool /*has_moved*/) { done(); });
}

void MemberChanges::Await(const std::function<bool()>& condition, MonotonicTime deadline,
                          const std::function<void(bool)>& done) {
  const bool holds = condition();
  if (holds || Now() >= deadline ||
      !deps_.leader_tasks->RunAfter(kPollInterval, [=, this] { Await(condition, deadline, done); }))
    done(holds);
}

ObservedMembers MemberChanges::ObserveMembers() const {
  ObservedMembers observed;
  observed.self = options_.self;
  observed.max_learners = options_.max_learners;
  observed.strict_reconfig_check = options_.strict_reconfig_check;
  observed.names = deps_.status_cache->names();
  observed.chosen_through = deps_.status_cache->Read(Now()).chosen;
  const std::map<NodeId, MonotonicTime> connected_since = deps_.status_cache->link_up_times();
  const MonotonicTime stable_cutoff =
      Now() -
      std::min(kStableConnectionElectionTimeouts * options_.election_timeout, kEtcdHealthInterval);
  for (const paxos::MemberProgress& member : deps_.status_cache->progress()) {
    // `ticks_since_contact` alone is not enough, because a new leader resets it even for members
    // that have never responded. The member must also have an established connection.
    const auto link = connected_since.find(member.id);
    if (link != connected_since.end() && member.ticks_since_contact <= options_.max_silent_ticks) {
      observed.connected.insert(member.id);
      if (link->second <= stable_cutoff) observed.stably_connected.insert(member.id);
    }
    if (member.ticks_since_contact > kAbsentSilenceFactor * options_.max_silent_ticks) {
      observed.absent.insert(member.id);
    }
    observed.non_voting_progress[member.id] = {member.incarnation, member.chosen_through,
                                               member.follows_live_log};
  }
  return observed;
}

}  // namespace synod::cluster
