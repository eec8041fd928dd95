// Tests that a failed call never counts as a loss: once the error has ended, the log has every
// record again.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cerrno>
#include <memory>
#include <string>
#include <vector>

#include "common/base/io_error.h"
#include "common/base/random.h"
#include "services/storage/log/acceptor_log.h"
#include "services/storage/log/log_recovery.h"
#include "tests/unit/storage/support/damaged_log.h"
#include "tests/unit/storage/support/failing_env.h"

namespace synod::storage {
namespace {

using ::testing::Contains;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Not;

class LogReadErrorTest : public DamagedLogTest {
 protected:
  absl::StatusOr<std::unique_ptr<AcceptorLog>> Open() {
    return AcceptorLog::Open(&failing_, DamagedLogOptions());
  }

  // Does what the repairer asks of a log that has reported damage.
  static void RunRepair(AcceptorLog& log) {
    ASSERT_EQ(log.Repair(), absl::OkStatus());
    ASSERT_EQ(log.TruncateThrough(Slot(1)), absl::OkStatus());
  }

  void ExpectNoLoss() {
    failing_.EndFailures();
    const auto log = Open();
    ASSERT_EQ(log.status(), absl::OkStatus());
    EXPECT_THAT((*log)->damage(), IsEmpty());
    EXPECT_EQ((*log)->State().lost_through, paxos::Ballot());
    EXPECT_THAT((*log)->State().unknown_votes, IsEmpty());
    EXPECT_LE((*log)->State().truncated_through, Slot(1));
    EXPECT_TRUE(model_.Matches(**log, model_.records.size()));
  }

