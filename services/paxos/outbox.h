// Buffers a replica's output until the driver takes it, and tracks which records are durable.
//
// Invariant: a message passed to SendAfterSync() is sent only after all previously added records
// are durable. A message to this node itself is returned by TakeDelivered() under the same
// condition.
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
  Outbox(GroupId group, NodeId self) : group_(group), self_(self) {}

  // Precondition: `to` is another node.
  void Send(NodeId to, MessageBody body);
  // Sends a message once all earlier records are durable. A message to this node itself requires a
  // pending record, because a vote or promise that needs no sync has already been delivered.
  void SendAfterSync(NodeId to, MessageBody body);
  // Queues a record and returns the token that covers it.
  PersistToken Persist(RecordBody body);

  // Returns true if any record is queued or not yet durable.
  bool Syncing() const { return !ready_.records.empty() || persisted_ < issued_; }
  bool IsDurable(PersistToken token) const { return token <= persisted_; }
  // Returns the tick at which the oldest unsynced record was taken, or nullopt if all taken records
  // are durable.
  std::optional<uint64_t> SyncingSince() const;

  void OnPersisted(PersistToken token);
  // Returns the next self-addressed message whose preceding records are durable.
  std::optional<MessageBody> TakeDelivered();

  void AddRead(SafeRead read) { ready_.reads.push_back(read); }
  void AddRejected(const std::vector<uint64_t>& sequences) {
    ready_.rejected.insert(ready_.rejected.end(), sequences.begin(), sequences.end());
  }
  void AddSnapshotFetch(SnapshotFetch fetch) { ready_.snapshot_fetch = fetch; }
  void AddLearnReply(LearnReply reply) { ready_.learn_replies.push_back(reply); }

  bool empty() const;
  // Returns all buffered output. The caller fills in Ready::chosen.
  Ready Take(uint64_t now);

 private:
  // Returns the token that covers all records so far, or 0 if they are all durable.
  PersistToken CoveringToken() const;

  struct SelfMessage {
    PersistToken token = 0;
    MessageBody body;
  };
  struct PendingSync {
    PersistToken token = 0;
    uint64_t at = 0;
  };

  GroupId group_;
  NodeId self_;
  Ready ready_;
  PersistToken issued_ = 0;
  PersistToken persisted_ = 0;
  std::deque<PendingSync> pending_syncs_;
  std::deque<SelfMessage> self_messages_;
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_OUTBOX_H_
