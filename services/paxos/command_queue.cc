#include "services/paxos/command_queue.h"

#include <utility>

#include "common/base/check.h"

namespace synod::paxos {

bool CommandQueue::Push(Command command) {
  const size_t size = SizeOf(command);
  if (rejecting_ || bytes_ + size > max_bytes_) return false;
  bytes_ += size;
  commands_.push_back(std::move(command));
  return true;
}

std::vector<Command> CommandQueue::Take(size_t max_bytes, bool (*starts_batch)(absl::string_view)) {
  SYNOD_CHECK(!empty());
  std::vector<Command> batch;
  size_t batch_bytes = 0;
  do {
    const size_t command_bytes = SizeOf(commands_.front());
    if (!batch.empty() && (batch_bytes + command_bytes > max_bytes || next_kind() != batch[0].kind))
      break;
    if (!batch.empty() && starts_batch != nullptr && starts_batch(commands_.front().payload)) break;
    batch_bytes += command_bytes;
    batch.push_back(std::move(commands_.front()));
    commands_.pop_front();
  } while (!empty() && batch[0].kind == CommandKind::kRequest);
  bytes_ -= batch_bytes;
  return batch;
}

void CommandQueue::KeepOnlyFrom(NodeId origin) {
  std::erase_if(commands_, [&](const Command& command) {
    if (command.id.origin == origin) return false;
    bytes_ -= SizeOf(command);
    return true;
  });
}

}  // namespace synod::paxos
