// Defines one case of the log corruption tests (corruption_matrix.h) and the oracle that computes
// its expected outcome. A case describes three nodes. For each node, it specifies the log entries,
// the promise, the applied state, and whether the node is up. The oracle shares no code with the
// log implementation or the Paxos core. It only tracks which nodes may have voted for which values.
#ifndef SYNOD_TESTS_SIM_CORRUPTION_CORRUPTION_CASE_H_
#define SYNOD_TESTS_SIM_CORRUPTION_CORRUPTION_CASE_H_

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "services/paxos/ballot.h"
#include "services/paxos/value.h"

namespace synod::sim {

inline constexpr int kNumMatrixNodes = 3;

// The contents of one slot in a node's log. A case has up to two ballots. The lower ballot is
// called "old" and the higher one "new". kOldVote and kLostOldVote are votes at the old ballot. All
// other votes are at the new ballot.
enum class SlotContent : uint8_t {
  kNone,  // The node never received the slot.
  kVote,
  kLostVote,      // The vote was written but is unreadable.
  kLearnedValue,  // The value was learned from a peer, without a vote.
  kLostLearnedValue,
  kOldVote,
  kLostOldVote,
};

enum class PromiseState : uint8_t { kIntact, kOneCopyLost, kLost };

// How records are lost. For each record, a separate file holds a small marker, called the record's
// "identifier". The marker proves that the record existed (docs/internals/storage.md).
enum class LossKind : uint8_t {
  kValue,   // A bit in the value is flipped. The batch header still identifies the record.
  kSector,  // The record's sector is zeroed. Only the identifier remains.
  kRecordAndIdentifier,  // Both the record and its identifier are erased.
};

struct MatrixCase {
  std::array<std::vector<SlotContent>, kNumMatrixNodes>
      slot_contents;  // Each node's log, starting after the applied slots.
  std::array<PromiseState, kNumMatrixNodes> promises{};
  std::array<bool, kNumMatrixNodes> state_lost{};  // Whether each node lost its applied state.
  int num_applied_slots = 0;    // Slots applied by all nodes and no longer in their logs.
  bool has_watermarks = false;  // Whether vote records store the chosen_through watermark.
  LossKind loss = LossKind::kValue;
  unsigned up_mask = 7;  // Bit n - 1 is set if node n is up.

  // Node and slot numbers start at 1. Slot 1 is the first slot after the applied slots.
  int num_slots() const { return static_cast<int>(slot_contents[0].size()); }
  SlotContent ContentAt(int node, int slot) const {
    return slot_contents[static_cast<size_t>(node - 1)][static_cast<size_t>(slot - 1)];
  }
  bool IsUp(int node) const { return (up_mask >> (node - 1) & 1) != 0; }
  bool CanStart(int node) const {
    return promises[static_cast<size_t>(node - 1)] != PromiseState::kLost;
  }
  bool HasState(int node) const { return !state_lost[static_cast<size_t>(node - 1)]; }
};

constexpr bool IsOldVote(SlotContent content) {
  return content == SlotContent::kOldVote || content == SlotContent::kLostOldVote;
}
constexpr bool IsNewVote(SlotContent content) {
  return content == SlotContent::kVote || content == SlotContent::kLostVote;
}
constexpr bool IsLearned(SlotContent content) {
  return content == SlotContent::kLearnedValue || content == SlotContent::kLostLearnedValue;
}
constexpr bool IsLost(SlotContent content) {
  return content == SlotContent::kLostVote || content == SlotContent::kLostOldVote ||
         content == SlotContent::kLostLearnedValue;
}

// Returns a one-line description of the case.
std::string Describe(const MatrixCase& test_case);

// A ballot (old or new) and the nodes that promised it. These are the nodes that voted at the
// ballot, plus enough other nodes to form a quorum. Both fields are empty if no node voted at the
// ballot.
struct Election {
  paxos::Ballot ballot;
  std::vector<int> promised_nodes;  // The first element is the leader.
};
Election OldElection(const MatrixCase& test_case);
Election NewElection(const MatrixCase& test_case);

// OldValue() returns the value proposed for `slot` at the old ballot, and NewValue() does the same
// for the new ballot. The values are equal if a node in the new leader's quorum has an old vote in
// `slot`. That quorum consists of the first two `promised_nodes`.
paxos::Value OldValue(int slot);
paxos::Value NewValue(const MatrixCase& test_case, int slot);

// Returns the value that a majority voted for, if any. Votes that are now unreadable are counted
// too.
std::optional<paxos::Value> ChosenValueAt(const MatrixCase& test_case, int slot);

// Returns false if no execution of the protocol can produce the case.
bool IsPossible(const MatrixCase& test_case);

// Returns true if the running nodes can resolve every slot, either by finding its chosen value or
// by proving that no value was chosen.
bool IsRecoverable(const MatrixCase& test_case);

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CORRUPTION_CORRUPTION_CASE_H_
