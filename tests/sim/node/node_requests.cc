// The part of Node that clients talk to.
#include <utility>

#include "services/kv/command.h"
#include "tests/sim/node/node.h"

namespace synod::sim {

namespace {

Outcome OutcomeOf(group::Failure failure) {
  switch (failure) {
    case group::Failure::kNone:
      return Outcome::kOk;
    case group::Failure::kNoLeader:
    case group::Failure::kOverloaded:
    case group::Failure::kSuperseded:
      return Outcome::kRefused;
    default:
      return Outcome::kAmbiguous;
  }
}

}  // namespace

paxos::CommandId Node::Write(kv::Command command, WriteDone done) {
  if (!Joined()) {
    done({Outcome::kRefused, {}});
    return {};
  }
  if (Injected(Bug::kForgetRequestIds)) command.header.request_id.clear();
  const std::string bytes = kv::EncodeCommand(command.request, command.header);
  if (Injected(Bug::kAcknowledgeEarly)) {
    const auto early =
        life_->group->Propose(paxos::CommandKind::kRequest, bytes, absl::InfiniteDuration(),
                              [](const group::ProposeOutcome&) {});
    if (early) observer_.OnAcknowledged(id(), *early);
    done({Outcome::kOk, {}});
    return early.value_or(paxos::CommandId());
  }
  const auto named = std::make_shared<paxos::CommandId>();
  const auto proposed = life_->group->Propose(
      paxos::CommandKind::kRequest, bytes, clock_.Monotonic() + request_timeout_,
      [this, named, done = std::move(done)](group::ProposeOutcome outcome) {
        if (outcome.failure == group::Failure::kOverloaded) {
          world_.coverage.Saw(Situation::kOverloaded);
        }
        if (outcome.failure == group::Failure::kNone) observer_.OnAcknowledged(id(), *named);
        if (outcome.result.repeated) world_.coverage.Saw(Situation::kRetryDeduplicated);
        if (outcome.result.error == kv::Error::kRequestIdTooOld) {
          world_.coverage.Saw(Situation::kEvictedRequestIdRejected);
        }
        done({OutcomeOf(outcome.failure), std::move(outcome.result)});
      });
  if (proposed) *named = *proposed;
  return *named;
}

void Node::Read(const kv::RangeRequest& request, kv::Revision min_revision, ReadDone done) {
  if (!Joined()) {
    done({Outcome::kRefused, {}, 0});
    return;
  }
  if (Injected(Bug::kIgnoreMinRevision)) min_revision = 0;
  PendingRead read{request, min_revision, std::move(done), nullptr};
  if (Injected(Bug::kReadOldView)) read.view = life_->storage.state->View();
  const bool behind = min_revision > 0 && life_->storage.state->View()->revision() < min_revision;
  if ((request.serializable && !behind) || ReadsUnasked()) {
    Answer(read);
    return;
  }
  if (request.serializable) world_.coverage.Saw(Situation::kReadWaited);
  life_->group->AwaitReadable(clock_.Monotonic() + request_timeout_,
                              [this, read = std::move(read)](group::Failure failure) {
                                if (failure == group::Failure::kNone) return Answer(read);
                                read.done({OutcomeOf(failure), {}, 0});
                              });
}

void Node::AskAboutLease(const group::LeaseQuestion& question, LeaseAnswered done) {
  if (!Joined() || paused()) return done({});
  const paxos::ReplicaStatus status = life_->core->status();
  if (status.leader == id()) return AskKeeper(question, std::move(done));
  if (!status.leader) return done({});
  Node& leader = *nodes_[status.leader.value() - 1];
  const auto answer = [this, &leader, done](group::LeaseAnswer given) {
    network_.Carry(leader.id(), id(), [given, done] { done(given); });
  };
  network_.Carry(id(), leader.id(), [&leader, question, answer] {
    // A paused process is asked when it goes on.
    leader.After(absl::ZeroDuration(),
                 [&leader, question, answer] { leader.AskKeeper(question, answer); });
  });
}

void Node::AskKeeper(const group::LeaseQuestion& question, LeaseAnswered done) {
  if (!Joined()) return done({});
  life_->leases->Ask({question}, clock_.Monotonic() + request_timeout_,
                     [this, question, done](const std::vector<group::LeaseAnswer>& answers) {
                       const group::LeaseAnswer& answer = answers.front();
                       if (question.renew && answer.kind == group::LeaseAnswer::Kind::kSeconds) {
                         leases_->Promise(question.grant,
                                          answer.seconds + Injected(Bug::kRenewInVain));
                       }
                       done(answer);
                     });
}

void Node::AskForLock(const api::Candidates& among, const kv::KeyValue& own,
                      std::function<void()> granted) {
  if (!Joined() || paused()) return;
  const auto look = [this, among, own, granted](group::Failure failure) {
    if (failure != group::Failure::kNone) return;
    auto [there, before] = api::FindStanding(*life_->storage.state->View(), among, own, {[] {
                             return false;
                           }}).response;
    if (Injected(Bug::kLockWithoutSession)) there = true;
    if (Injected(Bug::kLockOutOfTurn) && before &&
        before->create_revision + 1 == own.create_revision)
      before.reset();
    if (there && !before) granted();
  };
  life_->group->AwaitReadable(clock_.Monotonic() + request_timeout_, look);
}

void Node::ProposeConfiguration(paxos::Configuration next) {
  if (!Joined()) return;
  const paxos::ConfigurationChange change{life_->core->status().configuration_slot,
                                          std::move(next)};
  const auto command = life_->group->Propose(paxos::CommandKind::kConfiguration, change.Encode(),
                                             clock_.Monotonic() + request_timeout_,
                                             [](const group::ProposeOutcome&) {});
  if (command) observer_.OnChangeAsked(*command);
}

bool Node::TransferLeadership(NodeId to) {
  if (!Joined() || life_->core->status().role != paxos::Role::kLeader) return false;
  life_->group->TransferLeadership(to);
  return true;
}

std::vector<paxos::MemberProgress> Node::Progress() const {
  return Joined() ? life_->core->progress() : std::vector<paxos::MemberProgress>();
}

void Node::Answer(const PendingRead& read) {
  const auto view = read.view != nullptr ? read.view : life_->storage.state->View();
  auto result = view->Range(read.request);
  if (view->revision() < read.min_revision) {
    read.done({Outcome::kRefused, {}, 0});
    return;
  }
  if (result.error == kv::Error::kCompacted) {
    world_.coverage.Saw(Situation::kCompactedReadRefused);
    if (Injected(Bug::kReadBelowFloor)) result.error = kv::Error::kNone;
  }
  if (!read.request.serializable && life_->core->status().role != paxos::Role::kLeader) {
    world_.coverage.Saw(Situation::kReadByFollower);
  }
  read.done({Outcome::kOk, std::move(result.response), view->revision(), result.error});
}

}  // namespace synod::sim
