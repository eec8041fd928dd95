#include "services/node/member_changes.h"

#include <algorithm>
#include <map>
#include <utility>

#include "common/random.h"
#include "services/node/identity.h"

namespace synod::node {
namespace {

using group::Failure;

// Each that waits looks again and again: more than this are refused.
constexpr int kMaxOpen = 256;

// Between two looks at something that will change soon.
constexpr absl::Duration kChangeRetryDelay = absl::Milliseconds(10);

// How long a connection must have held to count as steady, in election timeouts: etcd's five
// seconds (HealthInterval) at its default for those.
constexpr int kSteadyTimeouts = 5;

// How long a non-voting member's promotion may take before it is tried again.
constexpr absl::Duration kPromotionPatience = absl::Seconds(5);

group::MemberOutcome Failed(Failure failure) {
  return {failure, group::MemberRefusal::kNone, {}, {}};
}

}  // namespace

struct MemberChanges::Call {
  group::MemberChange change;
  absl::Duration deadline;
  bool handed_on = false;
  group::MembersDone done;
  bool handed_over = false;  // tried to, because the leader itself is to go
};

MemberChanges::MemberChanges(Options options, Shared shared, Outlets outlets)
    : options_(options), shared_(shared), outlets_(std::move(outlets)) {
  // Often enough that nobody waits for a vote longer than for an election.
  shared_.duties->Every(options_.election_timeout / 4,
                        [this](const paxos::ReplicaStatus&, std::function<void()> done) {
                          PromoteWhoIsReady(std::move(done));
                        });
}

void MemberChanges::Change(group::MemberChange change, absl::Duration deadline, bool handed_on,
                           group::MembersDone done) {
  if (open_.fetch_add(1) >= kMaxOpen) {
    open_.fetch_sub(1);
    return done(Failed(Failure::kOverloaded));
  }
  const auto ended = [this, done = std::move(done)](group::MemberOutcome outcome) {
    open_.fetch_sub(1);
    done(std::move(outcome));
  };
  Try(std::make_shared<Call>(Call{std::move(change), deadline, handed_on, ended}));
}

void MemberChanges::Try(const CallPtr& call) {
  const api::NodeStatus status = shared_.board->Read(Now());
  if (status.leading) return TryAsLeader(call);
  if (!status.leader || status.leader == options_.self) return TryLater(call, Failure::kNoLeader);
  if (call->handed_on) return call->done(Failed(Failure::kNoLeader));
  TryThrough(status.leader, call);
}

void MemberChanges::TryLater(const CallPtr& call, Failure failure) {
  if (Now() >= call->deadline) return call->done(Failed(failure));
  if (!shared_.duties->After(kChangeRetryDelay, [this, call] { Try(call); })) {
    call->done(Failed(Failure::kStopped));
  }
}

void MemberChanges::TryAsLeader(const CallPtr& call) {
  // Refusals must not come from a state that others know to be old.
  outlets_.await_readable(call->deadline, [this, call](Failure failure) {
    if (failure == Failure::kNoLeader) return TryLater(call, failure);
    if (failure != Failure::kNone) return call->done(Failed(failure));
    Decide(call);
  });
}

void MemberChanges::Decide(const CallPtr& call) {
  const paxos::ConfigurationHistory history = shared_.members->Get();
  // One change at a time: the one before must be in force.
  if (history.empty() || shared_.board->Read(Now()).chosen.next() < history.latest().governs_from) {
    return TryLater(call, Failure::kSuperseded);
  }
  const paxos::Configuration& now = *history.latest().configuration;
  const NextConfiguration next = ApplyChange(now, call->change, Observe(), RandomNumber());
  if (!next.configuration) return call->done({Failure::kNone, next.refusal, {}, {}});
  if (now.IsVoter(options_.self) && !next.configuration->Contains(options_.self) &&
      !std::exchange(call->handed_over, true)) {
    // What follows goes through the new leader.
    const NodeId successor = Successor(*next.configuration);
    if (successor)
      return TransferLeadership(successor, call->deadline, [this, call] { Try(call); });
  }
  outlets_.propose(
      paxos::ConfigurationChange{history.latest().chosen_at, *next.configuration}.Encode(),
      call->deadline, [this, call, added = next.added](const group::ProposeOutcome& outcome) {
        if (outcome.failure == Failure::kSuperseded) return TryLater(call, outcome.failure);
        if (outcome.failure != Failure::kNone) return call->done(Failed(outcome.failure));
        call->done({Failure::kNone, group::MemberRefusal::kNone, added,
                    shared_.board->Read(Now()).members});
      });
}

void MemberChanges::TryThrough(NodeId leader, const CallPtr& call) {
  outlets_.ask_for_change(
      leader, call->change, call->deadline,
      [this, call](absl::StatusOr<group::MemberOutcome> answer) {
        // Nothing was proposed: there may be another leader by now.
        if (absl::IsFailedPrecondition(answer.status()) ||
            (answer.ok() && answer->failure == Failure::kNoLeader)) {
          return TryLater(call, Failure::kNoLeader);
        }
        if (answer.ok()) return call->done(*std::move(answer));
        call->done(Failed(absl::IsCancelled(answer.status()) ? Failure::kStopped
                                                             : Failure::kTimeoutLeaderFailed));
      });
}

void MemberChanges::PromoteWhoIsReady(std::function<void()> done) {
  const paxos::ConfigurationHistory history = shared_.members->Get();
  const NodeId ready =
      history.empty() ? NodeId() : ReadyForVote(*history.latest().configuration, Observe());
  if (!ready) return done();
  Change(
      group::PromoteMember{ready}, Now() + kPromotionPatience, /*handed_on=*/true,
      [this, ready, done = std::move(done)](const group::MemberOutcome& outcome) {
        if (outcome.failure == Failure::kNone && outcome.refusal == group::MemberRefusal::kNone) {
          shared_.log->Info("member has caught up and votes").With("member", HexId(ready));
        }
        done();
      });
}

void MemberChanges::MoveLeader(NodeId to, absl::Duration deadline,
                               api::Backend::TransferDone done) {
  if (!shared_.board->Read(Now()).leading) return done(api::TransferOutcome::kNotLeader);
  const paxos::ConfigurationHistory history = shared_.members->Get();
  if (history.empty() || !history.latest().configuration->IsVoter(to)) {
    return done(api::TransferOutcome::kBadTransferee);
  }
  if (to == options_.self) return done(api::TransferOutcome::kDone);
  TransferLeadership(to, deadline, [this, to, done = std::move(done)] {
    done(shared_.board->Read(Now()).leader == to ? api::TransferOutcome::kDone
                                                 : api::TransferOutcome::kTimeout);
  });
}

void MemberChanges::Resign(absl::Duration deadline, std::function<void()> done) {
  const paxos::ConfigurationHistory history = shared_.members->Get();
  const bool leads = shared_.board->Read(Now()).leading && !history.empty();
  const NodeId successor = leads ? Successor(*history.latest().configuration) : NodeId();
  if (!successor) return done();
  TransferLeadership(successor, deadline, std::move(done));
}

NodeId MemberChanges::Successor(const paxos::Configuration& configuration) const {
  paxos::MemberProgress best;
  for (const paxos::MemberProgress& member : shared_.board->progress()) {
    if (member.id == options_.self || !configuration.IsVoter(member.id)) continue;
    if (member.silent_ticks > options_.silent_ticks) continue;
    if (!best.id || member.chosen_through > best.chosen_through) best = member;
  }
  return best.id;
}

void MemberChanges::TransferLeadership(NodeId to, absl::Duration deadline,
                                       std::function<void()> then) {
  shared_.log->Info("transferring leadership").With("to", HexId(to));
  outlets_.transfer(to);
  AwaitSuccessor(std::min(deadline, Now() + options_.election_timeout), std::move(then));
}

void MemberChanges::AwaitSuccessor(absl::Duration until, std::function<void()> then) {
  const NodeId leader = shared_.board->Read(Now()).leader;
  const bool replaced = leader && leader != options_.self;
  if (replaced || Now() >= until || !shared_.duties->After(kChangeRetryDelay, [this, until, then] {
        AwaitSuccessor(until, then);
      })) {
    then();
  }
}

ObservedMembers MemberChanges::Observe() const {
  ObservedMembers observed;
  observed.self = options_.self;
  observed.names = shared_.board->names();
  observed.chosen_through = shared_.board->Read(Now()).chosen;
  const std::map<NodeId, absl::Duration> links = shared_.board->links();
  const absl::Duration steady_since = Now() - kSteadyTimeouts * options_.election_timeout;
  for (const paxos::MemberProgress& member : shared_.board->progress()) {
    // Of one that it has never heard a leader knows only since when it leads: not that it is there.
    const auto link = links.find(member.id);
    if (link != links.end() && member.silent_ticks <= options_.silent_ticks) {
      observed.connected.insert(member.id);
      if (link->second <= steady_since) observed.steady.insert(member.id);
    }
    observed.non_voting[member.id] = {member.incarnation, member.chosen_through};
  }
  return observed;
}

}  // namespace synod::node
