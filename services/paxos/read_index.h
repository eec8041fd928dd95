// Linearizable reads without a log write. The leader records the read slot, which is the last slot
// of the chosen prefix of the log. It then asks a quorum to confirm that it is still the leader.
// This is Raft's ReadIndex (Ongaro 2014, section 6.4), with ballots in place of terms.
//
// Invariants:
//   1. The confirmation round starts after the read arrives, so it detects a prior leader change.
//   2. The read slot is recorded when the round starts, before any acknowledgment is processed.
//
// If the leader and one follower form a quorum, a ReadRequest from that follower is confirmation
// enough, and no round is needed (see Leader::OnReadRequest()).
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_PAXOS_READ_INDEX_H_
#define SYNOD_SERVICES_PAXOS_READ_INDEX_H_

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "common/base/ids.h"
#include "services/paxos/configuration.h"

namespace synod::paxos {

// The leader side of the protocol. A round serves all reads that were waiting when it started, and
// also those of earlier rounds that are still in progress.
//
// Normally one round runs at a time, which batches the reads of all nodes. A node requests a second
// read before its first is confirmed only if rounds are slow (see group::ReadBatcher). Such a
// request starts an overlapping round.
class ReadRounds {
 public:
  struct Reader {
    NodeId node;
    uint64_t read_id = 0;  // The wire ID that `node` assigned (see ReadRequests).
  };
  struct ConfirmedReads {
    Slot slot;
    std::vector<Reader> readers;
  };

  explicit ReadRounds(size_t max_waiting) : max_waiting_(max_waiting) {}

  // Queues a read for the next round. Returns false if the queue is full.
  bool Add(Reader reader);

  // Returns true if reads are waiting and need not wait for a round in progress.
  bool ShouldStart() const {
    return !waiting_readers_.empty() &&
           (rounds_.empty() || (should_overlap_ && rounds_.size() < kMaxRounds));
  }

  // Starts a round at `slot` for all waiting reads. The caller must then send heartbeats.
  // `configuration` must be the one in effect at slot + 1, because a newer leader would need a
  // quorum of this configuration to choose a value there. Precondition: ShouldStart().
  void Start(Slot slot, std::shared_ptr<const Configuration> configuration);

  // Records that a voter, possibly the leader itself, has acknowledged `round`. Returns the
  // confirmed reads if a quorum has now acknowledged the round.
  std::optional<ConfirmedReads> OnAck(NodeId from, uint64_t round);

  // Returns the most recent round number, which is sent in heartbeats.
  uint64_t round() const { return round_; }

 private:
  static constexpr size_t kMaxRounds = 256;

  struct Round {
    ConfirmedReads reads;
    std::shared_ptr<const Configuration> configuration;
    Tally acks{};
  };

  size_t max_waiting_;
  std::vector<Reader> waiting_readers_;
  uint64_t round_ = 1;  // On the wire, 0 means that no reply is needed.
  bool should_overlap_ = false;
  std::deque<Round> rounds_;  // The rounds in progress. Their numbers end with `round_`.
};

// The requesting side of the protocol, which tracks a node's outstanding reads. Each read gets a
// wire ID, which identifies it in messages. Wire IDs start at a random value in each process.
// Otherwise, a delayed reply from before a restart could match a current request.
class ReadRequests {
 public:
  ReadRequests(uint64_t first_wire_id, size_t max_pending)
      : next_wire_id_(first_wire_id), max_pending_(max_pending) {}

  // Registers a read and returns its wire ID, or nullopt if too many reads are outstanding.
  std::optional<uint64_t> Register(uint64_t read_id);

  // Completes a read and returns the `read_id` that was passed to Register(), or nullopt for a
  // duplicate reply.
  std::optional<uint64_t> Complete(uint64_t wire_id);

  // Returns the wire IDs of all outstanding reads, for retransmission.
  std::vector<uint64_t> PendingWireIds() const;

  void Clear() { pending_.clear(); }

 private:
  uint64_t next_wire_id_;
  size_t max_pending_;
  std::map<uint64_t, uint64_t> pending_;  // Maps wire IDs to the caller's read IDs.
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_READ_INDEX_H_
