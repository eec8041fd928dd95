// The bounded input queue of the worker that drives Paxos (see driver.h). It holds client commands,
// peer messages and notifications from other workers.
//
// The queue limits are in bytes. A full queue rejects commands and drops messages; Paxos tolerates
// lost messages. Only the latest notification of each kind is kept, and notifications do not count
// toward the limits.
//
// Thread safety: only the driver calls Take(). All other methods are thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_INBOX_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_INBOX_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/base/ids.h"
#include "services/paxos/configuration.h"
#include "services/paxos/message.h"
#include "services/paxos/ready.h"
#include "services/replication/group/runtime/worker.h"

namespace synod::group {

// Result of a snapshot fetch.
struct FetchResult {
  Slot installed_slot;                         // Slot() if the fetch failed.
  paxos::ConfigurationHistory configurations;  // As of `installed_slot`.
};

struct Inputs {
  std::vector<paxos::Message> messages;
  std::vector<paxos::Command> commands;
  std::vector<NodeId> down_peers;           // Distinct. See paxos::Replica::OnPeerDown().
  paxos::PersistToken persisted_token = 0;  // Latest synced Ready (paxos/ready.h), or 0.
  Slot durable_applied_slot;                // Latest durably applied slot, or Slot().
  NodeId transfer_target;                   // Requested new leader, or NodeId() if none.
  std::optional<FetchResult> fetch_result;  // Result of Ready::snapshot_fetch.

  bool empty() const {
    return messages.empty() && commands.empty() && down_peers.empty() && persisted_token == 0 &&
           !durable_applied_slot && !transfer_target && !fetch_result;
  }
  // Resets all fields but retains the capacity of the vectors.
  void Clear();
};

struct InboxLimits {
  size_t max_command_bytes = 32 << 20;
  size_t max_message_bytes = 64 << 20;
};

class Inbox {
 public:
  // `driver` is the worker to wake when an input arrives. It must outlive the inbox.
  Inbox(InboxLimits limits, Worker* driver) : limits_(limits), driver_(driver) {}

  // Returns false if the queue is full.
  bool PostCommand(paxos::Command command);

  // Queues the messages. If there is not enough room, drops all of them and counts the drops.
  void PostMessages(std::vector<paxos::Message> messages);

  // Adds to the drop count. The driver calls this for messages that it drops after dequeuing them.
  void CountDropped(size_t messages) {
    messages_dropped_.fetch_add(messages, std::memory_order_relaxed);
  }

  void PostPersisted(paxos::PersistToken token);

  // Does not wake the driver because the update is not latency-sensitive.
  void PostDurableSlot(Slot applied);

  void PostPeerDown(NodeId peer);
  void PostLeadershipTransfer(NodeId to);
  void PostFetchResult(FetchResult result);

  // Moves all queued inputs into `inputs`.
  void Take(Inputs& inputs);

  uint64_t messages_dropped_total() const {
    return messages_dropped_.load(std::memory_order_relaxed);
  }

 private:
  const InboxLimits limits_;
  Worker* const driver_;
  std::atomic<uint64_t> messages_dropped_{0};

  absl::Mutex mutex_;
  Inputs inputs_ ABSL_GUARDED_BY(mutex_);
  size_t command_bytes_ ABSL_GUARDED_BY(mutex_) = 0;
  size_t message_bytes_ ABSL_GUARDED_BY(mutex_) = 0;
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_INBOX_H_
