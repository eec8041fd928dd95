#include "services/node/election_recorder.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"

namespace synod::node {
namespace {

size_t CountCommands(const paxos::Value& value) {
  return value.kind() == paxos::Value::Kind::kConfiguration ? 1 : value.Commands().size();
}

// A member without a quorum repeats its pre-vote indefinitely, so only the latest one is kept.
void DropFailedPreVote(cluster::v1::Election& record) {
  auto& steps = *record.mutable_steps();
  for (int i = steps.size() - 1; i >= 0; --i) {
    const std::string name = steps[i].name();
    if (name == "pre-vote" || name == "granted" || name == "denied") steps.DeleteSubrange(i, 1);
    if (name == "pre-vote") break;
  }
  record.set_failed_pre_votes(record.failed_pre_votes() + 1);
}

}  // namespace

cluster::v1::Elections ElectionRecorder::Report() const {
  const absl::MutexLock lock(&mutex_);
  cluster::v1::Elections report;
  if (last_) *report.mutable_last() = *last_;
  if (candidacy_)
    *(candidacy_->is_elected ? report.mutable_last() : report.mutable_candidacy()) = OwnRecord();
  return report;
}

std::optional<paxos::Ballot> ElectionRecorder::BeginFetch() {
  const absl::MutexLock lock(&mutex_);
  const bool is_needed = leader_ && leader_.node != self_ && !(last_ && last_->complete());
  if (!is_needed || std::exchange(is_fetching_, true)) return std::nullopt;
  return leader_;
}

void ElectionRecorder::EndFetch(const paxos::Ballot& leader,
                                absl::StatusOr<cluster::v1::Election> record) {
  const absl::MutexLock lock(&mutex_);
  if (leader != leader_) return;
  is_fetching_ = false;
  // The member may have restarted or learned of another leader since it was elected.
  if (record.ok() && record->ballot().round() == leader.round &&
      record->ballot().node() == leader.node.value()) {
    last_ = *std::move(record);
  }
}

void ElectionRecorder::OnFollow(const paxos::Ballot& leader) {
  const absl::MutexLock lock(&mutex_);
  candidacy_.reset();
  trigger_.reset();
  if (std::exchange(leader_, leader) == leader) return;
  last_.reset();
  is_fetching_ = false;
}

void ElectionRecorder::OnTrigger(paxos::ElectionTrigger trigger) {
  const absl::MutexLock lock(&mutex_);
  trigger_ = trigger;
}

void ElectionRecorder::OnPreVote(const paxos::PreVote& pre_vote,
                                 const paxos::Configuration& configuration) {
  const absl::MutexLock lock(&mutex_);
  Candidacy& candidacy = StartAttempt(configuration);
  if (candidacy.pre_vote) DropFailedPreVote(candidacy.record);
  candidacy.pre_vote = pre_vote.ballot;
  candidacy.pre_vote_replies = {self_};
  AddStep("pre-vote", self_);
}

void ElectionRecorder::OnPrepare(const paxos::Prepare& prepare,
                                 const paxos::Configuration& configuration) {
  const absl::MutexLock lock(&mutex_);
  Candidacy& candidacy = StartAttempt(configuration);
  candidacy.pre_vote = {};
  candidacy.ballot = prepare.ballot;
  candidacy.prepare_replies.clear();
  candidacy.next_slot = prepare.chosen_through.next();
  candidacy.record.mutable_ballot()->set_round(prepare.ballot.round);
  candidacy.record.mutable_ballot()->set_node(prepare.ballot.node.value());

  Step& step = AddStep("prepare", self_);
  step.set_ballot(FormatBallot(prepare.ballot));
  step.set_chosen_slot(prepare.chosen_through.value());
}

void ElectionRecorder::OnPreVoteReply(NodeId from, const paxos::PreVoteReply& reply) {
  const absl::MutexLock lock(&mutex_);
  if (from == self_ || !candidacy_ || !reply.ballot || reply.ballot != candidacy_->pre_vote) return;
  // Repeated pre-votes have the same ballot, so a grant can follow a denial of an earlier one.
  if (candidacy_->pre_vote_replies.insert(from).second || reply.granted)
    AddStep(reply.granted ? "granted" : "denied", from);
}

void ElectionRecorder::OnPromise(NodeId from, const paxos::Promise& promise) {
  const absl::MutexLock lock(&mutex_);
  if (!IsRecording(promise.ballot)) return;
  // A second promise is a duplicate, unless it continues one that withheld votes.
  if (std::exchange(candidacy_->prepare_replies[from], promise.withheld.empty())) return;

  Step& step = AddStep("promise", from);
  step.set_chosen_slot(promise.chosen_through.value());
  step.set_withheld_votes(!promise.withheld.empty());
  step.set_lost_votes(static_cast<bool>(promise.lost_through));
  step.set_late(candidacy_->is_elected);
  if (promise.accepted.empty()) return;
  step.set_accepted_count(promise.accepted.size());
  step.set_first_accepted_slot(promise.accepted.front().slot.value());
  step.set_last_accepted_slot(promise.accepted.back().slot.value());
  step.set_ballot(FormatBallot(
      std::ranges::max_element(promise.accepted, {}, &paxos::AcceptedValue::ballot)->ballot));
}

void ElectionRecorder::OnRejected(NodeId from, const paxos::BallotRejected& rejection) {
  const absl::MutexLock lock(&mutex_);
  if (!IsRecording(rejection.ballot)) return;
  candidacy_->prepare_replies[from] = true;
  AddStep("rejected", from).set_ballot(FormatBallot(rejection.promised));
}

void ElectionRecorder::OnElected() {
  const absl::MutexLock lock(&mutex_);
  SYNOD_CHECK(candidacy_ && candidacy_->ballot);
  candidacy_->is_elected = true;
  candidacy_->pre_vote = {};
  AddStep("elected", self_);

  leader_ = candidacy_->ballot;
  trigger_.reset();
  last_.reset();
  is_fetching_ = false;
}

void ElectionRecorder::OnRepropose(const paxos::Accept& accept, const paxos::Ballot& vote,
                                   bool is_barrier) {
  const absl::MutexLock lock(&mutex_);
  if (!IsRecording(accept.ballot)) return;
  if (candidacy_->record.slots().empty()) AddStep("accept", self_);

  // The proposer skips the slots that it knows to be chosen.
  if (accept.slot > candidacy_->next_slot) {
    cluster::v1::Election::Slots skipped;
    skipped.set_first(candidacy_->next_slot.value());
    skipped.set_last(accept.slot.value() - 1);
    skipped.set_action("learned");
    AddSlots(std::move(skipped));
  }
  candidacy_->next_slot = accept.slot.next();

  cluster::v1::Election::Slots slots;
  slots.set_first(accept.slot.value());
  slots.set_last(accept.slot.value());
  if (vote) {
    slots.set_action("re-proposed");
    slots.set_ballot(FormatBallot(vote));
    slots.set_commands(CountCommands(accept.value));
  } else {
    slots.set_action(is_barrier ? "barrier" : "no-op");
  }
  AddSlots(std::move(slots));
}

void ElectionRecorder::OnServing() {
  const absl::MutexLock lock(&mutex_);
  SYNOD_CHECK(candidacy_ && candidacy_->is_elected);
  AddStep("serving", self_);
  candidacy_->serving_since = clock_.Monotonic();
}

ElectionRecorder::Candidacy& ElectionRecorder::StartAttempt(
    const paxos::Configuration& configuration) {
  if (candidacy_ && candidacy_->is_elected) {
    last_ = OwnRecord();
    last_->set_complete(true);
    candidacy_.reset();
  }
  if (!candidacy_) {
    candidacy_ = Candidacy{.start = clock_.Monotonic()};
    candidacy_->record.set_candidate(name_of_(self_));
    candidacy_->record.set_cause(Cause());
    if (leader_) candidacy_->record.set_previous_leader(name_of_(leader_.node));
  }
  candidacy_->voters = configuration.voters();
  return *candidacy_;
}

bool ElectionRecorder::IsRecording(const paxos::Ballot& ballot) const {
  if (!candidacy_ || !ballot || ballot != candidacy_->ballot) return false;
  return !candidacy_->serving_since ||
         clock_.Monotonic() - *candidacy_->serving_since < kLateReplyPeriod;
}

ElectionRecorder::Step& ElectionRecorder::AddStep(const char* name, NodeId member) {
  cluster::v1::Election& record = candidacy_->record;
  const MonotonicTime now = clock_.Monotonic();
  if (record.steps().empty()) {
    candidacy_->start = now;
    record.set_start_time_ms(absl::ToUnixMillis(clock_.Wall()));
  }
  if (record.steps_size() == kMaxSteps) {
    record.mutable_steps()->DeleteSubrange(0, 1);
    record.set_omitted_steps(record.omitted_steps() + 1);
  }
  Step& step = *record.add_steps();
  step.set_name(name);
  step.set_member(name_of_(member));
  step.set_time_us(absl::ToInt64Microseconds(now - candidacy_->start));
  return step;
}

void ElectionRecorder::AddSlots(cluster::v1::Election::Slots slots) {
  auto& ranges = *candidacy_->record.mutable_slots();
  if (!ranges.empty()) {
    cluster::v1::Election::Slots& last = *ranges.rbegin();
    const bool is_same = last.action() == slots.action() && last.ballot() == slots.ballot();
    // The last range absorbs whatever does not fit. The first barrier gets one range in addition.
    const int max_ranges = kMaxSlotRanges + (slots.action() == "barrier" ? 1 : 0);
    if (is_same || ranges.size() >= max_ranges) {
      last.set_last(slots.last());
      last.set_commands(last.commands() + slots.commands());
      if (is_same) return;
      last.set_action("mixed");
      return last.clear_ballot();
    }
  }
  ranges.Add(std::move(slots));
}

cluster::v1::Election ElectionRecorder::OwnRecord() const {
  cluster::v1::Election record = candidacy_->record;
  record.set_voter_count(static_cast<uint32_t>(candidacy_->voters.size()));
  for (const NodeId voter : candidacy_->voters) {
    const bool has_replied = candidacy_->pre_vote ? candidacy_->pre_vote_replies.contains(voter)
                                                  : candidacy_->prepare_replies.contains(voter);
    if (!has_replied) record.add_silent_voters(name_of_(voter));
  }
  std::sort(record.mutable_silent_voters()->begin(), record.mutable_silent_voters()->end());
  record.set_complete(candidacy_->is_elected && !IsRecording(candidacy_->ballot));
  return record;
}

const char* ElectionRecorder::Cause() const {
  if (trigger_ == paxos::ElectionTrigger::kLeaderDown) return "leader-down";
  if (trigger_ == paxos::ElectionTrigger::kTransfer) return "transfer";
  if (trigger_ == paxos::ElectionTrigger::kLostVotes) return "lost-votes";
  if (!leader_) return "startup";
  return leader_.node == self_ ? "stepped-down" : "timeout";
}

std::string ElectionRecorder::FormatBallot(const paxos::Ballot& ballot) const {
  return absl::StrCat(ballot.round, ".", name_of_(ballot.node));
}

}  // namespace synod::node
