#include "tests/sim/world/message_trace.h"

#include <string>
#include <variant>

#include "tests/scenarios/cluster/format.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

using paxos::Ballot;
using paxos::MessageBody;

Ballot BallotOf(const MessageBody& body) {
  return std::visit(
      [](const auto& message) {
        if constexpr (requires { message.ballot; }) {
          return message.ballot;
        } else {
          return Ballot();
        }
      },
      body);
}

Slot SlotOf(const MessageBody& body) {
  return std::visit(
      [](const auto& message) {
        if constexpr (requires { message.slot; }) {
          return message.slot;
        } else if constexpr (requires { message.first_slot; }) {
          return message.first_slot;
        } else if constexpr (requires { message.chosen_through; }) {
          return message.chosen_through;
        } else {
          return Slot();
        }
      },
      body);
}

}  // namespace

void TraceMessage(World& world, NodeId node, absl::string_view event,
                  const paxos::Message& message) {
  const Ballot ballot = BallotOf(message.body);
  std::string text;
  if (world.trace.is_printing()) {
    text = Concat("to ", scenarios::NodeName(message.to), ": ",
                  scenarios::FormatMessage(message.body));
  }
  world.Record(node, event,
               {{"kind", message.body.index(), scenarios::KindOf(message.body)},
                {"from", message.from.value()},
                {"to", message.to.value()},
                {"round", ballot.round},
                {"of", ballot.node.value()},  // The node that owns the ballot.
                {"slot", SlotOf(message.body).value()}},
               text);
}

}  // namespace synod::sim
