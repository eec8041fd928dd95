// A queue that serves clients round-robin, so a client with many items delays only itself.
//
// The rotation is hierarchical: first among principals, then among the connections of a principal,
// and so on down the levels of ClientId. The items of a single client are dequeued in FIFO order.
// The queue is unbounded. Its owner limits it with a FairShare.
//
// Thread-safety: none.
#ifndef SYNOD_COMMON_BASE_FAIR_QUEUE_H_
#define SYNOD_COMMON_BASE_FAIR_QUEUE_H_

#include <cstdint>
#include <iterator>
#include <list>
#include <memory>
#include <optional>
#include <unordered_map>
#include <utility>

#include "common/base/client_id.h"

namespace synod {

template <class Item>
class FairQueue {
 public:
  void Push(const ClientId& client, Item item) {
    FairQueue* group = this;
    for (const uint64_t key : client.groups()) {
      std::unique_ptr<FairQueue>& member = group->members_[key];
      if (member == nullptr) {
        member = std::make_unique<FairQueue>();
        group->rotation_.push_back(key);
        group->newest_ = std::prev(group->rotation_.end());
      }
      group = member.get();
    }
    group->items_.push_back(std::move(item));
  }

  // Removes and returns the next item in round-robin order. Precondition: !empty().
  Item Pop() {
    if (!items_.empty()) {
      Item item = std::move(items_.front());
      items_.pop_front();
      return item;
    }
    const Turn turn = NextTurn();
    const auto member = members_.find(*turn);
    Item item = member->second->Pop();
    if (member->second->empty()) {
      members_.erase(member);
      rotation_.erase(turn);
    } else {
      rotation_.splice(rotation_.end(), rotation_, turn);
    }
    return item;
  }

  bool empty() const { return items_.empty() && rotation_.empty(); }

 private:
  using Turn = std::list<uint64_t>::iterator;

  // Alternates between the front and the back of the rotation, starting the back at the most
  // recently added member. Otherwise, a burst from many connections of one principal would delay a
  // late-arriving connection until the whole burst has been served.
  Turn NextTurn() {
    served_newest_ = newest_.has_value() && !served_newest_;
    const Turn turn = served_newest_ ? *newest_ : rotation_.begin();
    if (turn == newest_) {
      newest_ = turn == rotation_.begin() ? std::nullopt : std::make_optional(std::prev(turn));
    }
    return turn;
  }

  // Each group is a FairQueue. Only leaf queues have items, and only inner queues have members.
  std::list<Item> items_;
  std::unordered_map<uint64_t, std::unique_ptr<FairQueue>> members_;
  std::list<uint64_t> rotation_;  // Member keys in round-robin order.
  // The next member to be served out of order. Moves from the latest arrival toward the front.
  std::optional<Turn> newest_;
  bool served_newest_ = false;  // Whether the previous Pop() was out of order.
};

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_FAIR_QUEUE_H_
