#include "tests/sim/corruption/corruption_matrix.h"

#include <algorithm>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "tests/scenarios/cluster.h"
#include "tests/support/configuration_of.h"

namespace synod::sim {
namespace {

// Allows about a dozen elections, enough for every eligible node to be elected more than once.
constexpr int kMaxRecoveryTicks = 150;

constexpr size_t kWindow = 16;
constexpr char kFresh[] = "fresh";

NodeId IdOf(int node) {
  return NodeId(static_cast<uint64_t>(node));
}

paxos::ConfigurationHistory Members() {
  return paxos::ConfigurationHistory(testing::ConfigurationOf({IdOf(1), IdOf(2), IdOf(3)}));
}

scenarios::Node::State StateOf(const MatrixCase& c, int node) {
  scenarios::Node::State state{Slot(), Members(), {}};
  if (!c.HasState(node)) return state;
  state.slot = Slot(static_cast<uint64_t>(c.state_slots));
  for (Slot slot(1); slot <= state.slot; ++slot) {
    state.values[slot] = paxos::Value::OfCommands({{{NodeId(9), slot.value()}, "state"}});
  }
  return state;
}

bool IsFresh(const paxos::Value& value) {
  if (value.kind() != paxos::Value::Kind::kCommands) return false;
  const auto commands = value.Commands();
  return std::all_of(commands.begin(), commands.end(), [](const paxos::CommandView& command) {
    return absl::StartsWith(command.payload, kFresh);
  });
}

bool IsValidValue(const MatrixCase& c, Slot slot, const paxos::Value& value) {
  const int index = static_cast<int>(slot.value()) - c.state_slots;
  if (index <= 0) {
    return value == paxos::Value::OfCommands({{{NodeId(9), slot.value()}, "state"}});
  }
  if (index > c.slots()) return value.kind() != paxos::Value::Kind::kCommands || IsFresh(value);
  if (const auto chosen = ChosenIn(c, index)) return value == *chosen;
  for (int node = 1; node <= kMatrixNodes; ++node) {
    if (IsNewVote(c.At(node, index)) && value == NewValue(c, index)) return true;
    if (IsOldVote(c.At(node, index)) && value == OldValue(index)) return true;
  }
  // The new leader may not have seen any of the unchosen votes, so any new value is also valid.
  return value.kind() != paxos::Value::Kind::kCommands || IsFresh(value);
}

// Starts the nodes whose IsUp() equals `up`. Returns false if a node starts or fails to start
// unexpectedly.
bool Start(const MatrixCase& c, bool up, scenarios::Cluster& cluster) {
  bool as_expected = true;
  for (int node = 1; node <= kMatrixNodes; ++node) {
    if (c.IsUp(node) != up) continue;
    const absl::Status status = cluster.at(IdOf(node)).Start();
    as_expected = as_expected && (c.MayStart(node) ? status.ok() : absl::IsDataLoss(status));
  }
  return as_expected;
}

std::vector<scenarios::Node*> Running(scenarios::Cluster& cluster) {
  std::vector<scenarios::Node*> running;
  for (const NodeId id : cluster.nodes()) {
    if (!cluster.at(id).down()) running.push_back(&cluster.at(id));
  }
  return running;
}

bool HasApplied(const scenarios::Node& node, const std::string& payload) {
  const auto& values = node.state().values;
  return std::any_of(values.rbegin(), values.rend(), [&](const auto& entry) {
    return IsFresh(entry.second) &&
           absl::StartsWith(entry.second.Commands().front().payload, payload);
  });
}

// Returns true if every running node applies a new command within kMaxRecoveryTicks.
bool MakesProgress(scenarios::Cluster& cluster, const std::string& payload) {
  const std::vector<scenarios::Node*> running = Running(cluster);
  if (running.empty()) return false;
  paxos::Ballot proposed_at;
  for (int tick = 0; tick < kMaxRecoveryTicks; ++tick) {
    for (scenarios::Node* node : running) node->Tick();
    SYNOD_CHECK(cluster.Stabilize()) << "cluster did not stabilize";
    const auto leader = std::find_if(running.begin(), running.end(), [](scenarios::Node* node) {
      return node->status().leader_serving;
    });
    if (leader != running.end() && (*leader)->status().leader_ballot != proposed_at) {
      proposed_at = (*leader)->status().leader_ballot;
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

bool IsSafe(const MatrixCase& c, scenarios::Cluster& cluster) {
  std::map<Slot, paxos::Value> agreed;
  for (const scenarios::Node* node : Running(cluster)) {
    for (const auto& [slot, value] : node->state().values) {
      const auto [first, inserted] = agreed.try_emplace(slot, value);
      if (!(first->second == value) || !IsValidValue(c, slot, value)) return false;
    }
  }
  return true;
}

Outcome Classify(bool safe, bool recovered, bool expected) {
  if (!safe) return Outcome::kUnsafe;
  if (recovered) return expected ? Outcome::kRecovered : Outcome::kUnexpectedlyRecovered;
  return expected ? Outcome::kNotRecovered : Outcome::kUnavailable;
}

}  // namespace

Outcome CorruptionMatrix::Run(const MatrixCase& c) {
  scenarios::Cluster cluster;
  cluster.transcript().SetLevel(scenarios::Level::kResult);
  for (int node = 1; node <= kMatrixNodes; ++node) {
    cluster
        .Add({.id = IdOf(node),
              .initial_configuration = Members(),
              .window = kWindow,
              .ignore_lost_votes = ignore_lost_votes_})
        .Restore(DiskOf(c, node), StateOf(c, node));
  }
  bool started = Start(c, /*up=*/true, cluster);
  const bool recovered = MakesProgress(cluster, kFresh);
  const Outcome first = Classify(started && IsSafe(c, cluster), recovered, IsRecoverable(c));
  if (c.up == 7) return first;
  started = Start(c, /*up=*/false, cluster) && started;
  MatrixCase all = c;
  all.up = 7;
  const bool then_recovered = MakesProgress(cluster, "fresh again");
  const Outcome second =
      Classify(started && IsSafe(c, cluster), then_recovered, recovered || IsRecoverable(all));
  return second > Outcome::kUnavailable ? std::max(first, second) : first;
}

}  // namespace synod::sim
