// One-line text formats for Paxos messages, log records, values and configurations. Scenarios and
// simulator traces use them. To keep the output deterministic, randomly generated boot IDs, read
// IDs and log incarnations (unique IDs of logs) are omitted. Incarnations that the scenario
// assigned are shown.
#ifndef SYNOD_TESTS_SCENARIOS_CLUSTER_FORMAT_H_
#define SYNOD_TESTS_SCENARIOS_CLUSTER_FORMAT_H_

#include <string>
#include <vector>

#include "absl/strings/string_view.h"
#include "common/base/ids.h"
#include "services/paxos/ballot.h"
#include "services/paxos/configuration.h"
#include "services/paxos/message.h"
#include "services/paxos/record.h"
#include "services/paxos/value.h"

namespace synod::scenarios {

std::string NodeName(NodeId node);  // for example, "n2"

// Returns the round and node, such as "2.1", or "none" for Ballot().
std::string FormatBallot(const paxos::Ballot& ballot);

// Returns a list of command payloads such as "x, y", the text "no-op", or a description of a
// configuration change. If a payload is not printable, the command's ID is shown instead.
std::string FormatValue(const paxos::Value& value);

// Example: "a vote record for slot 3 may be missing (ballot <= 1.1)".
std::string FormatUnknownVote(const paxos::UnknownVote& vote);
std::string FormatWithheldVotes(const paxos::WithheldVotes& votes);  // Votes that a promise omits.

// Example: "voters n1 n2, non-voting n3".
std::string FormatConfiguration(const paxos::Configuration& configuration);

// Returns the name of the message type, such as "Accept" (see message.h).
const char* KindOf(const paxos::MessageBody& body);
// Returns the names of all message types, in the same order as the alternatives of the MessageBody
// variant.
std::vector<absl::string_view> MessageKinds();
// Returns the slot of a message, or Slot() if the message type has no slot.
Slot SlotOf(const paxos::MessageBody& body);

// Example: "Accept ballot 1.1, slot 2: x, chosen through 1".
std::string FormatMessage(const paxos::MessageBody& body);

// Example: "its vote for slot 2 at ballot 1.1: x".
std::string FormatRecord(const paxos::Record& record);

// Example: "recovers: promised 1.1, chosen through 2; accepted slot 3 at 1.1: x".
std::string FormatRecoveredState(const paxos::RecoveredState& recovered);

}  // namespace synod::scenarios

#endif  // SYNOD_TESTS_SCENARIOS_CLUSTER_FORMAT_H_
