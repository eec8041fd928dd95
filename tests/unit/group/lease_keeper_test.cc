#include "services/group/leader/lease_keeper.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "services/kv/command.h"
#include "tests/unit/group/empty_state.h"
#include "tests/unit/group/lone_group.h"

namespace synod::group {
namespace {

using Kind = LeaseAnswer::Kind;

constexpr absl::Duration kElectionTimeout = absl::Seconds(1);
// Within it the end of a lease is noticed.
constexpr absl::Duration kMoment = absl::Milliseconds(400);

// The group's only voter. It is deposed by a message of a leader that there never was, and then
// elects itself again.
class LeaseKeeperTest : public ::testing::Test {
 protected:
  LeaseKeeperTest() {
    group_.HearResults([this](absl::Span<const kv::Result> results) {
      keeper_.OnApplied(results);
      const auto ended = [](const kv::Result& result) {
        const auto* revoked = std::get_if<kv::LeaseRevokeResponse>(&result.response);
        return revoked != nullptr && !revoked->more;
      };
      const auto count = std::count_if(results.begin(), results.end(), ended);
      most_at_once_ = std::max(most_at_once_, static_cast<size_t>(count));
    });
    AwaitLeading();
  }

  // Until it leads and has taken over the leases.
  void AwaitLeading() {
    while (Ask(kNobody).kind == Kind::kAskAgain) group_.Pass(absl::Milliseconds(100));
  }
  void Depose() {
    group_.Receive(NodeId(2), {paxos::Heartbeat{{round_ += 100, NodeId(2)}, Slot(), 1, Slot()}});
    group_.Run();
  }

  void Submit(const kv::Request& request) {
    group_->Propose(paxos::CommandKind::kRequest, kv::EncodeCommand(request),
                    absl::InfiniteDuration(), [](ProposeOutcome) {});
    group_.Run();
  }
  // Advances the clock in small steps, so that periodic work runs on time.
  void PassInSteps(absl::Duration time) {
    constexpr absl::Duration kStep = absl::Milliseconds(100);
    for (; time > absl::ZeroDuration(); time -= kStep) {
      group_.Pass(kStep);
    }
  }
  absl::Duration Now() { return group_->around().clock->Monotonic(); }

  kv::Result Apply(const kv::Request& request) {
    std::optional<ProposeOutcome> outcome;
    group_->Propose(paxos::CommandKind::kRequest, kv::EncodeCommand(request),
                    absl::InfiniteDuration(), [&](ProposeOutcome given) { outcome = given; });
    group_.Run();
    EXPECT_EQ(outcome->failure, Failure::kNone);
    return outcome->result;
  }
  // With a key of the same name.
  void Grant(int64_t id, int64_t ttl) {
    EXPECT_EQ(Apply(kv::LeaseGrantRequest{id, ttl}).error, kv::Error::kNone);
    Apply(kv::PutRequest{.key = std::to_string(id), .lease = id});
  }
  bool KeyOfIsThere(int64_t id) {
    return state_.View()->Range({.key = std::to_string(id)}).response.count == 1;
  }
  kv::Lease Stored(int64_t id) { return state_.View()->FindLease(id).response.value(); }

  LeaseAnswer Ask(int64_t id, bool renew = false, int64_t grant = 0) {
    std::vector<LeaseAnswer> answers;
    keeper_.Ask({{id, renew, grant}}, absl::InfiniteDuration(),
                [&](std::vector<LeaseAnswer> given) { answers = std::move(given); });
    while (answers.empty()) group_.Pass(absl::Milliseconds(10));
    return answers.front();
  }
  // Tries twice, because the first attempt may only clear a checkpoint.
  LeaseAnswer Renew(int64_t id) {
    const LeaseAnswer first = Ask(id, /*renew=*/true);
    return first.kind == Kind::kAskAgain ? Ask(id, /*renew=*/true) : first;
  }

  static constexpr int64_t kNobody = 4711;

