#include "balancer/proxy/split_stage.h"

#include <algorithm>
#include <vector>

#include "balancer/failover/call_state_machine.h"
#include "common/etcd/metadata.h"

namespace synod::balancer {
namespace {

// Several pools can appear ready and yet be down, so a call must not switch without end.
constexpr size_t kMaxVisitsPerPool = 2;

}  // namespace

Step SplitStage::Before(CallStateMachine& call) {
  const RetryState& retries = call.retry_state();
  const bool is_exhausted = call.route().backend == nullptr || retries.has_tried_all_backends();
  if (!is_exhausted || retries.maybe_executed() || call.context().view->ownership ||
      switch_count_ >= kMaxVisitsPerPool * rule_.targets.size())
    return Step::Continue();
  PoolContext* const next = FindOtherPool(call.context().view->pool);
  if (next == nullptr) return Step::Continue();

  ++switch_count_;
  call.set_method_id(MethodId::kOther);  // Each pool numbers its own methods.
  if (next->connections.tls().has_client_certificate)
    call.request_headers().SetOrAdd(etcd::kForwardedKey, "1");
  call.EnterContext(*next);
  return Step::Restart();
}

PoolContext* SplitStage::FindOtherPool(const std::string& current) const {
  const std::vector<RouteRule::Target>& targets = rule_.targets;
  const size_t start =
      std::ranges::find(targets, current, &RouteRule::Target::pool) - targets.begin();
  for (size_t i = 1; i < targets.size(); ++i) {
    PoolContext* const pool = worker_.FindPool(targets[(start + i) % targets.size()].pool);
    if (pool != nullptr && pool->view->generic &&
        pool->router.readiness() != Router::Readiness::kNone)
      return pool;
  }
  return nullptr;
}

}  // namespace synod::balancer
