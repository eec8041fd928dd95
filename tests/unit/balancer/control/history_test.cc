// Tests the traffic history and the timeline that the console shows.
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "balancer/admin/traffic_history.h"
#include "balancer/control/timeline.h"
#include "common/base/utf8.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "synod/cluster/v1/cluster.pb.h"
#include "tests/support/manual_clock.h"

namespace synod::balancer {
namespace {

using ::testing::ElementsAre;

class HistoryTest : public ::testing::Test {
 protected:
  HistoryTest() { AddBackend("n1"); }

  void AddBackend(const std::string& name) {
    Backend& backend = view_.backends.emplace_back();
    backend.name = backend.address = name;
    backend.stats = std::make_shared<BackendStats>();
  }

  void Record(etcd::Method method, absl::StatusCode code = absl::StatusCode::kOk) {
    view_.backends[0].stats->completed.Record(static_cast<MethodId>(method), code,
                                              absl::Milliseconds(20));
  }

  void AdvanceSeconds(int seconds) {
    for (int i = 0; i < seconds; ++i) {
      clock_.Advance(absl::Seconds(1));
      traffic_.Update(view_, unrouted_.Sum(), clock_.Monotonic());
    }
  }

  // Returns the events for the changes to `view_` since the last call.
  std::vector<std::string> Changes() {
    Timeline timeline(&log_, &clock_);
    RecordTransitions(&previous_view_, view_, timeline);
    previous_view_ = view_;
    std::vector<std::string> lines;
    for (const Transition& event : timeline.events())
      lines.push_back(absl::StrCat(event.kind, ": ", event.title));
    return lines;
  }