  uint64_t round_ = 0;
  size_t most_at_once_ = 0;  // leases that have ended
  AppliedState state_{EmptyState()};
  LoneGroup group_{
      &state_, 32 << 20, 128 << 20,
      paxos::Configuration({{LoneGroup::kSelf, true, 0, {}}, {NodeId(2), false, 0, {}}})};
  LeaseKeeper keeper_{{.election_timeout = kElectionTimeout}, &*group_};
};

TEST_F(LeaseKeeperTest, ALeaseEndsWithItsKeysWhenItsTimeIsOver) {
  Grant(1, 10);
  group_.Pass(absl::Seconds(10) - kMoment);
  EXPECT_TRUE(KeyOfIsThere(1));
  group_.Pass(2 * kMoment);
  EXPECT_FALSE(KeyOfIsThere(1));
  EXPECT_EQ(Ask(1), (LeaseAnswer{Kind::kNoLease, 0}));
}

TEST_F(LeaseKeeperTest, ARenewedLeaseLivesItsTtlFromThen) {
  Grant(1, 10);
  for (int i = 0; i < 3; ++i) {
    group_.Pass(absl::Seconds(4));
    EXPECT_EQ(Ask(1), (LeaseAnswer{Kind::kSeconds, 5}));
    EXPECT_EQ(Renew(1), (LeaseAnswer{Kind::kSeconds, 10}));
  }
  group_.Pass(absl::Seconds(10) - kMoment);
  EXPECT_TRUE(KeyOfIsThere(1));
  group_.Pass(2 * kMoment);
  EXPECT_FALSE(KeyOfIsThere(1));
  EXPECT_EQ(Renew(1), (LeaseAnswer{Kind::kNoLease, 0}));
}

TEST_F(LeaseKeeperTest, RenewalsDoNotGoThroughTheLog) {
  Grant(1, 10);
  Renew(1);
  const Slot applied = state_.View()->applied();
  for (int i = 0; i < 100; ++i) {
    group_.Pass(absl::Seconds(4));
    Renew(1);
  }
  EXPECT_EQ(state_.View()->applied(), applied);
}

TEST_F(LeaseKeeperTest, ALeaseThatIsOverCannotBeRenewedWhileItsEndIsUnderWay) {
  Grant(1, 10);
  group_.Hold(Task::kLead);
  group_.Pass(absl::Seconds(11));
  EXPECT_EQ(Renew(1).kind, Kind::kAskAgain);
  EXPECT_TRUE(KeyOfIsThere(1));
  group_.LetGo(Task::kLead);
  group_.Run();
  EXPECT_EQ(Renew(1).kind, Kind::kNoLease);
}

TEST_F(LeaseKeeperTest, ANewLeaderGivesALeaseInUseItsTtlAgain) {
  Grant(1, 10);
  Renew(1);
  group_.Pass(absl::Seconds(4));
  Depose();
  AwaitLeading();
  group_.Pass(absl::Seconds(9));
  EXPECT_TRUE(KeyOfIsThere(1));
  group_.Pass(absl::Seconds(1) + kElectionTimeout + kMoment);
  EXPECT_FALSE(KeyOfIsThere(1));
}

TEST_F(LeaseKeeperTest, ANewLeaderKnowsWhatALeaseHadLeft) {
  Grant(1, 3600);
  group_.Pass(absl::Minutes(50) - absl::Seconds(20));
  Grant(2, 30);
  group_.Pass(absl::Seconds(20));
  Depose();
  AwaitLeading();
  EXPECT_NEAR(Ask(1).seconds, 601, 2);
  EXPECT_NEAR(Ask(2).seconds, 11, 1);
}

TEST_F(LeaseKeeperTest, FrequentLeaderChangesDoNotKeepALeaseAlive) {
  Grant(1, 20);
  const absl::Duration granted = Now();
  absl::Duration without_leader;
  int changes = 0;
  for (absl::Duration next_change = granted + absl::Seconds(8); KeyOfIsThere(1);) {
    ASSERT_LT(Now() - granted, absl::Seconds(60));
    PassInSteps(absl::Milliseconds(100));
    if (Now() < next_change) continue;
    const absl::Duration deposed = Now();
    Depose();
    AwaitLeading();
    without_leader += Now() - deposed;
    next_change += absl::Seconds(8);
    ++changes;
  }
  const absl::Duration lifetime = Now() - granted - without_leader;
  EXPECT_GE(lifetime, absl::Seconds(20) + changes * kElectionTimeout);
  // Each change also loses the time since the last checkpoint.
  EXPECT_LE(lifetime, absl::Seconds(21) + changes * (kElectionTimeout + absl::Seconds(1)));
}

TEST_F(LeaseKeeperTest, AStableLeaderRarelyCheckpointsALongLease) {
  Grant(1, 3600);
  PassInSteps(absl::Minutes(5));
  const Slot applied = state_.View()->applied();
  PassInSteps(absl::Minutes(1));
  EXPECT_LE(state_.View()->applied() - applied, 4u);
}

TEST_F(LeaseKeeperTest, ExpiryInFlightSparesALeaseThatReusesTheId) {
  Grant(500, 2);
  group_.Pass(absl::Milliseconds(1600));
  group_.Hold(Task::kApply);
  Submit(kv::LeaseRevokeRequest{500});
  Submit(kv::LeaseGrantRequest{500, 600});
  Submit(kv::PutRequest{.key = "500", .lease = 500});
  PassInSteps(absl::Seconds(1));
  group_.LetGo(Task::kApply);
  PassInSteps(absl::Seconds(5));
  EXPECT_TRUE(KeyOfIsThere(500));
  EXPECT_NEAR(Ask(500).seconds, 595, 1);
}

TEST_F(LeaseKeeperTest, CheckpointInFlightSparesALeaseThatReusesTheId) {
  Grant(500, 10);
  group_.Hold(Task::kApply);
  Submit(kv::LeaseRevokeRequest{500});
  Submit(kv::LeaseGrantRequest{500, 600});
  PassInSteps(absl::Seconds(7));
  group_.LetGo(Task::kApply);
  group_.Run();
  EXPECT_EQ(Stored(500).remaining, 0);
}

TEST_F(LeaseKeeperTest, RenewalOfAnEndedGrantDoesNotRenewItsSuccessor) {
  Grant(1, 10);
  const int64_t old_grant = Stored(1).grant;
  Apply(kv::LeaseRevokeRequest{1});
  Grant(1, 10);
  EXPECT_EQ(Ask(1, /*renew=*/true, old_grant).kind, Kind::kNoLease);
  EXPECT_EQ(Ask(1, /*renew=*/true, Stored(1).grant).kind, Kind::kSeconds);
}

// Else the next leader would end the lease before the time that its client was told.
TEST_F(LeaseKeeperTest, ARenewalAfterACheckpointPutsTheLogRightFirst) {
  Grant(1, 3600);
  group_.Pass(absl::Minutes(50));
  EXPECT_EQ(Ask(1, /*renew=*/true).kind, Kind::kAskAgain);
  group_.Run();
  EXPECT_EQ(Stored(1).remaining, 0);
  EXPECT_EQ(Renew(1), (LeaseAnswer{Kind::kSeconds, 3600}));
}

TEST_F(LeaseKeeperTest, ThousandsThatEndAtOnceGoFewAtATime) {
  for (int64_t id = 1; id <= 3000; ++id) Apply(kv::LeaseGrantRequest{id, 10});
  most_at_once_ = 0;
  group_.Pass(absl::Seconds(11));
  EXPECT_TRUE(state_.View()->Leases(0, 1).response.empty());
  EXPECT_GT(most_at_once_, 16u);
  EXPECT_LE(most_at_once_, 64u);
}

// Others wait for each of them.
TEST_F(LeaseKeeperTest, LeasesWithManyKeysGoOneByOne) {
  for (int64_t id = 1; id <= 4; ++id) {
    Apply(kv::LeaseGrantRequest{id, 10});
    for (int key = 0; key <= kv::kMaxSmallLeaseKeys; ++key) {
      Apply(kv::PutRequest{.key = absl::StrCat(id, "/", key), .lease = id});
    }
    Renew(id);
  }
  most_at_once_ = 0;
  group_.Pass(absl::Seconds(11));
  EXPECT_TRUE(state_.View()->Leases(0, 1).response.empty());
  EXPECT_EQ(most_at_once_, 1u);
}

TEST_F(LeaseKeeperTest, AllLeasesAreTakenOverHoweverManyThereAre) {
  for (int64_t id = 1; id <= 2500; ++id) Apply(kv::LeaseGrantRequest{id, 10});
  Depose();
  AwaitLeading();
  group_.Pass(absl::Seconds(11) + kMoment);
  EXPECT_TRUE(state_.View()->Leases(0, 1).response.empty());
}

}  // namespace
}  // namespace synod::group
