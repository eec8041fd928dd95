#include "services/paxos/replicated_log.h"

#include <limits>
#include <variant>

#include "common/base/check.h"

namespace synod::paxos {

ReplicatedLog::ReplicatedLog(const ReplicaOptions* options, const Incarnations* incarnations,
                             Outbox* outbox, RecoveredState recovered)
    : options_(*options),
      incarnations_(*incarnations),
      outbox_(*outbox),
      acceptor_(recovered.promised, std::move(recovered.accepted),
                kMaxVoteWindowsAhead * options_.window),
      learner_(recovered.applied),
      history_(std::move(recovered.configurations)),
      votes_discarded_through_(recovered.votes_discarded_through),
      durable_applied_(recovered.applied) {
  acceptor_.SetLostVotes(std::move(recovered.lost_votes), recovered.lost_through);
  for (ChosenValue& chosen : recovered.chosen) Choose(std::move(chosen));
  if (history_.empty()) return;
  UpdateOtherMembers();
  CollectChosenValues();
  acceptor_.DiscardThrough(voting_closed_through());
  durable_chosen_ = watermark();
}

bool ReplicatedLog::OnPrepare(const Prepare& prepare) {
  SYNOD_CHECK(incarnations_.may_vote());
  const NodeId from = prepare.ballot.node;
  // A promise that the node sends to itself does not cross the network, so it needs no size limit.
  const size_t max_bytes =
      from == options_.self ? std::numeric_limits<size_t>::max() : options_.max_promise_bytes;
  const Ballot old_promise = promised();
  Acceptor::PrepareResult result =
      acceptor_.OnPrepare(prepare, voting_closed_through(), learner_.buffered_values(), max_bytes);
  SYNOD_CHECK(result.record ? promised() > old_promise : promised() == old_promise);
  if (result.record) outbox_.Persist(*result.record);
  if (auto* promise = std::get_if<Promise>(&result.reply)) {
    outbox_.SendAfterSync(from, std::move(*promise));
  } else if (from != options_.self) {
    outbox_.Send(from, std::get<BallotRejected>(result.reply));
  }
  return result.record.has_value();
}

bool ReplicatedLog::OnAccept(const Accept& accept) {
  // If the learner has buffered a chosen value for this slot, the log must keep that value.
  // Ignoring an Accept for a different value is safe. An Accept for the same value is processed,
  // because the leader may need this vote to choose the value again.
  const std::map<Slot, Value>& chosen = learner_.buffered_values();
  const auto buffered = chosen.find(accept.slot);
  if (buffered != chosen.end() && !(buffered->second == accept.value)) return false;
  auto result = acceptor_.OnAccept(accept, voting_closed_through());
  if (!result) return true;
  const NodeId from = accept.ballot.node;
  if (const auto* rejection = std::get_if<BallotRejected>(&result->reply)) {
    if (from != options_.self) outbox_.Send(from, *rejection);
    return false;
  }
  SYNOD_CHECK(promised() == accept.ballot) << "a vote implies a promise";
  if (result->record) {
    const Slot watermark_hint = result->record->chosen_through;
    PersistSlotRecord(accept.slot, watermark_hint, std::move(*result->record));
  }
  // If this node is not allowed to vote, it logs the value but must not acknowledge it.
  if (incarnations_.may_vote()) outbox_.SendAfterSync(from, std::get<Accepted>(result->reply));
  return true;
}

void ReplicatedLog::PersistSlotRecord(Slot slot, Slot watermark_hint, Record record) {
  SYNOD_CHECK(slot > watermark()) << "slot=" << slot << " is already chosen";
  SYNOD_CHECK(watermark_hint <= slot);
  const PersistToken token = outbox_.Persist(std::move(record));
  SYNOD_CHECK(!outbox_.IsDurable(token));
  persist_tokens_[slot] = token;
  watermark_hints_.push_back({token, watermark_hint});
}

bool ReplicatedLog::OnLearned(const Learned& learned) {
  const Slot old_watermark = watermark();
  for (const ChosenValue& chosen : learned.values) {
    if (chosen.slot <= watermark()) continue;
    // Learn values only in order. Values after a gap would have to be buffered, and they will be
    // requested again anyway.
    if (chosen.slot != watermark().next()) break;
    const AcceptedValue* accepted = acceptor_.Find(chosen.slot);
    if (accepted == nullptr || !(accepted->value == chosen.value) ||
        acceptor_.IsVoteUnreliable(chosen.slot)) {
      PersistSlotRecord(chosen.slot, chosen.slot, LearnedRecord{chosen.slot, chosen.value});
    }
    learner_.Choose(chosen.slot, chosen.value);
  }
  return watermark() > old_watermark;
}

bool ReplicatedLog::OnSnapshotInstalled(Slot slot, ConfigurationHistory configurations) {
  OnApplied(slot);
  votes_discarded_through_ = std::max(votes_discarded_through_, slot);
  // The snapshot already contains the undelivered values up to `slot`, so drop them. Later values
  // are still delivered once their log records are durable.
  while (!undelivered_values_.empty() && undelivered_values_.front().slot <= slot)
    undelivered_values_.pop_front();
  persist_tokens_.erase(persist_tokens_.begin(), persist_tokens_.upper_bound(slot));
  if (slot <= watermark() && !history_.empty()) return false;
  SYNOD_CHECK(undelivered_values_.empty());
  history_ = std::move(configurations);
  UpdateOtherMembers();
  learner_.JumpTo(slot);
  return true;
}

bool ReplicatedLog::CollectChosenValues() {
  bool history_changed = false;
  for (ChosenValue& chosen : learner_.TakeChosen()) {
    SYNOD_CHECK(undelivered_values_.empty() ||
                undelivered_values_.back().slot.next() == chosen.slot);
    const size_t previous_size = history_.size();
    history_changed |= history_.Choose(chosen.slot, chosen.value, options_.window);
    history_changed |= history_.size() != previous_size;
    undelivered_values_.push_back(std::move(chosen));
  }
  acceptor_.DiscardThrough(watermark());
  if (history_changed) UpdateOtherMembers();
  return history_changed;
}

void ReplicatedLog::UpdateOtherMembers() {
  other_members_ = history_.Members();
  std::erase(other_members_, options_.self);
}

bool ReplicatedLog::HasValuesToApply() const {
  if (undelivered_values_.empty()) return false;
  const auto token_entry = persist_tokens_.find(undelivered_values_.front().slot);
  return token_entry == persist_tokens_.end() || outbox_.IsDurable(token_entry->second);
}

std::vector<ChosenValue> ReplicatedLog::TakeValuesToApply() {
  std::vector<ChosenValue> values;
  for (; HasValuesToApply(); undelivered_values_.pop_front()) {
    values.push_back(std::move(undelivered_values_.front()));
    SYNOD_CHECK(values.back().slot <= watermark());
    persist_tokens_.erase(values.back().slot);
  }
  return values;
}

void ReplicatedLog::OnPersisted() {
  while (!watermark_hints_.empty() && outbox_.IsDurable(watermark_hints_.front().first)) {
    durable_chosen_ = std::max(durable_chosen_, watermark_hints_.front().second);
    watermark_hints_.pop_front();
  }
}

void ReplicatedLog::OnApplied(Slot durable_slot) {
  durable_applied_ = std::max(durable_applied_, durable_slot);
  durable_chosen_ = std::max(durable_chosen_, durable_slot);
}

void ReplicatedLog::AllowTruncation(Slot slot) {
  truncated_through_ = std::max(truncated_through_, std::min(slot, durable_applied_));
  SYNOD_CHECK(truncated_through_ <= durable_applied_);
}

void ReplicatedLog::OnHeartbeat(const Heartbeat& heartbeat) {
  AllowTruncation(heartbeat.truncated_through);
  if (heartbeat.recovery_complete && heartbeat.ballot > lost_through() && !repaired_at_slot_) {
    repaired_at_slot_ = heartbeat.chosen_through;
  }
  MaybeMarkRepaired(Ballot());
}

// Repair takes two steps. First, a leader must complete recovery at a ballot higher than those of
// the lost votes. After that, the lost votes can matter only in the slots up to the watermark that
// the leader had at that time. Second, this node must learn the values of all those slots.
void ReplicatedLog::MaybeMarkRepaired(const Ballot& recovered_ballot) {
  if (!lost_through()) return;
  const bool has_caught_up = repaired_at_slot_ && watermark() >= *repaired_at_slot_;
  if (!has_caught_up && recovered_ballot <= lost_through()) return;
  acceptor_.MarkRepaired();
  outbox_.Persist(RepairedRecord());
}

bool ReplicatedLog::MayLead() const {
  // A node that has lost its state does not know the chosen values and must wait for a snapshot.
  return incarnations_.may_vote() && votes_discarded_through_ <= watermark() &&
         history_.IsVoterAfterSlot(options_.self, watermark());
}

}  // namespace synod::paxos
