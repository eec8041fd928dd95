#include "tests/sim/clients/deliver.h"

#include <utility>

namespace synod::sim {

Reply EmptyReply(const Operation& operation, Outcome outcome) {
  if (std::holds_alternative<WriteOperation>(operation.body)) return WriteReply{outcome, {}};
  return ReadReply{outcome, {}, 0};
}

void Deliver(Node& node, History& history, size_t operation_index, ReplyCallback done,
             const std::optional<kv::SessionWrite>& session) {
  history[operation_index].node = node.id();
  if (const auto* read = std::get_if<ReadOperation>(&history[operation_index].body)) {
    node.Read(read->request, read->min_revision, std::move(done));
    return;
  }
  const auto record_attempt = [&history, operation_index](paxos::CommandId command) {
    auto& write = std::get<WriteOperation>(history[operation_index].body);
    if (!write.command.origin) {  // No earlier attempt was assigned a command ID.
      write.command = command;
    } else if (command.origin) {
      write.retries.push_back(command);
    }
  };
  const auto& write = std::get<WriteOperation>(history[operation_index].body);
  node.Submit({write.request, {.request_id = write.request_id, .session = session}}, record_attempt,
              std::move(done));
}

}  // namespace synod::sim
