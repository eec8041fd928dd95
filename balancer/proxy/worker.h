// State shared by all RPCs that one proxy thread handles: the router, the backend connections and
// the counters.
//
// Thread safety: `counters` and SetView() may be used from any thread. All other members are
// confined to the event loop thread.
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
#include "common/http/server/server_connection.h"
#include "common/net/event_loop.h"
#include "common/sync/work_pool.h"

namespace synod::balancer {

struct Worker final : public HttpService {
  // `proxy_options` must outlive the worker. `resolver` runs DNS lookups and must be destroyed
  // before the worker.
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
  size_t unread_bytes = 0;  // Buffered response bytes that clients have not read yet.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_WORKER_H_
