#include "services/replication/cluster/lease/lessor.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/lease_reads.h"
#include "services/store/kv/mvcc/format.h"
#include "tests/unit/replication/group/empty_state.h"
#include "tests/unit/replication/group/group_harness.h"

namespace synod::cluster {
namespace {

using Kind = LeaseResult::Kind;

constexpr absl::Duration kElectionTimeout = absl::Seconds(1);
// Maximum delay before an expired lease is detected.
constexpr absl::Duration kMaxExpiryDelay = absl::Milliseconds(400);

// The replica under test is the group's only voter. To simulate a leader change, a test deposes the
// replica with a heartbeat from a fake leader. The replica then elects itself again.
class LessorTest : public ::testing::Test {
 protected:
  LessorTest() {
    group_.SetResultObserver([this](absl::Span<const kv::Result> results) {
      lessor_.OnApplied(results);
      const auto is_completed_revocation = [](const kv::Result& result) {
        const auto* revoke_response = std::get_if<kv::LeaseRevokeResponse>(&result.response);
        return revoke_response != nullptr && !revoke_response->more;
      };
      const auto count = std::count_if(results.begin(), results.end(), is_completed_revocation);
      max_revocations_per_batch_ = std::max(max_revocations_per_batch_, static_cast<size_t>(count));
    });
    AwaitLeadership();
  }

  // Advances time until the replica is the leader and has taken over the leases.
  void AwaitLeadership() {
    while (Query(kUnknownLease).kind == Kind::kRetry) group_.AdvanceTime(absl::Milliseconds(100));
  }
  void DeposeLeader() {
    group_.Receive(NodeId(2),
                   {paxos::Heartbeat{{ballot_round_ += 100, NodeId(2)}, Slot(), 1, Slot()}});
    group_.Run();
  }

  void ProposeWithoutWaiting(const kv::Request& request) {
    group_->Propose(paxos::CommandKind::kRequest, kv::EncodeCommand(request),
                    MonotonicTime::InfiniteFuture(), [](group::ProposeOutcome) {});
    group_.Run();
  }
  // Advances the clock in small steps, so that periodic work runs on time.
  void AdvanceInSteps(absl::Duration duration) {
    constexpr absl::Duration kStep = absl::Milliseconds(100);
    for (; duration > absl::ZeroDuration(); duration -= kStep) {
      group_.AdvanceTime(kStep);
    }
  }
  MonotonicTime Now() { return group_->deps().clock->Monotonic(); }

  kv::Result Apply(const kv::Request& request) {
    std::optional<group::ProposeOutcome> outcome;
    group_->Propose(paxos::CommandKind::kRequest, kv::EncodeCommand(request),
                    MonotonicTime::InfiniteFuture(),
                    [&](group::ProposeOutcome received) { outcome = received; });
    group_.Run();
    EXPECT_EQ(outcome->failure, group::Failure::kNone);
    return outcome->result;
  }
  // Grants a lease and attaches a key named after the lease ID.
  void Grant(int64_t id, int64_t ttl) {
    EXPECT_EQ(Apply(kv::LeaseGrantRequest{id, ttl}).error, kv::Error::kNone);
    Apply(kv::PutRequest{.key = std::to_string(id), .lease = id});
  }
  bool LeasedKeyExists(int64_t id) {
    return state_.View()->Range({.key = std::to_string(id)}).value().count == 1;
  }
  kv::Lease StoredLease(int64_t id) { return kv::FindLease(*state_.View(), id).value().value(); }

  LeaseResult Query(int64_t id, bool renew = false, int64_t grant_id = 0) {
    std::vector<LeaseResult> results;
    lessor_.Query({{id, renew, grant_id}}, MonotonicTime::InfiniteFuture(),
                  [&](std::vector<LeaseResult> received) { results = std::move(received); });
    while (results.empty()) group_.AdvanceTime(absl::Milliseconds(10));
    return results.front();
  }
  // Renews the lease. If the lease has a checkpoint (its deadline, recorded in the log), the first
  // attempt only clears the checkpoint, and a second attempt is needed.
  LeaseResult Renew(int64_t id) {
    const LeaseResult first_result = Query(id, /*renew=*/true);
    return first_result.kind == Kind::kRetry ? Query(id, /*renew=*/true) : first_result;
  }

  static constexpr int64_t kUnknownLease = 9999;

