// Formats Paxos messages for the trace.
#ifndef SYNOD_TESTS_SIM_WORLD_MESSAGE_TRACE_H_
#define SYNOD_TESTS_SIM_WORLD_MESSAGE_TRACE_H_

#include "absl/strings/string_view.h"
#include "services/paxos/message.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

// Adds a trace entry for an `event`, such as "send", that involves `message` on `node`. The entry
// includes the message's kind, sender, and recipient, as well as its ballot and slot if it has
// them.
void TraceMessage(World& world, NodeId node, absl::string_view event,
                  const paxos::Message& message);

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_WORLD_MESSAGE_TRACE_H_
