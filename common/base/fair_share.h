// Divides a limited resource, such as bytes or slots, among clients without fixed quotas.
//
// A request is granted only if it leaves as much free as its client already holds for other
// requests, up to a reserve. The same rule applies to each wider group of the client (client_id.h),
// with a smaller reserve. With the default reserves, one connection takes at most three quarters
// and one principal at most fifteen sixteenths, the next one takes at most half of the rest, and a
// single request may still take everything.
//
// Source: Choudhury and Hahne, "Dynamic Queue Length Thresholds for Shared-Memory Packet Switches",
// 1998.
// Thread-safety: none. MemoryBudget is the thread-safe form.
#ifndef SYNOD_COMMON_BASE_FAIR_SHARE_H_
#define SYNOD_COMMON_BASE_FAIR_SHARE_H_

#include <array>
#include <cstddef>
#include <cstdint>
#include <unordered_map>

#include "common/base/client_id.h"

namespace synod {

class FairShare {
 public:
  // For each level of ClientId::groups(), the maximum that a group must leave to the others.
  using Reserves = std::array<size_t, ClientId::kLevels>;

  explicit FairShare(size_t capacity)
      : FairShare(capacity, {capacity / 16, capacity / 32 * 3, capacity / 8, capacity / 4}) {}
  FairShare(size_t capacity, const Reserves& reserves)
      : capacity_(capacity), reserves_(reserves), free_(capacity) {}

  // Changes the amount that one request holds from `from` to `to`. Returns false, and changes
  // nothing, if the request may not have that much. Shrinking always succeeds.
  bool Resize(const ClientId& client, size_t from, size_t to);

  // Shorthands for a request whose amount never changes.
  bool Acquire(const ClientId& client, size_t amount = 1) { return Resize(client, 0, amount); }
  void Release(const ClientId& client, size_t amount = 1) { Resize(client, amount, 0); }

  // The total of all requests of the client.
  size_t HeldBy(const ClientId& client) const;

  size_t free() const { return free_; }
  size_t used() const { return capacity_ - free_; }

 private:
  size_t Held(size_t level, uint64_t group) const;
  void Record(const ClientId& client, size_t from, size_t to);

  const size_t capacity_;
  const Reserves reserves_;
  size_t free_;
  // By level and group. Groups that hold nothing have no entry.
  std::array<std::unordered_map<uint64_t, size_t>, ClientId::kLevels> held_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_FAIR_SHARE_H_
