// The in-flight messages between the nodes of a scenario. Messages stay queued until a scenario
// command delivers or drops them.
//
// Not thread-safe.
#ifndef SYNOD_TESTS_SCENARIOS_CLUSTER_NETWORK_H_
#define SYNOD_TESTS_SCENARIOS_CLUSTER_NETWORK_H_

#include <deque>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "services/paxos/message.h"

namespace synod::scenarios {

// Selects the messages that a scenario command applies to. Unset fields match every message.
struct MessageFilter {
  NodeId from;
  NodeId to;
  std::string kind;
  Slot slot;

  bool Matches(const paxos::Message& message) const;
};

class Network {
 public:
  void Send(paxos::Message message) { in_flight_.push_back(std::move(message)); }

  // Drops all messages from `from` to `to`, including those in flight, until Heal() is called.
  void Cut(NodeId from, NodeId to) { cut_links_.insert({from, to}); }
  void Heal(const MessageFilter& links) {
    std::erase_if(cut_links_,
                  [&](const auto& link) { return links.Matches({link.first, link.second, {}}); });
  }
  bool IsCut(NodeId from, NodeId to) const { return cut_links_.contains({from, to}); }

  const std::deque<paxos::Message>& in_flight() const { return in_flight_; }

  // Appends a copy of each matching message to the queue.
  void Duplicate(const MessageFilter& filter);

  // Removes and returns the oldest message that satisfies `predicate`, or nullopt if there is none.
  std::optional<paxos::Message> TakeFirst(
      const std::function<bool(const paxos::Message&)>& predicate);

 private:
  std::deque<paxos::Message> in_flight_;  // in the order they were sent
  std::set<std::pair<NodeId, NodeId>> cut_links_;
};

}  // namespace synod::scenarios

#endif  // SYNOD_TESTS_SCENARIOS_CLUSTER_NETWORK_H_
