// An in-memory index from slots to the locations of their current records. It also tracks the slots
// whose newest record is lost. Its size is bounded by the size of the log.
//
// Within a slot, a learned record takes precedence, then the highest ballot, then the newest
// record.
//
// Records must be added in the order in which they were written. An acceptor's ballots never
// decrease from one record to the next, so a newer record for a slot supersedes a lost older one.
//
// Thread safety: not thread-safe. The log's mutex guards the index.
#ifndef SYNOD_SERVICES_STORAGE_LOG_SLOT_INDEX_H_
#define SYNOD_SERVICES_STORAGE_LOG_SLOT_INDEX_H_

#include <cstddef>
#include <cstdint>
#include <vector>

#include "absl/container/btree_map.h"
#include "absl/container/btree_set.h"
#include "common/base/ids.h"
#include "services/paxos/message.h"
#include "services/storage/log/format/record_codec.h"

namespace synod::storage {

struct RecordLocation {
  uint64_t segment = 0;
  RecordDescriptor record;
};

class SlotIndex {
 public:
  // Adds a record. The record is not indexed if its slot has been truncated.
  void Add(uint64_t segment, const RecordDescriptor& record);

  // Marks `record` as acknowledged but with an unreadable value.
  void MarkLost(const RecordDescriptor& record);

  // Marks all votes above the currently known chosen prefix as possibly superseded by a higher
  // ballot or a learned value. Called when unidentifiable records with ballots up to `bound` were
  // lost, either at this point in the log or in freed segments.
  void MarkSuspect(paxos::Ballot bound);

  // Marks the slots of the chosen prefix that have no record as lost. Their records were among the
  // unidentifiable ones. Must be called after the last record has been added.
  void MarkGapsLost(paxos::Ballot bound);

  // Removes the slots at or below `slot`. Does nothing if they are already truncated.
  void TruncateThrough(Slot slot);

  Slot truncated_through() const { return truncated_through_; }
  Slot chosen_hint() const { return chosen_hint_; }  // Never below truncated_through().

  bool IsLost(Slot slot) const { return lost_slots_.contains(slot); }

  // Returns, in ascending order, the slots whose newest record is a vote that was written after the
  // chosen hint already covered the slot. This happens only if the chosen value was lost to
  // corruption. Such a vote must not be treated as chosen until a later record's hint covers the
  // slot or the slot is learned.
  std::vector<Slot> reopened_slots() const;

  // See LogState::unknown_votes.
  std::vector<paxos::UnknownVote> unknown_votes() const;

  // Returns the records of consecutive slots in [first, last]. Stops at the first missing or lost
  // slot, or before the values exceed `max_bytes`. The first record is exempt from the size limit.
  std::vector<RecordLocation> FindConsecutive(Slot first, Slot last, size_t max_bytes) const;

  // Returns the records of all slots above `slot`, in ascending order.
  std::vector<RecordLocation> FindAfterSlot(Slot slot) const;

 private:
  // Smaller than RecordLocation because the slot is the map key and only the highest hint is kept.
  struct Entry {
    uint64_t segment;
    uint64_t checksum;
    paxos::Ballot ballot;
    uint32_t offset;
    uint32_t length;
    RecordKind kind;
  };

  void ClearReopened(const RecordDescriptor& record);
  void UpdateChosenHint(const RecordDescriptor& record);
  static RecordLocation MakeLocation(Slot slot, const Entry& entry);

  absl::btree_map<Slot, Entry> slots_;
  // Slots whose newest record is lost, each with the ballot up to which votes may be missing.
  absl::btree_map<Slot, paxos::Ballot> lost_slots_;
  absl::btree_set<Slot> reopened_slots_;
  paxos::Ballot unidentified_loss_bound_;  // Votes up to this ballot may be missing in any slot.
  Slot truncated_through_;
  Slot chosen_hint_;
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_LOG_SLOT_INDEX_H_
