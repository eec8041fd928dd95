// What the calls of one thread of the data plane share: a router, the connections to the backends,
// and counters.
//
// Thread-safety: the counters and SetView are for any thread; everything else is the loop's.
#ifndef SYNOD_BALANCER_PROXY_WORKER_H_
#define SYNOD_BALANCER_PROXY_WORKER_H_

#include <atomic>
#include <cstdint>
#include <memory>

#include "balancer/policies/retry.h"
#include "balancer/policies/router.h"
#include "balancer/proxy/backend_pool.h"
#include "balancer/proxy/proxy.h"
#include "balancer/view/view.h"
#include "common/base/work_pool.h"
#include "common/http/server/server_connection.h"
#include "common/net/event_loop.h"

namespace synod::balancer {

struct Worker final : public HttpService {
  // `options` outlive the worker; `resolver` ends before it.
  Worker(EventLoop* event_loop, const ProxyOptions& proxy_options, WorkPool* resolver,
         std::shared_ptr<const View> view, uint64_t seed);

  void SetView(std::shared_ptr<const View> view);

  std::unique_ptr<Exchange> Begin(const HeaderList& headers, ServerConnection* client) override;

  const ProxyOptions& options;
  EventLoop& loop;
  Router router;
  BackendPool pool;
  RetryBudget retry_budget;
  CallCounters<std::atomic<uint64_t>> counters;
  size_t unread_bytes = 0;  // bytes of answers that wait for clients
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_WORKER_H_
