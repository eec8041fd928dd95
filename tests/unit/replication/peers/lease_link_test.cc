
#include <gtest/gtest.h>

#include <future>
#include <memory>
#include <utility>
#include <vector>

#include "services/replication/peers/transport_client.h"
#include "tests/unit/replication/peers/peer_node.h"

namespace synod::peers {
namespace {

using cluster::LeaseResult;
using Kind = LeaseResult::Kind;  // A default-constructed LeaseResult has kind kRetry.

std::future<LeaseResult> Query(LeaseLink& link, NodeId leader, int64_t id) {
  const auto result = std::make_shared<std::promise<LeaseResult>>();
  link.Query(leader, {.id = id, .renew = true, .grant_id = 3},
             [result](LeaseResult received) { result->set_value(received); });
  return result->get_future();
}

TEST(LeaseLinkTest, BatchesQueriesThatArriveWhileCallIsInFlight) {
  PeerNode leader(1), follower(2);
  ASSERT_TRUE(ConnectOneWay(leader, follower));
  LeaseLink link(&follower.transport(), kPeerTestTimeout);
  auto first = Query(link, leader.id(), -7);
  const PeerNode::LeaseCall call = leader.TakeLeaseCall();
  ASSERT_EQ(call.queries.size(), 1u);
  EXPECT_EQ(call.queries[0].id, -7);
  EXPECT_TRUE(call.queries[0].renew);
  EXPECT_EQ(call.queries[0].grant_id, 3);
  auto second = Query(link, leader.id(), 8);
  auto third = Query(link, leader.id(), 9);
  call.done({{Kind::kOk, 60}});
  EXPECT_EQ(first.get(), (LeaseResult{Kind::kOk, 60}));

  const PeerNode::LeaseCall next_call = leader.TakeLeaseCall();
  ASSERT_EQ(next_call.queries.size(), 2u);
  EXPECT_EQ(next_call.queries[1].id, 9);
  next_call.done({{Kind::kNotFound, 0}, {Kind::kRetry, 0}});
  EXPECT_EQ(second.get(), (LeaseResult{Kind::kNotFound, 0}));
  EXPECT_EQ(third.get(), LeaseResult());
}

TEST(LeaseLinkTest, ReturnsRetryOnFailedCall) {
  PeerNode follower(2);
  LeaseLink link(&follower.transport(), absl::Hours(1));
  EXPECT_EQ(Query(link, NodeId(1), 7).get(), LeaseResult()) << "no connection";

  auto leader = std::make_unique<PeerNode>(1);
  ASSERT_TRUE(ConnectOneWay(follower, *leader));
  auto result = Query(link, NodeId(1), 7);
  const PeerNode::LeaseCall call = leader->TakeLeaseCall();
  leader.reset();
  EXPECT_EQ(result.get(), LeaseResult()) << "the connection ended";
  call.done({{Kind::kOk, 60}});  // Must be safe after the transport is destroyed.
}

TEST(LeaseLinkTest, ReturnsRetryOnTimeout) {
  PeerNode leader(1), follower(2);
  ASSERT_TRUE(ConnectOneWay(follower, leader));
  LeaseLink link(&follower.transport(), absl::Milliseconds(10));
  EXPECT_EQ(Query(link, leader.id(), 7).get(), LeaseResult());
}

TEST(LeaseLinkTest, DestructorCompletesPendingQueries) {
  PeerNode leader(1), follower(2);
  ASSERT_TRUE(ConnectOneWay(follower, leader));
  auto link = std::make_unique<LeaseLink>(&follower.transport(), kPeerTestTimeout);
  auto first = Query(*link, leader.id(), 7);
  const PeerNode::LeaseCall call = leader.TakeLeaseCall();
  auto second = Query(*link, leader.id(), 8);
  link.reset();
  EXPECT_EQ(first.get(), LeaseResult());
  EXPECT_EQ(second.get(), LeaseResult());
  call.done({LeaseResult()});
}

}  // namespace
}  // namespace synod::peers
