// Tests the log writer on a full disk. The writer must not lose records or acknowledge them before
// they are durable. It must resume when space becomes available.
#include "services/replication/group/pipeline/log_writer.h"

#include <gtest/gtest.h>

#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "tests/support/disk/fault_env.h"
#include "tests/support/manual_clock.h"
#include "tests/support/manual_workers.h"

namespace synod::group {
namespace {

constexpr absl::Duration kRetryInterval = absl::Seconds(1);

class LogWriterTest : public ::testing::Test {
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

  // Posts an AcceptedRecord (a vote) for each slot in [first, last]. Once a record is durable, the
  // writer sends a reply and reports the record's token, which here is the slot number. Three
  // records fit in a log segment.
  void PostVotes(uint64_t first, uint64_t last) {
    for (uint64_t slot = first; slot <= last; ++slot) {
      const paxos::Value value =
          paxos::Value::FromCommands({{{NodeId(1), slot}, std::string(3000, 'x')}});
      writer_->Post(
          {paxos::AcceptedRecord{Slot(slot), {1, NodeId(1)}, value, Slot()}},
          {slot, {{NodeId(1), NodeId(2), paxos::Accepted{{1, NodeId(1)}, Slot(slot)}}}, {}});
    }
  }

  void TriggerRetry() {
    clock_.Advance(kRetryInterval);
    PostVotes(next_slot_, next_slot_);  // Wake the writer.
    ++next_slot_;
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
  uint64_t next_slot_ = 100;
  uint64_t persisted_token_ = 0;
  size_t sent_message_count_ = 0;
  std::unique_ptr<LogWriter> writer_ = std::make_unique<LogWriter>(
      LogWriter::Deps{log_.get(), &metrics_, &logger_, &clock_}, workers_.New(WorkerKind::kLog),
      LogWriter::Callbacks{[this](LogWriter::DeferredWork work) {
                             sent_message_count_ += work.messages.size();
                             persisted_token_ = work.token;
                           },
                           [](absl::string_view operation, const absl::Status& error) {
                             ADD_FAILURE() << operation << ": " << error;
                           }},
      kRetryInterval);
};

TEST_F(LogWriterTest, AcknowledgesWholeBatchAfterOneSync) {
  PostVotes(1, 3);
  workers_.Run();
  EXPECT_EQ(persisted_token_, 3u);
  EXPECT_EQ(sent_message_count_, 3u);
  EXPECT_EQ(writer_->backlog_bytes(), 0u);
  EXPECT_EQ(Reopen()->ReadAbove(Slot()).value().size(), 3u);
}

TEST_F(LogWriterTest, QueuesRecordsUntilSpaceIsAvailable) {
  env_.SetFull(true);
  PostVotes(1, 20);
  workers_.Run();
  clock_.Advance(absl::Milliseconds(1));
  EXPECT_EQ(persisted_token_, 0u) << "unsynced records must not be acknowledged";
  EXPECT_EQ(sent_message_count_, 0u);
  EXPECT_GT(writer_->stalled_for(), absl::ZeroDuration());
  PostVotes(21, 25);
  workers_.Run();
  env_.SetFull(false);
  EXPECT_EQ(persisted_token_, 0u) << "the writer must wait for the retry interval";
  TriggerRetry();
  EXPECT_EQ(persisted_token_, 100u);
  EXPECT_EQ(sent_message_count_, 26u);
  EXPECT_EQ(writer_->stalled_for(), absl::ZeroDuration());
  EXPECT_EQ(Reopen()->ReadAbove(Slot()).value().size(), 26u);
}

TEST_F(LogWriterTest, AcknowledgesNothingWhileDiskIsFull) {
  env_.SetFull(true);
  PostVotes(1, 20);
  workers_.Run();
  TriggerRetry();
  TriggerRetry();
  EXPECT_EQ(persisted_token_, 0u);
  EXPECT_EQ(sent_message_count_, 0u);
}

// Installing a snapshot requires a durable truncation of the log. The truncation must succeed on a
// full disk, because installing the snapshot may be the only way to free space.
TEST_F(LogWriterTest, TruncatesDurablyWhileDiskIsFull) {
  env_.SetFull(true);
  PostVotes(1, 20);
  workers_.Run();
  bool is_truncated = false;
  writer_->TruncateDurably(Slot(30), [&is_truncated] { is_truncated = true; });
  workers_.Run();
  EXPECT_TRUE(is_truncated);
  EXPECT_EQ(persisted_token_, 0u);
  EXPECT_EQ(Reopen()->State().truncated_through, Slot(30));
}

// The writer's caller uses the log size to decide whether to truncate. While a truncation is
// pending, the size is stale and must not trigger another truncation.
TEST_F(LogWriterTest, StableSizeIsUnavailableWhileTruncationIsPending) {
  PostVotes(1, 30);
  workers_.Run();
  const std::optional<uint64_t> bytes_before = writer_->size_bytes_if_stable();
  ASSERT_TRUE(bytes_before);
  writer_->TruncateThrough(Slot(29));
  EXPECT_EQ(writer_->size_bytes_if_stable(), std::nullopt);
  workers_.Run();
  ASSERT_TRUE(writer_->size_bytes_if_stable());
  EXPECT_LT(*writer_->size_bytes_if_stable(), *bytes_before);
}

}  // namespace
}  // namespace synod::group
