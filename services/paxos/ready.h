// The output of a replica, modeled on Ready in etcd's raft package. The replica itself performs no
// I/O. Its caller, the driver, must process each Ready as follows:
//
//   1. Send `messages` immediately.
//   2. Persist `records` in order, after all earlier records. Once they are durable, send
//      `messages_after_sync` and call Replica::OnPersisted(token). One sync may cover many Readys.
//   3. Apply `chosen` in order, and call Replica::OnApplied() once the result is durable.
//   4. Serve each read in `reads` once its slot is applied.
//   5. Fail the local commands listed in `rejected_sequences`. The leader has dropped them.
//   6. For each entry in `learn_replies`, read the values from the log and send them in a Learned
//      message. Before reading, wait until all `records` received so far are written. Until then,
//      the log may still hold an accepted value that differs from the chosen one. If `first_slot`
//      is zero or is no longer in the log, send a SnapshotOffer instead.
//   7. Run `snapshot_fetch` in the background.
//
// A Ready without records has no token. It can still have `messages_after_sync` if the records of
// an earlier Ready are not yet durable. Those messages must wait for the earlier records.
#ifndef SYNOD_SERVICES_PAXOS_READY_H_
#define SYNOD_SERVICES_PAXOS_READY_H_

#include <cstdint>
#include <optional>
#include <vector>

#include "common/base/ids.h"
#include "services/paxos/message.h"
#include "services/paxos/record.h"

namespace synod::paxos {

// Identifies the records of one Ready. Tokens increase monotonically. If the records of one token
// are durable, so are the records of all lower tokens.
using PersistToken = uint64_t;

struct ConfirmedRead {
  uint64_t read_id = 0;
  Slot slot;  // The read is linearizable once this slot is applied.
};

// Instructs the driver to send chosen values to the node `to`. The driver sends the slots
// [first_slot, last_slot], or as many of them as fit in the window (see CatchUpWindow).
struct LearnReply {
  NodeId to;
  Slot first_slot;
  Slot last_slot;
  uint64_t window_bytes = 0;  // See LearnRequest.
};

// Instructs the driver to fetch a snapshot from the node `from` and install it. The snapshot's slot
// must be at least `min_slot`. The driver reports the result with Replica::OnSnapshotInstalled() or
// Replica::OnSnapshotFetchFailed(). At most one fetch is in progress at a time.
struct SnapshotFetch {
  NodeId from;
  Slot min_slot;
};

struct Ready {
  std::vector<Message> messages;
  std::vector<Record> records;
  std::vector<Message> messages_after_sync;
  // The token to pass to Replica::OnPersisted() once `records` are durable, or 0 if there are no
  // records.
  PersistToken token = 0;
  // Values to apply, contiguous with those in earlier Readys. Each value is already durable in the
  // local log. This is required because the applied state may be flushed to disk at any time and
  // must never be ahead of the log.
  std::vector<ChosenValue> chosen;
  std::vector<ConfirmedRead> reads;
  std::vector<uint64_t> rejected_sequences;
  std::vector<LearnReply> learn_replies;
  std::optional<SnapshotFetch> snapshot_fetch;
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_READY_H_
