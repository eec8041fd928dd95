#include "services/group/leader/lessor.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "services/kv/command/command.h"
#include "tests/unit/group/empty_state.h"
#include "tests/unit/group/group_harness.h"

namespace synod::group {
namespace {

using Kind = LeaseResult::Kind;

constexpr absl::Duration kElectionTimeout = absl::Seconds(1);
// Maximum delay before an expired lease is detected.
constexpr absl::Duration kExpirySlack = absl::Milliseconds(400);

// The replica is the group's only voter. Tests depose it with a heartbeat from a fake leader, after
// which it reelects itself.
class LessorTest : public ::testing::Test {
 protected:
  LessorTest() {
    group_.SetResultObserver([this](absl::Span<const kv::Result> results) {
      lessor_.OnApplied(results);
      const auto is_final_revocation = [](const kv::Result& result) {
        const auto* revoked = std::get_if<kv::LeaseRevokeResponse>(&result.response);
        return revoked != nullptr && !revoked->more;
      };
      const auto count = std::count_if(results.begin(), results.end(), is_final_revocation);
      max_revocations_per_batch_ = std::max(max_revocations_per_batch_, static_cast<size_t>(count));
    });
    AwaitLeadership();
  }

  // Advances time until the replica is the leader and has taken over the leases.
  void AwaitLeadership() {
    while (Query(kUnknownLease).kind == Kind::kRetry) group_.AdvanceTime(absl::Milliseconds(100));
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
  void AdvanceInSteps(absl::Duration time) {
    constexpr absl::Duration kStep = absl::Milliseconds(100);
    for (; time > absl::ZeroDuration(); time -= kStep) {
      group_.AdvanceTime(kStep);
    }
  }
  absl::Duration Now() { return group_->deps().clock->Monotonic(); }

  kv::Result Apply(const kv::Request& request) {
    std::optional<ProposeOutcome> outcome;
    group_->Propose(paxos::CommandKind::kRequest, kv::EncodeCommand(request),
                    absl::InfiniteDuration(), [&](ProposeOutcome received) { outcome = received; });
    group_.Run();
    EXPECT_EQ(outcome->failure, Failure::kNone);
    return outcome->result;
  }
  // Grants a lease and attaches a key named after the lease ID.
  void Grant(int64_t id, int64_t ttl) {
    EXPECT_EQ(Apply(kv::LeaseGrantRequest{id, ttl}).error, kv::Error::kNone);
    Apply(kv::PutRequest{.key = std::to_string(id), .lease = id});
  }
  bool HasKey(int64_t id) {
    return state_.View()->Range({.key = std::to_string(id)}).response.count == 1;
  }
  kv::Lease Stored(int64_t id) { return state_.View()->FindLease(id).response.value(); }

  LeaseResult Query(int64_t id, bool renew = false, int64_t grant = 0) {
    std::vector<LeaseResult> results;
    lessor_.Query({{id, renew, grant}}, absl::InfiniteDuration(),
                  [&](std::vector<LeaseResult> received) { results = std::move(received); });
    while (results.empty()) group_.AdvanceTime(absl::Milliseconds(10));
    return results.front();
  }
  // Tries twice, because the first attempt may only clear a checkpoint.
  LeaseResult Renew(int64_t id) {
    const LeaseResult first = Query(id, /*renew=*/true);
    return first.kind == Kind::kRetry ? Query(id, /*renew=*/true) : first;
  }

  static constexpr int64_t kUnknownLease = 9999;

  uint64_t round_ = 0;
  size_t max_revocations_per_batch_ = 0;  // Counts only completed revocations.
  AppliedState state_{EmptyState()};
  GroupHarness group_{
      &state_, 32 << 20, 128 << 20,
      paxos::Configuration({{GroupHarness::kSelf, true, 0, {}}, {NodeId(2), false, 0, {}}})};
  Lessor lessor_{{.election_timeout = kElectionTimeout}, &*group_};
};

TEST_F(LessorTest, ExpiryDeletesLeaseAndKeys) {
  Grant(1, 10);
  group_.AdvanceTime(absl::Seconds(10) - kExpirySlack);
  EXPECT_TRUE(HasKey(1));
  group_.AdvanceTime(2 * kExpirySlack);
  EXPECT_FALSE(HasKey(1));
  EXPECT_EQ(Query(1), (LeaseResult{Kind::kNoLease, 0}));
}

TEST_F(LessorTest, RenewRestartsTtl) {
  Grant(1, 10);
  for (int i = 0; i < 3; ++i) {
    group_.AdvanceTime(absl::Seconds(4));
    EXPECT_EQ(Query(1), (LeaseResult{Kind::kSeconds, 5}));
    EXPECT_EQ(Renew(1), (LeaseResult{Kind::kSeconds, 10}));
  }
  group_.AdvanceTime(absl::Seconds(10) - kExpirySlack);
  EXPECT_TRUE(HasKey(1));
  group_.AdvanceTime(2 * kExpirySlack);
  EXPECT_FALSE(HasKey(1));
  EXPECT_EQ(Renew(1), (LeaseResult{Kind::kNoLease, 0}));
}

TEST_F(LessorTest, RenewBypassesLog) {
  Grant(1, 10);
  Renew(1);
  const Slot applied = state_.View()->applied();
  for (int i = 0; i < 100; ++i) {
    group_.AdvanceTime(absl::Seconds(4));
    Renew(1);
  }
  EXPECT_EQ(state_.View()->applied(), applied);
}

TEST_F(LessorTest, CannotRenewExpiredLeaseBeforeRevocation) {
  Grant(1, 10);
  group_.Hold(Task::kLead);
  group_.AdvanceTime(absl::Seconds(11));
  EXPECT_EQ(Renew(1).kind, Kind::kRetry);
  EXPECT_TRUE(HasKey(1));
  group_.Release(Task::kLead);
  group_.Run();
  EXPECT_EQ(Renew(1).kind, Kind::kNoLease);
}

TEST_F(LessorTest, NewLeaderRestartsTtlOfRenewedLease) {
  Grant(1, 10);
  Renew(1);
  group_.AdvanceTime(absl::Seconds(4));
  Depose();
  AwaitLeadership();
  group_.AdvanceTime(absl::Seconds(9));
  EXPECT_TRUE(HasKey(1));
  group_.AdvanceTime(absl::Seconds(1) + kElectionTimeout + kExpirySlack);
  EXPECT_FALSE(HasKey(1));
}

TEST_F(LessorTest, NewLeaderRestoresRemainingTtl) {
  Grant(1, 3600);
  group_.AdvanceTime(absl::Minutes(50) - absl::Seconds(20));
  Grant(2, 30);
  group_.AdvanceTime(absl::Seconds(20));
  Depose();
  AwaitLeadership();
  EXPECT_NEAR(Query(1).seconds, 601, 2);
  EXPECT_NEAR(Query(2).seconds, 11, 1);
}

TEST_F(LessorTest, FrequentLeaderChangesDoNotKeepLeaseAlive) {
  Grant(1, 20);
  const absl::Duration granted = Now();
  absl::Duration without_leader;
  int changes = 0;
  for (absl::Duration next_change = granted + absl::Seconds(8); HasKey(1);) {
    ASSERT_LT(Now() - granted, absl::Seconds(60));
    AdvanceInSteps(absl::Milliseconds(100));
    if (Now() < next_change) continue;
    const absl::Duration deposed = Now();
    Depose();
    AwaitLeadership();
    without_leader += Now() - deposed;
    next_change += absl::Seconds(8);
    ++changes;
  }
  const absl::Duration lifetime = Now() - granted - without_leader;
  EXPECT_GE(lifetime, absl::Seconds(20) + changes * kElectionTimeout);
  // Each change also loses the time since the last checkpoint.
  EXPECT_LE(lifetime, absl::Seconds(21) + changes * (kElectionTimeout + absl::Seconds(1)));
}

TEST_F(LessorTest, StableLeaderRarelyCheckpointsLongLease) {
  Grant(1, 3600);
  AdvanceInSteps(absl::Minutes(5));
  const Slot applied = state_.View()->applied();
  AdvanceInSteps(absl::Minutes(1));
  EXPECT_LE(state_.View()->applied() - applied, 4u);
}

TEST_F(LessorTest, InFlightExpiryIgnoresReusedLeaseId) {
  Grant(500, 2);
  group_.AdvanceTime(absl::Milliseconds(1600));
  group_.Hold(Task::kApply);
  Submit(kv::LeaseRevokeRequest{500});
  Submit(kv::LeaseGrantRequest{500, 600});
  Submit(kv::PutRequest{.key = "500", .lease = 500});
  AdvanceInSteps(absl::Seconds(1));
  group_.Release(Task::kApply);
  AdvanceInSteps(absl::Seconds(5));
  EXPECT_TRUE(HasKey(500));
  EXPECT_NEAR(Query(500).seconds, 595, 1);
}

TEST_F(LessorTest, InFlightCheckpointIgnoresReusedLeaseId) {
  Grant(500, 10);
  group_.Hold(Task::kApply);
  Submit(kv::LeaseRevokeRequest{500});
  Submit(kv::LeaseGrantRequest{500, 600});
  AdvanceInSteps(absl::Seconds(7));
  group_.Release(Task::kApply);
  group_.Run();
  EXPECT_EQ(Stored(500).remaining, 0);
}

TEST_F(LessorTest, RenewOfStaleGrantDoesNotRenewNewGrant) {
  Grant(1, 10);
  const int64_t old_grant = Stored(1).grant;
  Apply(kv::LeaseRevokeRequest{1});
  Grant(1, 10);
  EXPECT_EQ(Query(1, /*renew=*/true, old_grant).kind, Kind::kNoLease);
  EXPECT_EQ(Query(1, /*renew=*/true, Stored(1).grant).kind, Kind::kSeconds);
}

// Otherwise, the next leader would expire the lease before the TTL returned to the client has
// elapsed.
TEST_F(LessorTest, RenewClearsCheckpointFirst) {
  Grant(1, 3600);
  group_.AdvanceTime(absl::Minutes(50));
  EXPECT_EQ(Query(1, /*renew=*/true).kind, Kind::kRetry);
  group_.Run();
  EXPECT_EQ(Stored(1).remaining, 0);
  EXPECT_EQ(Renew(1), (LeaseResult{Kind::kSeconds, 3600}));
}

TEST_F(LessorTest, LimitsConcurrentRevocations) {
  for (int64_t id = 1; id <= 3000; ++id) Apply(kv::LeaseGrantRequest{id, 10});
  max_revocations_per_batch_ = 0;
  group_.AdvanceTime(absl::Seconds(11));
  EXPECT_TRUE(state_.View()->Leases(0, 1).response.empty());
  EXPECT_GT(max_revocations_per_batch_, 16u);
  EXPECT_LE(max_revocations_per_batch_, 64u);
}

// Revoking a large lease is expensive and delays other commands.
TEST_F(LessorTest, RevokesLargeLeasesOneAtATime) {
  for (int64_t id = 1; id <= 4; ++id) {
    Apply(kv::LeaseGrantRequest{id, 10});
    for (int key = 0; key <= kv::kMaxSmallLeaseKeys; ++key) {
      Apply(kv::PutRequest{.key = absl::StrCat(id, "/", key), .lease = id});
    }
    Renew(id);
  }
  max_revocations_per_batch_ = 0;
  group_.AdvanceTime(absl::Seconds(11));
  EXPECT_TRUE(state_.View()->Leases(0, 1).response.empty());
  EXPECT_EQ(max_revocations_per_batch_, 1u);
}

TEST_F(LessorTest, TakeoverLoadsAllLeasePages) {
  for (int64_t id = 1; id <= 2500; ++id) Apply(kv::LeaseGrantRequest{id, 10});
  Depose();
  AwaitLeadership();
  group_.AdvanceTime(absl::Seconds(11) + kExpirySlack);
  EXPECT_TRUE(state_.View()->Leases(0, 1).response.empty());
}

}  // namespace
}  // namespace synod::group
