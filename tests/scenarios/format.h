// The core's messages, records, values and configurations in the product's words, a line each, for
// scenarios and the simulator's trace. Random numbers (of lives, reads, logs that were not named by
// a script) are left out, so that the words are the same in every run.
#ifndef SYNOD_TESTS_SCENARIOS_FORMAT_H_
#define SYNOD_TESTS_SCENARIOS_FORMAT_H_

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

std::string NodeName(NodeId node);  // "n2"

// "2.1", round and node; "none" for Ballot().
std::string FormatBallot(const paxos::Ballot& ballot);

// "x, y" for commands, "no-op", or a configuration. Commands that are no text go by their ids.
std::string FormatValue(const paxos::Value& value);

// "unknown vote in slot 3, at most at 1.1", or "unknown value in slot 3, chosen"
std::string FormatUnknownVote(const paxos::UnknownVote& vote);
std::string FormatWithheldVotes(const paxos::WithheldVotes& votes);

// "voters n1 n2, non-voting n3"
std::string FormatConfiguration(const paxos::Configuration& configuration);

// "Accept", as in message.h.
const char* KindOf(const paxos::MessageBody& body);
// In the order of the variant.
std::vector<absl::string_view> MessageKinds();
// The slot that a message is about; Slot() for kinds that are about none.
Slot SlotOf(const paxos::MessageBody& body);

// "Accept ballot 1.1, slot 2: x, chosen through 1"
std::string FormatMessage(const paxos::MessageBody& body);

// "accepted slot 2 at ballot 1.1: x"
std::string FormatRecord(const paxos::RecordBody& body);

// "recovers: promised 1.1, chosen through 2; accepted slot 3 at 1.1: x"
std::string FormatRecoveredState(const paxos::RecoveredState& recovered);

}  // namespace synod::scenarios

#endif  // SYNOD_TESTS_SCENARIOS_FORMAT_H_
