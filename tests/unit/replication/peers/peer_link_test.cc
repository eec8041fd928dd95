// Tests which peers may connect, and how connections are opened, replaced and closed. The second
// argument of SetPeers() is the configuration version.

#include "services/replication/peers/peer_link.h"

#include <gtest/gtest.h>

#include <atomic>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/match.h"
#include "absl/time/clock.h"
#include "tests/support/await.h"
#include "tests/support/process/delay_proxy.h"
#include "tests/support/process/tcp_ports.h"
#include "tests/support/speed_target.h"
#include "tests/unit/replication/peers/peer_node.h"

namespace synod::peers {
namespace {

// Tier: full
TEST(PeerLinkTest, ReconnectsToRestartedPeerPromptly) {
  PeerNode a(1);
  auto b = std::make_unique<PeerNode>(2);
  const std::string address = b->address();
  ConnectBothWays(a, *b);
  ASSERT_TRUE(a.AwaitLink(NodeId(2), absl::StatusCode::kOk));

  b.reset();
  // The disconnect is detected even though the link is idle.
  ASSERT_TRUE(a.AwaitLink(NodeId(2), absl::StatusCode::kUnavailable));
  a.transport().Send({Heartbeat(a.id(), NodeId(2), 1)});  // This message is dropped.

  b = std::make_unique<PeerNode>(2, [&](auto& options) { options.listen = {address}; });
  const absl::Time restart_time = absl::Now();
  b->transport().SetPeers({{a.id(), {kUnreachableUrl}}}, 1);
  ASSERT_TRUE(a.AwaitLink(NodeId(2), absl::StatusCode::kOk));
  testing::ReportSpeed("reconnection", absl::Now() - restart_time, absl::Seconds(3));
  a.transport().Send({Heartbeat(a.id(), NodeId(2), 2)});
  ASSERT_TRUE(b->AwaitReceived(1));
  EXPECT_EQ(RoundOf(b->received()[0]), 2u);
}

TEST(PeerLinkTest, ReportsDeadPeerWhicheverSideDialed) {
  for (const bool survivor_dials : {true, false}) {
    Event peer_down;
    PeerNode survivor(1, [&](PeerTransportOptions& options) {
      options.on_peer_down = [&](NodeId) { peer_down.Notify(); };
    });
    auto peer = std::make_unique<PeerNode>(2);
    ASSERT_TRUE(survivor_dials ? ConnectOneWay(survivor, *peer) : ConnectOneWay(*peer, survivor));
    EXPECT_FALSE(peer_down.WaitWithTimeout(absl::ZeroDuration())) << "no connection was lost yet";
    peer.reset();
    EXPECT_TRUE(peer_down.WaitWithTimeout(kPeerTestTimeout));
  }
}

TEST(PeerLinkTest, RejectsClusterIdMismatch) {
  PeerNode a(1), b(2, [](auto& options) { options.cluster = ClusterId(0xbad); });
  ConnectBothWays(a, b);
  ASSERT_TRUE(a.AwaitLink(b.id(), absl::StatusCode::kFailedPrecondition));
  ASSERT_TRUE(b.AwaitLink(a.id(), absl::StatusCode::kFailedPrecondition));
  EXPECT_TRUE(absl::StrContains(a.link_status(b.id()).message(), "cluster c1"))
      << a.link_status(b.id());
  EXPECT_TRUE(absl::StrContains(a.link_status(b.id()).message(), "belongs to bad"))
      << a.link_status(b.id());
  a.transport().Send({Heartbeat(a.id(), b.id(), 1)});
  EXPECT_TRUE(b.received().empty());
}

TEST(PeerLinkTest, RejectsUnknownPeersAndMisdirectedStreams) {
  PeerNode a(1), b(2), c(3);
  // `b` does not list `c` as a member, and `a` believes that node 9 is at the address of `b`.
  a.transport().SetPeers({{NodeId(9), {b.url()}}}, 1);
  b.transport().SetPeers({{a.id(), {kUnreachableUrl}}}, 1);
  c.transport().SetPeers({{b.id(), {b.url()}}}, 1);
  ASSERT_TRUE(c.AwaitLink(b.id(), absl::StatusCode::kFailedPrecondition));
  EXPECT_TRUE(absl::StrContains(c.link_status(b.id()).message(), "node n3 is not a known member"));
  ASSERT_TRUE(a.AwaitLink(NodeId(9), absl::StatusCode::kFailedPrecondition));
  EXPECT_TRUE(absl::StrContains(a.link_status(NodeId(9)).message(), "meant for node 9"));
}

TEST(PeerLinkTest, ClosesStreamsOfRemovedMembers) {
  PeerNode a(1), b(2);
  ConnectBothWays(a, b);
  ASSERT_TRUE(a.AwaitLink(b.id(), absl::StatusCode::kOk));
  b.transport().SetPeers({}, 2);
  ASSERT_TRUE(a.AwaitLink(b.id(), absl::StatusCode::kNotFound));
  EXPECT_TRUE(absl::StrContains(a.link_status(b.id()).message(), "node n1 has been removed"));
}

// A lagging node cannot determine whether an unknown peer was removed or has just been added.
TEST(PeerLinkTest, AcceptsUnknownPeerAfterItIsAdded) {
  PeerNode a(1), b(2);
  b.transport().SetPeers({}, 1);
  a.transport().SetPeers({{b.id(), {b.url()}}}, 1);
  ASSERT_TRUE(a.AwaitLink(b.id(), absl::StatusCode::kFailedPrecondition));
  b.transport().SetPeers({{a.id(), {a.url()}}}, 2);
  ASSERT_TRUE(a.AwaitLink(b.id(), absl::StatusCode::kOk));
}

TEST(PeerLinkTest, ExchangesNamesAndClientUrlsOnConnect) {
  PeerNode a(1), b(2);
  ASSERT_TRUE(ConnectOneWay(a, b));
  EXPECT_EQ(a.metadata(b.id()).name, "n2");
  EXPECT_EQ(b.metadata(a.id()).name, "n1");
  EXPECT_EQ(b.metadata(a.id()).client_urls, std::vector<std::string>{"http://n1:2379"});
}

TEST(PeerLinkTest, ShutsDownWhileDialing) {
  for (int round = 0; round < 200; ++round) {
    PeerNode a(1);
    a.transport().SetPeers({{NodeId(2), {a.url()}}}, 1);
  }
}

// Sends heartbeats until each node has received one from the other.
bool ExchangeHeartbeats(PeerNode& a, PeerNode& b) {
  return testing::Await(kPeerTestTimeout, [&] {
    a.transport().Send({Heartbeat(a.id(), b.id(), 1)});
    b.transport().Send({Heartbeat(b.id(), a.id(), 1)});
    return !a.received().empty() && !b.received().empty();
  });
}

bool AwaitLinkError(PeerNode& node, NodeId peer, absl::string_view text) {
  return testing::Await(kPeerTestTimeout, [&] {
    for (const absl::Status& report : node.link_reports(peer)) {
      if (absl::StrContains(report.message(), text)) return true;
    }
    return false;
  });
}

TEST(PeerLinkTest, ConnectsWhenBothSidesDialSimultaneously) {
  for (int round = 0; round < 50; ++round) {
    PeerNode a(1), b(2);
    std::thread dial_thread([&] { b.transport().SetPeers({{a.id(), {a.url()}}}, 1); });
    a.transport().SetPeers({{b.id(), {b.url()}}}, 1);
    dial_thread.join();
    ASSERT_TRUE(ExchangeHeartbeats(a, b));
  }
}

// `stale_node` simulates an old process that disappeared without closing its socket.
TEST(PeerLinkTest, ConnectionFromNewAddressReplacesStaleConnection) {
  for (const uint64_t moved_id : {1, 3}) {
    PeerNode local_node(2), stale_node(moved_id), moved_node(moved_id);
    stale_node.transport().SetPeers({{local_node.id(), {kUnreachableUrl}}}, 1);
    local_node.transport().SetPeers({{stale_node.id(), {stale_node.url()}}}, 1);
    ASSERT_TRUE(local_node.AwaitLink(stale_node.id(), absl::StatusCode::kOk));

    moved_node.transport().SetPeers({{local_node.id(), {local_node.url()}}}, 1);
    EXPECT_TRUE(ExchangeHeartbeats(local_node, moved_node));
    EXPECT_TRUE(AwaitLinkError(local_node, moved_node.id(), "replaced"));
  }
}

TEST(PeerLinkTest, BothSidesDetectUnresponsiveConnection) {
  PeerNode dialer(1), acceptor(2);
  const int port = testing::FreePorts(1)[0];
  testing::DelayProxy proxy(port, acceptor.transport().port());
  acceptor.transport().SetPeers({{dialer.id(), {kUnreachableUrl}}}, 1);
  dialer.transport().SetPeers({{acceptor.id(), {*ParseUrl("http://" + testing::Loopback(port))}}},
                              1);
  ASSERT_TRUE(acceptor.AwaitLink(dialer.id(), absl::StatusCode::kOk));
  // Keep the existing connection but prevent reconnects.
  dialer.transport().SetPeers({{acceptor.id(), {kUnreachableUrl}}}, 2);
  proxy.Freeze();
  EXPECT_TRUE(AwaitLinkError(dialer, acceptor.id(), "PING"));
  EXPECT_TRUE(AwaitLinkError(acceptor, dialer.id(), "PING"));
}

TEST(PeerLinkTest, KeepsConnectionWhenPeerUrlChanges) {
  PeerNode a(1), b(2);
  ASSERT_TRUE(ConnectOneWay(a, b));
  a.transport().SetPeers({{b.id(), {kUnreachableUrl}}}, 2);
  EXPECT_TRUE(ExchangeHeartbeats(a, b));
}

TEST(PeerLinkTest, TriesEveryPeerUrl) {
  PeerNode a(1), b(2);
  b.transport().SetPeers({{a.id(), {kUnreachableUrl}}}, 1);
  a.transport().SetPeers({{b.id(), {kUnreachableUrl, b.url()}}}, 1);
  EXPECT_TRUE(a.AwaitLink(b.id(), absl::StatusCode::kOk));
}

TEST(PeerLinkTest, NeverDialsHttpsUrlInPlaintext) {
  PeerNode a(1), b(2);
  b.transport().SetPeers({{a.id(), {kUnreachableUrl}}}, 1);
  a.transport().SetPeers({{b.id(), {Url{"https", b.url().address}}}}, 1);
  EXPECT_TRUE(AwaitLinkError(a, b.id(), "--peer-trusted-ca-file"));
}

TEST(PeerLinkTest, HungDnsLookupDoesNotBlockOtherPeersOrShutdown) {
  const auto unblock_lookup = std::make_shared<Event>();
  const auto hung_lookup_count = std::make_shared<std::atomic<int>>(0);
  PeerNode c(3);
  auto a = std::make_unique<PeerNode>(1, [&](PeerTransportOptions& options) {
    options.resolver = [=, address = c.address()](const std::string& name) {
      if (name == "hung:1") {
        ++*hung_lookup_count;
        unblock_lookup->WaitWithTimeout(absl::InfiniteDuration());
      }
      return Resolve(address, /*numeric_only=*/true);
    };
  });
  c.transport().SetPeers({{a->id(), {kUnreachableUrl}}}, 1);
  a->transport().SetPeers(
      {{NodeId(2), {*ParseUrl("http://hung:1")}}, {c.id(), {*ParseUrl("http://fine:1")}}}, 1);
  EXPECT_TRUE(a->AwaitLink(c.id(), absl::StatusCode::kOk));
  EXPECT_TRUE(AwaitLinkError(*a, NodeId(2), "http://hung:1: name resolution has not finished"));
  EXPECT_EQ(hung_lookup_count->load(), 1);
  a.reset();
  unblock_lookup->Notify();
}

TEST(PeerLinkTest, ReportsNewErrorEvenIfStatusCodeIsUnchanged) {
  const auto lookup_succeeds = std::make_shared<std::atomic<bool>>(false);
  PeerNode a(1, [&](PeerTransportOptions& options) {
    options.resolver = [=](const std::string&) -> NameLookup::Result {
      if (!lookup_succeeds->load()) return absl::UnavailableError("no such name");
      return Resolve(kUnreachableUrl.address.ToString(), /*numeric_only=*/true);
    };
  });
  a.transport().SetPeers({{NodeId(2), {*ParseUrl("http://b:1")}}}, 1);
  ASSERT_TRUE(AwaitLinkError(a, NodeId(2), "no such name"));
  lookup_succeeds->store(true);
  EXPECT_TRUE(AwaitLinkError(a, NodeId(2), "Connection refused"));
  EXPECT_EQ(a.link_reports(NodeId(2)).size(), 2u);
}

TEST(LinkReporterTest, ReportsEveryTransitionButRateLimitsAlternatingErrors) {
  const absl::Status up;
  const absl::Status unreachable = absl::UnavailableError("unreachable");
  const absl::Status expired = absl::UnavailableError("expired");
  std::vector<absl::Status> reports;
  LinkReporter reporter([&](const absl::Status& status) { reports.push_back(status); });
  for (const absl::Status& status :
       {unreachable, unreachable, up, unreachable, expired, unreachable, expired}) {
    reporter.Update(status, MonotonicTime());
  }
  EXPECT_EQ(reports, (std::vector{unreachable, up, unreachable, expired}));
  reporter.Update(expired, MonotonicTime() + LinkReporter::kRepeatInterval);
  reporter.Update(unreachable, MonotonicTime() + LinkReporter::kRepeatInterval);
  EXPECT_EQ(reports, (std::vector{unreachable, up, unreachable, expired, unreachable}));
}

}  // namespace
}  // namespace synod::peers
