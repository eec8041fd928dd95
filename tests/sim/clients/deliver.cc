#include "tests/sim/clients/deliver.h"

#include <utility>

namespace synod::sim {

Reply EmptyReply(const Operation& operation, Outcome outcome) {
  if (std::holds_alternative<WriteOperation>(operation.body)) return WriteReply{outcome, {}};
  return ReadReply{outcome, {}, 0};
}

void Deliver(Node& node, History& history, size_t operation, ReplyCallback done) {
  history[operation].node = node.id();
  if (const auto* read = std::get_if<ReadOperation>(&history[operation].body)) {
    node.Read(read->request, read->min_revision, std::move(done));
    return;
  }
  const auto& pending = std::get<WriteOperation>(history[operation].body);
  const paxos::CommandId command =
      node.Write({pending.request, {.request_id = pending.request_id}}, std::move(done));
  auto& write = std::get<WriteOperation>(history[operation].body);
  if (!write.command.origin) {
    write.command = command;
  } else if (command.origin) {
    write.retries.push_back(command);
  }
}

}  // namespace synod::sim
