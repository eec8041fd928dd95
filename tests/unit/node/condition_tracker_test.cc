#include "services/node/condition_tracker.h"

#include <gtest/gtest.h>

#include <string>

#include "absl/strings/str_cat.h"

namespace synod::node {
namespace {

class ConditionTrackerTest : public ::testing::Test {
 protected:
  // Takes `count` samples, calling `step` before each. Returns the conditions after the last
  // sample, with their durations in seconds.
  std::string Sample(int count, const std::function<void()>& step = [] {}) {
    std::string text;
    for (int i = 0; i < count; ++i) {
      sample_.time += ConditionTracker::kSampleInterval;
      step();
      text.clear();
      for (const auto& condition : tracker_.Update(sample_)) {
        absl::StrAppend(&text, text.empty() ? "" : ", ", condition.Kind_Name(condition.kind()), " ",
                        condition.duration_ms() / 1000);
      }
    }
    return text;
  }

  std::string SampleSyncs(int count, int milliseconds) {
    return Sample(count, [&] {
      ++sample_.totals.log_syncs;
      sample_.totals.log_sync_time += absl::Milliseconds(milliseconds);
    });
  }

  ConditionTracker tracker_{{.heartbeat_interval = absl::Milliseconds(200),
                             .reserve_bytes = 100,
                             .quota_bytes = 1000,
                             .max_backup_age = absl::Hours(1)}};
  HealthSample sample_{.time = {}, .wall_time = absl::UnixEpoch(), .has_leader = true};
  PeerSample& peer_ = sample_.peers[NodeId(2)] = {.is_connected = true};
};

TEST_F(ConditionTrackerTest, ReportsShardProblemsThatOutlastAnElection) {
  sample_.sharding = {{{"s1", absl::Seconds(4)}}, absl::Seconds(4), absl::Seconds(9)};
  EXPECT_EQ(Sample(1), "");
  sample_.sharding = {{{"s1", absl::Seconds(5)}}, absl::Seconds(6), absl::Seconds(10)};
  EXPECT_EQ(Sample(1), "SHARD_UNREACHABLE 5, ROOT_UNREACHABLE 6, RANGE_FROZEN 10");
}

TEST_F(ConditionTrackerTest, ReportsExactConditionsImmediately) {
  EXPECT_EQ(Sample(1), "");
  peer_.is_connected = false;
  EXPECT_EQ(Sample(1), "PEER_UNREACHABLE 0");
  sample_.storage.nospace_alarm = NodeId(2);
  EXPECT_EQ(Sample(40), "NOSPACE_ALARM 39, PEER_UNREACHABLE 40");
  peer_.is_connected = true;
  EXPECT_EQ(Sample(1), "NOSPACE_ALARM 40");
}

TEST_F(ConditionTrackerTest, ReportsWhyMemberCannotCatchUp) {
  const auto receive = [&](uint64_t mib_per_second) {
    return Sample(20, [&] {
      ++peer_.chosen;
      peer_.chosen_bytes += 4 << 20;
      peer_.received_bytes += mib_per_second << 20;
    });
  };
  EXPECT_EQ(receive(2), "LAGGING 18, CATCH_UP_TOO_SLOW 8");
  EXPECT_EQ(receive(6), "LAGGING 38");
  sample_.storage = {.volume_bytes = 1000, .free_bytes = 500};
  EXPECT_EQ(receive(2), "LAGGING 58, CATCH_UP_DISK_FULL 19");
}

TEST_F(ConditionTrackerTest, ReportsLackOfSpaceForLogOfPeer) {
  peer_.lacks_log_space = true;
  EXPECT_EQ(Sample(1), "LOG_NOT_RETAINED 0");
}

TEST_F(ConditionTrackerTest, DebouncesSlowSyncs) {
  EXPECT_EQ(SampleSyncs(2, 900), "");
  EXPECT_EQ(SampleSyncs(2, 1), "");
  EXPECT_EQ(SampleSyncs(3, 80), "SLOW_DISK 2");
  EXPECT_EQ(SampleSyncs(2, 1), "SLOW_DISK 4");
  EXPECT_EQ(SampleSyncs(1, 1), "");
}

TEST_F(ConditionTrackerTest, KeepsAssessmentBetweenRareWrites) {
  for (int write = 0; write < 3; ++write) {
    SampleSyncs(1, 80);
    Sample(59);
  }
  EXPECT_EQ(Sample(1), "SLOW_DISK 180");
  EXPECT_EQ(Sample(61), "");
}

TEST_F(ConditionTrackerTest, ReportsOwnAndPeerStalls) {
  sample_.state_stall = peer_.state_stall = absl::Seconds(3);
  EXPECT_EQ(Sample(1), "");
  sample_.state_stall = peer_.state_stall = absl::Seconds(4);
  EXPECT_EQ(Sample(1), "STALLED 0, STALLED 0");
}

TEST_F(ConditionTrackerTest, ReportsDamageUntilItIsRepaired) {
  sample_.damage.is_state_damaged = true;
  EXPECT_EQ(Sample(1), "DAMAGED 0");
  sample_.damage = {.lost_values = 1};
  EXPECT_EQ(Sample(1), "DAMAGED 1");
  sample_.damage = {.recent_repairs = 1};
  sample_.damage.is_disk_failing = true;
  EXPECT_EQ(Sample(1), "REPAIRED 0, FAILING_DISK 0");
}

TEST_F(ConditionTrackerTest, ReportsHungDisk) {
  EXPECT_EQ(Sample(3, [&] { sample_.log_stall += absl::Seconds(1); }), "SLOW_DISK 2");
}

TEST_F(ConditionTrackerTest, JudgesLagByTimeRatherThanSlots) {
  const auto keep_up = [&] {
    sample_.applied = std::exchange(peer_.chosen, Slot(peer_.chosen.value() + 100'000));
  };
  EXPECT_EQ(Sample(10, keep_up), "");
  sample_.applied = Slot(peer_.chosen.value() - 1);
  EXPECT_EQ(Sample(3), "LAGGING 2");
}

TEST_F(ConditionTrackerTest, DoesNotMistakeSlowLinkForClockSkew) {
  peer_.round_trip = absl::Milliseconds(150);  // Within the heartbeat interval.
  EXPECT_EQ(Sample(3), "");
  peer_.round_trip = absl::Seconds(4);
  peer_.clock_offset = absl::Seconds(-2);
  EXPECT_EQ(Sample(3), "SLOW_LINK 2");
  peer_.round_trip = absl::Milliseconds(1);
  EXPECT_EQ(Sample(3), "CLOCK_SKEW 2");
}

TEST_F(ConditionTrackerTest, ReportsSlowAndFailedRequestsOnlyWithLeader) {
  const auto serve = [&] {
    sample_.totals.requests += 100;
    sample_.totals.slow_requests += 2;
    sample_.totals.failed_requests += 6;
  };
  EXPECT_EQ(Sample(4, serve), "SLOW_REQUESTS 3, HIGH_ERROR_RATE 3");
  sample_.has_leader = false;
  EXPECT_EQ(Sample(4, serve), "NO_LEADER 3");
}

TEST_F(ConditionTrackerTest, ReadsDoNotHideFailingWrites) {
  const auto serve = [&] {
    sample_.totals.requests += 1000;
    ++sample_.totals.failed_requests;
    ++sample_.totals.failed_writes;
  };
  EXPECT_EQ(Sample(4, serve), "HIGH_ERROR_RATE 3");
}

TEST_F(ConditionTrackerTest, ToleratesOneSlowRequestPerSample) {
  EXPECT_EQ(Sample(9, [&] { sample_.totals.slow_requests = ++sample_.totals.requests; }), "");
}

TEST_F(ConditionTrackerTest, WarnsBeforeNoSpaceAlarm) {
  sample_.storage = {.volume_bytes = 2000, .free_bytes = 301, .database_bytes = 799};
  EXPECT_EQ(Sample(1), "");
  sample_.storage = {.volume_bytes = 2000, .free_bytes = 299, .database_bytes = 801};
  EXPECT_EQ(Sample(1), "LOW_DISK_SPACE 0, NEAR_QUOTA 0");
}

TEST_F(ConditionTrackerTest, DerivesDurationsFromDates) {
  const absl::Time start = sample_.wall_time;
  sample_.storage.backup_time = start;
  sample_.certificates = {{"cert-file", start, start + absl::Hours(4)}};
  EXPECT_EQ(Sample(1), "");
  sample_.wall_time += absl::Hours(3) + absl::Seconds(5);
  EXPECT_EQ(Sample(1), "CERTIFICATE_EXPIRING 5, STALE_BACKUP 7205");
}

TEST_F(ConditionTrackerTest, ReportsEachLimitForFiveMinutes) {
  ++sample_.limit_counts[0];
  EXPECT_EQ(Sample(100), "LIMIT_REACHED 99");
  ++sample_.limit_counts[1];
  EXPECT_EQ(Sample(201), "LIMIT_REACHED 300, LIMIT_REACHED 200");
  EXPECT_EQ(Sample(101), "");
  sample_.limit_counts[1] += 2;
  const auto condition = tracker_.Update(sample_).at(0);
  EXPECT_EQ(condition.limit(), kLimits[1].name);
  EXPECT_EQ(condition.value(), 2);
}

TEST_F(ConditionTrackerTest, ReportsGrowingHistoryUntilItIsCompacted) {
  const auto write = [&] { sample_.storage.revision += 1000; };
  EXPECT_EQ(Sample(900, write), "");
  EXPECT_EQ(Sample(1, write), "UNCOMPACTED_HISTORY 0");
  sample_.storage.compact_revision = 5;
  EXPECT_EQ(Sample(1000, write), "");
  sample_.time += absl::Hours(25);
  EXPECT_EQ(Sample(1), "UNCOMPACTED_HISTORY 0");
}

TEST_F(ConditionTrackerTest, ReportsShortHistoryOnlyIfLargeAndGrowing) {
  sample_.storage = {.database_bytes = 500, .revision = 2000};
  EXPECT_EQ(Sample(1000), "");
  ++sample_.storage.revision;
  EXPECT_EQ(Sample(1), "UNCOMPACTED_HISTORY 0");
  --sample_.storage.database_bytes;
  EXPECT_EQ(Sample(1), "");
}

}  // namespace
}  // namespace synod::node
