#include "tests/sim/corruption/corruption_matrix.h"

#include <algorithm>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "tests/scenarios/cluster/cluster.h"
#include "tests/support/configuration_of.h"

namespace synod::sim {
namespace {

// Long enough for about a dozen elections, so that every eligible node can be elected more than
// once.
constexpr int kMaxRecoveryTicks = 150;

constexpr size_t kPipelineWindow = 16;
constexpr char kNewPayloadPrefix[] = "fresh";  // Marks commands proposed after the corruption.

NodeId IdOf(int node) {
  return NodeId(static_cast<uint64_t>(node));
}

paxos::ConfigurationHistory InitialConfiguration() {
  return paxos::ConfigurationHistory(testing::ConfigurationOf({IdOf(1), IdOf(2), IdOf(3)}));
}

scenarios::Node::State AppliedStateOf(const MatrixCase& test_case, int node) {
  scenarios::Node::State state{Slot(), InitialConfiguration(), {}};
  if (!test_case.HasState(node)) return state;
  state.slot = Slot(static_cast<uint64_t>(test_case.num_applied_slots));
  for (Slot slot(1); slot <= state.slot; ++slot) {
    state.values[slot] = paxos::Value::FromCommands({{{NodeId(9), slot.value()}, "state"}});
  }
  return state;
}

bool IsNewlyProposed(const paxos::Value& value) {
  if (value.kind() != paxos::Value::Kind::kCommands) return false;
  const auto commands = value.Commands();
  return std::all_of(commands.begin(), commands.end(), [](const paxos::CommandView& command) {
    return absl::StartsWith(command.payload, kNewPayloadPrefix);
  });
}

bool IsValidValue(const MatrixCase& test_case, Slot slot, const paxos::Value& value) {
  const int index = static_cast<int>(slot.value()) - test_case.num_applied_slots;
  if (index <= 0) {
    return value == paxos::Value::FromCommands({{{NodeId(9), slot.value()}, "state"}});
  }
  if (index > test_case.num_slots())
    return value.kind() != paxos::Value::Kind::kCommands || IsNewlyProposed(value);
  if (const auto chosen = ChosenValueAt(test_case, index)) return value == *chosen;
  for (int node = 1; node <= kNumMatrixNodes; ++node) {
    if (IsNewVote(test_case.ContentAt(node, index)) && value == NewValue(test_case, index))
      return true;
    if (IsOldVote(test_case.ContentAt(node, index)) && value == OldValue(index)) return true;
  }
  // No value was chosen in this slot, and the new leader might not have seen any of its votes. A
  // no-op or a newly proposed value is therefore also valid.
  return value.kind() != paxos::Value::Kind::kCommands || IsNewlyProposed(value);
}

// Starts each node for which test_case.IsUp() equals `up`. Returns true if all of these nodes
// behave as expected: a node that lost its promises must fail with DataLoss, and every other node
// must start.
bool StartNodes(const MatrixCase& test_case, bool up, scenarios::Cluster& cluster) {
  bool as_expected = true;
  for (int node = 1; node <= kNumMatrixNodes; ++node) {
    if (test_case.IsUp(node) != up) continue;
    const absl::Status status = cluster.at(IdOf(node)).Start();
    as_expected =
        as_expected && (test_case.CanStart(node) ? status.ok() : absl::IsDataLoss(status));
  }
  return as_expected;
}

std::vector<scenarios::Node*> RunningNodes(scenarios::Cluster& cluster) {
  std::vector<scenarios::Node*> running;
  for (const NodeId id : cluster.nodes()) {
    if (!cluster.at(id).is_down()) running.push_back(&cluster.at(id));
  }
  return running;
}

bool HasApplied(const scenarios::Node& node, const std::string& payload) {
  const auto& values = node.state().values;
  return std::any_of(values.rbegin(), values.rend(), [&](const auto& entry) {
    return IsNewlyProposed(entry.second) &&
           absl::StartsWith(entry.second.Commands().front().payload, payload);
  });
}

// Returns true if every running node applies a new command within kMaxRecoveryTicks.
bool MakesProgress(scenarios::Cluster& cluster, const std::string& payload) {
  const std::vector<scenarios::Node*> running = RunningNodes(cluster);
  if (running.empty()) return false;
  paxos::Ballot proposal_ballot;
  for (int tick = 0; tick < kMaxRecoveryTicks; ++tick) {
    for (scenarios::Node* node : running) node->Tick();
    SYNOD_CHECK(cluster.Stabilize()) << "cluster did not stabilize";
    const auto leader = std::find_if(running.begin(), running.end(), [](scenarios::Node* node) {
      return node->status().leader_serving;
    });
    if (leader != running.end() && (*leader)->status().leader_ballot != proposal_ballot) {
      proposal_ballot = (*leader)->status().leader_ballot;
      (*leader)->Propose(absl::StrCat(payload, " at ", tick));
      SYNOD_CHECK(cluster.Stabilize()) << "cluster did not stabilize";
    }
    if (std::all_of(running.begin(), running.end(),
                    [&](const scenarios::Node* node) { return HasApplied(*node, payload); })) {
      return true;
    }
  }
  return false;
}

bool IsSafe(const MatrixCase& test_case, scenarios::Cluster& cluster) {
  std::map<Slot, paxos::Value> agreed_values;
  for (const scenarios::Node* node : RunningNodes(cluster)) {
    for (const auto& [slot, value] : node->state().values) {
      const auto [first, inserted] = agreed_values.try_emplace(slot, value);
      if (!(first->second == value) || !IsValidValue(test_case, slot, value)) return false;
    }
  }
  return true;
}

Outcome Classify(bool safe, bool recovered, bool is_recoverable) {
  if (!safe) return Outcome::kUnsafe;
  if (recovered) return is_recoverable ? Outcome::kRecovered : Outcome::kUnexpectedlyRecovered;
  return is_recoverable ? Outcome::kNotRecovered : Outcome::kUnavailable;
}

}  // namespace

Outcome CorruptionMatrix::Run(const MatrixCase& test_case) {
  scenarios::Cluster cluster;
  cluster.transcript().SetLevel(scenarios::Level::kResult);
  for (int node = 1; node <= kNumMatrixNodes; ++node) {
    cluster
        .Add({.id = IdOf(node),
              .initial_configuration = InitialConfiguration(),
              .window = kPipelineWindow,
              .ignore_lost_votes = ignore_lost_votes_})
        .Restore(DiskOf(test_case, node), AppliedStateOf(test_case, node));
  }
  bool started_as_expected = StartNodes(test_case, /*up=*/true, cluster);
  const bool recovered = MakesProgress(cluster, kNewPayloadPrefix);
  const Outcome first_outcome = Classify(started_as_expected && IsSafe(test_case, cluster),
                                         recovered, IsRecoverable(test_case));
  if (test_case.up_mask == 7) return first_outcome;  // All three nodes are already up.
  started_as_expected = StartNodes(test_case, /*up=*/false, cluster) && started_as_expected;
  MatrixCase all_up_case = test_case;
  all_up_case.up_mask = 7;
  const bool recovered_with_all_up = MakesProgress(cluster, "fresh again");
  const Outcome second_outcome =
      Classify(started_as_expected && IsSafe(test_case, cluster), recovered_with_all_up,
               recovered || IsRecoverable(all_up_case));
  return second_outcome > Outcome::kUnavailable ? std::max(first_outcome, second_outcome)
                                                : first_outcome;
}

}  // namespace synod::sim
