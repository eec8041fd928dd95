// The state that the calls of one thread to one pool share.
//
// Deterministic and not thread-safe, except for the counters.
#ifndef SYNOD_BALANCER_FAILOVER_CALL_CONTEXT_H_
#define SYNOD_BALANCER_FAILOVER_CALL_CONTEXT_H_

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>

#include "absl/strings/string_view.h"
#include "balancer/policies/retry.h"
#include "balancer/policies/router.h"
#include "common/etcd/shard_map.h"

namespace synod::balancer {

// Call counters. Each worker has an atomic instance, and Proxy::counters() returns their sum.
template <class Number>
struct CallCounters {
  Number open{0};
  Number total{0};
  Number rejections_total{0};          // Calls that the balancer itself rejected.
  Number replays_total{0};             // Transparent retries of attempts that were never processed.
  Number retries_total{0};             // Retries of attempts that may have reached a backend.
  Number preemptions_total{0};         // Calls preempted to free a stream for another client.
  Number moves_total{0};               // Attempts abandoned in favor of another backend.
  Number unprotected_writes_total{0};  // Writes sent without a session, which are not retried.
  Number redirects_total{0};           // Attempts that reached the wrong shard or a frozen range.
};

struct CallContext {
  CallContext(const std::shared_ptr<const View>& initial_view, uint64_t seed,
              const RetryBudget::Options& budget,
              CallCounters<std::atomic<uint64_t>>* call_counters)
      : view(initial_view), router(view, seed), retry_budget(budget), counters(*call_counters) {}

  // Returns null if the pool is not known to have shards.
  const shardpb::ShardMap* shard_map() const { return root->view->shard_map.get(); }
  // A pool without shards is its own root.
  absl::string_view shard_name() const {
    return root == this ? absl::string_view(etcd::kRootShard) : view->shard;
  }
  // Returns the context of the named shard of the same pool, or null if there is none.
  CallContext* FindShard(absl::string_view name) const {
    if (name == etcd::kRootShard) return root;
    const auto found = root->shards.find(name);
    return found == root->shards.end() ? nullptr : found->second;
  }

  std::shared_ptr<const View> view;
  Router router;
  RetryBudget retry_budget;
  CallCounters<std::atomic<uint64_t>>& counters;
  // Each shard of a pool has a context of its own.
  CallContext* root = this;
  std::map<std::string, CallContext*, std::less<>> shards;  // Set in the root, which is omitted.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_FAILOVER_CALL_CONTEXT_H_
