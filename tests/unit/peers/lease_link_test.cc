#include "services/peers/lease_link.h"

#include <gtest/gtest.h>

#include <future>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "tests/support/tcp_ports.h"
#include "tests/unit/peers/peer_node.h"

namespace synod::peers {
namespace {

using group::LeaseAnswer;
using Kind = LeaseAnswer::Kind;

std::future<LeaseAnswer> Ask(LeaseLink& link, const std::string& leader, int64_t id) {
  const auto answer = std::make_shared<std::promise<LeaseAnswer>>();
  link.Ask(leader, {id, /*renew=*/true}, [answer](LeaseAnswer given) { answer->set_value(given); });
  return answer->get_future();
}

TEST(LeaseLinkTest, WhatGathersDuringACallGoesTogetherInTheNext) {
  PeerNode leader(1);
  LeaseLink link({kCluster, kPatience, nullptr});
  auto first = Ask(link, leader.address(), -7);
  const PeerNode::LeaseCall call = leader.TakeLeaseCall();
  ASSERT_EQ(call.questions.size(), 1u);
  EXPECT_EQ(call.questions[0].id, -7);
  EXPECT_TRUE(call.questions[0].renew);
  auto second = Ask(link, leader.address(), 8);
  auto third = Ask(link, leader.address(), 9);
  call.done({{Kind::kSeconds, 60}});
  EXPECT_EQ(first.get(), (LeaseAnswer{Kind::kSeconds, 60}));

  const PeerNode::LeaseCall next = leader.TakeLeaseCall();
  ASSERT_EQ(next.questions.size(), 2u);
  EXPECT_EQ(next.questions[1].id, 9);
  next.done({{Kind::kNoLease, 0}, {Kind::kAskAgain, 0}});
  EXPECT_EQ(second.get(), (LeaseAnswer{Kind::kNoLease, 0}));
  EXPECT_EQ(third.get(), LeaseAnswer());
}

TEST(LeaseLinkTest, OneThatCannotBeAskedMeansAskAgain) {
  std::string gone;
  {
    PeerNode leader(1);
    gone = leader.address();
  }
  LeaseLink link({kCluster, kPatience, nullptr});
  EXPECT_EQ(Ask(link, gone, 7).get(), LeaseAnswer());
  PeerNode stranger(1, ClusterId(0xc2));
  EXPECT_EQ(Ask(link, stranger.address(), 7).get(), LeaseAnswer()) << "of another cluster";
}

TEST(LeaseLinkTest, ALeaderThatHasRestartedIsAskedAtOnce) {
  const std::string address = testing::Loopback(testing::FreePorts(1)[0]);
  LeaseLink link({kCluster, kPatience, nullptr});
  EXPECT_EQ(Ask(link, address, 7).get(), LeaseAnswer());
  PeerNode leader(1, kCluster, address);
  auto answer = Ask(link, address, 7);
  const PeerNode::LeaseCall call = leader.TakeLeaseCall();
  ASSERT_EQ(call.questions.size(), 1u);
  call.done({{Kind::kSeconds, 60}});
  EXPECT_EQ(answer.get(), (LeaseAnswer{Kind::kSeconds, 60}));
}

TEST(LeaseLinkTest, ItsEndAnswersWhatWaits) {
  PeerNode leader(1);
  auto link = std::make_unique<LeaseLink>(LeaseLink::Options{kCluster, kPatience, nullptr});
  auto first = Ask(*link, leader.address(), 7);
  const PeerNode::LeaseCall call = leader.TakeLeaseCall();
  auto second = Ask(*link, leader.address(), 8);
  link.reset();
  EXPECT_EQ(first.get(), LeaseAnswer());
  EXPECT_EQ(second.get(), LeaseAnswer());
  call.done({LeaseAnswer()});
}

}  // namespace
}  // namespace synod::peers
