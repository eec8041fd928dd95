#include "tests/sim/world/network.h"

#include <google/protobuf/arena.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <utility>

#include "common/base/check.h"
#include "services/replication/peers/codec/peer_codec.h"
#include "tests/sim/world/format.h"
#include "tests/sim/world/message_trace.h"

namespace synod::sim {
namespace {

constexpr double kStormLossProbability = 0.5;  // A storm is a period when a link is unreliable.
constexpr double kStormDuplicationProbability = 0.3;
constexpr int kStormDelayFactor = 10;

// A protobuf message in an arena whose first block is on the stack. This avoids heap allocations
// for the millions of messages that the simulator sends.
class WireMessage {
 public:
  paxos::v1::Message& operator*() { return *message_; }
  paxos::v1::Message* operator->() { return message_; }

 private:
  alignas(std::max_align_t) std::array<char, 1024> first_block_;
  google::protobuf::Arena arena_{first_block_.data(), first_block_.size()};
  paxos::v1::Message* const message_ = paxos::v1::Message::default_instance().New(&arena_);
};

}  // namespace

Network::Network(World& world, NetworkOptions options, Random random, int num_nodes)
    : world_(world),
      options_(options),
      random_(random),
      bulk_random_(random.Fork()),
      num_nodes_(static_cast<size_t>(num_nodes)),
      links_(num_nodes_ * num_nodes_),
      receivers_(num_nodes_) {
  for (Link& link : links_) {
    link.latency = options_.latency;
    if (options_.vary_link_latency)
      link.latency *= 0.25 * static_cast<double>(1 << random_.Below(5));
  }
}

Network::Link& Network::LinkOf(NodeId from, NodeId to) {
  SYNOD_CHECK(from && to && from.value() <= num_nodes_ && to.value() <= num_nodes_)
      << "from=" << from << " to=" << to;
  return links_[(from.value() - 1) * num_nodes_ + (to.value() - 1)];
}

void Network::Attach(NodeId node, Receiver receiver) {
  receivers_[node.value() - 1] = std::move(receiver);
}

void Network::Cut(NodeId from, NodeId to) {
  ++LinkOf(from, to).num_cuts;
}

void Network::Restore(NodeId from, NodeId to) {
  int& num_cuts = LinkOf(from, to).num_cuts;
  num_cuts = std::max(0, num_cuts - 1);
}

void Network::Clog(NodeId from, NodeId to, absl::Duration duration) {
  MonotonicTime& end_time = LinkOf(from, to).clogged_until;
  end_time = std::max(end_time, world_.loop.now() + duration);
}

void Network::StartStorm(NodeId from, NodeId to, absl::Duration duration) {
  MonotonicTime& end_time = LinkOf(from, to).storm_until;
  end_time = std::max(end_time, world_.loop.now() + duration);
}

void Network::HealLinks() {
  for (Link& link : links_) {
    link.num_cuts = 0;
    link.clogged_until = MonotonicTime();
    link.storm_until = MonotonicTime();
  }
}

void Network::StopFaults(absl::Duration max_delay) {
  max_delay_ = max_delay;
  options_.loss_probability = 0;
  options_.duplication_probability = 0;
  options_.clog_probability = 0;
}

void Network::Send(const paxos::Message& message) {
  ++num_sent_;
  Link& link = LinkOf(message.from, message.to);
  const bool in_storm = link.storm_until > world_.loop.now();
  const bool lost = link.num_cuts > 0 ||
                    random_.Chance(in_storm ? kStormLossProbability : options_.loss_probability);
  const bool duplicated =
      random_.Chance(in_storm ? kStormDuplicationProbability : options_.duplication_probability);
  TraceMessage(world_, message.from, lost ? "lose" : "send", message);
  if (lost || duplicated) ++num_disturbed_;  // Counts injected message faults.
  if (lost) return;
  ScheduleDelivery(message, link);
  if (duplicated) ScheduleDelivery(message, link);
}

absl::Duration Network::DrawDelay(Link& link) {
  const MonotonicTime now = world_.loop.now();
  absl::Duration delay = std::min(DrawDuration(random_, link.latency), max_delay_);
  if (link.storm_until > now) delay *= kStormDelayFactor;
  if (random_.Chance(options_.clog_probability)) {
    ++num_disturbed_;
    delay += DrawDuration(random_, options_.clog_time);
  }
  if (link.clogged_until > now) {
    ++num_disturbed_;
    delay += link.clogged_until - now;
  }
  if (options_.ordered) {
    delay = std::max(delay, link.last_arrival - now);
    link.last_arrival = now + delay;
  }
  busy_until_ = std::max(busy_until_, now + delay);
  return delay;
}

bool Network::SendBulk(NodeId from, NodeId to, EventLoop::Action on_arrival) {
  Link& link = LinkOf(from, to);
  const MonotonicTime now = world_.loop.now();
  const bool in_storm = link.storm_until > now;
  if (link.num_cuts > 0 ||
      bulk_random_.Chance(in_storm ? kStormLossProbability : options_.loss_probability)) {
    ++num_disturbed_;
    return false;
  }
  absl::Duration delay = DrawDuration(bulk_random_, link.latency);
  if (in_storm) delay *= kStormDelayFactor;
  delay = std::max({delay, link.clogged_until - now, link.last_bulk_arrival - now});
  link.last_bulk_arrival = now + delay;
  world_.loop.After(delay, std::move(on_arrival));
  return true;
}

bool Network::TryRoundTrip(NodeId from, NodeId to, absl::Duration timeout, Random& random) {
  const MonotonicTime now = world_.loop.now();
  const auto delivers = [&](const Link& link) {
    return link.num_cuts == 0 && link.clogged_until < now + timeout &&
           !random.Chance(link.storm_until > now ? kStormLossProbability
                                                 : options_.loss_probability);
  };
  return delivers(LinkOf(from, to)) && delivers(LinkOf(to, from));
}

void Network::ScheduleDelivery(const paxos::Message& message, Link& link) {
  const absl::Duration delay = DrawDelay(link);
  WireMessage wire;
  peers::EncodeMessage(message, *wire);
  world_.loop.After(delay, [this, bytes = wire->SerializeAsString(), from = message.from,
                            to = message.to] { OnArrival(bytes, from, to); });
}

void Network::OnArrival(const std::string& bytes, NodeId from, NodeId to) {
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
