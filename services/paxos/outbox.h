// Buffers a replica's output until the driver (see ready.h) takes it, and tracks which records are
// durable.
//
// Invariant: a message passed to SendAfterSync() is sent only after all previously added records
// are durable. Likewise, TakeSelfMessage() returns a self-addressed message only after those
// records are durable.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_PAXOS_OUTBOX_H_
#define SYNOD_SERVICES_PAXOS_OUTBOX_H_

#include <cstdint>
#include <deque>
#include <optional>
#include <vector>

#include "common/base/ids.h"
#include "services/paxos/message.h"
#include "services/paxos/ready.h"

namespace synod::paxos {

class Outbox {
 public:
  explicit Outbox(NodeId self) : self_(self) {}

  // Precondition: `to` is another node.
  void Send(NodeId to, MessageBody body);
  template <class Body>
  void Broadcast(const std::vector<NodeId>& peers, const Body& body) {
    for (const NodeId peer : peers) Send(peer, body);
  }
  // Sends a message once all earlier records are durable. If `to` is this node, IsSyncing() must be
  // true. (A node sends itself only new votes and promises, and each of them requires a new
  // record.)
  void SendAfterSync(NodeId to, MessageBody body);
  // Queues a record for the log. Returns a token (see ready.h) that can be passed to IsDurable().
  PersistToken Persist(Record record);

  // Returns true if any record is queued or not yet durable.
  bool IsSyncing() const {
    return !ready_.records.empty() || last_persisted_token_ < last_issued_token_;
  }
  bool IsDurable(PersistToken token) const { return token <= last_persisted_token_; }
  // Returns the number of ticks since Take() requested the oldest unfinished sync, or 0 if all
  // syncs have finished. `now` is the current tick.
  uint64_t PendingSyncTicks(uint64_t now) const;
  // Returns the duration of the last finished sync, excluding its wait for the previous sync.
  uint64_t last_sync_ticks() const { return last_sync_ticks_; }

  // Records that the records through `token` became durable at tick `now`.
  void OnPersisted(PersistToken token, uint64_t now);
  // Returns the next self-addressed message whose preceding records are durable.
  std::optional<MessageBody> TakeSelfMessage();

  void AddRead(ConfirmedRead read) { ready_.reads.push_back(read); }  // See ready.h for Add*().
  void AddRejectedSequences(const std::vector<uint64_t>& sequences) {
    ready_.rejected_sequences.insert(ready_.rejected_sequences.end(), sequences.begin(),
                                     sequences.end());
  }
  void AddSnapshotFetch(SnapshotFetch fetch) { ready_.snapshot_fetch = fetch; }
  void AddLearnReply(LearnReply reply) { ready_.learn_replies.push_back(reply); }

  bool empty() const;
  // Returns all buffered output. `now` is the current tick. The caller fills in Ready::chosen.
  Ready Take(uint64_t now);

 private:
  // Returns the token that covers all records added so far, or 0 if they are all durable.
  PersistToken TokenForAllRecords() const;

  struct SelfMessage {
    PersistToken token = 0;
    MessageBody body;
  };
  struct PendingSync {
    PersistToken token = 0;
    uint64_t start_tick = 0;
  };

  NodeId self_;
  Ready ready_;
  PersistToken last_issued_token_ = 0;
  PersistToken last_persisted_token_ = 0;
  std::deque<PendingSync> pending_syncs_;
  uint64_t last_sync_end_tick_ = 0;
  uint64_t last_sync_ticks_ = 0;
  std::deque<SelfMessage> self_messages_;
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_OUTBOX_H_
