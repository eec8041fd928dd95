// The bounded queue in front of the driver: client commands, peers' messages, and news from the
// workers that work for it.
//
// Bounds are in bytes. A full queue refuses commands and drops messages (the protocol does not
// mind); news are kept as their newest value and take no room.
//
// Thread-safety: Take from the driver, the rest from any thread.
#ifndef SYNOD_SERVICES_GROUP_INBOX_H_
#define SYNOD_SERVICES_GROUP_INBOX_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/base/ids.h"
#include "services/group/worker.h"
#include "services/paxos/configuration.h"
#include "services/paxos/message.h"
#include "services/paxos/ready.h"

namespace synod::group {

// How fetching a snapshot ended.
struct FetchResult {
  Slot installed;                              // Slot() when it failed
  paxos::ConfigurationHistory configurations;  // as of that slot
};

struct Inputs {
  std::vector<paxos::Message> messages;
  std::vector<paxos::Command> commands;
  paxos::PersistToken persisted = 0;        // the newest; 0 when there is none
  Slot durable_applied;                     // the newest; Slot() when there is none
  NodeId transfer_to;                       // the newest; NodeId() when there is none
  std::optional<FetchResult> fetch_result;  // of Ready::snapshot_fetch

  bool empty() const {
    return messages.empty() && commands.empty() && persisted == 0 && !durable_applied &&
           !transfer_to && !fetch_result;
  }
  // Keeps the room of the vectors for the next round.
  void Clear();
};

struct InboxLimits {
  size_t command_bytes = 32 << 20;
  size_t message_bytes = 64 << 20;
};

class Inbox {
 public:
  // `driver`, which takes from it, outlives it.
  Inbox(InboxLimits limits, Worker* driver) : limits_(limits), driver_(driver) {}

  // False when the queue is full.
  bool PostCommand(paxos::Command command);

  // Drops and counts what does not fit.
  void PostMessages(std::vector<paxos::Message> messages);

  // Messages taken but not used count as dropped, too.
  void CountDropped(size_t messages) {
    messages_dropped_.fetch_add(messages, std::memory_order_relaxed);
  }

  void PostPersisted(paxos::PersistToken token);

  // Does not wake the driver: nobody waits for it.
  void PostDurable(Slot applied);

  void PostTransfer(NodeId to);
  void PostFetchResult(FetchResult result);

  // Swaps everything into `inputs`.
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

#endif  // SYNOD_SERVICES_GROUP_INBOX_H_
