// Tests the log writer on a full disk. The writer must acknowledge only durable records, lose no
// records, and resume when space becomes available.
#include "services/group/log_writer.h"

#include <gtest/gtest.h>

#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "tests/support/manual_clock.h"
#include "tests/support/manual_workers.h"
#include "tests/unit/storage/support/fault_env.h"

namespace synod::group {
namespace {

constexpr GroupId kGroup(1);
constexpr absl::Duration kRetry = absl::Seconds(1);

class LogWriterTest : public ::testing::Test, private LogWriter::Client {
 protected:
  LogWriterTest() { writer_->Start(); }

  std::unique_ptr<storage::AcceptorLog> Open() {
    storage::AcceptorLogOptions options;
    options.dir = "log";
    options.cluster = ClusterId(1);
    options.node = NodeId(1);
    options.segment_bytes = 16 << 10;
    options.spare_segments = 0;
    return storage::AcceptorLog::Open(&env_, options).value();
  }

  // Posts a vote for each slot in [first, last]. Three votes fit in a segment.
  void Vote(uint64_t first, uint64_t last) {
    for (uint64_t slot = first; slot <= last; ++slot) {
      const paxos::Value value =
          paxos::Value::OfCommands({{{NodeId(1), slot}, std::string(3000, 'x')}});
      writer_->Post(this,
                    {{kGroup, paxos::AcceptedRecord{Slot(slot), {1, NodeId(1)}, value, Slot()}}},
                    {slot,
                     {{kGroup, NodeId(1), NodeId(2), paxos::Accepted{{1, NodeId(1)}, Slot(slot)}}},
                     {}});
    }
  }

  void Retry() {
    clock_.Advance(kRetry);
    Vote(next_, next_);  // Wake the writer.
    ++next_;
    workers_.Run();
  }

  // Destroys the writer and reopens the log from disk.
  std::unique_ptr<storage::AcceptorLog> Reopen() {
    writer_.reset();
    log_.reset();
    return Open();
  }

  storage::FaultEnv env_;
  std::unique_ptr<storage::AcceptorLog> log_ = Open();
  testing::ManualClock clock_;
  Logger logger_{LogOptions(), &clock_, [](absl::string_view) {}};
  prometheus::Registry registry_;
  GroupMetrics metrics_{registry_};
  testing::ManualWorkers workers_;
  uint64_t next_ = 100;
  uint64_t persisted_ = 0;
  size_t sent_ = 0;
  std::unique_ptr<LogWriter> writer_ = std::make_unique<LogWriter>(
      LogWriter::Deps{log_.get(), &metrics_, &logger_, &clock_}, workers_.New(Task::kLog),
      [](absl::string_view operation, const absl::Status& error) {
        ADD_FAILURE() << operation << ": " << error;
      },
      kRetry);

 private:
  void OnDurable(LogWriter::Release release) override {
    sent_ += release.messages.size();
    persisted_ = release.token;
  }
};

TEST_F(LogWriterTest, ReleasesBatchAfterSingleSync) {
  Vote(1, 3);
  workers_.Run();
  EXPECT_EQ(persisted_, 3u);
  EXPECT_EQ(sent_, 3u);
  EXPECT_EQ(writer_->backlog_bytes(), 0u);
  EXPECT_EQ(Reopen()->ReadAbove(kGroup, Slot()).value().size(), 3u);
}

TEST_F(LogWriterTest, HoldsRecordsUntilSpaceIsAvailable) {
  env_.SetFull(true);
  Vote(1, 20);
  workers_.Run();
  clock_.Advance(absl::Milliseconds(1));
  EXPECT_EQ(persisted_, 0u) << "unsynced records must not be acknowledged";
  EXPECT_EQ(sent_, 0u);
  EXPECT_GT(writer_->stalled_for(), absl::ZeroDuration());
  Vote(21, 25);
  workers_.Run();
  env_.SetFull(false);
  EXPECT_EQ(persisted_, 0u) << "must wait for the retry interval";
  Retry();
  EXPECT_EQ(persisted_, 100u);
  EXPECT_EQ(sent_, 26u);
  EXPECT_EQ(writer_->stalled_for(), absl::ZeroDuration());
  EXPECT_EQ(Reopen()->ReadAbove(kGroup, Slot()).value().size(), 26u);
}

TEST_F(LogWriterTest, AcknowledgesNothingWhileDiskIsFull) {
  env_.SetFull(true);
  Vote(1, 20);
  workers_.Run();
  Retry();
  Retry();
  EXPECT_EQ(persisted_, 0u);
  EXPECT_EQ(sent_, 0u);
}

// Installing a snapshot requires this truncation, and the installation may be what frees disk
// space.
TEST_F(LogWriterTest, TruncatesDurablyWhileDiskIsFull) {
  env_.SetFull(true);
  Vote(1, 20);
  workers_.Run();
  bool truncated = false;
  writer_->TruncateDurably(kGroup, Slot(30), [&truncated] { truncated = true; });
  workers_.Run();
  EXPECT_TRUE(truncated);
  EXPECT_EQ(persisted_, 0u);
  EXPECT_EQ(Reopen()->State(kGroup).truncated_through, Slot(30));
}

// The driver must see the log size that results from one truncation before it starts another.
TEST_F(LogWriterTest, ReportsNoSettledSizeDuringTruncation) {
  Vote(1, 30);
  workers_.Run();
  const std::optional<uint64_t> before = writer_->settled_bytes();
  ASSERT_TRUE(before);
  writer_->TruncateThrough(kGroup, Slot(29));
  EXPECT_EQ(writer_->settled_bytes(), std::nullopt);
  workers_.Run();
  ASSERT_TRUE(writer_->settled_bytes());
  EXPECT_LT(*writer_->settled_bytes(), *before);
}

}  // namespace
}  // namespace synod::group
