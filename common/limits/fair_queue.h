// A queue that serves clients round-robin, so a client with many items delays only itself.
//
// The rotation is hierarchical: first among principals (users or IP addresses), then among the
// connections of a principal, and so on down the levels of ClientId (see client_id.h). The items of
// a single client are dequeued in FIFO order. The queue itself is unbounded, so the caller should
// use a FairShare (fair_share.h) to limit the number of items.
//
// Thread safety: none.
#ifndef SYNOD_COMMON_LIMITS_FAIR_QUEUE_H_
#define SYNOD_COMMON_LIMITS_FAIR_QUEUE_H_

#include <cstdint>
#include <iterator>
#include <list>
#include <memory>
#include <optional>
#include <unordered_map>
#include <utility>

#include "common/limits/client_id.h"

namespace synod {

template <class Item>
class FairQueue {
 public:
  void Push(const ClientId& client, Item item) {
    FairQueue* group = this;
    for (const uint64_t key : client.groups()) {
      std::unique_ptr<FairQueue>& subgroup = group->subgroups_[key];
      if (subgroup == nullptr) {
        subgroup = std::make_unique<FairQueue>();
        group->rotation_.push_back(key);
        group->out_of_order_subgroup_ = std::prev(group->rotation_.end());
      }
      group = subgroup.get();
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
    const RotationIterator position = SelectNextSubgroup();
    const auto subgroup = subgroups_.find(*position);
    Item item = subgroup->second->Pop();
    if (subgroup->second->empty()) {
      subgroups_.erase(subgroup);
      rotation_.erase(position);
    } else {
      rotation_.splice(rotation_.end(), rotation_, position);
    }
    return item;
  }

  bool empty() const { return items_.empty() && rotation_.empty(); }

 private:
  using RotationIterator = std::list<uint64_t>::iterator;

  // Alternates between the subgroup at the front of the rotation and a recently added subgroup,
  // which skips the line. This matters when one principal sends a burst over many connections. With
  // plain round-robin, a new connection would have to wait for the whole burst.
  RotationIterator SelectNextSubgroup() {
    served_out_of_order_ = out_of_order_subgroup_.has_value() && !served_out_of_order_;
    const RotationIterator position =
        served_out_of_order_ ? *out_of_order_subgroup_ : rotation_.begin();
    if (position == out_of_order_subgroup_) {
      out_of_order_subgroup_ =
          position == rotation_.begin() ? std::nullopt : std::make_optional(std::prev(position));
    }
    return position;
  }

  // Each group is a FairQueue. Only leaf queues have items, and only inner queues have subgroups.
  std::list<Item> items_;
  std::unordered_map<uint64_t, std::unique_ptr<FairQueue>> subgroups_;
  std::list<uint64_t> rotation_;  // Subgroup keys in round-robin order.
  // The next subgroup to be served out of order. Starts at the most recently added subgroup and
  // moves toward the front.
  std::optional<RotationIterator> out_of_order_subgroup_;
  bool served_out_of_order_ = false;  // Whether the previous Pop() was out of order.
};

}  // namespace synod

#endif  // SYNOD_COMMON_LIMITS_FAIR_QUEUE_H_
