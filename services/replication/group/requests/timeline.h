// Records when the recent slots and read rounds passed each stage of the pipeline. The slow-request
// log, the spans and `synodctl paxos trace` look up a request here after it has completed.
//
// Times are recorded per batch, so a request carries only a number: the sequence number of its
// command, or its read round. All times are on this member's monotonic clock, and none of them
// influences the protocol. An unset time means that the stage has not been reached.
//
// Thread safety: the driver calls all On...() methods except OnApplied(). The other methods are
// thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_REQUESTS_TIMELINE_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_REQUESTS_TIMELINE_H_

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <utility>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/container/inlined_vector.h"
#include "absl/synchronization/mutex.h"
#include "common/base/ids.h"
#include "common/base/monotonic_time.h"
#include "services/paxos/ready.h"

namespace synod::group {

// The progress of the latest value that a member has logged for a slot.
struct SlotTimes {
  struct Vote {
    NodeId acceptor;
    MonotonicTime time;
  };

  // Returns when the vote of `acceptor` arrived.
  std::optional<MonotonicTime> VoteTime(NodeId acceptor) const;

  Slot slot;
  paxos::Ballot ballot;    // Unset if the member learned the value while catching up.
  MonotonicTime proposed;  // On a follower, the time at which the value arrived.
  std::optional<MonotonicTime> synced = {};
  std::optional<MonotonicTime> chosen = {};  // All earlier slots were known to be chosen, too.
  std::optional<MonotonicTime> apply_started = {};
  std::optional<MonotonicTime> applied = {};
  // Only on the proposer. Includes its own vote and the votes that arrived after the quorum.
  absl::InlinedVector<Vote, 3> votes = {};
};

struct WriteTimes {
  std::optional<MonotonicTime> forwarded;
  NodeId forwarded_to;
  std::optional<SlotTimes> slot;
};

struct ReadTimes {
  std::optional<MonotonicTime> confirmed;  // A quorum confirmed the read index.
  std::optional<MonotonicTime> applied;    // The read index was applied. May precede `confirmed`.
};

class Timeline {
 public:
  // Number of slots, of Forward messages and of read rounds that are kept.
  static constexpr size_t kCapacity = 8192;

  explicit Timeline(NodeId self) : self_(self) {}

  // Must be called before the work in `ready` is handed to the other stages.
  void OnReady(const paxos::Ready& ready, MonotonicTime now);
  void OnPersisted(paxos::PersistToken token, MonotonicTime now);
  void OnVote(NodeId acceptor, const paxos::Accepted& vote, MonotonicTime now);
  void OnChosenThrough(Slot slot, MonotonicTime now);
  void OnApplied(Slot first, Slot last, MonotonicTime start, MonotonicTime end);

  // Looks up a command of this member. May take linear time, so callers must limit their rate.
  WriteTimes FindWrite(uint64_t sequence) const;
  // Returns nullopt if the slot has not been logged or has been evicted.
  std::optional<SlotTimes> FindSlot(Slot slot) const;
  // Looks up the reads that were queued for `round`. Returns nullopt if it has been evicted.
  std::optional<ReadTimes> FindRead(uint64_t round) const;

 private:
  // A member's commands keep their order, so the commands in a batch form a range.
  struct SequenceRange {
    bool Contains(uint64_t sequence) const { return first <= sequence && sequence <= last; }

    uint64_t first = UINT64_MAX;
    uint64_t last = 0;
  };
  struct SlotEntry {
    SlotTimes times;
    SequenceRange own_commands;
    paxos::PersistToken token = 0;
  };
  struct ForwardEntry {
    SequenceRange commands;
    NodeId leader;
    MonotonicTime time;
  };
  struct RoundEntry {
    paxos::ConfirmedRead read;
    MonotonicTime time;
  };

  void AddSlot(SlotTimes times, const paxos::Value& value, paxos::PersistToken token);
  template <class Commands>
  SequenceRange OwnSequences(const Commands& commands) const;

  const NodeId self_;
  // These two fields are accessed only by the driver.
  std::deque<std::pair<paxos::PersistToken, Slot>> unsynced_;
  Slot chosen_through_;

  mutable absl::Mutex mutex_;
  std::vector<SlotEntry> slots_ ABSL_GUARDED_BY(mutex_);  // Indexed by slot modulo kCapacity.
  size_t newest_index_ ABSL_GUARDED_BY(mutex_) = 0;       // The entry that was added last.
  std::deque<ForwardEntry> forwards_ ABSL_GUARDED_BY(mutex_);
  std::deque<RoundEntry> rounds_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_REQUESTS_TIMELINE_H_
