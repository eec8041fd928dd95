#include "tests/scenarios/commands/commands.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "tests/scenarios/cluster/format.h"

namespace synod::scenarios {
namespace {

// A configuration chosen in slot i takes effect in slot i + α, where α is the size of the
// pipelining window. The default is small so that configuration changes take effect quickly.
constexpr size_t kDefaultWindowSlots = 4;

void Bootstrap(Cluster& cluster, Arguments& arguments) {
  Cluster::Options options;
  options.num_voters = static_cast<int>(arguments.TakeNumber());
  options.window = arguments.TakeIf("window") ? arguments.TakeNumber() : kDefaultWindowSlots;
  options.may_vote = !arguments.TakeIf("unbootstrapped");
  if (!cluster.nodes().empty()) arguments.Fail("the cluster already exists");
  if (options.num_voters > 9) arguments.Fail("at most 9 nodes are supported");
  if (arguments.Finish()) cluster.Bootstrap(options);
}

void TickOnce(Cluster& cluster, const std::vector<NodeId>& nodes) {
  for (const NodeId node : nodes) {
    if (!cluster.at(node).is_down() && !cluster.at(node).paused()) cluster.at(node).Tick();
  }
}

void Tick(Cluster& cluster, Arguments& arguments) {
  std::vector<NodeId> nodes;
  if (arguments.TakeIf("all")) {
    nodes = cluster.nodes();
  } else {
    nodes.push_back(arguments.TakeRunningNode());
  }
  const uint64_t num_ticks = arguments.empty() ? 1 : arguments.TakeNumber();
  if (!arguments.Finish()) return;
  for (uint64_t i = 0; i < num_ticks; ++i) TickOnce(cluster, nodes);
}

void Campaign(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeRunningNode();
  if (!arguments.Finish()) return;
  if (!cluster.Campaign(node)) {
    cluster.transcript().Add(Level::kResult,
                             absl::StrCat(NodeName(node), " does not start an election"));
  }
}

void Elect(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeRunningNode();
  if (!arguments.Finish()) return;
  Transcript& transcript = cluster.transcript();
  const Level previous_level = transcript.SetLevel(Level::kResult);
  const bool stabilized = cluster.Campaign(node) && cluster.Stabilize();
  transcript.SetLevel(previous_level);
  const paxos::ReplicaStatus status = cluster.at(node).status();
  if (!stabilized || !status.leader_serving) {
    arguments.Fail(absl::StrCat(NodeName(node), " did not become leader"));
    return;
  }
  transcript.Add(Level::kResult, absl::StrCat(NodeName(node), " is the active leader at ballot ",
                                              FormatBallot(status.leader_ballot)));
}

void Stabilize(Cluster& cluster, Arguments& arguments) {
  if (!arguments.Finish()) return;
  if (!cluster.Stabilize()) arguments.Fail("the cluster did not stabilize");
}

void RunTicks(Cluster& cluster, Arguments& arguments) {
  const uint64_t ticks = arguments.TakeNumber();
  if (!arguments.Finish()) return;
  for (uint64_t i = 0; i < ticks; ++i) {
    TickOnce(cluster, cluster.nodes());
    if (!cluster.Stabilize()) return arguments.Fail("the cluster did not stabilize");
  }
}

void Deliver(Cluster& cluster, Arguments& arguments) {
  const MessageFilter filter = arguments.TakeFilter();
  if (arguments.Finish()) cluster.Deliver(filter);
}

void Drop(Cluster& cluster, Arguments& arguments) {
  const MessageFilter filter = arguments.TakeFilter();
  if (arguments.Finish()) cluster.Drop(filter);
}

void DuplicateMessages(Cluster& cluster, Arguments& arguments) {
  const MessageFilter filter = arguments.TakeFilter();
  if (arguments.Finish()) cluster.network().Duplicate(filter);
}

void Propose(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeRunningNode();
  const std::string payload = arguments.TakeWord();
  if (arguments.Finish()) cluster.at(node).Propose(payload);
}

void Read(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeRunningNode();
  const uint64_t read_id = arguments.TakeNumber();
  if (arguments.Finish()) cluster.at(node).Read(read_id);
}

}  // namespace

std::vector<Command> BasicCommands() {
  return {
      {"nodes COUNT [window SLOTS] [unbootstrapped]",
       "create voters n1, n2, ... with a pipelining window of SLOTS (default 4); unbootstrapped "
       "nodes must complete the bootstrap handshake before they may vote",
       Bootstrap},
      {"tick NODE|all [TIMES]", "advance the clock without delivering messages", Tick},
      {"run TICKS", "tick all nodes, delivering all messages after each tick", RunTicks},
      {"campaign NODE", "advance the node's clock until it starts a pre-vote", Campaign},
      {"elect NODE", "run 'campaign' and 'stabilize', and print only the result", Elect},
      {"deliver [FROM->TO] [KIND] [slot SLOT]",
       "deliver matching in-flight messages; their responses stay in flight", Deliver},
      {"drop [FROM->TO] [KIND] [slot SLOT]", "drop matching in-flight messages", Drop},
      {"repeat [FROM->TO] [KIND] [slot SLOT]", "duplicate matching in-flight messages",
       DuplicateMessages},
      {"stabilize", "deliver messages until none are in flight", Stabilize},
      {"propose NODE WORD", "submit a write to the node", Propose},
      {"read NODE NUMBER", "submit a read to the node; NUMBER identifies it in the output", Read},
  };
}

const std::vector<Command>& Commands() {
  static const auto& all_commands = *new std::vector<Command>([] {
    std::vector<Command> commands = BasicCommands();
    for (const auto& category : {MembershipCommands(), FaultCommands(), InspectionCommands()}) {
      commands.insert(commands.end(), category.begin(), category.end());
    }
    return commands;
  }());
  return all_commands;
}

const Command* FindCommand(absl::string_view name) {
  const auto it = std::find_if(Commands().begin(), Commands().end(),
                               [&](const Command& command) { return command.name() == name; });
  return it == Commands().end() ? nullptr : &*it;
}

}  // namespace synod::scenarios
