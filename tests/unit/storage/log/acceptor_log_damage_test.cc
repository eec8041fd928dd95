// Corrupts each byte of a fully synced log, including values and headers. The log must still open.
// Each record must either be read back intact or be reported as lost. LogState::unknown_votes
// reports a lost record's slot and an upper bound on its ballot. If the slot is unknown,
// LogState::lost_through reports only the bound. A stale vote must never be treated as chosen. The
// tests locate a record by its value, which is a number padded with dots, such as "5....".
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>

#include "services/storage/log/acceptor_log.h"
#include "services/storage/log/log_files.h"
#include "services/storage/log/record_codec.h"
#include "tests/unit/storage/support/damaged_log.h"

namespace synod::storage {
namespace {

using ::testing::Contains;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Not;

using AcceptorLogDamageTest = DamagedLogTest;

// Tier: full
TEST_F(AcceptorLogDamageTest, EveryBitFlipIsHarmlessOrReported) {
  // Remove the manifest padding and the unused preallocated segment, so that testing every byte is
  // fast enough.
  for (const char copy : {'a', 'b'}) env_.Contents(ManifestPath("log", copy)).resize(512);
  ASSERT_TRUE(env_.Remove(RecordsFile(4)).ok());
  ASSERT_TRUE(env_.Remove(IdentifiersFile(4)).ok());
  int num_reported_losses = 0;
  int num_failed_opens = 0;
  for (const std::string& path : env_.Paths()) {
    const std::string& contents = env_.Contents(path);
    for (size_t offset = 0; offset < contents.size(); ++offset) {
      // In regions that were never written, test only a sample of the bytes.
      const bool is_unwritten = contents.find_first_not_of('\0', offset) - offset > 100 &&
                                offset % 512 != 0 && offset % 61 != 0;
      if (is_unwritten) continue;
      const auto image = env_.Clone();
      image->Contents(path)[offset] ^= static_cast<char>(1 << (offset % 8));
      const auto outcome = CheckRecovery(*image, path + " byte " + std::to_string(offset));
      if (!outcome) {
        ++num_failed_opens;
        EXPECT_EQ(path, IdentityPath("log")) << offset;
      } else {
        num_reported_losses += !outcome->intact;
        EXPECT_TRUE(outcome->intact || outcome->num_unknown_votes > 0)
            << path << " byte " << offset;
      }
      if (HasFailure()) return;
    }
  }
  EXPECT_GT(num_reported_losses, 16000) << "a flip in any value byte must be reported";
  EXPECT_GT(num_failed_opens, 50);
}

TEST_F(AcceptorLogDamageTest, ReportIncludesFileOffsetSlotAndBallot) {
  std::string& records = env_.Contents(RecordsFile(1));
  const size_t offset = records.find("5....");
  ASSERT_NE(offset, std::string::npos);
  records[offset + 3] ^= 1;
  const auto log = AcceptorLog::Open(&env_, DamagedLogOptions()).value();
  ASSERT_EQ(log->damage().size(), 1);
  const std::string line = log->damage()[0];
  EXPECT_THAT(line, HasSubstr(RecordsFile(1)));
  EXPECT_THAT(line, HasSubstr("offset "));
  EXPECT_THAT(line, HasSubstr("slot 5, accepted at ballot 3.1"));
  const LogState state = log->State();
  ASSERT_EQ(state.unknown_votes.size(), 1);
  EXPECT_EQ(state.unknown_votes[0].slot, Slot(5));
  EXPECT_EQ(state.unknown_votes[0].bound, (paxos::Ballot{3, NodeId(1)}))
      << "the bound must be exact";
  EXPECT_EQ(state.lost_through, paxos::Ballot()) << "only one record is lost";
  // The slots before the corrupt record can still be read and sent to lagging peers.
  EXPECT_EQ(log->ReadValues(Slot(1), Slot(16), 1 << 20).value().size(), 4);
}

TEST_F(AcceptorLogDamageTest, IdentifiesSlotOfCorruptBatchHeader) {
  env_.Contents(RecordsFile(1))[kSegmentHeaderBytes + 10] ^= 1;
  const auto log = AcceptorLog::Open(&env_, DamagedLogOptions()).value();
  EXPECT_THAT(log->damage(), Contains(HasSubstr("slot 1, accepted")));
  ASSERT_EQ(log->State().unknown_votes.size(), 1);
  EXPECT_EQ(log->State().lost_through, paxos::Ballot());
}

// A learned record holds a chosen value received from a peer. It is not a vote. If the node also
// voted in that slot, the vote is in a separate record.
TEST_F(AcceptorLogDamageTest, LosingLearnedRecordDoesNotLoseVote) {
  std::string& records = env_.Contents(RecordsFile(2));
  const size_t offset = records.find("212....");
  ASSERT_NE(offset, std::string::npos);
  records[offset + 10] ^= 1;
  const auto log = AcceptorLog::Open(&env_, DamagedLogOptions()).value();
  ASSERT_EQ(log->State().unknown_votes.size(), 1);
  EXPECT_EQ(log->State().unknown_votes[0].slot, Slot(12));
  EXPECT_EQ(log->State().unknown_votes[0].bound, paxos::Ballot());
  // The learned value had replaced a vote. That vote must not be treated as chosen, even though its
  // slot is at or below chosen_hint.
  EXPECT_GE(log->State().chosen_hint, Slot(12));
  EXPECT_TRUE(absl::IsOutOfRange(log->ReadValues(Slot(12), Slot(12), 1).status()));
}

// A whole batch is lost, and it may have contained a vote in slot 5. The node then learns the value
// of that slot. If the learned record is lost too, the log must report the vote as unknown again.
TEST_F(AcceptorLogDamageTest, ReportsLostVoteAgainIfLearnedRecordIsAlsoLost) {
  ASSERT_TRUE(env_.Remove(RecordsFile(1)).ok());
  ASSERT_TRUE(env_.Remove(IdentifiersFile(1)).ok());
  auto log = AcceptorLog::Open(&env_, DamagedLogOptions()).value();
  Write(*log, {Learned(5, ValueOf(505, 500)), Repaired(), Learned(6, ValueOf(506, 500)),
               Accepted(23, 6, ValueOf(23))});
  ASSERT_TRUE(log->TruncateThrough(Slot(2)).ok());
  log.reset();
  for (const uint64_t segment : {3, 4}) {
    std::string& records = env_.Contents(RecordsFile(segment));
    const size_t offset = records.find("505....");
    if (offset != std::string::npos) records[offset + 10] ^= 1;
  }
  log = AcceptorLog::Open(&env_, DamagedLogOptions()).value();
  const std::vector<paxos::UnknownVote> unknown_votes_after_restart = log->State().unknown_votes;
  const auto lost_vote =
      std::find_if(unknown_votes_after_restart.begin(), unknown_votes_after_restart.end(),
                   [](const auto& vote) { return vote.slot == Slot(5); });
  ASSERT_NE(lost_vote, unknown_votes_after_restart.end());
  EXPECT_EQ(lost_vote->bound, (paxos::Ballot{6, NodeId(1)}));
}

TEST_F(AcceptorLogDamageTest, SupersededRecordIsNotReportedLost) {
  // Slot 9 was accepted twice and then learned.
  for (const char* value : {"9....", "109....", "209...."}) {
    const auto image = env_.Clone();
    bool found = false;
    for (const uint64_t id : {1, 2, 3}) {
      std::string& records = image->Contents(RecordsFile(id));
      // Include the end of the length prefix, so that "9...." does not match inside "109....".
      const size_t offset = records.find(std::string("\0\0", 2) + value);
      if (offset == std::string::npos) continue;
      records[offset + 8] ^= 1;
      found = true;
    }
    ASSERT_TRUE(found) << value;
    const auto log = AcceptorLog::Open(image.get(), DamagedLogOptions()).value();
    EXPECT_THAT(log->damage(), Not(IsEmpty())) << value;
    EXPECT_EQ(log->State().unknown_votes.size(), value[0] == '2' ? 1 : 0) << value;
  }
}

// Each record has an identifier, which is stored in a separate file and proves that the record was
// synced. A power loss may drop the identifiers. Even then, the existence of a later batch proves
// that the earlier batches were synced. Corruption can therefore be mistaken for a torn write only
// in the last batch.
TEST_F(AcceptorLogDamageTest, DetectsLossWithoutIdentifiersExceptInLastBatch) {
  std::string& identifiers = env_.Contents(IdentifiersFile(3));
  identifiers.assign(identifiers.size(), '\0');
  LogModel model_without_last_batch = model_;
  model_without_last_batch.records.pop_back();
  int num_torn_tails = 0;
  for (size_t offset = kSegmentHeaderBytes; offset < env_.Contents(RecordsFile(3)).size();
       offset += 7) {
    const auto image = env_.Clone();
    image->Contents(RecordsFile(3))[offset] ^= 1;
    const auto log = AcceptorLog::Open(image.get(), DamagedLogOptions()).value();
    if (model_without_last_batch.Matches(*log, model_without_last_batch.records.size())) {
      EXPECT_THAT(log->damage(), IsEmpty());
      ++num_torn_tails;
    } else {
      CheckRecovery(*log);
    }
  }
  EXPECT_GT(num_torn_tails, 0);
}

TEST_F(AcceptorLogDamageTest, DropsAndOverwritesTornTail) {
  {
    auto log = AcceptorLog::Open(&env_, DamagedLogOptions()).value();
    env_.FailFrom(2);  // The write succeeds, and the sync fails.
    ASSERT_TRUE(log->Append({{Accepted(22, 6, ValueOf(22, 2000))}}).ok());
    ASSERT_FALSE(log->Sync().ok());
  }
  env_.RestartProcess();
  std::string& records = env_.Contents(RecordsFile(3));
  const size_t offset = records.find("22....");
  ASSERT_NE(offset, std::string::npos);
  records.replace(offset + 1000, 512, std::string(512, '\0'));  // This sector was never persisted.
  auto log = AcceptorLog::Open(&env_, DamagedLogOptions()).value();
  EXPECT_TRUE(model_.Matches(*log, model_.records.size()));
  EXPECT_THAT(log->damage(), IsEmpty());
  Write(*log, {Accepted(22, 7, ValueOf(23, 40))});
  log.reset();
  log = AcceptorLog::Open(&env_, DamagedLogOptions()).value();
  EXPECT_TRUE(model_.Matches(*log, model_.records.size()));
}

// Tests a torn tail in a segment that is also damaged. The log must not write to that segment
// again, and the torn batch must not reappear when its sequence number is reused.
TEST_F(AcceptorLogDamageTest, TornTailInDamagedSegmentStaysDropped) {
  {
    auto log = AcceptorLog::Open(&env_, DamagedLogOptions()).value();
    env_.FailFrom(2);
    ASSERT_TRUE(log->Append({{Accepted(22, 6, ValueOf(22, 2000))}}).ok());
    ASSERT_FALSE(log->Sync().ok());
  }
  env_.RestartProcess();
  std::string& records = env_.Contents(RecordsFile(3));
  const size_t torn_offset = records.find("22....");
  records[torn_offset + 1000] ^= 1;
  records[records.find("18....") + 10] ^= 1;
  const std::string original_records = records;
  for (int restart = 0; restart < 3; ++restart) {
    auto log = AcceptorLog::Open(&env_, DamagedLogOptions()).value();
    const RecoveryOutcome outcome = CheckRecovery(*log);
    EXPECT_EQ(outcome.num_unknown_votes, 1) << "only slot 18 is lost";
    EXPECT_EQ(outcome.lost_through, paxos::Ballot());
    Write(*log, {Accepted(22 + restart, 6, ValueOf(30 + restart, 40))});
  }
  EXPECT_EQ(env_.Contents(RecordsFile(3)), original_records)
      << "a damaged segment must not be modified";
}

TEST_F(AcceptorLogDamageTest, ReportsSwappedSegments) {
  std::swap(env_.Contents(RecordsFile(1)), env_.Contents(RecordsFile(2)));
  const auto outcome = CheckRecovery(env_, "swapped segments");
  ASSERT_TRUE(outcome);
  EXPECT_FALSE(outcome->intact);
  RepairAndVerify(env_, "swapped segments");
}

TEST_F(AcceptorLogDamageTest, ReportsMisdirectedWrite) {
  // Overwrite one batch with an intact copy of another batch.
  std::string& records = env_.Contents(RecordsFile(1));
  const std::string batch = records.substr(kSegmentHeaderBytes, 1024);
  records.replace(kSegmentHeaderBytes + 1024, 1024, batch);
  const auto outcome = CheckRecovery(env_, "misdirected write");
  ASSERT_TRUE(outcome);
  EXPECT_EQ(outcome->num_unknown_votes, 1);
}

}  // namespace
}  // namespace synod::storage
