#include "services/node/recovery/selection.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "absl/strings/str_cat.h"

namespace synod::recovery {
namespace {

constexpr Slot kApplied(10);
constexpr paxos::Ballot kLearned;
constexpr paxos::Ballot kFirst{1, NodeId(1)};
constexpr paxos::Ballot kSecond{2, NodeId(2)};

struct SelectionCase {
  std::string name;
  storage::LogState log;
  std::vector<std::pair<uint64_t, paxos::Ballot>> records;  // The slot and ballot of each value.
  size_t chosen_count;
  size_t accepted_count;
  Gap gap;
};

storage::LogState ChosenThrough(uint64_t slot) {
  storage::LogState log;
  log.chosen_hint = Slot(slot);
  return log;
}

storage::LogState WithLostVote(storage::LogState log, uint64_t slot, paxos::Ballot bound) {
  log.unknown_votes.push_back({Slot(slot), bound});
  return log;
}

storage::LogState WithUnidentifiedLoss(storage::LogState log, paxos::Ballot bound) {
  log.lost_through = bound;
  return log;
}

storage::LogState WithReopenedSlot(storage::LogState log, uint64_t slot) {
  log.reopened_slots.emplace_back(slot);
  return log;
}

storage::LogState WithOverruledVote(storage::LogState log, uint64_t slot, paxos::Ballot ballot) {
  log.overruled_slot = Slot(slot);
  log.overruled_ballot = ballot;
  return log;
}

paxos::Value ValueOf(Slot slot) {
  return paxos::Value::FromCommands({{{NodeId(1), slot.value()}, absl::StrCat(slot.value())}});
}

void ExpectSelections(const std::vector<SelectionCase>& cases) {
  for (const SelectionCase& test : cases) {
    SCOPED_TRACE(test.name);
    std::vector<paxos::AcceptedValue> values;
    for (const auto& [slot, ballot] : test.records) {
      values.push_back({Slot(slot), ballot, ValueOf(Slot(slot))});
    }
    const Selection selection = SelectValues(test.log, kApplied, values);
    EXPECT_EQ(selection.chosen_count, test.chosen_count);
    EXPECT_EQ(selection.values.size(), test.chosen_count + test.accepted_count);
    EXPECT_EQ(selection.gap, test.gap);
    EXPECT_EQ(selection.dropped_count, values.size() - selection.values.size());
    Slot slot = kApplied;
    for (const paxos::ChosenValue& value : selection.values) {
      EXPECT_EQ(value.slot, ++slot);
      EXPECT_TRUE(value.value == ValueOf(slot));
    }
  }
}

// clang-format off
TEST(SelectValuesTest, KeepsValuesUpToFirstMissingSlot) {
  ExpectSelections({
      {"empty log", ChosenThrough(10), {}, 0, 0, Gap::kNone},
      {"hint behind the state", ChosenThrough(5), {{11, kFirst}}, 0, 1, Gap::kNone},
      {"chosen, learned and accepted", ChosenThrough(13),
       {{11, kSecond}, {12, kLearned}, {13, kFirst}, {14, kSecond}}, 3, 1, Gap::kNone},
      {"gap at the start", ChosenThrough(10), {{12, kFirst}}, 0, 0, Gap::kMissing},
      {"gap among the votes", ChosenThrough(11),
       {{11, kFirst}, {12, kFirst}, {14, kFirst}, {15, kFirst}}, 1, 1, Gap::kMissing},
  });
}

TEST(SelectValuesTest, ComparesBallotsOfVotes) {
  ExpectSelections({
      {"new leader may have replaced slot 12", ChosenThrough(10),
       {{11, kFirst}, {12, kFirst}, {13, kSecond}}, 0, 2, Gap::kNewerLeader},
      {"new leader had not reproposed slot 12 yet", ChosenThrough(10),
       {{11, kSecond}, {12, kFirst}}, 0, 2, Gap::kNone},
      {"new leader replaced slot 11", WithOverruledVote(ChosenThrough(10), 11, kFirst),
       {{11, kSecond}, {12, kFirst}}, 0, 1, Gap::kOverruled},
      {"stale vote after an applied replacement", WithOverruledVote(ChosenThrough(10), 7, kFirst),
       {{11, kFirst}}, 0, 0, Gap::kOverruled},
      {"votes of the new leader", WithOverruledVote(ChosenThrough(10), 7, kFirst),
       {{11, kSecond}, {12, kSecond}}, 0, 2, Gap::kNone},
      {"vote before the replaced slot", WithOverruledVote(ChosenThrough(10), 12, kFirst),
       {{11, kFirst}, {12, kSecond}}, 0, 1, Gap::kNewerLeader},
  });
}

TEST(SelectValuesTest, StopsWhereCorruptionHidesValue) {
  ExpectSelections({
      {"lost chosen value", WithLostVote(ChosenThrough(13), 12, kFirst),
       {{11, kFirst}, {13, kFirst}}, 1, 0, Gap::kCorrupt},
      {"vote under a lost learned value", WithLostVote(ChosenThrough(12), 12, kLearned),
       {{11, kFirst}, {12, kFirst}}, 1, 0, Gap::kCorrupt},
      {"vote in a reopened slot", WithReopenedSlot(ChosenThrough(12), 12),
       {{11, kFirst}, {12, kSecond}}, 1, 0, Gap::kCorrupt},
      {"lost last vote", WithLostVote(ChosenThrough(10), 12, kFirst),
       {{11, kFirst}}, 0, 1, Gap::kCorrupt},
      {"vote under a lost newer vote", WithLostVote(ChosenThrough(10), 12, kSecond),
       {{11, kFirst}, {12, kFirst}}, 0, 1, Gap::kCorrupt},
      {"unidentified loss at a newer ballot", WithUnidentifiedLoss(ChosenThrough(10), kSecond),
       {{11, kFirst}}, 0, 0, Gap::kCorrupt},
      {"unidentified loss at the same ballot",
       WithUnidentifiedLoss(WithLostVote(ChosenThrough(10), 11, kFirst), kFirst),
       {{11, kFirst}}, 0, 1, Gap::kCorrupt},
      {"loss in an applied slot", WithLostVote(ChosenThrough(11), 9, kFirst),
       {{11, kFirst}, {12, kFirst}}, 1, 1, Gap::kNone},
  });
}
// clang-format on

}  // namespace
}  // namespace synod::recovery
