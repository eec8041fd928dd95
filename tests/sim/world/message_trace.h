// Formats Paxos messages for the trace.
#ifndef SYNOD_TESTS_SIM_WORLD_MESSAGE_TRACE_H_
#define SYNOD_TESTS_SIM_WORLD_MESSAGE_TRACE_H_

#include "absl/strings/string_view.h"
#include "services/paxos/message.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

// Records in the trace what happened to `message` on `node`. `event` is a word such as "send". The
// entry shows the message's kind, sender and recipient, plus its ballot and slot, if any.
void TraceMessage(World& world, NodeId node, absl::string_view event,
                  const paxos::Message& message);

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_WORLD_MESSAGE_TRACE_H_
