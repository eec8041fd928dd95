#include "services/replication/cluster/maintenance/disk_space_monitor.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <optional>
#include <utility>
#include <vector>

#include "common/base/await_result.h"
#include "services/store/kv/alarms.h"
#include "tests/unit/api/support/test_node.h"

namespace synod::cluster {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;
using ::testing::SizeIs;

class DiskSpaceMonitorTest : public ::testing::Test {
 protected:
  // TestNode reports a database size of 4096 bytes.
  DiskSpaceMonitor MakeMonitor(DiskSpaceMonitor::Limits limits) {
    return {limits,
            {.free_bytes = [this] { return free_bytes_; },
             .log_low_on_space = [this] { return log_space_low_; },
             .lacks_descriptors = [this] { return lacks_descriptors_; },
             .can_others_serve = [this] { return can_others_serve_; }},
            {.report_spare_resources = [this](bool has_spare) { has_spare_ = has_spare; },
             .drop_out = [this](Shortage cause) { drop_out_cause_ = cause; },
             .come_back = [this] { drop_out_cause_.reset(); }},
            &node_,
            &log_};
  }

  std::vector<kv::Alarm> ActiveAlarms() {
    return node_.View()->alarms().List(kv::AlarmType::kNone);
  }
  Slot applied_slot() { return node_.Status().applied; }

  // The node completes its requests in order. Its defragmentation frees nothing.
  void AwaitDefragmentation() {
    AwaitResult<group::Failure>(
        [&](auto done) { node_.AwaitReadable(node_.Now() + absl::Seconds(30), done); });
  }

  void DisarmAlarm() {
    node_.Apply(kv::AlarmRequest{.action = kv::AlarmAction::kDeactivate, .alarm = kOwnAlarm});
  }

  static constexpr kv::Alarm kOwnAlarm{NodeId(0xa1), kv::AlarmType::kNoSpace};

