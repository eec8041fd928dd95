// Scenario commands that print state, set the output level, flush a node or truncate its log.
#include <map>
#include <string>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "tests/scenarios/cluster/format.h"
#include "tests/scenarios/commands/commands.h"

namespace synod::scenarios {
namespace {

std::string FormatStatus(Node& node) {
  if (node.is_down()) return absl::StrCat(NodeName(node.id()), " is down");
  const paxos::ReplicaStatus status = node.status();
  std::string text = NodeName(node.id());
  if (status.role == paxos::Role::kLeader) {
    absl::StrAppend(&text, status.leader_serving ? " is the active leader"
                                                 : " is the elected leader (not active yet)");
  } else if (status.leader) {
    absl::StrAppend(&text, " follows ", NodeName(status.leader));
  } else {
    absl::StrAppend(&text, " has no leader");
  }
  absl::StrAppend(&text, ", promised ", FormatBallot(status.promised), ", chosen through ",
                  status.chosen_through.value(), ", applied ", node.FormatState());
  if (!status.may_vote) absl::StrAppend(&text, "; cannot vote");
  if (status.removed) absl::StrAppend(&text, "; removed");
  return text;
}

void PrintStatus(Cluster& cluster, Arguments& arguments) {
  std::vector<NodeId> nodes = cluster.nodes();
  if (!arguments.empty()) nodes = {arguments.TakeExistingNode()};
  if (!arguments.Finish()) return;
  for (const NodeId node : nodes) {
    cluster.transcript().Add(Level::kResult, FormatStatus(cluster.at(node)));
  }
}

void PrintLog(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeRunningNode();
  if (!arguments.Finish()) return;
  const storage::AcceptorLog& log = cluster.at(node).log();
  const storage::LogState state = log.State();
  const auto values = log.ReadAbove(state.truncated_through);
  SYNOD_CHECK(values.ok()) << values.status();
  std::map<Slot, std::string> lines;
  for (const paxos::AcceptedValue& value : *values) {
    const std::string origin =
        value.ballot ? absl::StrCat("accepted at ", FormatBallot(value.ballot)) : "learned";
    lines[value.slot] =
        absl::StrCat("slot ", value.slot.value(), " ", origin, ": ", FormatValue(value.value));
  }
  for (const paxos::UnknownVote& vote : state.unknown_votes) {
    lines[vote.slot] = FormatUnknownVote(vote);
  }
  Transcript& transcript = cluster.transcript();
  transcript.Add(Level::kResult,
                 absl::StrCat("promised ", FormatBallot(state.promised), ", chosen through ",
                              state.chosen_hint.value(), ", truncated through ",
                              state.truncated_through.value()));
  for (const auto& [slot, line] : lines) transcript.Add(Level::kResult, line);
}

void PrintInFlight(Cluster& cluster, Arguments& arguments) {
  if (!arguments.Finish()) return;
  for (const paxos::Message& message : cluster.network().in_flight()) {
    cluster.transcript().Add(
        Level::kResult, absl::StrCat(NodeName(message.from), " .. ", NodeName(message.to), "  ",
                                     FormatMessage(message.body)));
  }
}

void Flush(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeRunningNode();
  if (arguments.Finish()) cluster.at(node).Flush();
}

void TruncateLog(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeRunningNode();
  if (!arguments.Finish()) return;
  cluster.at(node).TruncateLog();
  cluster.transcript().Add(Level::kResult,
                           absl::StrCat(NodeName(node), " truncates its log through slot ",
                                        cluster.at(node).state().slot.value()));
}

void SetOutputLevel(Cluster& cluster, Arguments& arguments) {
  const std::string level_name = arguments.TakeWord();
  const std::map<std::string, Level> levels = {{"messages", Level::kMessage},
                                               {"records", Level::kRecord},
                                               {"changes", Level::kChange},
                                               {"nothing", Level::kResult}};
  const auto level = levels.find(level_name);
  if (level == levels.end())
    arguments.Fail(absl::StrCat("unknown output level '", level_name, "'"));
  if (arguments.Finish()) cluster.transcript().SetLevel(level->second);
}

}  // namespace

std::vector<Command> InspectionCommands() {
  return {
      {"show messages|records|changes|nothing",
       "set the output level; each level includes the levels listed after it", SetOutputLevel},
      {"status [NODE]", "print the status of one node or all nodes", PrintStatus},
      {"log NODE", "print the contents of the node's log", PrintLog},
      {"in-flight", "print the in-flight messages", PrintInFlight},
      {"flush NODE", "make the node's applied state durable", Flush},
      {"truncate-log NODE", "run 'flush', then truncate the log through the last applied slot",
       TruncateLog},
  };
}

}  // namespace synod::scenarios
