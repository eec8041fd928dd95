#include "tests/scenarios/cluster/network.h"

#include <algorithm>
#include <iterator>

#include "tests/scenarios/cluster/format.h"

namespace synod::scenarios {

bool MessageFilter::Matches(const paxos::Message& message) const {
  return (!from || message.from == from) && (!to || message.to == to) &&
         (kind.empty() || KindOf(message.body) == kind) && (!slot || SlotOf(message.body) == slot);
}

void Network::Duplicate(const MessageFilter& filter) {
  const std::deque<paxos::Message> original_messages = in_flight_;
  std::copy_if(original_messages.begin(), original_messages.end(), std::back_inserter(in_flight_),
               [&](const paxos::Message& message) { return filter.Matches(message); });
}

std::optional<paxos::Message> Network::TakeFirst(
    const std::function<bool(const paxos::Message&)>& predicate) {
  const auto it = std::find_if(in_flight_.begin(), in_flight_.end(), predicate);
  if (it == in_flight_.end()) return std::nullopt;
  paxos::Message message = std::move(*it);
  in_flight_.erase(it);
  return message;
}

}  // namespace synod::scenarios
