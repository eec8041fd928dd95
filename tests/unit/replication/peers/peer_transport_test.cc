// Tests for message delivery, ordering and queue limits in the peer transport.
#include "services/replication/peers/peer_transport.h"

#include <gtest/gtest.h>

#include <memory>
#include <variant>
#include <vector>

#include "absl/strings/match.h"
#include "tests/unit/replication/peers/peer_node.h"

namespace synod::peers {
namespace {

using paxos::Message;

TEST(PeerTransportTest, DeliversMessagesBothWaysInOrder) {
  PeerNode a(1), b(2);
  ASSERT_TRUE(ConnectOneWay(a, b));

  constexpr uint64_t kMessageCount = 5'000;
  for (uint64_t i = 0; i < kMessageCount; ++i) {
    a.transport().Send({Heartbeat(a.id(), b.id(), i)});
    b.transport().Send({Heartbeat(b.id(), a.id(), i)});
  }
  ASSERT_TRUE(b.AwaitReceived(kMessageCount));
  ASSERT_TRUE(a.AwaitReceived(kMessageCount));
  const std::vector<Message> received_by_a = a.received();
  const std::vector<Message> received_by_b = b.received();
  for (uint64_t i = 0; i < kMessageCount; ++i) {
    ASSERT_EQ(RoundOf(received_by_a[i]), i);
    ASSERT_EQ(RoundOf(received_by_b[i]), i);
    ASSERT_EQ(received_by_b[i].from, a.id());
    ASSERT_EQ(received_by_b[i].to, b.id());
  }
}

TEST(PeerTransportTest, DeliversMessagesLargerThanDefaultGrpcLimit) {
  PeerNode a(1), b(2);
  ASSERT_TRUE(ConnectOneWay(a, b));
  a.transport().Send({Accept(a.id(), b.id(), 20 << 20)});
  ASSERT_TRUE(b.AwaitReceived(1));
  EXPECT_EQ(std::get<paxos::Accept>(b.received()[0].body).value.Commands()[0].payload.size(),
            20u << 20);
  // In the other direction, a small message must wait until the large one has been sent.
  b.transport().Send({Accept(b.id(), a.id(), 20 << 20), Heartbeat(b.id(), a.id(), 1)});
  EXPECT_TRUE(a.AwaitReceived(2));
}

TEST(PeerTransportTest, DropsMessagesToUnknownPeers) {
  PeerNode a(1), b(2);
  ASSERT_TRUE(ConnectOneWay(a, b));
  a.transport().Send({Heartbeat(a.id(), NodeId(3), 1), Heartbeat(a.id(), b.id(), 2)});
  ASSERT_TRUE(b.AwaitReceived(1));
  EXPECT_EQ(RoundOf(b.received()[0]), 2u);
}

TEST(PeerTransportTest, LimitsSendQueueForSlowPeer) {
  constexpr size_t kQueueBytes = 1 << 20;
  constexpr size_t kMessageBytes = 64 << 10;
  PeerNode a(1, [](PeerTransportOptions& options) { options.max_queue_bytes = kQueueBytes; }), b(2);
  ASSERT_TRUE(ConnectOneWay(a, b));
  b.SetReceiveBlocked(true);
  // Send 256 MiB, far more than can be buffered in the queue and on the connection.
  constexpr size_t kMessageCount = 4'096;
  for (size_t i = 0; i < kMessageCount; ++i)
    a.transport().Send({Accept(a.id(), b.id(), kMessageBytes)});
  b.SetReceiveBlocked(false);

  // Heartbeats sent now arrive after all messages that were not dropped.
  uint64_t last_round = 0;
  std::vector<Message> received = b.received();
  while (received.empty() || !std::holds_alternative<paxos::Heartbeat>(received.back().body)) {
    a.transport().Send({Heartbeat(a.id(), b.id(), ++last_round)});
    ASSERT_TRUE(b.AwaitReceived(received.size() + 1));
    received = b.received();
  }
  size_t delivered_accepts = 0;
  for (const Message& message : received) {
    delivered_accepts += std::holds_alternative<paxos::Accept>(message.body) ? 1 : 0;
  }
  EXPECT_GT(delivered_accepts, 0u);
  EXPECT_LT(delivered_accepts, kMessageCount / 2) << "too few messages were dropped";
}

TEST(PeerTransportTest, ReportsAddressWhenPortIsInUse) {
  PeerNode a(1);
  PeerTransportOptions options;
  options.cluster = kCluster;
  options.self = NodeId(2);
  options.listen = {a.address()};
  const auto second = PeerTransport::Start(options, [](std::vector<Message>) {});
  ASSERT_EQ(second.status().code(), absl::StatusCode::kFailedPrecondition);
  EXPECT_TRUE(absl::StrContains(second.status().message(), a.address())) << second.status();
  EXPECT_TRUE(absl::StrContains(second.status().message(), "in use")) << second.status();
}

TEST(PeerTransportTest, StopsWithMessagesInFlight) {
  auto a = std::make_unique<PeerNode>(1);
  auto b = std::make_unique<PeerNode>(2);
  ConnectBothWays(*a, *b);
  ASSERT_TRUE(a->AwaitLink(b->id(), absl::StatusCode::kOk));
  for (int i = 0; i < 100; ++i) a->transport().Send({Accept(a->id(), b->id(), 100'000)});
  a.reset();
  b.reset();
}

}  // namespace
}  // namespace synod::peers
