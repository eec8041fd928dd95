// State shared by all RPCs that one proxy thread handles: the router, the backend connections, the
// sessions and the counters.
//
// Thread safety: `counters` and SetView() may be used from any thread. All other members are
// confined to the event loop thread.
#ifndef SYNOD_BALANCER_PROXY_WORKER_H_
#define SYNOD_BALANCER_PROXY_WORKER_H_

#include <cstdint>
#include <memory>
#include <vector>

#include "balancer/failover/call_state_machine.h"
#include "balancer/proxy/backend_pool.h"
#include "balancer/proxy/proxy.h"
#include "balancer/proxy/session_broker.h"
#include "balancer/view/view.h"
#include "common/base/random.h"
#include "common/base/work_pool.h"
#include "common/http/server/server_connection.h"
#include "common/limits/memory_budget.h"
#include "common/net/event_loop.h"

namespace synod::balancer {

class BackendCall;

struct Worker final : public HttpService, public CallContext {
  // Dependencies shared by the workers of a proxy. `resolver` runs DNS lookups and must be
  // destroyed before the worker. The other objects must outlive the worker.
  struct Shared {
    const ProxyOptions& options;
    WorkPool& resolver;
    MemoryBudget& retry_memory;
    GenericMethods& generic_methods;
    CompletedCalls& unrouted_calls;
  };

  Worker(EventLoop* event_loop, const Shared& shared,
         const std::shared_ptr<const View>& initial_view, uint64_t seed);

  void SetView(std::shared_ptr<const View> new_view);

  std::unique_ptr<Exchange> Begin(const HeaderList& headers, ServerConnection* client) override;

  // Returns true if calls wait for a leader, writes get sessions, and streams are resumed. All of
  // that requires the backends to be nodes of a known cluster.
  bool hides_failures() const {
    return options.max_wait > absl::ZeroDuration() && !view->cluster_uuid.empty();
  }

  const ProxyOptions& options;
  MemoryBudget& retry_memory;
  GenericMethods& generic_methods;
  GenericMethods::Cache generic_method_cache;
  CompletedCalls& unrouted_calls;
  EventLoop& loop;
  Random random;
  BackendPool pool;
  size_t unread_bytes = 0;  // Buffered response bytes that clients have not read yet.
  // Every ClientState holds a reference, so the use count follows the number of client connections.
  const std::shared_ptr<const void> client_counter = std::make_shared<char>();
  std::vector<BackendCall*> backend_calls;  // Maintained by BackendCall.
  SessionBroker sessions{this};             // Owns calls, so it must be destroyed first.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_WORKER_H_
