#include "services/paxos/learner.h"

#include <utility>

#include "common/base/check.h"

namespace synod::paxos {

void Learner::Choose(Slot slot, Value value) {
  if (slot <= chosen_through_) return;
  if (slot != chosen_through_.next()) {
    buffered_values_.try_emplace(slot, std::move(value));
    return;
  }
  Advance(slot, std::move(value));
  AdvanceOverBufferedValues();
}

void Learner::OnWatermark(Slot watermark, const Ballot& ballot, const Acceptor& acceptor) {
  AdvanceOverBufferedValues();
  while (chosen_through_ < watermark) {  // All slots up to `watermark` are known to be chosen.
    const AcceptedValue* accepted = acceptor.Find(chosen_through_.next());
    if (accepted == nullptr || accepted->ballot != ballot) return;
    // Because the log is corrupt, this vote might not survive a restart. Fetch the value from a
    // peer instead, so that it is written to the log again.
    if (acceptor.IsVoteUnreliable(accepted->slot)) return;
    Advance(accepted->slot, accepted->value);
    AdvanceOverBufferedValues();
  }
}

void Learner::JumpTo(Slot slot) {
  if (slot <= chosen_through_) return;
  chosen_through_ = slot;
  newly_chosen_.clear();
  AdvanceOverBufferedValues();
}

std::vector<ChosenValue> Learner::TakeChosen() {
  return std::exchange(newly_chosen_, {});
}

void Learner::Advance(Slot slot, Value value) {
  SYNOD_CHECK(slot == chosen_through_.next()) << "slot=" << slot << " leaves a gap";
  chosen_through_ = slot;
  newly_chosen_.push_back({slot, std::move(value)});
}

void Learner::AdvanceOverBufferedValues() {
  auto next = buffered_values_.begin();
  while (next != buffered_values_.end() && next->first <= chosen_through_.next()) {
    if (next->first == chosen_through_.next()) Advance(next->first, std::move(next->second));
    next = buffered_values_.erase(next);
  }
}

}  // namespace synod::paxos
