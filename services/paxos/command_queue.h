// A FIFO queue of commands waiting to be proposed (on the leader) or forwarded (on a follower).
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_PAXOS_COMMAND_QUEUE_H_
#define SYNOD_SERVICES_PAXOS_COMMAND_QUEUE_H_

#include <cstddef>
#include <deque>
#include <vector>

#include "absl/strings/string_view.h"
#include "common/base/ids.h"
#include "services/paxos/value.h"

namespace synod::paxos {

class CommandQueue {
 public:
  explicit CommandQueue(size_t max_bytes) : max_bytes_(max_bytes) {}

  // Appends `command`. Returns false if the queue is rejecting or would exceed its size limit.
  bool Push(Command command);
  void set_rejecting(bool rejecting) { rejecting_ = rejecting; }

  // Removes and returns a batch that starts with the first command. Subsequent commands of the same
  // kind are added as long as the batch fits in `max_bytes`. A configuration change is never
  // batched. The batch also ends before a command whose payload satisfies `starts_batch`.
  // Precondition: !empty().
  std::vector<Command> Take(size_t max_bytes, bool (*starts_batch)(absl::string_view) = nullptr);

  // Drops all commands that did not originate at `origin`. A leader that steps down uses this to
  // discard the commands that other nodes forwarded to it.
  void KeepOnlyFrom(NodeId origin);

  bool empty() const { return commands_.empty(); }
  // Returns the kind of the first command. Precondition: !empty().
  CommandKind next_kind() const { return commands_.front().kind; }
  size_t bytes() const { return bytes_; }

 private:
  size_t max_bytes_;
  size_t bytes_ = 0;
  bool rejecting_ = false;
  std::deque<Command> commands_;
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_COMMAND_QUEUE_H_
