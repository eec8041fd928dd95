#include "services/replication/group/requests/timeline.h"

#include <algorithm>
#include <ranges>
#include <variant>

namespace synod::group {
namespace {

template <class Entry>
void PushBounded(std::deque<Entry>& entries, Entry entry) {
  if (entries.size() == Timeline::kCapacity) entries.pop_front();
  entries.push_back(std::move(entry));
}

// Returns the entry for `slot`, or null.
template <class Ring>
auto* EntryOf(Ring& ring, Slot slot) {
  const size_t index = slot.value() % Timeline::kCapacity;
  return slot && index < ring.size() && ring[index].times.slot == slot ? &ring[index] : nullptr;
}

}  // namespace

std::optional<MonotonicTime> SlotTimes::VoteTime(NodeId acceptor) const {
  const auto vote = std::ranges::find(votes, acceptor, &Vote::acceptor);
  return vote == votes.end() ? std::nullopt : std::optional(vote->time);
}

template <class Commands>
Timeline::SequenceRange Timeline::OwnSequences(const Commands& commands) const {
  SequenceRange range;
  for (const auto& command : commands) {
    if (command.id.origin != self_) continue;
    range = {std::min(range.first, command.id.sequence), std::max(range.last, command.id.sequence)};
  }
  return range;
}

void Timeline::OnReady(const paxos::Ready& ready, MonotonicTime now) {
  for (const paxos::Record& record : ready.records) {
    if (const auto* accepted = std::get_if<paxos::AcceptedRecord>(&record)) {
      AddSlot({accepted->slot, accepted->ballot, now}, accepted->value, ready.token);
    } else if (const auto* learned = std::get_if<paxos::LearnedRecord>(&record)) {
      AddSlot({learned->slot, paxos::Ballot(), now}, learned->value, ready.token);
    }
  }
  for (const paxos::Message& message : ready.messages) {
    const auto* const forward = std::get_if<paxos::Forward>(&message.body);
    if (forward == nullptr) continue;
    absl::MutexLock lock(&mutex_);
    PushBounded(forwards_, {OwnSequences(forward->commands), message.to, now});
  }
  for (const paxos::ConfirmedRead& read : ready.reads) {
    absl::MutexLock lock(&mutex_);
    PushBounded(rounds_, {read, now});
  }
}

void Timeline::AddSlot(SlotTimes times, const paxos::Value& value, paxos::PersistToken token) {
  // Record a slot that is already chosen. A value and the notification that it is chosen can arrive
  // together.
  if (times.slot <= chosen_through_) times.chosen = times.proposed;
  PushBounded(unsynced_, {token, times.slot});
  const SequenceRange own_commands = OwnSequences(value.Commands());
  const size_t index = times.slot.value() % kCapacity;
  absl::MutexLock lock(&mutex_);
  if (index >= slots_.size()) slots_.resize(index + 1);
  slots_[index] = {std::move(times), own_commands, token};
  newest_index_ = index;
}

void Timeline::OnPersisted(paxos::PersistToken token, MonotonicTime now) {
  absl::MutexLock lock(&mutex_);
  for (; !unsynced_.empty() && unsynced_.front().first <= token; unsynced_.pop_front()) {
    SlotEntry* const entry = EntryOf(slots_, unsynced_.front().second);
    if (entry == nullptr || entry->token > token || entry->times.synced) continue;
    entry->times.synced = now;
    if (entry->times.ballot.node == self_) entry->times.votes.push_back({self_, now});
  }
}

void Timeline::OnVote(NodeId acceptor, const paxos::Accepted& vote, MonotonicTime now) {
  absl::MutexLock lock(&mutex_);
  SlotEntry* const entry = EntryOf(slots_, vote.slot);
  if (entry == nullptr || entry->times.ballot != vote.ballot) return;
  if (!entry->times.VoteTime(acceptor)) entry->times.votes.push_back({acceptor, now});
}

void Timeline::OnChosenThrough(Slot slot, MonotonicTime now) {
  if (slot <= chosen_through_) return;
  // After a restart or a snapshot, the watermark jumps by any number of slots.
  const uint64_t count = std::min<uint64_t>(slot - chosen_through_, kCapacity);
  chosen_through_ = slot;
  absl::MutexLock lock(&mutex_);
  for (uint64_t i = 0; i < count; ++i) {
    if (SlotEntry* entry = EntryOf(slots_, Slot(slot.value() - i))) entry->times.chosen = now;
  }
}

void Timeline::OnApplied(Slot first, Slot last, MonotonicTime start, MonotonicTime end) {
  absl::MutexLock lock(&mutex_);
  for (Slot slot = first; slot <= last; ++slot) {
    SlotEntry* const entry = EntryOf(slots_, slot);
    if (entry == nullptr) continue;
    entry->times.apply_started = start;
    entry->times.applied = end;
  }
}

WriteTimes Timeline::FindWrite(uint64_t sequence) const {
  WriteTimes times;
  absl::MutexLock lock(&mutex_);
  // A command is usually looked up right after its completion, so both searches run backward.
  for (const ForwardEntry& forward : std::views::reverse(forwards_)) {
    if (!forward.commands.Contains(sequence)) continue;
    times.forwarded = forward.time;
    times.forwarded_to = forward.leader;
    break;
  }
  for (size_t age = 0; age < slots_.size() && !times.slot; ++age) {
    const SlotEntry& entry = slots_[(newest_index_ + slots_.size() - age) % slots_.size()];
    if (entry.own_commands.Contains(sequence)) times.slot = entry.times;
  }
  return times;
}

std::optional<SlotTimes> Timeline::FindSlot(Slot slot) const {
  absl::MutexLock lock(&mutex_);
  const SlotEntry* const entry = EntryOf(slots_, slot);
  return entry == nullptr ? std::nullopt : std::optional(entry->times);
}

std::optional<ReadTimes> Timeline::FindRead(uint64_t round) const {
  absl::MutexLock lock(&mutex_);
  if (rounds_.size() == kCapacity && round < rounds_.front().read.read_id) return std::nullopt;
  // If the core rejects a round, its reads move to a later round.
  const auto confirmed = std::ranges::partition_point(
      rounds_, [round](const RoundEntry& entry) { return entry.read.read_id < round; });
  if (confirmed == rounds_.end()) return ReadTimes();
  const SlotEntry* const entry = EntryOf(slots_, confirmed->read.slot);
  return ReadTimes{confirmed->time, entry == nullptr ? std::nullopt : entry->times.applied};
}

}  // namespace synod::group