  synod::testing::ManualClock clock_;
  Logger log_{LogOptions{.level = LogLevel::kError}, &clock_};
  View view_;
  View previous_view_;
  CompletedCalls unrouted_;
  TrafficHistory traffic_{clock_.Monotonic()};
};

TEST_F(HistoryTest, TrafficExpiresWithoutDecaying) {
  Record(etcd::Method::kPut);
  Record(etcd::Method::kAuthenticate);
  Record(etcd::Method::kWatch, absl::StatusCode::kCancelled);
  unrouted_.Record(MethodId::kOther, absl::StatusCode::kUnavailable, std::nullopt);
  AdvanceSeconds(10);
  const TrafficSample recent = traffic_.Recent();
  EXPECT_DOUBLE_EQ(recent.total.calls_per_second, 0.4);
  EXPECT_DOUBLE_EQ(recent.total.errors_per_second, 0.1);
  EXPECT_FALSE(recent.Of("n1").read_latency);
  EXPECT_NEAR(absl::ToDoubleMilliseconds(recent.Of("n1").write_latency.value().p50), 20, 2);
  AdvanceSeconds(1);
  EXPECT_FALSE(traffic_.Recent().Of("n1").write_latency);
  AdvanceSeconds(889);
  EXPECT_DOUBLE_EQ(traffic_.samples().front().total.calls_per_second, 0.8);
  AdvanceSeconds(5);
  EXPECT_EQ(traffic_.samples().size(), 180u);
  EXPECT_EQ(traffic_.samples().front().total.calls_per_second, 0);
}

TEST_F(HistoryTest, RecentPeriodRestartsWhenBackendLeavesRotation) {
  view_.backends[0].state = BackendState::kReady;
  Record(etcd::Method::kPut);
  AdvanceSeconds(2);
  EXPECT_EQ(traffic_.Recent().Of("n1").calls_per_second, 0.5);
  Record(etcd::Method::kPut);
  view_.backends[0].state = BackendState::kDraining;
  AdvanceSeconds(1);
  EXPECT_EQ(traffic_.Recent().Of("n1").calls_per_second, 1);
  AdvanceSeconds(1);
  EXPECT_EQ(traffic_.Recent().Of("n1").calls_per_second, 0);
}

TEST_F(HistoryTest, ChargesCallsWithoutBackendToTheirShard) {
  const View empty_shard;
  Record(etcd::Method::kPut);
  unrouted_.Record(MethodId::kOther, absl::StatusCode::kUnavailable, std::nullopt);
  clock_.Advance(absl::Seconds(1));
  traffic_.UpdateShards({{"root", &view_, {}}, {"s1", &empty_shard, unrouted_.Sum()}},
                        clock_.Monotonic());
  clock_.Advance(absl::Seconds(1));
  traffic_.UpdateShards({{"root", &view_, {}}}, clock_.Monotonic());  // s1 has been removed.
  const TrafficSample recent = traffic_.Recent();
  EXPECT_EQ(recent.total.calls_per_second, 1);
  EXPECT_EQ(recent.Of("root").errors_per_second, 0);
  EXPECT_EQ(recent.Of("s1").errors_per_second, 0.5);
}

TEST_F(HistoryTest, ReportsOnlySustainedErrorsOfBackends) {
  const auto fail_puts = [&](absl::StatusCode code, int backend_failures) {
    for (int i = 0; i < 500; ++i) Record(etcd::Method::kRange);
    for (int i = 0; i < 5; ++i) Record(etcd::Method::kPut, code);
    view_.backends[0].stats->failures_total += backend_failures;
    AdvanceSeconds(5);
    return traffic_.Conditions().size();
  };
  EXPECT_EQ(fail_puts(absl::StatusCode::kUnavailable, 5), 0u);
  EXPECT_EQ(fail_puts(absl::StatusCode::kUnknown, 5), 0u);
  EXPECT_EQ(fail_puts(absl::StatusCode::kUnavailable, 5), 0u);
  ASSERT_EQ(fail_puts(absl::StatusCode::kUnavailable, 5), 1u);
  EXPECT_DOUBLE_EQ(traffic_.Conditions()[0].value(), 1);
  EXPECT_EQ(fail_puts(absl::StatusCode::kUnavailable, 0), 0u);  // The client's deadline is short.
}

TEST_F(HistoryTest, ReportsSlowKvCalls) {
  TrafficHistory traffic(MonotonicTime(), /*slow_threshold=*/absl::Milliseconds(10));
  MonotonicTime now;
  for (const auto method : {etcd::Method::kAuthenticate, etcd::Method::kPut, etcd::Method::kPut}) {
    EXPECT_TRUE(traffic.Conditions().empty());
    for (int i = 0; i < 5; ++i) Record(method);
    traffic.Update(view_, {}, now += TrafficHistory::kSampleInterval);
  }
  ASSERT_EQ(traffic.Conditions().size(), 1u);
  EXPECT_EQ(traffic.Conditions()[0].kind(), cluster::v1::Condition::SLOW_REQUESTS);
}

TEST_F(HistoryTest, ReleasesCountersOfReplacedBackend) {
  for (int i = 0; i < 3; ++i) Record(etcd::Method::kPut);
  AdvanceSeconds(1);
  const std::weak_ptr<BackendStats> old_stats = view_.backends[0].stats;
  view_.backends.clear();
  AddBackend("n1");
  Record(etcd::Method::kPut);
  AdvanceSeconds(1);
  EXPECT_EQ(traffic_.Recent().Of("n1").calls_per_second, 2);
  EXPECT_TRUE(old_stats.expired());
}

TEST_F(HistoryTest, DescribesEachTransitionOnce) {
  EXPECT_THAT(Changes(), ElementsAre("membership: Backend n1 added"));
  view_.leader_index = 0;
  view_.leader_confirmed = true;
  view_.backends[0].state = BackendState::kEjected;
  EXPECT_THAT(Changes(),
              ElementsAre("backend: n1 is ejected", "election: n1 is the leader at ballot 0"));
  view_.leader_ballot_round = 2;
  EXPECT_THAT(Changes(), ElementsAre("election: n1 is the leader at ballot 2"));
  view_.leader_confirmed = false;
  view_.backends[0].is_unreachable = true;
  EXPECT_THAT(Changes(),
              ElementsAre("backend: n1 is down", "election: n1 is no longer the leader"));
  view_.backends[0].reason = "another reason";
  EXPECT_THAT(Changes(), ElementsAre());
  view_.backends[0].is_drained = true;
  view_.static_weights = {{"n1", 5}};
  EXPECT_THAT(Changes(), ElementsAre("operator: n1 drained", "operator: Weights set to n1=5"));
  view_.backends[0].role = BackendRole::kNonMember;
  EXPECT_THAT(Changes(), ElementsAre("membership: n1 changed from voter to non-member"));
  view_.backends.clear();
  EXPECT_THAT(Changes(), ElementsAre("membership: Backend n1 removed"));
}

TEST_F(HistoryTest, AddsRecordOfElectionToItsEntry) {
  Timeline timeline(&log_, &clock_);
  view_.leader_index = 0;
  view_.leader_confirmed = true;
  view_.leader_ballot_round = 2;
  RecordTransitions(&previous_view_, view_, timeline);
  cluster::v1::View message;
  const auto detail = [&] {
    ObservedBackends observed;
    observed["n1"].view_message = std::make_shared<cluster::v1::View>(message);
    RecordElectionDetails(view_, observed, timeline);
    return timeline.events().back().detail;
  };
  message.mutable_leader_ballot()->set_round(2);
  EXPECT_EQ(detail(), "");
  message.set_leading(true);
  message.mutable_restriction();
  const std::string restricted = detail();
  EXPECT_EQ(restricted, "The balancer needs credentials to read the record of the election.");

  message.clear_restriction();
  cluster::v1::Election& election = *message.mutable_elections()->mutable_last();
  election.set_candidate("n1");
  election.set_cause("startup");
  election.mutable_ballot()->set_round(1);
  EXPECT_EQ(detail(), restricted);
  election.mutable_ballot()->set_round(2);
  EXPECT_EQ(detail(), "n1 found no leader after it started.");
  for (int i = 0; i < 1000; ++i) election.add_silent_voters("ééé");
  EXPECT_LE(detail().size(), Timeline::kMaxElectionDetailBytes);
  EXPECT_TRUE(IsUtf8(detail()));
  EXPECT_EQ(timeline.events().size(), 2);
}

TEST_F(HistoryTest, FlappingBackendDoesNotDisplaceElection) {
  Timeline timeline(&log_, &clock_);
  timeline.Record({.kind = "election", .log_event = "leader changed"});
  for (size_t i = 0; i < 2 * Timeline::kMaxEventsPerKind; ++i) {
    timeline.Record(
        {.kind = "backend", .detail = std::string(1000, 'x'), .log_event = "backend state"});
  }
  const std::vector<Transition> events = timeline.events();
  EXPECT_EQ(events.size(), Timeline::kMaxEventsPerKind + 1);
  EXPECT_EQ(events.front().kind, "election");
  EXPECT_EQ(events.back().detail.size(), Timeline::kMaxTextBytes);
}

}  // namespace
}  // namespace synod::balancer
