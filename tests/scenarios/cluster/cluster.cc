#include "tests/scenarios/cluster/cluster.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "absl/strings/str_cat.h"
#include "tests/scenarios/cluster/format.h"
#include "tests/support/configuration_of.h"

namespace synod::scenarios {
namespace {

constexpr int kMaxCampaignTicks = 100;
constexpr int kMaxStabilizeMessages = 10'000;  // limit for one Stabilize() call

std::string FormatMessageLine(const paxos::Message& message, absl::string_view arrow) {
  return absl::StrCat(NodeName(message.from), " ", arrow, " ", NodeName(message.to), "  ",
                      FormatMessage(message.body));
}

}  // namespace

void Cluster::Bootstrap(const Options& options) {
  window_ = options.window;
  std::vector<NodeId> voters;
  for (int i = 1; i <= options.num_voters; ++i) voters.push_back(NodeId(static_cast<uint64_t>(i)));
  const paxos::ConfigurationHistory initial_configuration(testing::ConfigurationOf(voters));
  for (const NodeId voter : voters) {
    Add({voter, initial_configuration, {}, options.may_vote, window_}).Start().IgnoreError();
  }
}

void Cluster::Join(NodeId node, NodeId contact) {
  Add({node, paxos::ConfigurationHistory(), {contact}, /*may_vote=*/false, window_})
      .Start()
      .IgnoreError();
}

Node& Cluster::Add(Node::Options options) {
  const NodeId id = options.id;
  const Node::Deps deps{transcript_, network_, nodes_};
  return *nodes_.emplace(id, std::make_unique<Node>(std::move(options), deps)).first->second;
}

std::vector<NodeId> Cluster::nodes() const {
  std::vector<NodeId> ids;
  for (const auto& [id, node] : nodes_) ids.push_back(id);
  return ids;
}

bool Cluster::Campaign(NodeId id) {
  Node& node = at(id);
  for (int tick = 0; tick < kMaxCampaignTicks; ++tick) {
    const paxos::Role previous_role = node.status().role;
    node.Tick();
    // A single-node cluster skips the pre-vote and becomes leader immediately.
    if (previous_role == paxos::Role::kFollower && node.status().role != previous_role) return true;
  }
  return false;
}

void Cluster::Deliver(const MessageFilter& filter) {
  for (size_t num_remaining = CountMatching(filter); num_remaining > 0; --num_remaining) {
    auto message = network_.TakeFirst([&](const paxos::Message& candidate) {
      return filter.Matches(candidate) && !IsReceiverPaused(candidate);
    });
    if (!message) return;
    Deliver(*std::move(message));
  }
}

void Cluster::Drop(const MessageFilter& filter) {
  while (auto message = network_.TakeFirst(
             [&](const paxos::Message& candidate) { return filter.Matches(candidate); })) {
    transcript_.Add(Level::kMessage, FormatMessageLine(*message, "-x"));  // "-x" means dropped.
  }
}

bool Cluster::Stabilize() {
  for (int i = 0; i < kMaxStabilizeMessages; ++i) {
    auto message = network_.TakeFirst(
        [this](const paxos::Message& candidate) { return !IsReceiverPaused(candidate); });
    if (!message) return true;
    Deliver(*std::move(message));
  }
  return false;
}

void Cluster::Deliver(paxos::Message message) {
  const bool deliverable = IsDeliverable(message);
  if (transcript_.IsEnabled(Level::kMessage)) {
    transcript_.Add(Level::kMessage, FormatMessageLine(message, deliverable ? "->" : "-x"));
  }
  if (!deliverable) return;
  transcript_.BeginIndent();
  at(message.to).Step(std::move(message));
  transcript_.EndIndent();
}

bool Cluster::IsDeliverable(const paxos::Message& message) const {
  const auto node = nodes_.find(message.to);
  return node != nodes_.end() && !node->second->is_down() &&
         !network_.IsCut(message.from, message.to);
}

bool Cluster::IsReceiverPaused(const paxos::Message& message) const {
  const auto node = nodes_.find(message.to);
  return node != nodes_.end() && node->second->paused();
}

size_t Cluster::CountMatching(const MessageFilter& filter) const {
  const auto& in_flight = network_.in_flight();
  return static_cast<size_t>(
      std::count_if(in_flight.begin(), in_flight.end(),
                    [&](const paxos::Message& message) { return filter.Matches(message); }));
}

void Cluster::Isolate(NodeId node) {
  for (const auto& [other, unused] : nodes_) {
    if (other == node) continue;
    network_.Cut(node, other);
    network_.Cut(other, node);
  }
}

}  // namespace synod::scenarios
