#include "tests/sim/clients/barriers.h"

#include <utility>

#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

// The timeout grows by this factor on each retry. With a fixed timeout, every write to a slow
// cluster could time out before it is committed.
constexpr double kTimeoutMultiplier = 1.5;

}  // namespace

size_t Barriers::AddWriteToHistory(const std::string& key) {
  const size_t index = history_.size();
  Operation& operation = history_.emplace_back();
  operation.client = -1;
  operation.send_time = world_.loop.now();
  kv::PutRequest put;
  put.key = key;
  put.value = Concat(index);
  operation.body = WriteOperation{put, {}, {}, {}};
  return index;
}

bool Barriers::RecordReply(size_t operation, Reply&& reply) {
  const bool succeeded = OutcomeOf(reply) == Outcome::kOk;
  if (succeeded) history_[operation].completion_time = world_.loop.now();
  std::get<WriteOperation>(history_[operation].body).reply = std::get<WriteReply>(std::move(reply));
  return succeeded;
}

void Barriers::Begin(Node& node, absl::Duration timeout) {  // See barriers.h for "barrier".
  const size_t operation = AddWriteToHistory(Concat("barrier", node.id()));
  Deliver(node, history_, operation, [this, operation, &node](Reply&& reply) {
    if (RecordReply(operation, std::move(reply))) passed_nodes_.insert(node.id());
  });
  world_.loop.After(timeout, [this, &node, timeout] {
    if (!HasPassed(node) && !node.retired()) Begin(node, kTimeoutMultiplier * timeout);
  });
}

void Barriers::Begin(Balancer& balancer, absl::Duration timeout) {
  const size_t operation = AddWriteToHistory("balancer");
  balancer.StartCall(operation, [this, operation, &balancer](Reply&& reply) {
    if (RecordReply(operation, std::move(reply))) passed_balancers_.insert(&balancer);
  });
  world_.loop.After(timeout, [this, operation, &balancer, timeout] {
    if (HasPassed(balancer)) return;
    balancer.Cancel(operation);
    Begin(balancer, kTimeoutMultiplier * timeout);
  });
}

}  // namespace synod::sim
