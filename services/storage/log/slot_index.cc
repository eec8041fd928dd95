#include "services/storage/log/slot_index.h"

#include <algorithm>

namespace synod::storage {

void SlotIndex::Add(uint64_t segment, const RecordDescriptor& record) {
  ClearReopenedSlots(record);
  UpdateChosenHint(record);
  if (record.key.slot <= truncated_through_) return;
  const bool is_learned = record.key.kind == RecordKind::kLearned;
  lost_slots_.erase(record.key.slot);
  const Entry new_entry{segment,       record.checksum, record.key.ballot,
                        record.offset, record.length,   record.key.kind};
  const auto [found, inserted] = slots_.try_emplace(record.key.slot, new_entry);
  const Entry& old_entry = found->second;
  // A learned value replaces any entry. A vote replaces only a vote whose ballot is not higher.
  const bool is_competing_vote = !inserted && !is_learned;
  if (is_competing_vote && old_entry.kind == RecordKind::kLearned) return;
  if (is_competing_vote && new_entry.ballot < old_entry.ballot) return;
  // Checksums depend on the record's location, so only the lengths can be compared. That covers the
  // usual case, because the first value of a new leader that is not a reproposal is a no-op.
  if (old_entry.kind == RecordKind::kAccepted && old_entry.length != new_entry.length) {
    NoteOverruledVote(record.key.slot, old_entry.ballot);
  }
  found->second = new_entry;
  if (!is_learned && record.key.slot <= chosen_hint_) reopened_slots_.insert(record.key.slot);
}

void SlotIndex::MarkLost(const RecordDescriptor& record) {
  // Only the value is lost. The descriptor is intact, so its chosen_through field is still valid.
  UpdateChosenHint(record);
  if (record.key.slot <= truncated_through_) return;
  const auto existing = slots_.find(record.key.slot);
  if (existing != slots_.end() && existing->second.kind == RecordKind::kLearned) return;
  if (record.key.kind == RecordKind::kLearned) {
    // A learned record is not a vote. Any vote in this slot was written as a separate record. The
    // vote can be missing only if that separate record was lost without a trace, which means that
    // even its slot is unknown.
    paxos::Ballot& bound = lost_slots_[record.key.slot];
    bound = std::max(bound, max_unidentified_lost_ballot_);
  } else if (existing == slots_.end() || existing->second.ballot < record.key.ballot) {
    lost_slots_[record.key.slot] = record.key.ballot;
  }
}

void SlotIndex::MarkSuspectVotesLost(paxos::Ballot bound) {
  max_unidentified_lost_ballot_ = std::max(max_unidentified_lost_ballot_, bound);
  for (auto it = slots_.upper_bound(chosen_hint_); it != slots_.end(); ++it) {
    // If the slot is already marked as lost, keep its existing bound. This is safe because
    // LogState::lost_through reports the new bound for all slots until the log has been repaired.
    if (it->second.kind == RecordKind::kAccepted) lost_slots_.try_emplace(it->first, bound);
  }
  for (const Slot slot : reopened_slots_) lost_slots_.try_emplace(slot, bound);
}

void SlotIndex::MarkGapsLost(paxos::Ballot bound) {
  auto existing = slots_.begin();
  for (Slot slot = truncated_through_.next(); slot <= chosen_hint_; ++slot) {
    if (existing != slots_.end() && existing->first == slot) {
      ++existing;
    } else {
      lost_slots_.try_emplace(slot, bound);
    }
  }
}

// When the node wrote `record`, it knew the chosen values of all slots up to record.chosen_through.
// For each of those slots, the log held either the chosen value or no value. The slots therefore no
// longer count as reopened (see reopened_slots() in slot_index.h).
void SlotIndex::ClearReopenedSlots(const RecordDescriptor& record) {
  reopened_slots_.erase(reopened_slots_.begin(),
                        reopened_slots_.upper_bound(record.chosen_through));
  if (record.key.kind == RecordKind::kLearned) reopened_slots_.erase(record.key.slot);
}

void SlotIndex::NoteOverruledVote(Slot slot, paxos::Ballot ballot) {
  if (ballot > overruled_ballot_ || (ballot == overruled_ballot_ && slot < overruled_slot_)) {
    overruled_ballot_ = ballot;
    overruled_slot_ = slot;
  }
}

// The chosen hint is the slot through which all slots are known to be chosen. A learned record
// proves that its own slot and all earlier slots are chosen (see paxos/record.h).
void SlotIndex::UpdateChosenHint(const RecordDescriptor& record) {
  chosen_hint_ = std::max(chosen_hint_, record.chosen_through);
  if (record.key.kind == RecordKind::kLearned) {
    chosen_hint_ = std::max(chosen_hint_, record.key.slot);
  }
}

void SlotIndex::TruncateThrough(Slot slot) {
  if (slot <= truncated_through_) return;
  truncated_through_ = slot;
  chosen_hint_ = std::max(chosen_hint_, slot);
  slots_.erase(slots_.begin(), slots_.upper_bound(slot));
  lost_slots_.erase(lost_slots_.begin(), lost_slots_.upper_bound(slot));
  reopened_slots_.erase(reopened_slots_.begin(), reopened_slots_.upper_bound(slot));
}

std::vector<Slot> SlotIndex::reopened_slots() const {
  return {reopened_slots_.begin(), reopened_slots_.end()};
}

std::vector<paxos::UnknownVote> SlotIndex::unknown_votes() const {
  std::vector<paxos::UnknownVote> votes;
  for (const auto& [slot, bound] : lost_slots_) votes.push_back({slot, bound});
  return votes;
}

std::vector<RecordLocation> SlotIndex::FindConsecutive(Slot first, Slot last,
                                                       size_t max_bytes) const {
  std::vector<RecordLocation> locations;
  size_t bytes = 0;
  for (auto it = slots_.find(first); it != slots_.end(); ++it) {
    const auto& [slot, entry] = *it;
    bytes += entry.length;
    const bool has_gap = slot - first != locations.size() || lost_slots_.contains(slot);
    const bool is_full = !locations.empty() && bytes > max_bytes;
    if (has_gap || slot > last || is_full) break;
    locations.push_back(MakeLocation(slot, entry));
  }
  return locations;
}

std::vector<RecordLocation> SlotIndex::FindAfterSlot(Slot slot) const {
  std::vector<RecordLocation> locations;
  for (auto it = slots_.upper_bound(slot); it != slots_.end(); ++it) {
    locations.push_back(MakeLocation(it->first, it->second));
  }
  return locations;
}

RecordLocation SlotIndex::MakeLocation(Slot slot, const Entry& entry) {
  RecordDescriptor record;
  record.key = {entry.kind, slot, entry.ballot};
  record.offset = entry.offset;
  record.length = entry.length;
  record.checksum = entry.checksum;
  return {entry.segment, record};
}

}  // namespace synod::storage
