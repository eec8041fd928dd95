#include "tests/sim/world/network.h"

#include <google/protobuf/arena.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <utility>

#include "common/base/check.h"
#include "services/peers/codec/peer_codec.h"
#include "tests/sim/world/format.h"
#include "tests/sim/world/message_trace.h"

namespace synod::sim {
namespace {

constexpr double kStormLoss = 0.5;
constexpr double kStormDuplication = 0.3;
constexpr int kStormSlowdown = 10;

// A protobuf message whose arena starts on the stack. This avoids heap allocations for the millions
// of messages that the simulator sends.
class WireMessage {
 public:
  paxos::v1::Message& operator*() { return *message_; }
  paxos::v1::Message* operator->() { return message_; }

 private:
  alignas(std::max_align_t) std::array<char, 1024> first_block_;
  google::protobuf::Arena arena_{first_block_.data(), first_block_.size()};
  paxos::v1::Message* const message_ =
      google::protobuf::Arena::CreateMessage<paxos::v1::Message>(&arena_);
};

}  // namespace

Network::Network(World& world, NetworkOptions options, Random random, int nodes)
    : world_(world),
      options_(options),
      random_(random),
      bulk_random_(random.Fork()),
      nodes_(static_cast<size_t>(nodes)),
      links_(nodes_ * nodes_),
      receivers_(nodes_) {
  for (Link& link : links_) {
    link.latency = options_.latency;
    if (options_.uneven) link.latency *= 0.25 * static_cast<double>(1 << random_.Below(5));
  }
}

Network::Link& Network::LinkOf(NodeId from, NodeId to) {
  SYNOD_CHECK(from && to && from.value() <= nodes_ && to.value() <= nodes_)
      << "from=" << from << " to=" << to;
  return links_[(from.value() - 1) * nodes_ + (to.value() - 1)];
}

void Network::Attach(NodeId node, Receiver receiver) {
  receivers_[node.value() - 1] = std::move(receiver);
}

void Network::Cut(NodeId from, NodeId to) {
  ++LinkOf(from, to).cuts;
}

void Network::Restore(NodeId from, NodeId to) {
  int& cuts = LinkOf(from, to).cuts;
  cuts = std::max(0, cuts - 1);
}

void Network::Clog(NodeId from, NodeId to, absl::Duration time) {
  absl::Duration& until = LinkOf(from, to).clogged_until;
  until = std::max(until, world_.loop.now() + time);
}

void Network::Storm(NodeId from, NodeId to, absl::Duration time) {
  absl::Duration& until = LinkOf(from, to).stormy_until;
  until = std::max(until, world_.loop.now() + time);
}

void Network::HealLinks() {
  for (Link& link : links_) {
    link.cuts = 0;
    link.clogged_until = absl::ZeroDuration();
    link.stormy_until = absl::ZeroDuration();
  }
}

void Network::StopFaults(absl::Duration max_delay) {
  max_delay_ = max_delay;
  options_.loss = 0;
  options_.duplication = 0;
  options_.clog = 0;
}

void Network::Send(const paxos::Message& message) {
  ++sent_;
  Link& link = LinkOf(message.from, message.to);
  const bool stormy = link.stormy_until > world_.loop.now();
  const bool lost = link.cuts > 0 || random_.Chance(stormy ? kStormLoss : options_.loss);
  const bool duplicated = random_.Chance(stormy ? kStormDuplication : options_.duplication);
  TraceMessage(world_, message.from, lost ? "lose" : "send", message);
  if (lost || duplicated) ++disturbed_;
  if (lost) return;
  Schedule(message, link);
  if (duplicated) Schedule(message, link);
}

absl::Duration Network::DrawDelay(Link& link) {
  const absl::Duration now = world_.loop.now();
  absl::Duration delay = std::min(DrawDuration(random_, link.latency), max_delay_);
  if (link.stormy_until > now) delay *= kStormSlowdown;
  if (random_.Chance(options_.clog)) {
    ++disturbed_;
    delay += DrawDuration(random_, options_.clog_time);
  }
  if (link.clogged_until > now) {
    ++disturbed_;
    delay += link.clogged_until - now;
  }
  if (options_.ordered) {
    delay = std::max(delay, link.last_arrival - now);
    link.last_arrival = now + delay;
  }
  busy_until_ = std::max(busy_until_, now + delay);
  return delay;
}

bool Network::SendBulk(NodeId from, NodeId to, EventLoop::Action arrive) {
  Link& link = LinkOf(from, to);
  const absl::Duration now = world_.loop.now();
  const bool stormy = link.stormy_until > now;
  if (link.cuts > 0 || bulk_random_.Chance(stormy ? kStormLoss : options_.loss)) {
    ++disturbed_;
    return false;
  }
  absl::Duration delay = DrawDuration(bulk_random_, link.latency);
  if (stormy) delay *= kStormSlowdown;
  delay = std::max({delay, link.clogged_until - now, link.last_piece - now});
  link.last_piece = now + delay;
  world_.loop.After(delay, std::move(arrive));
  return true;
}

void Network::Schedule(const paxos::Message& message, Link& link) {
  const absl::Duration delay = DrawDelay(link);
  WireMessage wire;
  peers::EncodeMessage(message, *wire);
  world_.loop.After(delay, [this, bytes = wire->SerializeAsString(), from = message.from,
                            to = message.to] { Arrive(bytes, from, to); });
}

void Network::Arrive(const std::string& bytes, NodeId from, NodeId to) {
  WireMessage wire;
  SYNOD_CHECK(wire->ParseFromString(bytes));
  auto message = peers::DecodeMessage(*wire, from, to);
  if (!message.ok()) {
    world_.verdict.Fail(Concat("node ", to, " cannot decode a message from node ", from, ": ",
                               message.status().ToString()));
    return;
  }
  receivers_[to.value() - 1](*std::move(message));
}

}  // namespace synod::sim
