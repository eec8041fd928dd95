// The acceptor log holds the durable state of a Paxos acceptor. It is stored in preallocated,
// zero-filled segment files that are recycled after truncation. See docs/internals/storage.md for
// the format.
//
// Unlike a Raft log, it is not a single sequence of commands. It tracks promises, accepted and
// learned values, and the truncation point. Each record also stores a slot number called the
// "chosen hint". When the record was written, all slots up to the hint were known to be chosen. The
// log has no other information about which slots are chosen.
//
// Invariants:
//   1. A synced record never disappears silently: Open() either reads it back or reports it as
//      lost. LogState::unknown_votes gives the slot and ballot of a lost record. If even the slot
//      and ballot are unreadable, LogState::lost_through gives an upper bound on the ballot.
//   2. Records are never modified in place. If a slot has several records, a learned value takes
//      precedence. Otherwise the highest ballot wins, and ties go to the newest record.
//   3. TruncateThrough(N) never drops a slot above N.
//
// Errors: the first write or sync failure is remembered and returned by all later calls. The
// on-disk state is then unknown, and the process must stop. A full disk is not fatal, however.
// Space is allocated in advance, so Sync() detects a full disk before it starts writing a batch.
//
// Thread safety: State(), Append(), Sync(), TruncateThrough() and Repair() must be called from a
// single thread. The other methods are thread-safe.
#ifndef SYNOD_SERVICES_STORAGE_LOG_ACCEPTOR_LOG_H_
#define SYNOD_SERVICES_STORAGE_LOG_ACCEPTOR_LOG_H_

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/types/span.h"
#include "common/base/ids.h"
#include "services/paxos/record.h"
#include "services/storage/env.h"

namespace synod::storage {

struct AcceptorLogOptions {
  std::string dir;
  ClusterId cluster;
  NodeId node;
  // Segment size. Must be a multiple of 4096 between 16 KiB and 1 GiB.
  uint64_t segment_bytes = 64 << 20;
  // A value must fit into one segment. If this size exceeds `segment_bytes`, it is used for a new
  // segment whose first value would not fit otherwise. It has the same constraints.
  uint64_t large_segment_bytes = 0;

  // Number of segments that a background thread preallocates. If this is 0, there is no background
  // thread, and Sync() preallocates one segment instead.
  int spare_segments = 1;

  // The unique ID to assign if a new log is created (see AcceptorLog::incarnation()). The caller
  // supplies a random number.
  uint64_t new_incarnation = 0;
};

// The state reconstructed from the log's records. The node combines it with the storage engine's
// last applied slot to build a paxos::RecoveredState.
struct LogState {
  paxos::Ballot promised;
  // The highest slot that any record marks as chosen, either in its chosen_through field or by
  // holding a learned value. The log's values up to and including this slot are chosen (see
  // paxos/record.h).
  Slot chosen_hint;
  Slot truncated_through;

  bool may_vote = false;  // Set by a MayVoteRecord (see paxos/incarnations.h).
  // The peers' incarnations (the unique IDs of their logs), from the latest PeerIncarnationsRecord
  // or MayVoteRecord.
  std::map<NodeId, uint64_t> incarnations;

  // Slots above truncated_through whose newest record is lost, in ascending order. Each entry has
  // the highest ballot at which a vote may be missing, or Ballot() if only a learned value was
  // lost. An older record may survive for such a slot. That record's value must not be treated as
  // chosen, regardless of chosen_hint. The log holds the chosen value of every slot in
  // (truncated_through, chosen_hint] that is listed neither here nor in `reopened_slots`.
  std::vector<paxos::UnknownVote> unknown_votes;
  // Slots at or below chosen_hint whose logged value is not known to be chosen, in ascending order.
  // The chosen value of such a slot was lost to corruption, and this node voted in the slot again
  // before relearning the value.
  std::vector<Slot> reopened_slots;
  // Set if corruption destroyed records that cannot be identified. Any slot above truncated_through
  // may then have lost a vote with this ballot or a lower one. A RepairedRecord clears this field.
  paxos::Ballot lost_through;

