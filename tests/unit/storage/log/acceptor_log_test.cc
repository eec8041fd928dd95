#include "services/storage/log/acceptor_log.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <thread>
#include <vector>

#include "absl/synchronization/mutex.h"
#include "services/storage/log/log_files.h"
#include "services/storage/log/segment_pool.h"
#include "tests/support/process/temp_dir.h"
#include "tests/unit/storage/support/acceptor_log_fixture.h"

namespace synod::storage {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

TEST_F(AcceptorLogTest, NewLogIsEmpty) {
  Open();
  EXPECT_EQ(log_->State().promised, paxos::Ballot());
  EXPECT_EQ(log_->State().truncated_through, Slot());
  EXPECT_THAT(SlotsOf(log_->ReadAbove(Slot())), IsEmpty());
  EXPECT_TRUE(absl::IsOutOfRange(log_->ReadValues(Slot(1), Slot(9), 1000).status()));
}

TEST_F(AcceptorLogTest, ReopenRecoversSyncedRecords) {
  Open();
  Write({Promise(5), Accepted(1, 5, ValueOf(10)), Learned(2, ValueOf(20)),
         Accepted(4, 5, ValueOf(30), 3)});  // Slot, ballot round, value, chosen_through.
  Open();
  EXPECT_EQ(log_->State().promised, (paxos::Ballot{5, NodeId(1)}));
  EXPECT_EQ(log_->State().chosen_hint, Slot(3))
      << "the hint must come from the last accepted record";
  const auto values = log_->ReadValues(Slot(1), Slot(9), 1 << 20).value();
  ASSERT_EQ(values.size(), 2);
  EXPECT_EQ(values[0].value, ValueOf(10));
  EXPECT_EQ(values[0].ballot, (paxos::Ballot{5, NodeId(1)}));
  EXPECT_EQ(values[1].value, ValueOf(20));
  EXPECT_EQ(values[1].ballot, paxos::Ballot());
}

TEST_F(AcceptorLogTest, PrefersLearnedValueThenHighestBallotThenNewestRecord) {
  Open();
  const auto read_value = [&] { return log_->ReadValues(Slot(1), Slot(1), 1).value()[0].value; };
  Write({Accepted(1, 5, ValueOf(50))});
  Write({Accepted(1, 4, ValueOf(40))});
  EXPECT_EQ(read_value(), ValueOf(50));
  Write({Accepted(1, 5, ValueOf(51))});
  EXPECT_EQ(read_value(), ValueOf(51));
  Write({Learned(1, ValueOf(60))});
  Write({Accepted(1, 9, ValueOf(90))});
  EXPECT_EQ(read_value(), ValueOf(60));
  Open();
  EXPECT_EQ(read_value(), ValueOf(60));
}

TEST_F(AcceptorLogTest, LearnedRecordAdvancesChosenHint) {
  Open();
  Write({Accepted(1, 5, ValueOf(10)), Learned(2, ValueOf(20)), Accepted(3, 5, ValueOf(30))});
  EXPECT_EQ(log_->State().chosen_hint, Slot(2));
  Open();
  EXPECT_EQ(log_->State().chosen_hint, Slot(2));
}

TEST_F(AcceptorLogTest, AcceptedRecordImpliesPromise) {
  Open();
  Write({Accepted(1, 8, ValueOf(1))});
  EXPECT_EQ(log_->State().promised, (paxos::Ballot{8, NodeId(1)}));
  Write({Promise(6)});
  Open();
  EXPECT_EQ(log_->State().promised, (paxos::Ballot{8, NodeId(1)}));
}

TEST_F(AcceptorLogTest, OneSyncCoversSeveralAppends) {
  Open();
  Write({Promise(1)});
  const uint64_t syncs_before = env_.file_sync_count();
  std::vector<paxos::Record> records;
  for (uint64_t slot = 1; slot <= 20; ++slot) {
    records.push_back(Accepted(slot, 1, ValueOf(slot)));
  }
  ASSERT_TRUE(log_->Append(absl::MakeSpan(records).first(10)).ok());
  ASSERT_TRUE(log_->Append(absl::MakeSpan(records).subspan(10)).ok());
  ASSERT_TRUE(log_->Sync().ok());
  EXPECT_EQ(env_.file_sync_count(), syncs_before + 1);
  ASSERT_TRUE(log_->Sync().ok());
  EXPECT_EQ(env_.file_sync_count(), syncs_before + 1)
      << "no sync is needed if no records are pending";
}

TEST_F(AcceptorLogTest, ReadValuesStopsAtGapByteLimitOrLastSlot) {
  Open();
  for (const uint64_t slot : {1, 2, 3, 5, 6}) Write({Accepted(slot, 1, ValueOf(slot, 1000))});
  EXPECT_THAT(SlotsOf(log_->ReadValues(Slot(1), Slot(9), 1 << 20)), ElementsAre(1, 2, 3));
  EXPECT_THAT(SlotsOf(log_->ReadValues(Slot(1), Slot(2), 1 << 20)), ElementsAre(1, 2));
  EXPECT_THAT(SlotsOf(log_->ReadValues(Slot(1), Slot(9), 1)), ElementsAre(1));
  EXPECT_THAT(SlotsOf(log_->ReadValues(Slot(1), Slot(9), 2500)), ElementsAre(1, 2));
  EXPECT_TRUE(absl::IsOutOfRange(log_->ReadValues(Slot(4), Slot(9), 1 << 20).status()))
      << "the caller must fall back to a snapshot";
  EXPECT_THAT(SlotsOf(log_->ReadAbove(Slot(2))), ElementsAre(3, 5, 6));
}

TEST_F(AcceptorLogTest, TruncateRecyclesOnlyObsoleteSegments) {
  Open();
  WriteSlots(1, 60);
  const uint64_t size_before = log_->SizeBytes();
  ASSERT_TRUE(log_->TruncateThrough(Slot(40)).ok());
  EXPECT_LT(log_->SizeBytes(), size_before / 2);
  EXPECT_EQ(log_->ReadValues(Slot(40), Slot(50), 1).status().code(), absl::StatusCode::kOutOfRange);
  EXPECT_EQ(SlotsOf(log_->ReadAbove(Slot(40))).size(), 20);
  Open();
  EXPECT_EQ(log_->State().truncated_through, Slot(40));
  EXPECT_EQ(log_->State().chosen_hint, Slot(40));
  EXPECT_EQ(log_->State().promised, (paxos::Ballot{1, NodeId(1)}));
  EXPECT_EQ(SlotsOf(log_->ReadAbove(Slot(40))).size(), 20);
}

TEST_F(AcceptorLogTest, RecycledSegmentsDoNotExposeOldRecords) {
  Open();
  for (uint64_t round = 0; round < 8; ++round) {
    WriteSlots(round * 30 + 1, round * 30 + 30);
    ASSERT_TRUE(log_->TruncateThrough(Slot(round * 30 + 29)).ok());
    Open();
    EXPECT_THAT(SlotsOf(log_->ReadAbove(Slot(round * 30 + 29))), ElementsAre(round * 30 + 30));
  }
  // Segments were recycled, so only the latest segments and one preallocated segment remain.
  EXPECT_LE(env_.Paths().size(), 4 + 2 * 4);
}

TEST_F(AcceptorLogTest, ReadReturnsOutOfRangeIfSegmentIsRecycledConcurrently) {
  Open();
  WriteSlots(1, 60);
  env_.on_next_read = [&] {
    ASSERT_TRUE(log_->TruncateThrough(Slot(60)).ok());
    WriteSlots(61, 120);  // Reuses the freed segments.
  };
  EXPECT_EQ(log_->ReadValues(Slot(1), Slot(1), 1).status().code(), absl::StatusCode::kOutOfRange);
}

TEST_F(AcceptorLogTest, RejectsOversizedValueAndStaysUsable) {
  Open();
  EXPECT_EQ(log_->Append({{Accepted(1, 1, ValueOf(1, 64 << 10))}}).code(),
            absl::StatusCode::kInvalidArgument);
  Write({Accepted(1, 1, ValueOf(2))});
}

TEST_F(AcceptorLogTest, SyncErrorIsSticky) {
  Open();
  Write({Accepted(1, 1, ValueOf(1))});
  env_.FailFrom(2);  // The write succeeds, and the sync fails.
  ASSERT_TRUE(log_->Append({{Accepted(2, 1, ValueOf(2))}}).ok());
  const absl::Status first_error = log_->Sync();
  EXPECT_EQ(first_error.code(), absl::StatusCode::kInternal);
  env_.RestartProcess();  // The disk works again, but its contents are unknown.
  EXPECT_EQ(log_->Append({}), first_error);
  EXPECT_EQ(log_->Sync(), first_error);
  EXPECT_EQ(log_->TruncateThrough(Slot(1)), first_error);
  EXPECT_EQ(log_->ReadValues(Slot(1), Slot(1), 1).status(), first_error);
  EXPECT_EQ(log_->ReadAbove(Slot()).status(), first_error);
}

TEST_F(AcceptorLogTest, DurableTruncationSurvivesReopenEvenIfNoSegmentIsFreed) {
  Open();
  WriteSlots(1, 5);
  ASSERT_TRUE(log_->TruncateThrough(Slot(3)).ok());
  Open();
  EXPECT_EQ(log_->State().truncated_through, Slot());
  ASSERT_TRUE(log_->TruncateThrough(Slot(3), TruncationKind::kDurable).ok());
  Open();
  EXPECT_EQ(log_->State().truncated_through, Slot(3));
  ASSERT_TRUE(log_->TruncateThrough(Slot(900), TruncationKind::kDurable).ok());
  Open();
  EXPECT_EQ(log_->State().truncated_through, Slot(900))
      << "installing a snapshot may truncate the log past its last record";
  EXPECT_EQ(log_->State().chosen_hint, Slot(900));
}

TEST_F(AcceptorLogTest, SegmentSizeMayChangeBetweenRuns) {
  Open();
  WriteSlots(1, 20);
  log_.reset();
  AcceptorLogOptions larger_options = Options();
  larger_options.segment_bytes = 256 << 10;
  log_ = AcceptorLog::Open(&env_, larger_options).value();
  WriteSlots(21, 60);
  ASSERT_TRUE(log_->TruncateThrough(Slot(30)).ok());
  WriteSlots(61, 200);
  Open();
  EXPECT_EQ(SlotsOf(log_->ReadAbove(Slot(30))).size(), 170);
}

TEST_F(AcceptorLogTest, ValueLargerThanSegmentGetsLargeSegment) {
  AcceptorLogOptions options = Options();
  options.large_segment_bytes = 256 << 10;
  log_ = AcceptorLog::Open(&env_, options).value();
  WriteSlots(1, 20);
  Write({Accepted(21, 1, ValueOf(21, 10)), Accepted(22, 1, ValueOf(22, 200'000)),
         Accepted(23, 1, ValueOf(23, 200'000))});
  WriteSlots(24, 80);
  EXPECT_EQ(log_->Append({Accepted(81, 1, ValueOf(81, 300'000))}).code(),
            absl::StatusCode::kInvalidArgument);
  Open();
  EXPECT_TRUE(log_->damage().empty());
  EXPECT_EQ(SlotsOf(log_->ReadAbove(Slot(0))).size(), 80);
}

// The crash tests use FaultEnv, which has no direct I/O.
TEST(AcceptorLogPosixTest, DirectAndBufferedWritesProduceTheSameSegment) {
  const auto write_segment = [](Env* env, const std::string& dir) {
    std::unique_ptr<AcceptorLog> log;
    for (uint64_t slot = 1; slot <= 20; slot += 2) {
      if (slot % 3 == 1) {  // Resume in the middle of a block.
        log.reset();
        log = AcceptorLog::Open(env, Options(dir)).value();
      }
      EXPECT_TRUE(log->Append({Accepted(slot, 1, ValueOf(slot, 300 * slot)),
                               Accepted(slot + 1, 1, ValueOf(slot + 1, 10))})
                      .ok());
      EXPECT_TRUE(log->Sync().ok());
    }
    return env->Open(RecordsPath(dir, 1)).value()->ReadAt(0, 1 << 20).value();
  };
  testing::TempDir dir;
  FaultEnv buffered_env;
  EXPECT_TRUE(write_segment(Env::Posix(), dir / "log") == write_segment(&buffered_env, "log"));
}

// Counts the segments that a pool reuses and removes. A segment consists of two files.
class SegmentCountingEnv final : public FaultEnv {
 public:
  absl::Status Rename(const std::string& from, const std::string& to) override {
    absl::MutexLock lock(&mutex_);
    ++renamed_files_;
    return FaultEnv::Rename(from, to);
  }
  absl::Status Remove(const std::string& path) override {
    absl::MutexLock lock(&mutex_);
    ++removed_files_;
    return FaultEnv::Remove(path);
  }
  void AwaitReusedOrRemoved(int segments) {
    const auto is_done = [&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
      return renamed_files_ + removed_files_ >= 2 * segments;
    };
    absl::MutexLock lock(&mutex_, absl::Condition(&is_done));
  }
  int reused_segments() {
    absl::MutexLock lock(&mutex_);
    return renamed_files_ / 2;
  }

 private:
  absl::Mutex mutex_;
  int renamed_files_ ABSL_GUARDED_BY(mutex_) = 0;
  int removed_files_ ABSL_GUARDED_BY(mutex_) = 0;
};

class SegmentPoolTest : public ::testing::Test {
 protected:
  void TakeAndRecycle(int count, absl::Duration poll_interval) {
    ASSERT_TRUE(env_.CreateDirs("log").ok());
    pool_ = std::make_unique<SegmentPool>(&env_,
                                          SegmentPoolOptions{.dir = "log",
                                                             .identity = {ClusterId(1), NodeId(1)},
                                                             .segment_bytes = 16 << 10,
                                                             .num_spares = 1,
                                                             .max_recyclable = 4,
                                                             .poll_interval = poll_interval});
    Take(count);
    for (const auto& segment : segments_) pool_->Recycle(*segment);
  }
  void Take(int count) {
    for (int i = 0; i < count; ++i) segments_.push_back(pool_->Take().value());
  }

  SegmentCountingEnv env_;
  std::vector<std::shared_ptr<Segment>> segments_;
  std::unique_ptr<SegmentPool> pool_;
};

TEST_F(SegmentPoolTest, ReusesSegmentsThatAreFreedTogether) {
  TakeAndRecycle(4, absl::Hours(1));
  Take(5);  // The spare segment may be a new one.
  EXPECT_EQ(env_.reused_segments(), 4);
}

TEST_F(SegmentPoolTest, RemovesFreedSegmentsAboveTheLimit) {
  TakeAndRecycle(7, absl::Hours(1));
  env_.AwaitReusedOrRemoved(3);
  EXPECT_LE(env_.reused_segments(), 1);
}

TEST_F(SegmentPoolTest, KeepsOneFreedSegmentWhenIdle) {
  TakeAndRecycle(4, absl::Milliseconds(1));
  env_.AwaitReusedOrRemoved(3);
  EXPECT_LE(env_.reused_segments(), 1);
}

// Uses the real filesystem and the background thread that preallocates segments.
TEST(AcceptorLogPosixTest, ReadsConcurrentlyWithWritesAndTruncation) {
  testing::TempDir dir;
  AcceptorLogOptions options = Options(dir / "log");
  options.spare_segments = 2;
  auto log = AcceptorLog::Open(Env::Posix(), options).value();
  std::atomic<uint64_t> last_synced_slot = 0;
  std::atomic<bool> stop = false;
  std::vector<std::thread> readers;
  for (int i = 0; i < 2; ++i) {
    readers.emplace_back([&] {
      while (!stop) {
        const uint64_t last = last_synced_slot;
        const Slot first(last > 20 ? last - 20 : 1);
        const auto values = log->ReadValues(first, Slot(last), 1 << 20);
        if (!values.ok()) {
          EXPECT_EQ(values.status().code(), absl::StatusCode::kOutOfRange) << values.status();
          continue;
        }
        for (const auto& value : *values) {
          EXPECT_EQ(value.value, ValueOf(value.slot.value(), 2000));
        }
      }
    });
  }
  for (uint64_t slot = 1; slot <= 600; ++slot) {
    ASSERT_TRUE(log->Append({{Accepted(slot, 1, ValueOf(slot, 2000))}}).ok());
    ASSERT_TRUE(log->Sync().ok());
    last_synced_slot = slot;
    if (slot % 16 == 0) {
      ASSERT_TRUE(log->TruncateThrough(Slot(slot - 8)).ok());
    }
  }
  stop = true;
  for (std::thread& reader : readers) reader.join();
  log.reset();
  log = AcceptorLog::Open(Env::Posix(), options).value();
  EXPECT_EQ(SlotsOf(log->ReadAbove(Slot(592))).size(), 8);
}

}  // namespace
}  // namespace synod::storage
