#include "tests/sim/corruption/corruption_case.h"

#include <algorithm>

#include "absl/strings/str_cat.h"

namespace synod::sim {
namespace {

constexpr int kMajority = kNumMatrixNodes / 2 + 1;

paxos::Value MakeValue(int ballot, int slot) {
  return paxos::Value::FromCommands({{{NodeId(9), static_cast<uint64_t>(slot)},
                                      absl::StrCat("slot ", slot, " ballot ", ballot)}});
}

int CountNodes(const MatrixCase& test_case, int slot, bool (*predicate)(SlotContent)) {
  int count = 0;
  for (int node = 1; node <= kNumMatrixNodes; ++node)
    count += predicate(test_case.ContentAt(node, slot));
  return count;
}

bool Contains(const std::vector<int>& nodes, int node) {
  return std::find(nodes.begin(), nodes.end(), node) != nodes.end();
}

Election ElectionOf(const MatrixCase& test_case, uint64_t round, bool (*predicate)(SlotContent)) {
  Election election;
  std::vector<int> other_nodes;
  for (int node = 1; node <= kNumMatrixNodes; ++node) {
    const auto& contents = test_case.slot_contents[static_cast<size_t>(node - 1)];
    const bool has_voted = std::any_of(contents.begin(), contents.end(), predicate);
    (has_voted ? election.promised_nodes : other_nodes).push_back(node);
  }
  if (election.promised_nodes.empty()) return election;
  if (election.promised_nodes.size() < kMajority)
    election.promised_nodes.push_back(other_nodes.front());
  election.ballot = {round, NodeId(static_cast<uint64_t>(election.promised_nodes.front()))};
  return election;
}

// Returns true if the node promised the ballot of `election` and then lost both a record and its
// identifier, the marker that proves the record existed (see LossKind in corruption_case.h). The
// lost record's slot is unknown, so the node may have voted at that ballot in any slot.
bool MayHaveVoted(const MatrixCase& test_case, int node, const Election& election) {
  const auto& contents = test_case.slot_contents[static_cast<size_t>(node - 1)];
  return test_case.loss == LossKind::kRecordAndIdentifier &&
         std::any_of(contents.begin(), contents.end(), IsLost) &&
         Contains(election.promised_nodes, node);
}

// Returns true if the running nodes can determine which value, if any, may have been chosen in
// `slot`. The result must hold in every execution that is consistent with the readable records. A
// node that is down may have voted for any value. A node that voted for the newer of the two
// leaders may also have voted for the older one.
bool IsDecidable(const MatrixCase& test_case, int slot) {
  int possible_old_votes = 0;
  int possible_new_votes = 0;
  bool is_old_value_readable = false;
  const Election old_election = OldElection(test_case);
  const Election new_election = NewElection(test_case);
  for (int node = 1; node <= kNumMatrixNodes; ++node) {
    if (!test_case.IsUp(node) || !test_case.CanStart(node)) {
      ++possible_old_votes;
      ++possible_new_votes;
      continue;
    }
    const SlotContent content =
        slot > test_case.num_slots() ? SlotContent::kNone : test_case.ContentAt(node, slot);
    // If a value was chosen at a lower ballot, every vote at a higher ballot is for that value
    // (Paxos Made Simple, P2b).
    if (content == SlotContent::kVote || content == SlotContent::kLearnedValue) return true;
    const bool may_have_new_vote = MayHaveVoted(test_case, node, new_election);
    possible_new_votes += content == SlotContent::kLostVote || may_have_new_vote;
    possible_old_votes += IsNewVote(content) || IsOldVote(content) || may_have_new_vote ||
                          MayHaveVoted(test_case, node, old_election);
    is_old_value_readable = is_old_value_readable || content == SlotContent::kOldVote;
  }
  if (possible_new_votes >= kMajority) return false;
  return possible_old_votes < kMajority || is_old_value_readable;
}

}  // namespace

std::string Describe(const MatrixCase& test_case) {
  constexpr char kLetters[] = ".VvLlOo";  // Indexed by SlotContent. Lowercase means lost.
  std::string text;
  for (int node = 1; node <= kNumMatrixNodes; ++node) {
    absl::StrAppend(&text, node, test_case.IsUp(node) ? ":" : " down:");
    for (int slot = 1; slot <= test_case.num_slots(); ++slot) {
      text += kLetters[static_cast<size_t>(test_case.ContentAt(node, slot))];
    }
    const PromiseState promises = test_case.promises[static_cast<size_t>(node - 1)];
    if (promises != PromiseState::kIntact) {
      text += promises == PromiseState::kLost ? ", promises lost" : ", one promise copy lost";
    }
    if (!test_case.HasState(node)) text += ", state lost";
    text += "; ";
  }
  constexpr const char* kLossNames[] = {"value", "sector", "sector and identifier"};
  return absl::StrCat(text, "lost: ", kLossNames[static_cast<size_t>(test_case.loss)],
                      test_case.has_watermarks ? ", with watermarks" : "");
}

paxos::Value OldValue(int slot) {
  return MakeValue(1, slot);
}

paxos::Value NewValue(const MatrixCase& test_case, int slot) {
  const std::vector<int> promised = NewElection(test_case).promised_nodes;
  for (size_t i = 0; i < promised.size() && i < kMajority; ++i) {
    if (IsOldVote(test_case.ContentAt(promised[i], slot))) return OldValue(slot);
  }
  return MakeValue(2, slot);
}

Election OldElection(const MatrixCase& test_case) {
  return ElectionOf(test_case, 1, IsOldVote);
}

Election NewElection(const MatrixCase& test_case) {
  return ElectionOf(test_case, 2, IsNewVote);
}

std::optional<paxos::Value> ChosenValueAt(const MatrixCase& test_case, int slot) {
  if (CountNodes(test_case, slot, IsNewVote) >= kMajority) return NewValue(test_case, slot);
  if (CountNodes(test_case, slot, IsOldVote) >= kMajority) return OldValue(slot);
  return std::nullopt;
}

// A node can learn the value of a slot only if that slot and all earlier slots are chosen and
// present in the node's log.
bool IsPossible(const MatrixCase& test_case) {
  for (int node = 1; node <= kNumMatrixNodes; ++node) {
    bool is_in_chosen_prefix = true;
    for (int slot = 1; slot <= test_case.num_slots(); ++slot) {
      is_in_chosen_prefix = is_in_chosen_prefix &&
                            test_case.ContentAt(node, slot) != SlotContent::kNone &&
                            ChosenValueAt(test_case, slot);
      if (IsLearned(test_case.ContentAt(node, slot)) && !is_in_chosen_prefix) return false;
    }
  }
  return true;
}

bool IsRecoverable(const MatrixCase& test_case) {
  int num_started_nodes = 0;
  bool any_node_has_state = test_case.num_applied_slots == 0;
  for (int node = 1; node <= kNumMatrixNodes; ++node) {
    if (!test_case.IsUp(node) || !test_case.CanStart(node)) continue;
    ++num_started_nodes;
    any_node_has_state = any_node_has_state || test_case.HasState(node);
  }
  if (num_started_nodes < kMajority || !any_node_has_state) return false;
  // Also check the first empty slot, because the next write will use it.
  for (int slot = 1; slot <= test_case.num_slots() + 1; ++slot) {
    if (!IsDecidable(test_case, slot)) return false;
  }
  return true;
}

}  // namespace synod::sim
