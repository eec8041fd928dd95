#include "balancer/proxy/worker.h"

#include <utility>

#include "balancer/proxy/call.h"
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

}  // namespace

Worker::Worker(EventLoop* event_loop, const ProxyOptions& proxy_options, WorkPool* resolver,
               std::shared_ptr<const View> view, uint64_t seed)
    : options(proxy_options),
      loop(*event_loop),
      router(CopyViewForWorker(*view), seed),
      pool(event_loop, resolver, proxy_options) {
  pool.SetView(*view);
}

void Worker::SetView(std::shared_ptr<const View> view) {
  loop.Post([this, view = std::move(view)] {
    router.SetView(CopyViewForWorker(*view));
    pool.SetView(*view);
  });
}

std::unique_ptr<Exchange> Worker::Begin(const HeaderList& headers, ServerConnection* client) {
  // If the URL path belongs to the JSON gateway, nodes respond with JSON regardless of the
  // request's content type.
  const bool is_gateway_path = !router.view().generic && etcd::IsGatewayPath(headers.Get(":path"));
  const bool is_grpc =
      IsGrpcContentType(headers.Get("content-type")) && !is_gateway_path && !client->uses_http1();
  return std::make_unique<Call>(this, client, is_grpc);
}

}  // namespace synod::balancer
