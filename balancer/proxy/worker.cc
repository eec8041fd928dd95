#include "balancer/proxy/worker.h"

#include <utility>

#include "absl/algorithm/container.h"
#include "balancer/failover/resumable_stream.h"
#include "balancer/proxy/backend_call.h"
#include "balancer/proxy/forwarded_call.h"
#include "balancer/proxy/resumable_call.h"
#include "common/etcd/methods.h"
#include "common/grpc/grpc_headers.h"

namespace synod::balancer {
namespace {

// Every proxied call holds a shared_ptr to the view, a snapshot of the backends and routing
// settings (view/view.h). Each worker gets its own copy of the view, so that workers do not contend
// on the reference count.
std::shared_ptr<const View> CopyViewForWorker(const View& view) {
  return std::make_shared<View>(view);
}

bool HasNewlyReadyBackend(const View& before, const View& after) {
  return absl::c_any_of(after.backends, [&before](const Backend& backend) {
    return backend.state == BackendState::kReady && !IsReady(before, backend.address);
  });
}

}  // namespace

Worker::Worker(EventLoop* event_loop, const Shared& shared,
               const std::shared_ptr<const View>& initial_view, uint64_t seed)
    : CallContext(CopyViewForWorker(*initial_view), seed, shared.options.retry_budget),
      options(shared.options),
      retry_memory(shared.retry_memory),
      generic_methods(shared.generic_methods),
      unrouted_calls(shared.unrouted_calls),
      loop(*event_loop),
      random(~seed),
      pool(event_loop, &shared.resolver, options) {
  pool.SetView(*view);
}

void Worker::SetView(std::shared_ptr<const View> new_view) {
  loop.Post([this, published_view = std::move(new_view)] {
    const std::shared_ptr<const View> previous =
        std::exchange(view, CopyViewForWorker(*published_view));
    router.SetView(view);
    if (view->cluster_uuid != previous->cluster_uuid) sessions.CancelWithdrawals();
    pool.SetView(*view);
    const bool should_rebalance = HasNewlyReadyBackend(*previous, *view);
    for (BackendCall* call : backend_calls) {
      call->OnViewChanged();
      if (should_rebalance)
        call->ScheduleRebalance(previous, options.rebalance_period * random.NextDouble());
    }
  });
}

std::unique_ptr<Exchange> Worker::Begin(const HeaderList& headers, ServerConnection* client) {
  const absl::string_view path = headers.Get(":path");
  const etcd::MethodInfo* const method = view->generic ? nullptr : etcd::FindMethod(path);
  // If the URL path belongs to the JSON gateway, nodes respond with JSON regardless of the
  // request's content type.
  const bool is_gateway_path = !view->generic && etcd::IsGatewayPath(path);
  const bool is_grpc =
      IsGrpcContentType(headers.Get("content-type")) && !is_gateway_path && !client->uses_http1();
  if (is_grpc && method != nullptr && ResumableStream::Supports(method->method) &&
      hides_failures()) {
    return std::make_unique<ResumableCall>(this, client, *method);
  }
  return std::make_unique<ForwardedCall>(this, client, method, is_grpc);
}

}  // namespace synod::balancer
