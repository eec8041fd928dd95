#include "services/group/leader/leader_duties.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>
#include <utility>
#include <vector>

#include "tests/support/manual_clock.h"
#include "tests/support/manual_workers.h"

namespace synod::group {
namespace {

using paxos::Ballot;
using ::testing::ElementsAre;
using ::testing::IsEmpty;

constexpr absl::Duration kInterval = absl::Seconds(1);
constexpr Ballot kFirst{1, NodeId(1)};
constexpr Ballot kLater{3, NodeId(1)};

class LeaderDutiesTest : public ::testing::Test {
 protected:
  LeaderDutiesTest() {
    duties_.Every(kInterval,
                  [this](const paxos::ReplicaStatus& status, std::function<void()> done) {
                    led_at_.push_back(status.leader_ballot);
                    done_ = std::move(done);
                  });
    duties_.Start();
  }

  void Lead(Ballot ballot, bool serves = true) {
    paxos::ReplicaStatus status;
    status.leader_ballot = ballot;
    status.leader_serves = serves;
    duties_.OnStatus(status);
  }

  void Pass(absl::Duration time) {
    clock_.Advance(time);
    duties_.After(absl::ZeroDuration(), [] {});  // wakes the worker
    workers_.Run();
  }

  testing::ManualClock clock_;
  testing::ManualWorkers workers_;
  LeaderDuties duties_{&clock_, workers_.New(Task::kLead)};
  std::vector<Ballot> led_at_;
  std::function<void()> done_;
};

TEST_F(LeaderDutiesTest, AreTheLeadersAndKnowItsBallot) {
  Lead(kFirst, /*serves=*/false);
  Pass(kInterval);
  EXPECT_THAT(led_at_, IsEmpty());
  EXPECT_FALSE(duties_.Leads(kFirst));
  Lead(kFirst);
  Pass(kInterval);
  EXPECT_THAT(led_at_, ElementsAre(kFirst));
  EXPECT_TRUE(duties_.Leads(kFirst));
  Lead(kLater);
  EXPECT_FALSE(duties_.Leads(kFirst)) << "what was begun then is void, though it leads again";
}

TEST_F(LeaderDutiesTest, OneBeginsAgainAnIntervalAfterItHasEnded) {
  Lead(kFirst);
  Pass(kInterval);
  Pass(5 * kInterval);
  EXPECT_EQ(led_at_.size(), 1u);
  done_();
  Pass(kInterval - absl::Nanoseconds(1));
  EXPECT_EQ(led_at_.size(), 1u);
  Pass(absl::Nanoseconds(1));
  EXPECT_EQ(led_at_.size(), 2u);
}

TEST_F(LeaderDutiesTest, RefusingRunsWhatWaitsAndTakesNothingMore) {
  Lead(kFirst);
  int runs = 0;
  EXPECT_TRUE(duties_.After(absl::Hours(1), [&] { ++runs; }));
  duties_.Refuse();
  EXPECT_EQ(runs, 1);
  EXPECT_FALSE(duties_.After(absl::ZeroDuration(), [&] { ++runs; }));
  EXPECT_FALSE(duties_.Leads(kFirst));
  Pass(2 * kInterval);
  EXPECT_EQ(runs, 1);
  EXPECT_THAT(led_at_, IsEmpty());
}

}  // namespace
}  // namespace synod::group
