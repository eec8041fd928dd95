// Tests leases on in-process clusters. Requests are sent to followers as well as to the leader.
#include <gtest/gtest.h>

#include "tests/unit/node/test_cluster.h"

namespace synod::node {
namespace {

using Kind = cluster::LeaseResult::Kind;

class LeasesTest : public ClusterTest {
 protected:
  cluster::LeaseOutcome QueryLease(size_t i, int64_t id, bool renew) {
    return AwaitResult<cluster::LeaseOutcome>([&](auto done) {
      backend(i).QueryLease({id, renew}, backend(i).Now() + kLongTimeout, done);
    });
  }
  // Grants a lease, retrying until the request is applied. Tolerates a "lease exists" error,
  // because an earlier attempt may have succeeded even though its response was lost during an
  // election.
  void MustGrant(size_t i, int64_t id, int64_t ttl) {
    ASSERT_TRUE(testing::Await(kLongTimeout, [&] {
      const group::ProposeOutcome outcome = Propose(i, kv::LeaseGrantRequest{id, ttl});
      return outcome.failure == group::Failure::kNone;
    }));
  }
};

// Regression test for etcd#13675, in which a follower that had not yet applied a lease grant
// reported the lease as expired.
TEST_F(LeasesTest, GrantedLeaseIsImmediatelyVisibleOnAllMembers) {
  DefineCluster(3);
  ASSERT_NO_FATAL_FAILURE(StartAll());
  for (int64_t id = 1; id <= 60; ++id) {
    const size_t granting_node = static_cast<size_t>(id) % 3;
    const size_t renewing_node = static_cast<size_t>(id / 3) % 3;
    ASSERT_NO_FATAL_FAILURE(MustGrant(granting_node, id, 60));
    const cluster::LeaseOutcome renewal = QueryLease(renewing_node, id, /*renew=*/true);
    ASSERT_EQ(renewal.failure, group::Failure::kNone);
    ASSERT_EQ(renewal.result, (cluster::LeaseResult{Kind::kOk, 60})) << id;
  }
  for (size_t i = 0; i < 3; ++i) {
    EXPECT_EQ(QueryLease(i, 4711, /*renew=*/true).result.kind, Kind::kNotFound);
    const cluster::LeaseResult ttl_result = QueryLease(i, 1, /*renew=*/false).result;
    EXPECT_EQ(ttl_result.kind, Kind::kOk);
    EXPECT_LE(ttl_result.ttl_seconds, 60);
  }
}

TEST_F(LeasesTest, RenewalsContinueAfterLeaderFailure) {
  DefineCluster(3);
  ASSERT_NO_FATAL_FAILURE(StartAll());
  const size_t leader = AwaitLeader();
  const size_t follower = (leader + 1) % 3;
  ASSERT_NO_FATAL_FAILURE(MustGrant(follower, 1, 60));
  EXPECT_EQ(QueryLease(follower, 1, /*renew=*/true).result, (cluster::LeaseResult{Kind::kOk, 60}));
  nodes_[leader].reset();
  // The renewal waits for a new leader.
  EXPECT_EQ(QueryLease(follower, 1, /*renew=*/true).result, (cluster::LeaseResult{Kind::kOk, 60}));
}

TEST_F(LeasesTest, LeaseExpiresAfterLeaderFailure) {
  DefineCluster(3);
  ASSERT_NO_FATAL_FAILURE(StartAll());
  const size_t leader = AwaitLeader();
  const size_t follower = (leader + 1) % 3;
  ASSERT_NO_FATAL_FAILURE(MustGrant(leader, 1, 1));
  const kv::PutRequest put{.key = "k", .value = "v", .lease = 1};
  ASSERT_EQ(Propose(leader, put).result.error, kv::Error::kNone);
  nodes_[leader].reset();
  EXPECT_TRUE(testing::Await(kLongTimeout, [&] { return Get(follower, "k") == "<absent>"; }));
  EXPECT_EQ(QueryLease(follower, 1, /*renew=*/true).result.kind, Kind::kNotFound);
}

}  // namespace
}  // namespace synod::node