  FailingEnv failing_{&env_};
};

TEST_F(LogReadErrorTest, FindsEveryRecordOnceTheErrorHasEnded) {
  for (const char* files : {"segment-", ".log", ".ids", "01.", "03.", "manifest-a"}) {
    SCOPED_TRACE(files);
    for (int restart = 0; restart < 2; ++restart) {
      failing_.Fail(EIO, "read", files);
      RunRepair(*Open().value());
    }
    ExpectNoLoss();
  }
}

TEST_F(LogReadErrorTest, KeepsOldAndNewVotesThroughRandomErrors) {
  Random random(1);
  for (uint64_t round = 7; round < 30; ++round) {
    SCOPED_TRACE(round);
    const double rate = random.NextDouble();
    failing_.error_of = [&](const std::string& call) {
      return call.starts_with("read log/segment-") && random.Chance(rate) ? EIO : 0;
    };
    auto log = Open().value();
    failing_.EndFailures();
    Write(*log, {Accepted(15 + round, round, ValueOf(round, 3000), 15)});
    ASSERT_EQ(log->TruncateThrough(Slot(1)), absl::OkStatus());
    log.reset();
    env_.PowerCycle(random);
    if (random.Chance(0.5)) ExpectNoLoss();
  }
  ExpectNoLoss();
}

TEST_F(LogReadErrorTest, ReportsUnreadBatchesAsLostWhileTheErrorLasts) {
  failing_.Fail(EIO, "read", "03.");
  const auto log = Open().value();
  EXPECT_EQ(CheckRecovery(*log).lost_through, (paxos::Ballot{6, NodeId(1)}));
  EXPECT_THAT(log->damage(), Contains(HasSubstr("Input/output error")));
}

TEST_F(LogReadErrorTest, DeletesUnreadSegmentOnlyAfterRepair) {
  failing_.Fail(EIO, "read", "03.");
  auto log = Open().value();
  ASSERT_EQ(log->TruncateThrough(Slot(21), TruncationKind::kDurable), absl::OkStatus());
  EXPECT_THAT(env_.Paths(), Contains(RecordsFile(3)));
  Write(*log, {Promise(7), Repaired()});
  log.reset();
  log = Open().value();
  EXPECT_EQ(log->State().lost_through, paxos::Ballot());
  RunRepair(*log);
  EXPECT_THAT(env_.Paths(), Not(Contains(RecordsFile(3))));
}

TEST_F(LogReadErrorTest, DoesNotReportReadErrorAsCorruption) {
  failing_.Fail(EIO, "read", "03.log");
  auto log = Open().value();
  EXPECT_THAT(log->damage(), ::testing::Each(HasSubstr("Input/output error")));
  Write(*log, {Promise(7), Repaired()});
  log.reset();
  failing_.EndFailures();
  log = Open().value();
  EXPECT_THAT(log->damage(), IsEmpty());
  EXPECT_TRUE(log->repair_status().needs_repair);
}

TEST_F(LogReadErrorTest, DetectsLaterLossOfBatchThatWasKnownDuringTheError) {
  failing_.Fail(EIO, "read", "03.ids");
  ASSERT_EQ(Open().status(), absl::OkStatus());
  failing_.EndFailures();
  std::string& records = env_.Contents(RecordsFile(3));
  records.resize(records.find("21....") / 512 * 512);
  records.resize(16 << 10);
  env_.Contents(IdentifiersFile(3)).assign(2 << 10, '\0');
  EXPECT_EQ(Open().value()->State().lost_through, (paxos::Ballot{6, NodeId(1)}));
}

TEST_F(LogReadErrorTest, AsksForRestartOnceMissingRecordsAreReadable) {
  failing_.Fail(EIO, "read", "segment-");
  const auto log = Open().value();
  for (int i = 0; i < 20; ++i) ASSERT_EQ(log->Repair(), absl::OkStatus());
  failing_.EndFailures();
  absl::Status status;
  for (int i = 0; i < 20; ++i) status.Update(log->Repair());
  EXPECT_THAT(std::string(status.message()), HasSubstr("is readable again"));
}

TEST_F(LogReadErrorTest, DoesNotWaitForSegmentThatWasFreed) {
  failing_.error_of = [](const std::string& call) {
    const bool is_affected = call == "read " + RecordsFile(1) || call == "read " + RecordsFile(2) ||
                             call == "read " + IdentifiersFile(3);
    return is_affected ? EIO : 0;
  };
  const auto log = Open().value();
  ASSERT_EQ(log->TruncateThrough(Slot(21), TruncationKind::kDurable), absl::OkStatus());
  ASSERT_THAT(env_.Paths(), Not(Contains(RecordsFile(2))));
  failing_.EndFailures();
  absl::Status status;
  for (int i = 0; i < 8; ++i) status.Update(log->Repair());  // One of these calls reads a sector.
  EXPECT_THAT(std::string(status.message()), HasSubstr("is readable again"));
}

TEST_F(LogReadErrorTest, UnreadableMetadataIsNotReportedAsLost) {
  for (const char* files : {"manifest-", "identity"}) {
    failing_.Fail(EIO, "read", files);
    const absl::Status status = Open().status();
    EXPECT_TRUE(IsDeviceError(status) && !absl::IsDataLoss(status)) << status;
  }
  ExpectNoLoss();
}

TEST_F(LogReadErrorTest, OpenReturnsTheCauseOfEachFailedCall) {
  for (const int error : {EIO, ENOMEM, EACCES, EMFILE}) {
    for (int failing_call = 1, calls = 1; failing_call <= calls; ++failing_call) {
      calls = 0;
      failing_.error_of = [&](const std::string&) { return ++calls == failing_call ? error : 0; };
      const auto log = OpenAcceptorLog(&failing_, DamagedLogOptions(), OnReadError::kFail);
      if (log.ok()) {
        EXPECT_THAT((*log)->damage(), IsEmpty());
      } else {
        EXPECT_EQ(IoErrorClassOf(log.status()), ClassifyErrno(error)) << log.status();
      }
    }
  }
  ExpectNoLoss();
}

TEST_F(LogReadErrorTest, LackOfMemoryIsNotDamage) {
  auto log = Open().value();
  failing_.Fail(ENOMEM, "read", "segment-");
  EXPECT_FALSE(log->ReadValues(Slot(1), Slot(8), 1 << 20).ok());
  LogScrubCursor cursor;
  EXPECT_EQ(IoErrorClassOf(log->Scrub(cursor).status()), IoErrorClass::kResources);
  EXPECT_FALSE(log->repair_status().needs_repair);
  log.reset();
  EXPECT_EQ(IoErrorClassOf(Open().status()), IoErrorClass::kResources);
}

TEST_F(LogReadErrorTest, DescriptorLimitDelaysWritesAndIsNotFullDisk) {
  const auto log = Open().value();
  failing_.Fail(EMFILE, "create");
  absl::Status status;
  uint64_t slot = 100;
  for (; status.ok(); ++slot) {
    ASSERT_EQ(log->Append({Accepted(slot, 9, ValueOf(slot, 5000))}), absl::OkStatus());
    status = log->Sync();
    EXPECT_FALSE(log->low_on_space());
  }
  EXPECT_EQ(IoErrorClassOf(status), IoErrorClass::kResources);
  failing_.EndFailures();
  EXPECT_EQ(log->Sync(), absl::OkStatus());
  EXPECT_EQ(log->ReadAbove(Slot(99)).value().size(), slot - 100);
}

}  // namespace
}  // namespace synod::storage
