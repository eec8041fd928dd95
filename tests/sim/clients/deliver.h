// Delivers a client operation to a node. In the simulator, this code replaces the node's gRPC
// server.
#ifndef SYNOD_TESTS_SIM_CLIENTS_DELIVER_H_
#define SYNOD_TESTS_SIM_CLIENTS_DELIVER_H_

#include <cstddef>
#include <functional>
#include <optional>
#include <variant>

#include "tests/sim/checks/history.h"
#include "tests/sim/node/node.h"

namespace synod::sim {

using Reply = std::variant<WriteReply, ReadReply>;
using ReplyCallback = std::function<void(Reply&&)>;

inline Outcome OutcomeOf(const Reply& reply) {
  return std::visit([](const auto& alternative) { return alternative.outcome; }, reply);
}

// Returns an empty reply of the operation's type with the given outcome.
Reply EmptyReply(const Operation& operation, Outcome outcome);

// Sends the operation at `operation_index` in `history` to the node. For a write, also records the
// command ID in the history. See Node::Write() and Node::Read() for when `done` is called.
// `session` is set if a balancer has assigned the write to a session.
void Deliver(Node& node, History& history, size_t operation_index, ReplyCallback done,
             const std::optional<kv::SessionWrite>& session = std::nullopt);

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CLIENTS_DELIVER_H_
