// Durable acceptor state. The log is stored in zero-filled, preallocated, recycled segments.
// See docs/storage.md for the format.
//
// This is not a state machine log. It tracks promises, accepted and learned values, and the
// truncation point. It knows which slots are chosen only from the "chosen hint", which is the
// chosen_through slot stored in each record.
//
// Invariants:
//   1. Once Sync() returns OK, every later Open() either reads back each previously appended record
//      or reports it as lost. The report gives the record's slot and ballot
//      (LogState::unknown_votes) or, if those are lost too, the highest ballot of any missing
//      vote (LogState::lost_through).
//   2. Records are never modified in place. Within a slot, a learned value takes precedence.
//      Otherwise the newest record with the highest ballot wins.
//   3. No slot above the one passed to TruncateThrough() is ever dropped.
//
// Errors: the first write or sync failure is latched and returned by all later calls. The on-disk
// state is then unknown, and the process must stop. A full disk is not such a failure. Space is
// allocated in advance, so Sync() detects a full disk before it starts writing a batch.
//
// Thread safety: State(), Append(), Sync() and TruncateThrough() must be called from a single
// thread. The other methods are thread-safe.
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
  // Segment size. Must be a multiple of 4096 between 16 KiB and 1 GiB. A value must fit into one
  // segment.
  uint64_t segment_bytes = 64 << 20;

  // Number of segments that a background thread preallocates. With 0 there is no background thread,
  // and one spare segment is preallocated inside Sync() instead.
  int spare_segments = 1;

  // Incarnation (see AcceptorLog::incarnation()) to assign if a new log is created. The caller
  // supplies a random number.
  uint64_t new_incarnation = 0;
};

// The state reconstructed from the log's records. The node combines it with the engine's applied
// slot to build a paxos::RecoveredState.
struct LogState {
  paxos::Ballot promised;
  // The highest chosen_through or learned slot in any record. The log's values up to and including
  // this slot are chosen (see paxos/record.h).
  Slot chosen_hint;
  Slot truncated_through;

  bool may_vote = false;  // Set by a MayVoteRecord.
  // Peer incarnations from the latest PeerIncarnationsRecord or MayVoteRecord.
  std::map<NodeId, uint64_t> incarnations;

  // Slots above truncated_through whose newest record is lost, in ascending order. Each entry has
  // the highest ballot at which a vote may be missing, or Ballot() if only a learned value was
  // lost. An older record for such a slot is only a vote and must not be treated as chosen,
  // regardless of chosen_hint. For every other slot in (truncated_through, chosen_hint], except
  // those in `reopened_slots`, the log holds the chosen value.
  std::vector<paxos::UnknownVote> unknown_votes;
  // Slots at or below chosen_hint for which the log holds only a vote, in ascending order. The
  // chosen value of such a slot was lost to corruption, and this node voted in the slot again
  // before relearning the value.
  std::vector<Slot> reopened_slots;
  // Votes up to this ballot may be missing in any slot above truncated_through. Cleared by a
  // RepairedRecord.
  paxos::Ballot lost_through;
};

enum class TruncationKind {
  kLazy,     // Persisted only if it frees a segment. A restart may revert to an earlier slot.
  kDurable,  // Durable when TruncateThrough() returns.
};

class AcceptorLog {
 public:
  // Opens or creates the log in options.dir. Corrupt, truncated or missing segments do not cause a
  // failure. State() and damage() report what was lost in them. A torn tail of unacknowledged bytes
  // is dropped. The caller must hold the directory lock (node/disk/data_dir.h).
  //
  // Returns FailedPrecondition if the directory belongs to another cluster or node or has an
  // unsupported format. Returns DataLoss if the node must never vote again, because the identity or
  // both copies of the promises are lost or because the manifest is older than the segments.
  // Returns ResourceExhausted if the disk is full and a new segment is required before the log is
  // safe to use.
  static absl::StatusOr<std::unique_ptr<AcceptorLog>> Open(Env* env, AcceptorLogOptions options);

  virtual ~AcceptorLog() = default;

  // Returns the ID of this log instance, which is assigned when the directory is created and never
  // changes. Returns 0 if none was supplied at creation.
  virtual uint64_t incarnation() const = 0;

  // Returns an operator-readable line for each corruption that Open() found. Empty if none.
  virtual std::vector<std::string> damage() const = 0;

  // Returns the current state. Records that have not been synced yet are not reflected in it.
  virtual LogState State() const = 0;

  // Buffers the records after all earlier records. They become durable with the next Sync(). If the
  // last Sync() failed because the disk was full, returns ResourceExhausted and buffers nothing.
  virtual absl::Status Append(absl::Span<const paxos::Record> records) = 0;

  // Writes and syncs all appended records.
  //
  // Returns ResourceExhausted if the disk is full. The records that did not fit stay buffered and
  // the log remains consistent. The caller must not acknowledge the records and should retry when
  // space may be available. After any other error, all calls fail and the process must stop.
  virtual absl::Status Sync() = 0;

  // Returns true while the disk is full and the log is writing to its reserve segment. Callers
  // should reject nonessential writes until space is available again.
  virtual bool low_on_space() const = 0;

  // Returns the values of consecutive slots starting at `first`, each with its ballot (Ballot() for
  // learned values). Reads no further than `last` and about `max_bytes`, but returns at least one
  // value. Stops before the first slot that has no record or whose newest record is lost or
  // unreadable. Returns OutOfRange if `first` is such a slot or has been truncated. A member that
  // needs that slot must fetch a snapshot. (A chosen slot has no record only if corruption
  // destroyed every trace of it. The state machine may still reflect that slot.)
  virtual absl::StatusOr<std::vector<paxos::AcceptedValue>> ReadValues(Slot first, Slot last,
                                                                       size_t max_bytes) const = 0;

  // Returns the values of all slots above `first` in ascending order, skipping over gaps. Used for
  // recovery.
  virtual absl::StatusOr<std::vector<paxos::AcceptedValue>> ReadAbove(Slot first) const = 0;

  // Discards the records at or below `slot`. Segments that contain only discarded records are
  // recycled.
  virtual absl::Status TruncateThrough(Slot slot, TruncationKind kind = TruncationKind::kLazy) = 0;

  virtual uint64_t SizeBytes() const = 0;
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_LOG_ACCEPTOR_LOG_H_
