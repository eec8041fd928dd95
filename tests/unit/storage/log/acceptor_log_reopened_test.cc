// Tests reopened slots. A slot is reopened if its chosen value was lost to corruption and the node
// then voted in the slot again. Such a vote is legal, for example in response to a delayed message
// from a deposed leader. The log stores a "chosen hint", which says that all slots up to a certain
// slot are chosen. The hint was written before the new vote, so it does not prove that the newly
// accepted value was chosen.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "services/storage/log/log_files.h"
#include "tests/unit/storage/support/acceptor_log_fixture.h"

namespace synod::storage {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

class ReopenedSlotTest : public AcceptorLogTest {
 protected:
  static paxos::Value ValueNamed(const std::string& name) {
    return paxos::Value::FromCommands({{{NodeId(3), 1}, name}});
  }

  // Logs the chosen values of slots 1 to 4, and then corrupts the value of slot 2. If
  // `corrupt_header` is set, also corrupts that record's batch header and its identifier, the copy
  // of the record's metadata in a separate file (docs/internals/storage.md).
  void LearnAndCorrupt(bool corrupt_header) {
    Open();
    Write({Promise(3)});
    for (uint64_t slot = 1; slot <= 4; ++slot) {
      Write({Learned(slot, ValueNamed("X" + std::to_string(slot)))});
    }
    log_.reset();
    std::string& records = env_.Contents(RecordsPath("log", 1));
    const size_t value_offset = records.find("X2");
    ASSERT_NE(value_offset, std::string::npos);
    records[value_offset] ^= 1;
    if (corrupt_header) {
      records[value_offset / 512 * 512 + 9] ^= 1;  // The batch starts at a sector boundary.
      env_.Contents(IdentifiersPath("log", 1))[88 + 3] ^= 1;  // Identifiers are 88 bytes each.
    }
    Open();
    ASSERT_THAT(log_->State().reopened_slots, IsEmpty());
    ASSERT_EQ(log_->State().unknown_votes.size(), 1u);  // Votes whose values are unreadable.
    ASSERT_EQ(log_->State().unknown_votes[0].slot, Slot(2));
  }

  void VoteAgainAndExpectReopened() {
    Write({Accepted(2, 7, ValueNamed("other"))});
    for (int restart = 0; restart < 2; ++restart) {
      EXPECT_EQ(log_->State().chosen_hint, Slot(4));
      EXPECT_THAT(log_->State().unknown_votes, IsEmpty());
      EXPECT_THAT(log_->State().reopened_slots, ElementsAre(Slot(2)));
      Open();
    }
  }
};

TEST_F(ReopenedSlotTest, NewVoteIsNotTreatedAsChosen) {
  LearnAndCorrupt(/*corrupt_header=*/false);
  VoteAgainAndExpectReopened();
}

TEST_F(ReopenedSlotTest, NewVoteIsNotTreatedAsChosenAfterBatchHeaderIsLost) {
  LearnAndCorrupt(/*corrupt_header=*/true);
  VoteAgainAndExpectReopened();
}

TEST_F(ReopenedSlotTest, LaterChosenHintClearsReopenedSlot) {
  LearnAndCorrupt(/*corrupt_header=*/false);
  VoteAgainAndExpectReopened();
  Write({Accepted(5, 9, ValueNamed("X5"), /*chosen_through=*/1)});
  EXPECT_THAT(log_->State().reopened_slots, ElementsAre(Slot(2)));
  Write({Accepted(6, 9, ValueNamed("X6"), /*chosen_through=*/4)});
  EXPECT_THAT(log_->State().reopened_slots, IsEmpty());
  Open();
  EXPECT_THAT(log_->State().reopened_slots, IsEmpty());
}

TEST_F(ReopenedSlotTest, LearnedRecordClearsReopenedSlot) {
  LearnAndCorrupt(/*corrupt_header=*/false);
  VoteAgainAndExpectReopened();
  Write({Learned(2, ValueNamed("X2"))});
  EXPECT_THAT(log_->State().reopened_slots, IsEmpty());
  Open();
  EXPECT_THAT(log_->State().reopened_slots, IsEmpty());
}

// The learned value is still intact, so the vote does not replace it.
TEST_F(ReopenedSlotTest, VoteDoesNotReopenIntactSlot) {
  LearnAndCorrupt(/*corrupt_header=*/false);
  Write({Accepted(3, 7, ValueNamed("other"))});
  EXPECT_THAT(log_->State().reopened_slots, IsEmpty());
  EXPECT_EQ(log_->ReadValues(Slot(3), Slot(3), 1).value()[0].value, ValueNamed("X3"));
}

}  // namespace
}  // namespace synod::storage
