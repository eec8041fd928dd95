#include "services/replication/group/pipeline/inbox.h"

#include <algorithm>
#include <utility>

namespace synod::group {

void Inputs::Clear() {
  messages.clear();
  commands.clear();
  down_peers.clear();
  persisted_token = 0;
  durable_applied_slot = Slot();
  transfer_target = NodeId();
  fetch_result.reset();
}

bool Inbox::PostCommand(paxos::Command command) {
  const size_t size = SizeOf(command);
  {
    absl::MutexLock lock(&mutex_);
    if (command_bytes_ + size > limits_.max_command_bytes) return false;
    command_bytes_ += size;
    inputs_.commands.push_back(std::move(command));
  }
  driver_->Wake();
  return true;
}

void Inbox::PostMessages(std::vector<paxos::Message> messages) {
  size_t size = 0;
  for (const paxos::Message& message : messages) size += SizeOf(message);
  {
    absl::MutexLock lock(&mutex_);
    // Accept even an oversized batch if the queue is empty. Otherwise, a large Promise message
    // could never be delivered.
    if (!inputs_.messages.empty() && message_bytes_ + size > limits_.max_message_bytes) {
      CountDropped(messages.size());
      return;
    }
    message_bytes_ += size;
    if (inputs_.messages.empty()) {
      inputs_.messages = std::move(messages);
    } else {
      std::move(messages.begin(), messages.end(), std::back_inserter(inputs_.messages));
    }
  }
  driver_->Wake();
}

void Inbox::PostPersisted(paxos::PersistToken token) {
  {
    absl::MutexLock lock(&mutex_);
    inputs_.persisted_token = std::max(inputs_.persisted_token, token);
  }
  driver_->Wake();
}

void Inbox::PostDurableSlot(Slot applied) {  // Not urgent, so the driver is not woken.
  absl::MutexLock lock(&mutex_);
  inputs_.durable_applied_slot = std::max(inputs_.durable_applied_slot, applied);
}

void Inbox::PostPeerDown(NodeId peer) {
  {
    absl::MutexLock lock(&mutex_);
    std::erase(inputs_.down_peers, peer);
    inputs_.down_peers.push_back(peer);
  }
  driver_->Wake();
}

void Inbox::PostLeadershipTransfer(NodeId to) {
  {
    absl::MutexLock lock(&mutex_);
    inputs_.transfer_target = to;
  }
  driver_->Wake();
}

void Inbox::PostFetchResult(FetchResult result) {
  {
    absl::MutexLock lock(&mutex_);
    inputs_.fetch_result = std::move(result);
  }
  driver_->Wake();
}

void Inbox::Take(Inputs& inputs) {
  inputs.Clear();
  absl::MutexLock lock(&mutex_);
  std::swap(inputs, inputs_);
  command_bytes_ = 0;
  message_bytes_ = 0;
}

}  // namespace synod::group
