#include "tests/sim/corruption/corruption_case.h"

#include <algorithm>

#include "absl/strings/str_cat.h"

namespace synod::sim {
namespace {

constexpr int kMajority = kMatrixNodes / 2 + 1;

paxos::Value MakeValue(int ballot, int slot) {
  return paxos::Value::OfCommands({{{NodeId(9), static_cast<uint64_t>(slot)},
                                    absl::StrCat("slot ", slot, " ballot ", ballot)}});
}

int Count(const MatrixCase& c, int slot, bool (*predicate)(Copy)) {
  int count = 0;
  for (int node = 1; node <= kMatrixNodes; ++node) count += predicate(c.At(node, slot));
  return count;
}

bool Contains(const std::vector<int>& nodes, int node) {
  return std::find(nodes.begin(), nodes.end(), node) != nodes.end();
}

Leadership LeadershipOf(const MatrixCase& c, uint64_t round, bool (*predicate)(Copy)) {
  Leadership leadership;
  std::vector<int> others;
  for (int node = 1; node <= kMatrixNodes; ++node) {
    const auto& copies = c.copies[static_cast<size_t>(node - 1)];
    const bool voter = std::any_of(copies.begin(), copies.end(), predicate);
    (voter ? leadership.promised : others).push_back(node);
  }
  if (leadership.promised.empty()) return leadership;
  if (leadership.promised.size() < kMajority) leadership.promised.push_back(others.front());
  leadership.ballot = {round, NodeId(static_cast<uint64_t>(leadership.promised.front()))};
  return leadership;
}

// Returns true if the node may have voted in any slot at the given ballot, because it promised that
// ballot and lost records that cannot be identified.
bool MayHaveVoted(const MatrixCase& c, int node, const Leadership& leadership) {
  const auto& copies = c.copies[static_cast<size_t>(node - 1)];
  return c.loss == Loss::kNoTrace && std::any_of(copies.begin(), copies.end(), IsLost) &&
         Contains(leadership.promised, node);
}

// Considers every execution that is consistent with the readable records. A node that is down may
// have voted for any value. A node that voted at the new ballot may have voted at the old ballot
// earlier.
bool IsDecidable(const MatrixCase& c, int slot) {
  int may_be_old = 0;
  int may_be_new = 0;
  bool old_known = false;
  const Leadership old_leadership = OldLeadership(c);
  const Leadership new_leadership = NewLeadership(c);
  for (int node = 1; node <= kMatrixNodes; ++node) {
    if (!c.IsUp(node) || !c.MayStart(node)) {
      ++may_be_old;
      ++may_be_new;
      continue;
    }
    const Copy copy = slot > c.slots() ? Copy::kNone : c.At(node, slot);
    // A vote at a higher ballot carries any value chosen at a lower ballot (Paxos Made Simple,
    // P2b).
    if (copy == Copy::kVote || copy == Copy::kLearned) return true;
    const bool may_new = MayHaveVoted(c, node, new_leadership);
    may_be_new += copy == Copy::kLostVote || may_new;
    may_be_old +=
        IsNewVote(copy) || IsOldVote(copy) || may_new || MayHaveVoted(c, node, old_leadership);
    old_known = old_known || copy == Copy::kOldVote;
  }
  if (may_be_new >= kMajority) return false;
  return may_be_old < kMajority || old_known;
}

}  // namespace

std::string Describe(const MatrixCase& c) {
  constexpr char kLetters[] = ".VvLlOo";
  std::string text;
  for (int node = 1; node <= kMatrixNodes; ++node) {
    absl::StrAppend(&text, node, c.IsUp(node) ? ":" : " down:");
    for (int slot = 1; slot <= c.slots(); ++slot) {
      text += kLetters[static_cast<size_t>(c.At(node, slot))];
    }
    const Promises promises = c.promises[static_cast<size_t>(node - 1)];
    if (promises != Promises::kIntact) {
      text += promises == Promises::kLost ? ", promises lost" : ", one copy of the promises";
    }
    if (!c.HasState(node)) text += ", state lost";
    text += "; ";
  }
  constexpr const char* kLosses[] = {"value", "sector", "sector and identifier"};
  return absl::StrCat(text, "lost: ", kLosses[static_cast<size_t>(c.loss)],
                      c.hints ? ", with hints" : "");
}

paxos::Value OldValue(int slot) {
  return MakeValue(1, slot);
}

paxos::Value NewValue(const MatrixCase& c, int slot) {
  const std::vector<int> promised = NewLeadership(c).promised;
  for (size_t i = 0; i < promised.size() && i < kMajority; ++i) {
    if (IsOldVote(c.At(promised[i], slot))) return OldValue(slot);
  }
  return MakeValue(2, slot);
}

Leadership OldLeadership(const MatrixCase& c) {
  return LeadershipOf(c, 1, IsOldVote);
}

Leadership NewLeadership(const MatrixCase& c) {
  return LeadershipOf(c, 2, IsNewVote);
}

std::optional<paxos::Value> ChosenIn(const MatrixCase& c, int slot) {
  if (Count(c, slot, IsNewVote) >= kMajority) return NewValue(c, slot);
  if (Count(c, slot, IsOldVote) >= kMajority) return OldValue(slot);
  return std::nullopt;
}

// A value can be learned only if it is chosen and extends the node's prefix of chosen slots.
bool IsPossible(const MatrixCase& c) {
  for (int node = 1; node <= kMatrixNodes; ++node) {
    bool prefix = true;
    for (int slot = 1; slot <= c.slots(); ++slot) {
      prefix = prefix && c.At(node, slot) != Copy::kNone && ChosenIn(c, slot);
      if (IsLearned(c.At(node, slot)) && !prefix) return false;
    }
  }
  return true;
}

bool IsRecoverable(const MatrixCase& c) {
  int started = 0;
  bool state = c.state_slots == 0;
  for (int node = 1; node <= kMatrixNodes; ++node) {
    if (!c.IsUp(node) || !c.MayStart(node)) continue;
    ++started;
    state = state || c.HasState(node);
  }
  if (started < kMajority || !state) return false;
  // Include one extra slot, which the next write needs.
  for (int slot = 1; slot <= c.slots() + 1; ++slot) {
    if (!IsDecidable(c, slot)) return false;
  }
  return true;
}

}  // namespace synod::sim
