// Tests how the log reports missing files, truncated files and unreadable sectors, and how the
// reports are affected by restarts, repairs and crashes during recovery. A loss is "unidentified"
// if the log cannot tell which slots it affected. The log reports such a loss in
// LogState::lost_through, the highest ballot that a lost vote may have had. Each segment has a
// records file and an identifiers file. The latter holds one small entry per record, which proves
// that the record existed (docs/internals/storage.md). ValueOf(18) is "18" padded with dots, so a
// test finds that value in a file by searching for "18....".
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <memory>
#include <optional>
#include <string>

#include "common/base/random.h"
#include "services/storage/log/acceptor_log.h"
#include "services/storage/log/record_codec.h"
#include "tests/unit/storage/support/damaged_log.h"

namespace synod::storage {
namespace {

using AcceptorLogLossTest = DamagedLogTest;

struct FileDamage {
  const char* name;
  bool in_records_file;  // Damages the records file if true, otherwise the identifiers file.
  std::optional<uint64_t> truncated_size;  // New file size. If unset, the file is removed.
};

TEST_F(AcceptorLogLossTest, RecoversFromMissingOrTruncatedFiles) {
  const FileDamage cases[] = {
      {"records missing", true, std::nullopt},
      {"records empty", true, 0},
      {"records truncated", true, 8 << 10},
      {"records truncated mid-batch", true, 5000},
      {"records truncated by one sector", true, 15872},
      {"identifiers missing", false, std::nullopt},
      {"identifiers empty", false, 0},
      {"identifiers truncated", false, 100},
  };
  for (const uint64_t id : {1, 2, 3}) {
    for (const FileDamage& damage : cases) {
      const std::string label = std::string(damage.name) + " of segment " + std::to_string(id);
      const auto image = env_.Clone();
      const std::string path = damage.in_records_file ? RecordsFile(id) : IdentifiersFile(id);
      if (damage.truncated_size) {
        image->Contents(path).resize(*damage.truncated_size);
      } else {
        ASSERT_TRUE(image->Remove(path).ok());
      }
      const auto outcome = CheckRecovery(*image, label);
      ASSERT_TRUE(outcome) << label;
      const bool is_loss_unidentified = id == 3;  // The last segment may have held more batches.
      EXPECT_EQ(outcome->lost_through != paxos::Ballot(), is_loss_unidentified) << label;
      if (!damage.in_records_file) {
        EXPECT_TRUE(outcome->intact) << label << ": all batches are intact";
      }
      RepairAndVerify(*image, label);
      if (HasFailure()) return;
    }
  }
}

TEST_F(AcceptorLogLossTest, LosingBothSegmentFilesSetsLostThrough) {
  for (const uint64_t id : {1, 2, 3}) {
    const std::string label = "segment " + std::to_string(id);
    const auto image = env_.Clone();
    ASSERT_TRUE(image->Remove(RecordsFile(id)).ok());
    ASSERT_TRUE(image->Remove(IdentifiersFile(id)).ok());
    const auto outcome = CheckRecovery(*image, label);
    ASSERT_TRUE(outcome) << label;
    EXPECT_EQ(outcome->lost_through, (paxos::Ballot{6, NodeId(1)})) << label;
    RepairAndVerify(*image, label);
    if (HasFailure()) return;
  }
}

TEST_F(AcceptorLogLossTest, RepairPersistsUntilNextLoss) {
  ASSERT_TRUE(env_.Remove(RecordsFile(1)).ok());
  ASSERT_TRUE(env_.Remove(IdentifiersFile(1)).ok());
  auto log = AcceptorLog::Open(&env_, DamagedLogOptions()).value();
  EXPECT_EQ(log->State().lost_through, (paxos::Ballot{6, NodeId(1)}));
  log.reset();
  log = AcceptorLog::Open(&env_, DamagedLogOptions()).value();
  EXPECT_EQ(log->State().lost_through, (paxos::Ballot{6, NodeId(1)})) << "not repaired yet";
  Write(*log, {Promise(7), Repaired()});
  EXPECT_EQ(log->State().lost_through, paxos::Ballot());
  log.reset();
  log = AcceptorLog::Open(&env_, DamagedLogOptions()).value();
  EXPECT_EQ(log->State().lost_through, paxos::Ballot())
      << "the same loss must not be recorded twice";
  log.reset();
  // Corrupt both the header and the identifier of another batch.
  env_.Contents(RecordsFile(2)).replace(kSegmentHeaderBytes, 100, std::string(100, 'x'));
  env_.Contents(IdentifiersFile(2)).assign(kIdentifierBytes, 'x');
  log = AcceptorLog::Open(&env_, DamagedLogOptions()).value();
  EXPECT_EQ(log->State().lost_through, (paxos::Ballot{7, NodeId(1)}));
}

// The log does not know which slots a lost segment held, so the next truncation may free that
// segment. Missing slots above the truncation point must still be reported in `unknown_votes`.
TEST_F(AcceptorLogLossTest, SlotsAfterTruncationPointStayUnknownWhenLostSegmentIsFreed) {
  ASSERT_TRUE(env_.Remove(RecordsFile(1)).ok());
  ASSERT_TRUE(env_.Remove(IdentifiersFile(1)).ok());
  auto log = AcceptorLog::Open(&env_, DamagedLogOptions()).value();
  const Slot first_readable_slot = log->ReadAbove(Slot()).value().front().slot;
  ASSERT_GT(first_readable_slot, Slot(3));
  Write(*log, {Promise(7), Repaired()});
  ASSERT_TRUE(log->TruncateThrough(Slot(2)).ok());
  log.reset();
  log = AcceptorLog::Open(&env_, DamagedLogOptions()).value();
  ASSERT_THAT(log->damage(), ::testing::IsEmpty()) << "the lost segment must have been freed";
  const LogState state = log->State();
  EXPECT_EQ(state.truncated_through, Slot(2));
  std::vector<Slot> unknown_slots;
  for (const auto& vote : state.unknown_votes) {
    unknown_slots.push_back(vote.slot);
    EXPECT_EQ(vote.bound, (paxos::Ballot{6, NodeId(1)}))
        << "the bound must be the ballot that was promised at the time of the loss";
  }
  std::vector<Slot> missing_slots;
  for (Slot slot(3); slot < first_readable_slot; ++slot) missing_slots.push_back(slot);
  EXPECT_THAT(unknown_slots, ::testing::ElementsAreArray(missing_slots));
}

TEST_F(AcceptorLogLossTest, UnreadableSectorAffectsOnlyItsBatches) {
  for (const uint64_t id : {1, 2, 3}) {
    const uint64_t size = env_.Contents(RecordsFile(id)).size();
    for (uint64_t offset = 0; offset < size; offset += 512) {
      const auto image = env_.Clone();
      image->MakeUnreadable(RecordsFile(id), offset, 512);
      const std::string label = RecordsFile(id) + " sector at " + std::to_string(offset);
      const auto outcome = CheckRecovery(*image, label);
      ASSERT_TRUE(outcome) << label;
      EXPECT_TRUE(outcome->num_unknown_votes <= 3 || outcome->lost_through) << label;
      if (id < 3) {
        EXPECT_EQ(outcome->lost_through, paxos::Ballot()) << label;
      }
      if (offset % 4096 == 0) RepairAndVerify(*image, label);
      if (HasFailure()) return;
    }
  }
}

// Both recovery and later reads substitute zeros for an unreadable sector. If the checksum still
// matches, the sector really did contain only zeros.
TEST_F(AcceptorLogLossTest, ReadsAllZeroValueFromUnreadableSector) {
  {
    const auto log = AcceptorLog::Open(&env_, DamagedLogOptions()).value();
    Write(*log, {Accepted(22, 6, ValueOf(22)),
                 Accepted(23, 6, paxos::Value::FromCommands({{{}, std::string(2000, '\0')}}))});
  }
  const std::string zeros(1100, '\0');
  const size_t value_offset = env_.Contents(RecordsFile(3)).find(zeros);
  ASSERT_NE(value_offset, std::string::npos);
  env_.MakeUnreadable(RecordsFile(3), (value_offset / 512 + 1) * 512, 512);
  const auto outcome = CheckRecovery(env_, "zeros");
  ASSERT_TRUE(outcome);
  EXPECT_TRUE(outcome->intact);
}

// During recovery, the last batch of a damaged segment may be readable even though it has not
// reached the disk. Recovery cannot rewrite the batch to make it durable, because a damaged segment
// is never written again. If the batch is lost later, the log must detect the loss.
TEST_F(AcceptorLogLossTest, DetectsLossOfLastBatchInDamagedSegment) {
  std::string& records = env_.Contents(RecordsFile(3));
  records[records.find("18....") + 10] ^= 1;
  EXPECT_EQ(CheckRecovery(env_, "damaged")->lost_through, paxos::Ballot());
  records[records.find("21....") + 10] ^= 1;
  EXPECT_EQ(CheckRecovery(env_, "last value lost")->num_unknown_votes, 2);
  std::string& identifiers = env_.Contents(IdentifiersFile(3));
  identifiers.assign(identifiers.size(), '\0');
  records.resize(records.find("21....") / 512 * 512);
  records.resize(16 << 10);
  EXPECT_EQ(CheckRecovery(env_, "last batch lost")->lost_through, (paxos::Ballot{6, NodeId(1)}));
}

// Recovery itself writes to disk. It notes losses in the manifest and starts a new segment.
TEST_F(AcceptorLogLossTest, CrashDuringRecoveryPreservesLossReport) {
  const auto inject_damage = [](FaultEnv& env, int kind) {
    switch (kind) {
      case 0:  // unidentified loss
        ASSERT_TRUE(env.Remove(RecordsFile(2)).ok());
        ASSERT_TRUE(env.Remove(IdentifiersFile(2)).ok());
        break;
      case 1:  // corrupt vote in the active segment
        env.Contents(RecordsFile(3))[env.Contents(RecordsFile(3)).find("18....") + 10] ^= 1;
        break;
      case 2:  // truncated tail
        env.Contents(RecordsFile(3)).resize(8 << 10);
        break;
      default:
        env.MakeUnreadable(RecordsFile(3), 0, 512);
    }
    ASSERT_TRUE(env.SyncDir("log").ok());
  };
  int num_interrupted_opens = 0;
  for (int kind = 0; kind < 4; ++kind) {
    const auto image = env_.Clone();
    inject_damage(*image, kind);
    const RecoveryOutcome baseline = *CheckRecovery(*image->Clone(), "no crash");
    bool finished = false;
    for (uint64_t crash_point = 1; !finished; ++crash_point) {
      for (uint64_t seed = 0; seed < 4; ++seed) {
        const std::string label = "damage " + std::to_string(kind) + ", operation " +
                                  std::to_string(crash_point) + ", seed " + std::to_string(seed);
        const auto env = image->Clone();
        Random random(seed);
        env->FailFrom(crash_point);
        finished = AcceptorLog::Open(env.get(), DamagedLogOptions()).ok();
        num_interrupted_opens += !finished;
        if (seed % 2 == 0) {
          env->RestartProcess();
        } else {
          env->PowerCycle(random);
        }
        const auto outcome = CheckRecovery(*env, label);
        ASSERT_TRUE(outcome) << label;
        EXPECT_EQ(outcome->lost_through, baseline.lost_through) << label;
        EXPECT_EQ(outcome->num_unknown_votes, baseline.num_unknown_votes) << label;
        RepairAndVerify(*env, label);
        if (HasFailure()) return;
      }
    }
  }
  EXPECT_GT(num_interrupted_opens, 100);
}

TEST_F(AcceptorLogLossTest, DoesNotReturnValuesCorruptedAfterOpen) {
  const auto log = AcceptorLog::Open(&env_, DamagedLogOptions()).value();
  const auto read = [&](uint64_t first) { return log->ReadValues(Slot(first), Slot(8), 1 << 20); };
  EXPECT_EQ(read(3)->size(), 6);
  env_.MakeUnreadable(RecordsFile(1), env_.Contents(RecordsFile(1)).find("5...."), 1);
  EXPECT_EQ(read(3)->size(), 2) << "the read must stop before the unreadable slot";
  EXPECT_TRUE(absl::IsOutOfRange(read(5).status())) << "the caller must fall back to a snapshot";
  EXPECT_EQ(read(6)->size(), 3);
}

// A lost batch may have contained a newer vote for any slot, so a vote that was logged before that
// batch is suspect. The vote must stay suspect across restarts and later promises, until the log is
// repaired.
TEST_F(AcceptorLogLossTest, SuspectVoteStaysSuspectAfterRestart) {
  ASSERT_TRUE(env_.Remove(RecordsFile(3)).ok());
  ASSERT_TRUE(env_.Remove(IdentifiersFile(3)).ok());
  auto log = AcceptorLog::Open(&env_, DamagedLogOptions()).value();
  const auto bounds = [&] {
    std::map<Slot, paxos::Ballot> bound_by_slot;
    for (const auto& vote : log->State().unknown_votes) bound_by_slot[vote.slot] = vote.bound;
    return bound_by_slot;
  };
  const auto initial_bounds = bounds();
  EXPECT_EQ(initial_bounds.at(Slot(16)), (paxos::Ballot{6, NodeId(1)}))
      << "the vote at ballot 3 may have been superseded";
  Write(*log, {Promise(9)});
  log.reset();
  log = AcceptorLog::Open(&env_, DamagedLogOptions()).value();
  EXPECT_EQ(bounds(), initial_bounds);
}

// A RepairedRecord declares that the preceding LearnedRecords have replaced the lost votes. If the
// RepairedRecord became durable first, a crash could leave a log that has lost votes but no longer
// reports the loss.
TEST_F(AcceptorLogLossTest, RepairIsDurableOnlyAfterPrecedingRecords) {
  ASSERT_TRUE(env_.Remove(RecordsFile(3)).ok());
  ASSERT_TRUE(env_.Remove(IdentifiersFile(3)).ok());
  bool finished = false;
  bool was_repaired = false;
  for (uint64_t operation = 1; !finished; ++operation) {
    ASSERT_LT(operation, 100u);
    const auto image = env_.Clone();
    auto log = AcceptorLog::Open(image.get(), DamagedLogOptions());
    ASSERT_TRUE(log.ok()) << log.status();
    ASSERT_NE((*log)->State().lost_through, paxos::Ballot());
    ASSERT_TRUE((*log)->Append({Learned(17, ValueOf(217, 300)), Repaired()}).ok());
    image->FailFrom(operation);
    finished = (*log)->Sync().ok();
    log->reset();
    Random random(operation);
    image->PowerCycle(random);
    const auto reopened = AcceptorLog::Open(image.get(), DamagedLogOptions());
    ASSERT_TRUE(reopened.ok()) << reopened.status();
    if ((*reopened)->State().lost_through) continue;
    was_repaired = true;
    const auto values = (*reopened)->ReadAbove(Slot(16));
    ASSERT_TRUE(values.ok());
    EXPECT_THAT(*values,
                ::testing::Contains(::testing::Field(&paxos::AcceptedValue::slot, Slot(17))))
        << "crash at operation " << operation;
  }
  EXPECT_TRUE(was_repaired);
}

}  // namespace
}  // namespace synod::storage