  uint64_t ballot_round_ = 0;             // Round of the fake leader's latest ballot.
  size_t max_revocations_per_batch_ = 0;  // Counts only completed revocations.
  group::AppliedState state_{group::EmptyState()};
  group::GroupHarness group_{
      &state_, 32 << 20, 128 << 20,
      paxos::Configuration({{group::GroupHarness::kSelf, true, 0, {}}, {NodeId(2), false, 0, {}}})};
  Lessor lessor_{{.election_timeout = kElectionTimeout}, &*group_};
};

TEST_F(LessorTest, ExpiryDeletesLeaseAndKeys) {
  Grant(1, 10);
  group_.AdvanceTime(absl::Seconds(10) - kMaxExpiryDelay);
  EXPECT_TRUE(LeasedKeyExists(1));
  group_.AdvanceTime(2 * kMaxExpiryDelay);
  EXPECT_FALSE(LeasedKeyExists(1));
  EXPECT_EQ(Query(1), (LeaseResult{Kind::kNotFound, 0}));
}

TEST_F(LessorTest, RenewRestartsTtl) {
  Grant(1, 10);
  for (int i = 0; i < 3; ++i) {
    group_.AdvanceTime(absl::Seconds(4));
    EXPECT_EQ(Query(1), (LeaseResult{Kind::kOk, 5}));
    EXPECT_EQ(Renew(1), (LeaseResult{Kind::kOk, 10}));
  }
  group_.AdvanceTime(absl::Seconds(10) - kMaxExpiryDelay);
  EXPECT_TRUE(LeasedKeyExists(1));
  group_.AdvanceTime(2 * kMaxExpiryDelay);
  EXPECT_FALSE(LeasedKeyExists(1));
  EXPECT_EQ(Renew(1), (LeaseResult{Kind::kNotFound, 0}));
}

TEST_F(LessorTest, RenewDoesNotWriteToLog) {
  Grant(1, 10);
  Renew(1);
  const Slot applied_slot = state_.View()->applied();
  for (int i = 0; i < 100; ++i) {
    group_.AdvanceTime(absl::Seconds(4));
    Renew(1);
  }
  EXPECT_EQ(state_.View()->applied(), applied_slot);
}

TEST_F(LessorTest, CannotRenewExpiredLeaseBeforeRevocation) {
  Grant(1, 10);
  group_.Hold(group::WorkerKind::kLeaderTasks);
  group_.AdvanceTime(absl::Seconds(11));
  EXPECT_EQ(Renew(1).kind, Kind::kRetry);
  EXPECT_TRUE(LeasedKeyExists(1));
  group_.Release(group::WorkerKind::kLeaderTasks);
  group_.Run();
  EXPECT_EQ(Renew(1).kind, Kind::kNotFound);
}

TEST_F(LessorTest, NewLeaderRestartsTtlOfRenewedLease) {
  Grant(1, 10);
  Renew(1);
  group_.AdvanceTime(absl::Seconds(4));
  DeposeLeader();
  AwaitLeadership();
  group_.AdvanceTime(absl::Seconds(9));
  EXPECT_TRUE(LeasedKeyExists(1));
  group_.AdvanceTime(absl::Seconds(1) + kElectionTimeout + kMaxExpiryDelay);
  EXPECT_FALSE(LeasedKeyExists(1));
}

TEST_F(LessorTest, NewLeaderRetriesIfItCannotReadLeases) {
  Grant(1, 10);
  storage::Engine& engine = *state_.Get()->engine;
  const auto batch = engine.NewBatch();
  batch->Put(storage::Column::kMeta, kv::LeaseKey(2), "corrupt");
  ASSERT_TRUE(engine.Write(*batch).ok());
  DeposeLeader();
  AdvanceInSteps(absl::Seconds(5));
  batch->Delete(storage::Column::kMeta, kv::LeaseKey(2));
  ASSERT_TRUE(engine.Write(*batch).ok());
  Apply(kv::PutRequest{.key = "publishes the repair"});
  AdvanceInSteps(absl::Seconds(20));
  EXPECT_FALSE(LeasedKeyExists(1));
}

TEST_F(LessorTest, NewLeaderRestoresRemainingTtl) {
  Grant(1, 3600);
  group_.AdvanceTime(absl::Minutes(50) - absl::Seconds(20));
  Grant(2, 30);
  group_.AdvanceTime(absl::Seconds(20));
  DeposeLeader();
  AwaitLeadership();
  EXPECT_NEAR(Query(1).ttl_seconds, 601, 2);
  EXPECT_NEAR(Query(2).ttl_seconds, 11, 1);
}

TEST_F(LessorTest, FrequentLeaderChangesDoNotKeepLeaseAlive) {
  Grant(1, 20);
  const MonotonicTime grant_time = Now();
  absl::Duration leaderless_time;
  int leader_change_count = 0;
  for (MonotonicTime next_change_time = grant_time + absl::Seconds(8); LeasedKeyExists(1);) {
    ASSERT_LT(Now() - grant_time, absl::Seconds(60));
    AdvanceInSteps(absl::Milliseconds(100));
    if (Now() < next_change_time) continue;
    const MonotonicTime depose_time = Now();
    DeposeLeader();
    AwaitLeadership();
    leaderless_time += Now() - depose_time;
    next_change_time += absl::Seconds(8);
    ++leader_change_count;
  }
  const absl::Duration lifetime = Now() - grant_time - leaderless_time;
  EXPECT_GE(lifetime, absl::Seconds(20) + leader_change_count * kElectionTimeout);
  // The upper bound allows one more second per leader change, because the time since the last
  // checkpoint is not counted against the lease.
  EXPECT_LE(lifetime,
            absl::Seconds(21) + leader_change_count * (kElectionTimeout + absl::Seconds(1)));
}

TEST_F(LessorTest, StableLeaderRarelyCheckpointsLeaseWithLongTtl) {
  Grant(1, 3600);
  AdvanceInSteps(absl::Minutes(5));
  const Slot applied_slot = state_.View()->applied();
  AdvanceInSteps(absl::Minutes(1));
  EXPECT_LE(state_.View()->applied() - applied_slot, 4u);
}

TEST_F(LessorTest, InFlightExpiryDoesNotAffectNewLeaseWithSameId) {
  Grant(500, 2);
  group_.AdvanceTime(absl::Milliseconds(1600));
  group_.Hold(group::WorkerKind::kApply);
  ProposeWithoutWaiting(kv::LeaseRevokeRequest{500});
  ProposeWithoutWaiting(kv::LeaseGrantRequest{500, 600});
  ProposeWithoutWaiting(kv::PutRequest{.key = "500", .lease = 500});
  AdvanceInSteps(absl::Seconds(1));
  group_.Release(group::WorkerKind::kApply);
  AdvanceInSteps(absl::Seconds(5));
  EXPECT_TRUE(LeasedKeyExists(500));
  EXPECT_NEAR(Query(500).ttl_seconds, 595, 1);
}

TEST_F(LessorTest, InFlightCheckpointDoesNotAffectNewLeaseWithSameId) {
  Grant(500, 10);
  group_.Hold(group::WorkerKind::kApply);
  ProposeWithoutWaiting(kv::LeaseRevokeRequest{500});
  ProposeWithoutWaiting(kv::LeaseGrantRequest{500, 600});
  AdvanceInSteps(absl::Seconds(7));
  group_.Release(group::WorkerKind::kApply);
  group_.Run();
  EXPECT_EQ(StoredLease(500).remaining_ttl, 0);
}

TEST_F(LessorTest, RenewalOfRevokedLeaseDoesNotAffectNewLeaseWithSameId) {
  Grant(1, 10);
  const int64_t old_grant_id = StoredLease(1).grant_id;  // Unlike a lease ID, never reused.
  Apply(kv::LeaseRevokeRequest{1});
  Grant(1, 10);
  EXPECT_EQ(Query(1, /*renew=*/true, old_grant_id).kind, Kind::kNotFound);
  EXPECT_EQ(Query(1, /*renew=*/true, StoredLease(1).grant_id).kind, Kind::kOk);
}

// A renewal must not succeed until the lease's checkpoint has been cleared. Otherwise, the next
// leader would resume from the checkpoint and the lease would expire before its renewed TTL had
// elapsed.
TEST_F(LessorTest, RenewClearsCheckpointFirst) {
  Grant(1, 3600);
  group_.AdvanceTime(absl::Minutes(50));
  EXPECT_EQ(Query(1, /*renew=*/true).kind, Kind::kRetry);
  group_.Run();
  EXPECT_EQ(StoredLease(1).remaining_ttl, 0);
  EXPECT_EQ(Renew(1), (LeaseResult{Kind::kOk, 3600}));
}

TEST_F(LessorTest, LimitsConcurrentRevocations) {
  for (int64_t id = 1; id <= 3000; ++id) Apply(kv::LeaseGrantRequest{id, 10});
  max_revocations_per_batch_ = 0;
  group_.AdvanceTime(absl::Seconds(11));
  EXPECT_TRUE(kv::ListLeases(*state_.View(), 0, 1).value().empty());
  EXPECT_GT(max_revocations_per_batch_, 16u);
  EXPECT_LE(max_revocations_per_batch_, 64u);
}

// Revoking a lease with many keys is expensive and delays other commands.
TEST_F(LessorTest, RevokesLeasesWithManyKeysOneAtATime) {
  for (int64_t id = 1; id <= 4; ++id) {
    Apply(kv::LeaseGrantRequest{id, 10});
    for (int key = 0; key <= kv::kNewestRules.max_small_lease_keys; ++key) {
      Apply(kv::PutRequest{.key = absl::StrCat(id, "/", key), .lease = id});
    }
    Renew(id);
  }
  max_revocations_per_batch_ = 0;
  group_.AdvanceTime(absl::Seconds(11));
  EXPECT_TRUE(kv::ListLeases(*state_.View(), 0, 1).value().empty());
  EXPECT_EQ(max_revocations_per_batch_, 1u);
}

TEST_F(LessorTest, NewLeaderLoadsAllPagesOfLeases) {
  for (int64_t id = 1; id <= 2500; ++id) Apply(kv::LeaseGrantRequest{id, 10});
  DeposeLeader();
  AwaitLeadership();
  group_.AdvanceTime(absl::Seconds(11) + kMaxExpiryDelay);
  EXPECT_TRUE(kv::ListLeases(*state_.View(), 0, 1).value().empty());
}

}  // namespace
}  // namespace synod::cluster
