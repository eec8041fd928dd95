// Divides a limited resource, such as memory or queue capacity, among clients. There are no fixed
// quotas.
//
// A request is granted only if it leaves enough of the resource free for other clients. The amount
// that must remain free is the smaller of two values: a fixed reserve, and the total held by the
// client's other requests. Clients are also grouped, for example by user (see client_id.h). The
// same rule applies to each group, with a smaller reserve. With the default reserves, one
// connection can take at most 3/4 of the capacity and one principal (user or IP address) can take
// at most 15/16. The next client can then take at most half of the remainder. A client with only
// one request may take the entire capacity.
//
// A node divides all shared resources by this rule: the memory for requests, responses, events and
// watchers, the numbers of streams, lock waiters, waiting reads and backups, and the queues of its
// thread pools.
//
// Source: Choudhury and Hahne, "Dynamic Queue Length Thresholds for Shared-Memory Packet Switches",
// 1998.
// Thread safety: none. MemoryBudget is a thread-safe wrapper.
#ifndef SYNOD_COMMON_LIMITS_FAIR_SHARE_H_
#define SYNOD_COMMON_LIMITS_FAIR_SHARE_H_

#include <array>
#include <cstddef>
#include <cstdint>
#include <unordered_map>

#include "common/limits/client_id.h"

namespace synod {

class FairShare {
 public:
  // The reserve for each level of ClientId::groups(). A group is never required to leave more than
  // this amount free.
  using Reserves = std::array<size_t, ClientId::kLevels>;

  explicit FairShare(size_t capacity)
      : FairShare(capacity, {capacity / 16, capacity / 32 * 3, capacity / 8, capacity / 4}) {}
  FairShare(size_t capacity, const Reserves& reserves)
      : capacity_(capacity), reserves_(reserves), free_(capacity) {}

  // Changes the amount held by one request from `old_amount` to `new_amount`. Returns false without
  // changing anything if the increase is denied. Shrinking always succeeds.
  bool Resize(const ClientId& client, size_t old_amount, size_t new_amount);

  // Shorthands for a request whose amount never changes.
  bool Acquire(const ClientId& client, size_t amount = 1) { return Resize(client, 0, amount); }
  void Release(const ClientId& client, size_t amount = 1) { Resize(client, amount, 0); }

  // Returns the total amount held by all requests of `client`.
  size_t HeldBy(const ClientId& client) const;

  size_t free() const { return free_; }
  size_t used() const { return capacity_ - free_; }

 private:
  size_t HeldByGroup(size_t level, uint64_t group) const;
  void UpdateUsage(const ClientId& client, size_t old_amount, size_t new_amount);

  const size_t capacity_;
  const Reserves reserves_;
  size_t free_;
  // Amounts held, indexed by level and group. Groups that hold nothing have no entry.
  std::array<std::unordered_map<uint64_t, size_t>, ClientId::kLevels> usage_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_LIMITS_FAIR_SHARE_H_
