// Tests that an open acceptor log finds and repairs damage.
#include <gtest/gtest.h>

#include <string>

#include "services/storage/log/log_files.h"
#include "services/storage/log/record_codec.h"
#include "tests/unit/storage/support/acceptor_log_fixture.h"

namespace synod::storage {
namespace {

class LogScrubTest : public AcceptorLogTest {
 protected:
  static constexpr size_t kFirstValueOffset = kSegmentHeaderBytes + 200;

  void SetUp() override {  // Fills segment 1 and starts segment 2.
    log_.reset();
    env_.Wipe();
    Open();
    Write({Accepted(1, 1, ValueOf(1, 4000)), Accepted(2, 1, ValueOf(2, 4000))});
    WriteSlots(3, 20);
  }

  bool ScrubFindsDamage() {
    for (LogScrubCursor cursor; !cursor.is_done;) EXPECT_TRUE(log_->Scrub(cursor).ok());
    return log_->repair_status().needs_repair;
  }

  void ExpectRepair(uint64_t files = 1) {
    ASSERT_TRUE(log_->Repair().ok());
    WriteSlots(21, 21);
    ASSERT_TRUE(log_->TruncateThrough(log_->repair_status().damaged_through).ok());
    EXPECT_FALSE(ScrubFindsDamage());
    EXPECT_EQ(log_->repair_status().repaired_total, files);
    Open();
    EXPECT_EQ(log_->repair_status().found_total, 0u);
    EXPECT_TRUE(log_->ReadValues(Slot(21), Slot(21), 1).ok());
  }
};

TEST_F(LogScrubTest, RepairsEveryKindOfFile) {
  const std::pair<std::string, size_t> places[] = {
      {RecordsPath("log", 1), 10},
      {RecordsPath("log", 1), kSegmentHeaderBytes + 40},
      {RecordsPath("log", 1), kFirstValueOffset},
      {RecordsPath("log", 2), kFirstValueOffset},
      {IdentifiersPath("log", 1), kIdentifierBytes},
      {IdentifiersPath("log", 2), 0},
      {ManifestPath("log", 'a'), 40},
      {ManifestPath("log", 'b'), 40}};
  for (const auto& [path, offset] : places) {
    for (const std::string fault : {"flip", "truncate", "remove", "unreadable"}) {
      SCOPED_TRACE(::testing::Message() << fault << " " << path << " " << offset);
      SetUp();
      ASSERT_FALSE(ScrubFindsDamage());
      if (fault == "flip") env_.Contents(path)[offset] ^= 1;
      if (fault == "truncate") env_.Contents(path).resize(offset);
      if (fault == "remove") env_.Remove(path).IgnoreError();
      if (fault == "unreadable") env_.MakeUnreadable(path, offset, 1);
      EXPECT_TRUE(ScrubFindsDamage());
      ExpectRepair();
    }
  }
}

TEST_F(LogScrubTest, RewritesBothManifestsFromMemory) {
  for (const char copy : {'a', 'b'}) env_.Contents(ManifestPath("log", copy))[40] ^= 1;
  EXPECT_TRUE(ScrubFindsDamage());
  ExpectRepair(2);
}

TEST_F(LogScrubTest, RepairsDamageFoundByRead) {
  env_.Contents(RecordsPath("log", 2))[kFirstValueOffset] ^= 1;
  EXPECT_LT(log_->ReadValues(Slot(1), Slot(20), 1 << 20).value().size(), 20u);
  ExpectRepair();
}

TEST_F(LogScrubTest, RepairsDamageFoundAtStartup) {
  env_.Contents(RecordsPath("log", 1))[kFirstValueOffset] ^= 1;
  env_.Contents(ManifestPath("log", 'a'))[40] ^= 1;
  Open();
  ExpectRepair(2);
}

TEST_F(LogScrubTest, RecycledSegmentIsNotDamage) {
  env_.on_next_read = [&] {
    EXPECT_TRUE(log_->TruncateThrough(Slot(20)).ok());
    WriteSlots(21, 60);
  };
  EXPECT_FALSE(ScrubFindsDamage());
}

TEST_F(LogScrubTest, FullDiskPostponesRepair) {
  env_.SetFull(true);
  WriteSlots(21, 35);  // Takes the spare segment.
  env_.Contents(RecordsPath("log", 3))[kFirstValueOffset] ^= 1;
  ASSERT_TRUE(ScrubFindsDamage());
  EXPECT_TRUE(log_->Repair().ok());
  WriteSlots(36, 36);
  env_.SetFull(false);
  EXPECT_TRUE(log_->Repair().ok());
  EXPECT_EQ(log_->repair_status().damaged_through, Slot(36));
}

TEST_F(LogScrubTest, CommandDamagedBeforeWriteIsLostVote) {
  Write({Accepted(
      21, 1, paxos::Value::FromCommands({{.id = {NodeId(1), 1}, .payload = "a", .checksum = 1}}))});
  Open();
  EXPECT_EQ(log_->State().unknown_votes.size(), 1u);
}

}  // namespace
}  // namespace synod::storage
