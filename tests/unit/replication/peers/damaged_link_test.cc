// Tests that a link recovers from a flipped bit, including in the HTTP/2 framing, which has no
// checksum. Set SYNOD_FLIP_EVERY_BIT=1 to cover the whole handshake and the first messages.

#include <gtest/gtest.h>

#include <algorithm>
#include <atomic>
#include <cstdlib>
#include <thread>
#include <variant>
#include <vector>

#include "absl/time/clock.h"
#include "tests/support/await.h"
#include "tests/support/process/delay_proxy.h"
#include "tests/support/process/tcp_ports.h"
#include "tests/unit/replication/peers/peer_node.h"

namespace synod::peers {
namespace {

using testing::DelayProxy;

Url LoopbackUrl(int port) {
  return *ParseUrl("http://" + testing::Loopback(port));
}

// Two nodes whose only connection passes through a proxy that flips one bit.
class DamagedLink {
 public:
  DamagedLink(int port, DelayProxy::Direction direction, int bit)
      : proxy_(port, acceptor_.transport().port()) {
    proxy_.FlipBit(direction, bit);
    acceptor_.transport().SetPeers({{dialer_.id(), {kUnreachableUrl}}}, 1);
    dialer_.transport().SetPeers({{acceptor_.id(), {LoopbackUrl(port)}}}, 1);
  }

  // Sends the next messages if they are due. Returns true once both directions have recovered.
  bool Step() {
    if (absl::Now() < next_step_time_) return false;
    next_step_time_ = absl::Now() + kHeartbeatInterval;
    const bool has_acceptor_recovered = Step(dialer_, acceptor_);
    return Step(acceptor_, dialer_) && has_acceptor_recovered;
  }

 private:
  static constexpr absl::Duration kHeartbeatInterval = absl::Milliseconds(100);
  static constexpr uint64_t kRoundAfterFlip = 2;
  static constexpr size_t kValueBytes = 70'000;  // Exceeds the default flow-control window.

  // The large message comes last, because it would complete a frame with a damaged length.
  bool Step(PeerNode& from, PeerNode& to) {
    bool has_heartbeat = false;
    bool has_value = false;
    for (const paxos::Message& message : to.received()) {
      has_value = has_value || std::holds_alternative<paxos::Accept>(message.body);
      has_heartbeat = has_value || RoundOf(message) == kRoundAfterFlip;
    }
    const uint64_t round = proxy_.flipped_bits() > 0 ? kRoundAfterFlip : 1;
    from.transport().Send({has_heartbeat && !has_value ? Accept(from.id(), to.id(), kValueBytes)
                                                       : Heartbeat(from.id(), to.id(), round)});
    return has_value;
  }

  PeerNode dialer_{1};
  PeerNode acceptor_{2};
  DelayProxy proxy_;
  absl::Time next_step_time_;
};

// Tier: full
TEST(DamagedLinkTest, RecoversFromFlippedBit) {
  // By default, one bit in each byte of the initial SETTINGS and WINDOW_UPDATE frames is flipped.
  const bool flips_every_bit = std::getenv("SYNOD_FLIP_EVERY_BIT") != nullptr;
  const int end_bit = 8 * (flips_every_bit ? 400 : 72);
  const int stride = flips_every_bit ? 1 : 8;
  constexpr int kLinksPerDirection = 16;

  std::atomic<int> next_bit[2] = {4 % stride, 4 % stride};
  std::vector<std::jthread> threads;
  for (const auto direction : {DelayProxy::kToServer, DelayProxy::kToClient}) {
    for (const int port : testing::FreePorts(kLinksPerDirection)) {
      threads.emplace_back([&, direction, port] {
        for (int bit; (bit = next_bit[direction].fetch_add(stride)) < end_bit;) {
          DamagedLink link(port, direction, bit);
          EXPECT_TRUE(testing::Await(kPeerTestTimeout, [&] { return link.Step(); }))
              << "direction " << direction << ", byte " << bit / 8 << ", bit " << bit % 8;
        }
      });
    }
  }
}

// One direction is idle and the other completes no message for longer than the stall timeout.
// Tier: full
TEST(DamagedLinkTest, SlowLinkIsNotReplaced) {
  PeerNode dialer(1), acceptor(2);
  const int port = testing::FreePorts(1)[0];
  DelayProxy proxy(port, acceptor.transport().port());
  proxy.SetBytesPerSecond(100'000);
  proxy.SetDelay(absl::Milliseconds(100));
  acceptor.transport().SetPeers({{dialer.id(), {kUnreachableUrl}}}, 1);
  dialer.transport().SetPeers({{acceptor.id(), {LoopbackUrl(port)}}}, 1);
  ASSERT_TRUE(dialer.AwaitLink(acceptor.id(), absl::StatusCode::kOk));
  dialer.transport().Send({Accept(dialer.id(), acceptor.id(), 900'000)});
  EXPECT_TRUE(acceptor.AwaitReceived(1)) << dialer.link_status(acceptor.id());
}

}  // namespace
}  // namespace synod::peers
