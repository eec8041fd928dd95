#include "balancer/proxy/call_review.h"

#include <optional>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/policies/split.h"
#include "balancer/proxy/call.h"

namespace synod::balancer {
namespace {

// A unary call looks like a stream until it has responded, so every call may stay with its former
// owner for this long. With the interval between two reviews, that is well under a second.
constexpr absl::Duration kHandoverTime = absl::Milliseconds(400);

// Returns true if the routes now send the call to another pool, and either pool has owners.
bool HasChangedPool(Call& call) {
  ProxyWorker& worker = call.worker();
  const HeaderList& headers = call.backend().request_headers();
  const RouteRule* const rule = worker.routes()->Find(headers.Get(":path"), headers).rule;
  const PoolContext* const pool = rule != nullptr ? &worker.ChoosePool(*rule, headers) : nullptr;
  if (pool == &call.pool()) return false;
  return call.pool().view->ownership || (pool != nullptr && pool->view->ownership);
}

// Returns true if the call must be reviewed again.
bool ReviewCall(Call& call) {
  BackendCall& backend = call.backend();
  if (std::optional<CallFailure> denial =
          FindDenial(call.worker(), call.client(), backend.request_headers())) {
    call.Fail(*std::move(denial));
    return false;
  }

  const bool has_changed_pool = call.pool().view->generic && HasChangedPool(call);
  if (!has_changed_pool && !(backend.is_open() && backend.HasLostOwner())) {
    call.displacement_time.reset();
    return false;
  }
  const MonotonicTime now = call.worker().loop.now();
  if (!call.displacement_time) call.displacement_time = now;
  if (now - *call.displacement_time < kHandoverTime) return true;

  // Within its pool, the route's retry policy may repeat the call on the new owner.
  call.displacement_time.reset();
  const CallFailure failure{.reason = "the call has moved to another replica"};
  has_changed_pool ? call.Fail(failure) : backend.Fail(failure);
  return false;
}

}  // namespace

void EndCallsToClosedBackends(PoolContext& pool) {
  if (pool.view->closed_backends.empty()) return;
  // A failure may start or delete other calls.
  for (size_t i = 0; i < pool.backend_calls.size(); ++i) {
    BackendCall& call = *pool.backend_calls[i];
    if (!call.is_open() || !pool.view->closed_backends.contains(call.route().backend->name))
      continue;
    call.Fail({.reason = absl::StrCat("backend ", call.route().backend->NameAndAddress(),
                                      " has been drained")});
  }
}

bool ReviewCalls(PoolContext& pool) {
  // No call is deleted before the end of the loop's iteration, but a retry may start another.
  bool must_repeat = false;
  for (size_t i = 0; i < pool.client_calls.size(); ++i) {
    Call& call = *pool.client_calls[i];
    if (!call.is_complete()) must_repeat |= ReviewCall(call);
  }
  return must_repeat;
}

}  // namespace synod::balancer