  // The highest ballot with a vote that a different value later replaced, and the lowest slot of
  // such a vote. The proposal of that ballot was not chosen in that slot. Best effort: truncation
  // removes the evidence, and values of equal length count as equal. Used only to recover a cluster
  // from one member.
  paxos::Ballot overruled_ballot;
  Slot overruled_slot;
};

enum class TruncationKind {
  kLazy,     // Persisted only if it frees a segment. Otherwise a restart may undo it.
  kDurable,  // Durable when TruncateThrough() returns.
};

// The position of a pass of AcceptorLog::Scrub(). A pass starts with the default value.
struct LogScrubCursor {
  uint64_t last_segment = 0;  // Later segments are left to the next pass.
  uint64_t segment = 0;
  uint64_t ordinal = 0;  // Index of the next record in the segment.
  bool is_done = false;
};

// The damage that Open(), Scrub() and ReadValues() have found.
struct LogRepairStatus {
  bool needs_repair = false;  // See AcceptorLog::Repair().
  Slot damaged_through;       // Truncating through this slot deletes the closed, damaged segments.
  uint64_t found_total = 0;   // Number of damaged segments and metadata files.
  uint64_t repaired_total = 0;  // How many of these have been deleted or rewritten.
  std::string last_damage;
};

class AcceptorLog {
 public:
  // Opens or creates the log in options.dir. Succeeds even if segments are corrupt, truncated or
  // missing. State() and damage() report what was lost. An incomplete write at the end of the log
  // was never acknowledged and is dropped. The caller must hold the directory lock
  // (datadir/data_dir.h).
  //
  // Returns FailedPrecondition if the directory belongs to another cluster or node or has an
  // unsupported format. Returns DataLoss if the identity file is lost, if both copies of the
  // manifest are lost, or if the manifest is older than the segments. After DataLoss, the node must
  // never vote again. Returns ResourceExhausted if the log needs a new segment before it can be
  // used safely, but the disk is full.
  static absl::StatusOr<std::unique_ptr<AcceptorLog>> Open(Env* env, AcceptorLogOptions options);

  virtual ~AcceptorLog() = default;

  // Returns the unique ID of this log. It is assigned when the directory is created and never
  // changes, so peers can use it to detect a wiped disk. Returns 0 if no ID was supplied at
  // creation.
  virtual uint64_t incarnation() const = 0;

  // Returns a human-readable description of each corrupt region that Open() found.
  virtual std::vector<std::string> damage() const = 0;

  // Returns the current state. It reflects only the records that have been synced.
  virtual LogState State() const = 0;

  // Appends the records to an in-memory buffer. They become durable with the next Sync(). If the
  // last Sync() failed because the disk was full, returns ResourceExhausted and buffers nothing.
  virtual absl::Status Append(absl::Span<const paxos::Record> records) = 0;

  // Writes and syncs all appended records.
  //
  // Returns ResourceExhausted if the disk is full. The log remains consistent, and the unwritten
  // records stay in the buffer. The caller must not acknowledge the records and should retry when
  // space may be available. After any other error, all calls fail and the process must stop.
  virtual absl::Status Sync() = 0;

  // Returns true while the disk is full and the log is writing to its last preallocated segment.
  // Callers should reject nonessential writes until space is available again.
  virtual bool low_on_space() const = 0;

  // Returns the values of consecutive slots starting at `first`, each with its ballot (Ballot() for
  // learned values). Stops after slot `last` or after about `max_bytes`, but returns at least one
  // value. Also stops before the first unavailable slot. A slot is unavailable if it has been
  // truncated, if it has no record, or if its newest record is lost or unreadable. Returns
  // OutOfRange if `first` is unavailable. A member that needs that slot must then fetch a snapshot.
  // Corruption can leave a chosen slot without any record, even if the state machine has already
  // applied the slot.
  virtual absl::StatusOr<std::vector<paxos::AcceptedValue>> ReadValues(Slot first, Slot last,
                                                                       size_t max_bytes) const = 0;

  // Returns the values of all slots above `first` in ascending order. Skips slots that have no
  // value. Used for recovery.
  virtual absl::StatusOr<std::vector<paxos::AcceptedValue>> ReadAbove(Slot first) const = 0;

  // Discards the records at or below `slot`. Segments that contain only discarded records are
  // recycled.
  virtual absl::Status TruncateThrough(Slot slot, TruncationKind kind = TruncationKind::kLazy) = 0;

  virtual uint64_t SizeBytes() const = 0;

  // Verifies the next few megabytes of the log's files, advances `cursor`, and returns the number
  // of bytes verified. Damage is reported by repair_status(). An error means that a file could not
  // be checked. The cursor then skips that file.
  virtual absl::StatusOr<uint64_t> Scrub(LogScrubCursor& cursor) const = 0;

  virtual LogRepairStatus repair_status() const = 0;

  // Rewrites damaged metadata files from memory, and closes the current segment if it is damaged.
  // The caller completes the repair by truncating the log. Work that needs space on a full disk is
  // left for the next call. After an error, the process must stop.
  virtual absl::Status Repair() = 0;
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_LOG_ACCEPTOR_LOG_H_
