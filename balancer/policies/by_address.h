// Stores a load balancing policy's per-backend state. The state is keyed by address, so it is
// preserved when a new View (balancer/view/view.h) replaces the list of backends.
#ifndef SYNOD_BALANCER_POLICIES_BY_ADDRESS_H_
#define SYNOD_BALANCER_POLICIES_BY_ADDRESS_H_

#include <string>
#include <utility>

#include "absl/container/flat_hash_map.h"
#include "absl/types/span.h"
#include "balancer/view/view.h"

namespace synod::balancer {

// Not thread-safe.
template <class T>
class BackendStateMap {
 public:
  // Returns null if the address is unknown. The pointer is valid until the next Insert() or
  // Prune().
  T* Find(const Backend& backend) {
    const auto found = states_.find(backend.address);
    return found == states_.end() ? nullptr : &found->second;
  }

  T& Insert(const Backend& backend, T state) {
    return states_.insert_or_assign(backend.address, std::move(state)).first->second;
  }

  // If the map has grown much larger than `candidates`, drops every backend that is not a
  // candidate. This bounds memory usage when addresses change over time.
  void Prune(absl::Span<const Backend* const> candidates) {
    if (states_.size() <= 4 * candidates.size() + 64) return;
    absl::flat_hash_map<std::string, T> retained_states;
    for (const Backend* backend : candidates) {
      if (T* state = Find(*backend)) retained_states.emplace(backend->address, std::move(*state));
    }
    states_ = std::move(retained_states);
  }

 private:
  absl::flat_hash_map<std::string, T> states_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POLICIES_BY_ADDRESS_H_
