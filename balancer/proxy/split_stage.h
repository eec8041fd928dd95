// Moves a call to another pool of its route once its own pool has no backend left to try. Must
// follow the RouteStage.
//
// Not thread-safe.
#ifndef SYNOD_BALANCER_PROXY_SPLIT_STAGE_H_
#define SYNOD_BALANCER_PROXY_SPLIT_STAGE_H_

#include <cstddef>

#include "balancer/failover/stage.h"
#include "balancer/policies/route_table.h"
#include "balancer/proxy/worker.h"

namespace synod::balancer {

class SplitStage final : public Stage {
 public:
  // The arguments must outlive the stage.
  SplitStage(const ProxyWorker* worker, const RouteRule* rule) : worker_(*worker), rule_(*rule) {}

  Step Before(CallStateMachine& call) override;

 private:
  // Returns the first ready pool after `current` among the route's targets, or null.
  PoolContext* FindOtherPool(const std::string& current) const;

  const ProxyWorker& worker_;
  const RouteRule& rule_;
  size_t switch_count_ = 0;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_SPLIT_STAGE_H_
