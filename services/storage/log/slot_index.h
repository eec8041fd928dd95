// An in-memory index from slots to the locations of their current records. The index also tracks
// the slots whose newest record is lost. Its size is bounded by the size of the log. All slots up
// to chosen_hint() are known to be chosen (see acceptor_log.h).
//
// If a slot has several records, a learned record (one that holds a value known to be chosen) takes
// precedence. Otherwise the newest record with the highest ballot wins.
//
// Records must be added in the order in which they were written. An acceptor's ballots never
// decrease from one record to the next, so the loss of a record does not matter if a newer record
// exists for the same slot.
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
#include "services/storage/log/record_codec.h"

namespace synod::storage {

struct RecordLocation {
  uint64_t segment = 0;
  RecordDescriptor record;
};

class SlotIndex {
 public:
  // Adds a record. The record is not indexed if its slot has been truncated.
  void Add(uint64_t segment, const RecordDescriptor& record);

  // Marks `record` as lost: it was acknowledged, but its value is unreadable.
  void MarkLost(const RecordDescriptor& record);

  // Called when records were lost without a trace, so that even their slots are unknown. The lost
  // records either directly followed the last added record or were in segments that truncation has
  // since freed. Their ballots were at most `bound`. They may have superseded any vote that is not
  // known to be chosen, so this method marks the slots of all such votes as lost.
  void MarkSuspectVotesLost(paxos::Ballot bound);

  // Marks a slot as lost if it is at or below chosen_hint() but has no record. Such a gap means
  // that a record, with a ballot of at most `bound`, was lost without a trace. Must be called after
  // the last record has been added.
  void MarkGapsLost(paxos::Ballot bound);

  // Removes the slots at or below `slot`. Does nothing if they are already truncated.
  void TruncateThrough(Slot slot);

  Slot truncated_through() const { return truncated_through_; }
  Slot chosen_hint() const { return chosen_hint_; }  // Never below truncated_through().

  bool IsLost(Slot slot) const { return lost_slots_.contains(slot); }

  // Returns the reopened slots in ascending order. A slot is reopened when this node casts a vote
  // in a slot at or below chosen_hint(). This happens only if the chosen value was lost to
  // corruption. Such a vote must not be treated as chosen until the slot's value is learned or a
  // later record has chosen_through >= slot.
  std::vector<Slot> reopened_slots() const;

  // See the fields of LogState with the same names.
  paxos::Ballot overruled_ballot() const { return overruled_ballot_; }
  Slot overruled_slot() const { return overruled_slot_; }

  // Returns the slots whose newest record is lost. See LogState::unknown_votes in acceptor_log.h.
  std::vector<paxos::UnknownVote> unknown_votes() const;

  // Returns the records of consecutive slots in [first, last]. Stops at the first missing or lost
  // slot, or before the total size of the values would exceed `max_bytes`. The first record is
  // exempt from the size limit.
  std::vector<RecordLocation> FindConsecutive(Slot first, Slot last, size_t max_bytes) const;

  // Returns the records of all slots above `slot`, in ascending order.
  std::vector<RecordLocation> FindAfterSlot(Slot slot) const;

 private:
  // A compact form of RecordLocation. It omits the slot, which is the map key. It also omits
  // chosen_through, because only the maximum (chosen_hint_) is needed.
  struct Entry {
    uint64_t segment;
    uint64_t checksum;
    paxos::Ballot ballot;
    uint32_t offset;
    uint32_t length;
    RecordKind kind;
  };

  void ClearReopenedSlots(const RecordDescriptor& record);
  void NoteOverruledVote(Slot slot, paxos::Ballot ballot);
  void UpdateChosenHint(const RecordDescriptor& record);
  static RecordLocation MakeLocation(Slot slot, const Entry& entry);

  absl::btree_map<Slot, Entry> slots_;
  // The slots whose newest record is lost, each with an upper bound on the lost vote's ballot.
  absl::btree_map<Slot, paxos::Ballot> lost_slots_;
  absl::btree_set<Slot> reopened_slots_;
  paxos::Ballot max_unidentified_lost_ballot_;  // Bound for lost votes whose slots are unknown.
  Slot truncated_through_;
  Slot chosen_hint_;
  paxos::Ballot overruled_ballot_;
  Slot overruled_slot_;
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_LOG_SLOT_INDEX_H_
