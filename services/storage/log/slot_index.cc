#include "services/storage/log/slot_index.h"

#include <algorithm>

namespace synod::storage {

void SlotIndex::Add(uint64_t segment, const RecordDescriptor& record) {
  Group& group = groups_[record.key.group];
  ClearReopened(group, record);
  UpdateChosenHint(group, record);
  if (record.key.slot <= group.truncated_through) return;
  const bool is_learned = record.key.kind == RecordKind::kLearned;
  group.lost_slots.erase(record.key.slot);
  const Entry new_entry{segment,       record.checksum, record.key.ballot,
                        record.offset, record.length,   record.key.kind};
  const auto [found, inserted] = group.slots.try_emplace(record.key.slot, new_entry);
  const Entry& old_entry = found->second;
  const bool supersedes =
      inserted || is_learned ||
      (old_entry.kind != RecordKind::kLearned && new_entry.ballot >= old_entry.ballot);
  if (!supersedes) return;
  found->second = new_entry;
  if (!is_learned && record.key.slot <= group.chosen_hint)
    group.reopened_slots.insert(record.key.slot);
}

void SlotIndex::MarkLost(const RecordDescriptor& record) {
  Group& group = groups_[record.key.group];
  // The descriptor is intact, so the record's hint about other slots is still valid.
  UpdateChosenHint(group, record);
  if (record.key.slot <= group.truncated_through) return;
  const auto existing = group.slots.find(record.key.slot);
  if (existing != group.slots.end() && existing->second.kind == RecordKind::kLearned) return;
  if (record.key.kind == RecordKind::kLearned) {
    // A learned record is not a vote. Votes in this slot have their own records, unless those were
    // among the unidentifiable losses.
    paxos::Ballot& bound = group.lost_slots[record.key.slot];
    bound = std::max(bound, group.unidentified_loss_bound);
  } else if (existing == group.slots.end() || existing->second.ballot < record.key.ballot) {
    group.lost_slots[record.key.slot] = record.key.ballot;
  }
}

void SlotIndex::MarkSuspect(GroupId id, paxos::Ballot bound) {
  Group& group = groups_[id];
  group.unidentified_loss_bound = std::max(group.unidentified_loss_bound, bound);
  for (auto it = group.slots.upper_bound(group.chosen_hint); it != group.slots.end(); ++it) {
    // A slot that is already marked as lost keeps its tighter bound. The group-wide bound also
    // covers that slot for as long as it is in effect.
    if (it->second.kind == RecordKind::kAccepted) group.lost_slots.try_emplace(it->first, bound);
  }
  for (const Slot slot : group.reopened_slots) group.lost_slots.try_emplace(slot, bound);
}

void SlotIndex::MarkGapsLost(GroupId id, paxos::Ballot bound) {
  Group& group = groups_[id];
  auto existing = group.slots.begin();
  for (Slot slot = group.truncated_through.next(); slot <= group.chosen_hint; ++slot) {
    if (existing != group.slots.end() && existing->first == slot) {
      ++existing;
    } else {
      group.lost_slots.try_emplace(slot, bound);
    }
  }
}

// When the node wrote `record`, it knew the chosen values of all slots up to record.chosen_through.
// For each of those slots, its log held either the chosen value or no value.
void SlotIndex::ClearReopened(Group& group, const RecordDescriptor& record) {
  auto& reopened = group.reopened_slots;
  reopened.erase(reopened.begin(), reopened.upper_bound(record.chosen_through));
  if (record.key.kind == RecordKind::kLearned) reopened.erase(record.key.slot);
}

// A learned record proves that all earlier slots are chosen too (see paxos/record.h).
void SlotIndex::UpdateChosenHint(Group& group, const RecordDescriptor& record) {
  group.chosen_hint = std::max(group.chosen_hint, record.chosen_through);
  if (record.key.kind == RecordKind::kLearned) {
    group.chosen_hint = std::max(group.chosen_hint, record.key.slot);
  }
}

void SlotIndex::TruncateThrough(GroupId id, Slot slot) {
  Group& group = groups_[id];
  if (slot <= group.truncated_through) return;
  group.truncated_through = slot;
  group.chosen_hint = std::max(group.chosen_hint, slot);
  group.slots.erase(group.slots.begin(), group.slots.upper_bound(slot));
  group.lost_slots.erase(group.lost_slots.begin(), group.lost_slots.upper_bound(slot));
  group.reopened_slots.erase(group.reopened_slots.begin(), group.reopened_slots.upper_bound(slot));
}

Slot SlotIndex::truncated_through(GroupId group) const {
  const auto found = groups_.find(group);
  return found == groups_.end() ? Slot() : found->second.truncated_through;
}

Slot SlotIndex::chosen_hint(GroupId group) const {
  const auto found = groups_.find(group);
  return found == groups_.end() ? Slot() : found->second.chosen_hint;
}

bool SlotIndex::IsLost(GroupId id, Slot slot) const {
  const auto group = groups_.find(id);
  return group != groups_.end() && group->second.lost_slots.contains(slot);
}

std::vector<Slot> SlotIndex::reopened_slots(GroupId id) const {
  const auto group = groups_.find(id);
  if (group == groups_.end()) return {};
  return {group->second.reopened_slots.begin(), group->second.reopened_slots.end()};
}

std::vector<paxos::UnknownVote> SlotIndex::unknown_votes(GroupId id) const {
  std::vector<paxos::UnknownVote> votes;
  const auto group = groups_.find(id);
  if (group == groups_.end()) return votes;
  for (const auto& [slot, bound] : group->second.lost_slots) votes.push_back({slot, bound});
  return votes;
}

std::vector<RecordLocation> SlotIndex::FindConsecutive(GroupId id, Slot first, Slot last,
                                                       size_t max_bytes) const {
  std::vector<RecordLocation> locations;
  const auto group = groups_.find(id);
  if (group == groups_.end()) return locations;
  size_t bytes = 0;
  for (auto it = group->second.slots.find(first); it != group->second.slots.end(); ++it) {
    const auto& [slot, entry] = *it;
    bytes += entry.length;
    const bool gap = slot - first != locations.size() || group->second.lost_slots.contains(slot);
    if (gap || slot > last || (!locations.empty() && bytes > max_bytes)) break;
    locations.push_back(MakeLocation(id, slot, entry));
  }
  return locations;
}

std::vector<RecordLocation> SlotIndex::FindAfterSlot(GroupId id, Slot slot) const {
  std::vector<RecordLocation> locations;
  const auto group = groups_.find(id);
  if (group == groups_.end()) return locations;
  const auto& slots = group->second.slots;
  for (auto it = slots.upper_bound(slot); it != slots.end(); ++it) {
    locations.push_back(MakeLocation(id, it->first, it->second));
  }
  return locations;
}

RecordLocation SlotIndex::MakeLocation(GroupId group, Slot slot, const Entry& entry) {
  RecordDescriptor record;
  record.key = {entry.kind, group, slot, entry.ballot};
  record.offset = entry.offset;
  record.length = entry.length;
  record.checksum = entry.checksum;
  return {entry.segment, record};
}

}  // namespace synod::storage
