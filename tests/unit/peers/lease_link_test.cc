#include "services/peers/lease_link.h"

#include <gtest/gtest.h>

#include <future>
#include <memory>
#include <utility>
#include <vector>

#include "tests/unit/peers/peer_node.h"

namespace synod::peers {
namespace {

using group::LeaseAnswer;
using Kind = LeaseAnswer::Kind;

std::future<LeaseAnswer> Ask(LeaseLink& link, NodeId leader, int64_t id) {
  const auto answer = std::make_shared<std::promise<LeaseAnswer>>();
  link.Ask(leader, {.id = id, .renew = true, .grant = 3},
           [answer](LeaseAnswer given) { answer->set_value(given); });
  return answer->get_future();
}

TEST(LeaseLinkTest, WhatGathersDuringACallGoesTogetherInTheNext) {
  PeerNode leader(1), follower(2);
  ASSERT_TRUE(ConnectOneWay(leader, follower));
  LeaseLink link(&follower.transport(), kPatience);
  auto first = Ask(link, leader.id(), -7);
  const PeerNode::LeaseCall call = leader.TakeLeaseCall();
  ASSERT_EQ(call.questions.size(), 1u);
  EXPECT_EQ(call.questions[0].id, -7);
  EXPECT_TRUE(call.questions[0].renew);
  EXPECT_EQ(call.questions[0].grant, 3);
  auto second = Ask(link, leader.id(), 8);
  auto third = Ask(link, leader.id(), 9);
  call.done({{Kind::kSeconds, 60}});
  EXPECT_EQ(first.get(), (LeaseAnswer{Kind::kSeconds, 60}));

  const PeerNode::LeaseCall next = leader.TakeLeaseCall();
  ASSERT_EQ(next.questions.size(), 2u);
  EXPECT_EQ(next.questions[1].id, 9);
  next.done({{Kind::kNoLease, 0}, {Kind::kAskAgain, 0}});
  EXPECT_EQ(second.get(), (LeaseAnswer{Kind::kNoLease, 0}));
  EXPECT_EQ(third.get(), LeaseAnswer());
}

TEST(LeaseLinkTest, AFailedCallMeansAskAgain) {
  PeerNode follower(2);
  LeaseLink link(&follower.transport(), absl::Hours(1));
  EXPECT_EQ(Ask(link, NodeId(1), 7).get(), LeaseAnswer()) << "no connection";

  auto leader = std::make_unique<PeerNode>(1);
  ASSERT_TRUE(ConnectOneWay(follower, *leader));
  auto answer = Ask(link, NodeId(1), 7);
  const PeerNode::LeaseCall call = leader->TakeLeaseCall();
  leader.reset();
  EXPECT_EQ(answer.get(), LeaseAnswer()) << "the connection ended";
  call.done({{Kind::kSeconds, 60}});  // harmless after the transport is gone
}

TEST(LeaseLinkTest, ALeaderThatDoesNotRespondInTimeMeansAskAgain) {
  PeerNode leader(1), follower(2);
  ASSERT_TRUE(ConnectOneWay(follower, leader));
  LeaseLink link(&follower.transport(), absl::Milliseconds(10));
  EXPECT_EQ(Ask(link, leader.id(), 7).get(), LeaseAnswer());
}

TEST(LeaseLinkTest, ItsEndAnswersWhatWaits) {
  PeerNode leader(1), follower(2);
  ASSERT_TRUE(ConnectOneWay(follower, leader));
  auto link = std::make_unique<LeaseLink>(&follower.transport(), kPatience);
  auto first = Ask(*link, leader.id(), 7);
  const PeerNode::LeaseCall call = leader.TakeLeaseCall();
  auto second = Ask(*link, leader.id(), 8);
  link.reset();
  EXPECT_EQ(first.get(), LeaseAnswer());
  EXPECT_EQ(second.get(), LeaseAnswer());
  call.done({LeaseAnswer()});
}

}  // namespace
}  // namespace synod::peers
