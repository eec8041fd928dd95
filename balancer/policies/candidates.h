// Building blocks with which the balancing policies compare, weight and track candidate backends.
#ifndef SYNOD_BALANCER_POLICIES_CANDIDATES_H_
#define SYNOD_BALANCER_POLICIES_CANDIDATES_H_

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/numeric/int128.h"
#include "absl/types/span.h"
#include "balancer/policies/policy.h"
#include "balancer/view/view.h"

namespace synod::balancer {

// With this many candidates or fewer, a full scan is cheaper and more accurate than sampling two of
// them at random.
inline constexpr size_t kFullScanLimit = 5;

// Returns the index of the candidate with the lowest cost(candidate). Compares all candidates if
// there are at most kFullScanLimit, breaking ties at random. Otherwise compares two random
// candidates (power of two choices), so that multiple balancers do not all pick the same backend.
template <class Cost>
size_t ChooseCheapest(absl::Span<const Backend* const> candidates, Random& random, Cost cost) {
  const size_t count = candidates.size();
  if (count > kFullScanLimit) {
    const size_t first = random.Below(count);
    const size_t second = (first + 1 + random.Below(count - 1)) % count;
    return cost(*candidates[second]) < cost(*candidates[first]) ? second : first;
  }
  size_t best_index = 0;
  auto best_cost = cost(*candidates[0]);
  size_t tie_count = 1;
  for (size_t i = 1; i < count; ++i) {
    const auto candidate_cost = cost(*candidates[i]);
    if (candidate_cost < best_cost) {
      best_index = i;
      best_cost = candidate_cost;
      tie_count = 1;
    } else if (candidate_cost == best_cost && random.Below(++tie_count) == 0) {
      best_index = i;  // Each of k tied candidates is chosen with probability 1/k.
    }
  }
  return best_index;
}

// Stores a load balancing policy's per-backend state. The state is keyed by address, so it is
// preserved when a new View (balancer/view/view.h) replaces the list of backends.
//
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

// Computes the weight of each candidate backend for the balancing policies. A backend whose weight
// is unknown gets the mean of the known weights.
//
// A backend with weight 0 receives no calls. However, if all known weights are 0, every backend is
// given weight 1.
class EffectiveWeights {
 public:
  explicit EffectiveWeights(absl::Span<const Backend* const> candidates) {
    int64_t known_count = 0;
    for (const Backend* backend : candidates) {
      if (!backend->weight) continue;
      ++known_count;
      mean_weight_ += *backend->weight;
    }
    use_equal_weights_ = mean_weight_ == 0;
    mean_weight_ = known_count == 0 ? 1 : std::max<int64_t>(1, mean_weight_ / known_count);
  }

  int64_t Get(const Backend& backend) const {
    if (use_equal_weights_) return 1;
    return backend.weight ? int64_t{*backend.weight} : mean_weight_;
  }

 private:
  int64_t mean_weight_ = 0;
  bool use_equal_weights_ = false;
};

// The candidates of a large pool, prepared once per view for Policy::Draw(). Never empty.
class CandidateIndex {
 public:
  explicit CandidateIndex(absl::Span<const Backend* const> candidates)
      : backends_(candidates.begin(), candidates.end()), weights_(candidates) {
    uint64_t sum = 0;
    for (const Backend* backend : backends_)
      cumulative_weights_.push_back(sum += static_cast<uint64_t>(weights_.Get(*backend)));
  }

  absl::Span<const Backend* const> backends() const { return backends_; }
  const EffectiveWeights& weights() const { return weights_; }

  // Divides the range of uint64_t among the candidates in proportion to their weights, and returns
  // the one whose part contains `position`.
  const Backend* AtWeightedPosition(uint64_t position) const {
    const uint64_t offset =
        absl::Uint128High64(absl::uint128(position) * cumulative_weights_.back());
    return backends_[static_cast<size_t>(std::ranges::upper_bound(cumulative_weights_, offset) -
                                         cumulative_weights_.begin())];
  }

 private:
  std::vector<const Backend*> backends_;
  EffectiveWeights weights_;
  std::vector<uint64_t> cumulative_weights_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POLICIES_CANDIDATES_H_