  SystemClock clock_;
  absl::StatusOr<uint64_t> free_bytes_ = 100;
  bool log_space_low_ = false;
  bool lacks_descriptors_ = false;
  bool can_others_serve_ = false;
  bool has_spare_ = false;
  std::optional<Shortage> drop_out_cause_;
  api::TestNode node_;
  Logger log_{{}, &clock_, [](absl::string_view) {}};
};

TEST_F(DiskSpaceMonitorTest, RaisesAlarmWhenFreeSpaceIsBelowReserve) {
  DiskSpaceMonitor monitor = MakeMonitor({.reserve_bytes = 100});
  monitor.Poll();
  EXPECT_THAT(ActiveAlarms(), IsEmpty());
  free_bytes_ = 99;
  monitor.Poll();
  EXPECT_THAT(ActiveAlarms(), ElementsAre(kOwnAlarm));
}

TEST_F(DiskSpaceMonitorTest, DropsOutInsteadOfRaisingAlarmAndReturnsWithMargin) {
  DiskSpaceMonitor monitor = MakeMonitor({.reserve_bytes = 100});
  can_others_serve_ = true;
  for (const auto& [free_bytes, is_out] :
       {std::pair(100u, false), {99u, true}, {124u, true}, {125u, false}, {100u, false}}) {
    free_bytes_ = free_bytes;
    monitor.Poll();
    EXPECT_EQ(drop_out_cause_ == Shortage::kDiskSpace, is_out) << free_bytes;
  }
  EXPECT_THAT(ActiveAlarms(), IsEmpty());
}

TEST_F(DiskSpaceMonitorTest, RaisesAlarmOnlyWhileQuorumNeedsMember) {
  DiskSpaceMonitor monitor = MakeMonitor({.reserve_bytes = 1000});
  for (const bool can_others_serve : {true, false, true}) {
    can_others_serve_ = can_others_serve;
    monitor.Poll();
    EXPECT_EQ(drop_out_cause_.has_value(), can_others_serve);
    EXPECT_EQ(ActiveAlarms().empty(), can_others_serve);
  }
}

TEST_F(DiskSpaceMonitorTest, BriefFailureOfOthersDoesNotEndDropOut) {
  DiskSpaceMonitor monitor = MakeMonitor({.reserve_bytes = 1000, .settle_time = absl::Hours(1)});
  can_others_serve_ = true;
  monitor.Poll();
  can_others_serve_ = false;
  monitor.Poll();
  EXPECT_EQ(drop_out_cause_, Shortage::kDiskSpace);
  EXPECT_THAT(ActiveAlarms(), IsEmpty());
}

TEST_F(DiskSpaceMonitorTest, DisarmsAlarmOfEarlierRunUnlessQuotaIsReached) {
  MakeMonitor({.reserve_bytes = 1000}).Poll();
  can_others_serve_ = true;
  MakeMonitor({.reserve_bytes = 1000, .quota_bytes = 4096}).Poll();
  EXPECT_EQ(drop_out_cause_, std::nullopt);
  EXPECT_THAT(ActiveAlarms(), ElementsAre(kOwnAlarm));

  MakeMonitor({.reserve_bytes = 1000}).Poll();
  EXPECT_EQ(drop_out_cause_, Shortage::kDiskSpace);
  EXPECT_THAT(ActiveAlarms(), IsEmpty());
}

TEST_F(DiskSpaceMonitorTest, DoesNotDropOutAtQuota) {
  can_others_serve_ = true;
  MakeMonitor({.quota_bytes = 4096}).Poll();
  EXPECT_THAT(ActiveAlarms(), ElementsAre(kOwnAlarm));
}

TEST_F(DiskSpaceMonitorTest, LackOfDescriptorsNeverRaisesAlarm) {
  DiskSpaceMonitor monitor = MakeMonitor({});
  lacks_descriptors_ = true;
  for (const bool can_others_serve : {true, false}) {
    can_others_serve_ = can_others_serve;
    monitor.Poll();
    EXPECT_EQ(drop_out_cause_ == Shortage::kDescriptors, can_others_serve);
  }
  EXPECT_THAT(ActiveAlarms(), IsEmpty());
}

TEST_F(DiskSpaceMonitorTest, OffersToTakeOverOnlyWithHeadroom) {
  DiskSpaceMonitor monitor = MakeMonitor({.reserve_bytes = 50, .headroom_bytes = 50});
  monitor.Poll();
  EXPECT_TRUE(has_spare_);
  free_bytes_ = 99;
  monitor.Poll();
  EXPECT_FALSE(has_spare_);
}

TEST_F(DiskSpaceMonitorTest, RaisesAlarmWhenDatabaseReachesQuota) {
  DiskSpaceMonitor below_quota_monitor = MakeMonitor({.quota_bytes = 4097});
  below_quota_monitor.Poll();
  EXPECT_THAT(ActiveAlarms(), IsEmpty());
  DiskSpaceMonitor at_quota_monitor = MakeMonitor({.quota_bytes = 4096});
  at_quota_monitor.Poll();
  EXPECT_THAT(ActiveAlarms(), ElementsAre(kOwnAlarm));
}

TEST_F(DiskSpaceMonitorTest, DefragmentsCompactedDatabaseBeforeRaisingAlarm) {
  node_.Apply(kv::CompactRequest{.revision = 1});
  DiskSpaceMonitor monitor = MakeMonitor({.quota_bytes = 4000});
  monitor.Poll();
  EXPECT_THAT(ActiveAlarms(), IsEmpty());
  AwaitDefragmentation();
  monitor.Poll();
  EXPECT_THAT(ActiveAlarms(), ElementsAre(kOwnAlarm));
}

TEST_F(DiskSpaceMonitorTest, RepeatsFailedDefragmentation) {
  node_.Apply(kv::CompactRequest{.revision = 1});
  node_.SetDefragmentStatus(absl::UnavailableError("busy"));
  DiskSpaceMonitor monitor = MakeMonitor({.quota_bytes = 4000});
  for (int i = 0; i < 2; ++i) {
    monitor.Poll();
    AwaitDefragmentation();
  }
  EXPECT_THAT(ActiveAlarms(), IsEmpty());
}

TEST_F(DiskSpaceMonitorTest, NewCompactionsAllowLimitedNumberOfDefragmentations) {
  DiskSpaceMonitor monitor = MakeMonitor({.quota_bytes = 4000});
  for (kv::Revision revision = 1; revision <= 5; ++revision) {
    ASSERT_THAT(ActiveAlarms(), IsEmpty());
    node_.Apply(kv::PutRequest{.key = "k"});
    node_.Apply(kv::CompactRequest{.revision = revision});
    monitor.Poll();
    AwaitDefragmentation();
  }
  EXPECT_THAT(ActiveAlarms(), ElementsAre(kOwnAlarm));
}

TEST_F(DiskSpaceMonitorTest, RaisesAlarmImmediatelyFarAboveQuota) {
  node_.Apply(kv::CompactRequest{.revision = 1});
  MakeMonitor({.quota_bytes = 3000}).Poll();
  EXPECT_THAT(ActiveAlarms(), ElementsAre(kOwnAlarm));
}

TEST_F(DiskSpaceMonitorTest, RaisesAlarmWhenLogSpaceIsLow) {
  DiskSpaceMonitor monitor = MakeMonitor({});
  log_space_low_ = true;
  monitor.Poll();
  EXPECT_THAT(ActiveAlarms(), ElementsAre(kOwnAlarm));
}

TEST_F(DiskSpaceMonitorTest, NeverRaisesAlarmWithoutLimits) {
  DiskSpaceMonitor monitor = MakeMonitor({});
  free_bytes_ = 0;
  monitor.Poll();
  EXPECT_THAT(ActiveAlarms(), IsEmpty());
}

TEST_F(DiskSpaceMonitorTest, RaisesAlarmAgainOnlyIfDisarmedWhileSpaceIsLow) {
  DiskSpaceMonitor monitor = MakeMonitor({.reserve_bytes = 1000});
  for (int i = 0; i < 5; ++i) monitor.Poll();
  EXPECT_THAT(ActiveAlarms(), ElementsAre(kOwnAlarm));
  EXPECT_EQ(applied_slot(), Slot(1));
  DisarmAlarm();
  monitor.Poll();
  EXPECT_THAT(ActiveAlarms(), ElementsAre(kOwnAlarm));
}

TEST_F(DiskSpaceMonitorTest, LaggingMemberDoesNotRaiseDuplicateAlarm) {
  DiskSpaceMonitor monitor = MakeMonitor({.reserve_bytes = 1000});
  node_.ApplyOnNextSync(kv::AlarmRequest{.alarm = kOwnAlarm});
  monitor.Poll();
  EXPECT_EQ(applied_slot(), Slot(1));
}

TEST_F(DiskSpaceMonitorTest, RechecksFreeSpaceBeforeRaisingAlarm) {
  // The first free space measurement is stale: it was taken before an operator freed space and
  // disarmed the alarm. The second measurement is up to date.
  int measurement_count = 0;
  const auto measure_free_bytes = [&] { return ++measurement_count == 1 ? 100 : 5000; };
  DiskSpaceMonitor monitor({.reserve_bytes = 1000}, {measure_free_bytes, [] { return false; }}, {},
                           &node_, &log_);
  monitor.Poll();
  EXPECT_EQ(measurement_count, 2);
  EXPECT_THAT(ActiveAlarms(), IsEmpty());
}

TEST_F(DiskSpaceMonitorTest, NeverClearsAlarm) {
  DiskSpaceMonitor monitor = MakeMonitor({.reserve_bytes = 1000});
  monitor.Poll();
  EXPECT_THAT(ActiveAlarms(), ElementsAre(kOwnAlarm));
  free_bytes_ = 5000;
  monitor.Poll();
  EXPECT_THAT(ActiveAlarms(), ElementsAre(kOwnAlarm));
  DisarmAlarm();
  monitor.Poll();
  EXPECT_THAT(ActiveAlarms(), IsEmpty());
}

TEST_F(DiskSpaceMonitorTest, RaisesOwnAlarmEvenIfAnotherMemberRaisedOne) {
  node_.Apply(kv::AlarmRequest{.alarm = {NodeId(0xa2), kv::AlarmType::kNoSpace}});
  DiskSpaceMonitor monitor = MakeMonitor({.reserve_bytes = 1000});
  monitor.Poll();
  EXPECT_THAT(ActiveAlarms(), SizeIs(2));
}

TEST_F(DiskSpaceMonitorTest, RetriesAfterFailure) {
  DiskSpaceMonitor monitor = MakeMonitor({.reserve_bytes = 1000});
  node_.FailWith(group::Failure::kNoLeader);
  monitor.Poll();
  EXPECT_THAT(ActiveAlarms(), IsEmpty());
  node_.FailWith(group::Failure::kNone);
  monitor.Poll();
  EXPECT_THAT(ActiveAlarms(), ElementsAre(kOwnAlarm));
}

TEST_F(DiskSpaceMonitorTest, RaisesNoAlarmWhenFreeSpaceQueryFails) {
  DiskSpaceMonitor monitor = MakeMonitor({.reserve_bytes = 1000});
  free_bytes_ = absl::InternalError("free space of /x: I/O error");
  monitor.Poll();
  EXPECT_THAT(ActiveAlarms(), IsEmpty());
}

}  // namespace
}  // namespace synod::cluster
