#include "balancer/proxy/proxy.h"

#include <utility>

#include "absl/memory/memory.h"
#include "absl/time/time.h"
#include "balancer/proxy/worker.h"
#include "common/base/random.h"
#include "common/etcd/metadata.h"

namespace synod::balancer {
namespace {

constexpr size_t kMaxPendingDnsLookups = 256;

HttpServerOptions ServerOptions(const ProxyOptions& options) {
  HttpServerOptions server;
  server.program = "synod-balancer";
  server.listen = {options.tls == nullptr ? options.listen : "https://" + options.listen};
  server.tls = options.tls;
  server.endpoints = options.endpoints;
  server.logger = options.log;
  server.allowed_hosts = options.allowed_hosts;
  server.share_port = options.share_port;
  server.role = options.role;
  server.threads = options.threads;
  server.max_connections = options.max_client_connections;
  server.max_streams_per_connection = options.max_streams_per_client_connection;
  server.max_header_bytes = options.max_header_bytes;
  server.header_hints = &etcd::kHeaderHints;
  server.stream_buffer_bytes = options.stream_buffer_bytes;
  server.connection_buffer_bytes = options.connection_buffer_bytes;
  server.header_timeout = options.header_timeout;
  return server;
}

}  // namespace

Proxy::Proxy(ProxyOptions options)
    : options_(std::move(options)),
      retry_memory_(options_.retry_memory_bytes),
      resolver_(/*threads=*/1, kMaxPendingDnsLookups) {}

Proxy::~Proxy() {
  if (server_ != nullptr) Drain();  // server_ is null if Start() failed.
}

absl::StatusOr<std::unique_ptr<Proxy>> Proxy::Start(ProxyOptions options,
                                                    std::shared_ptr<const View> view,
                                                    const Clock* clock) {
  auto proxy = absl::WrapUnique(new Proxy(std::move(options)));
  Random seed_generator(static_cast<uint64_t>(absl::ToUnixNanos(clock->Wall())));
  auto server = HttpServer::Start(ServerOptions(proxy->options_), clock, [&](EventLoop* loop) {
    auto worker = std::make_unique<Worker>(
        loop,
        Worker::Shared{proxy->options_, proxy->resolver_, proxy->retry_memory_,
                       proxy->generic_methods_, proxy->unrouted_calls_},
        view, seed_generator.Next());
    proxy->workers_.push_back(worker.get());
    return worker;
  });
  if (!server.ok()) return server.status();
  proxy->server_ = *std::move(server);
  return proxy;
}

void Proxy::SetView(std::shared_ptr<const View> view) {
  for (Worker* worker : workers_) worker->SetView(view);
}

ProxyCounters Proxy::counters() const {
  ProxyCounters sum{.connections = server_->counters(),
                    .unrouted_calls = unrouted_calls_.Sum(),
                    .generic_paths = generic_methods_.paths()};
  if (options_.access_log) sum.access_log_dropped_total = options_.access_log->dropped_total();
  for (const Worker* worker : workers_) {
    sum.calls.open += worker->counters.open;
    sum.calls.total += worker->counters.total;
    sum.calls.rejections_total += worker->counters.rejections_total;
    sum.calls.replays_total += worker->counters.replays_total;
    sum.calls.retries_total += worker->counters.retries_total;
    sum.calls.preemptions_total += worker->counters.preemptions_total;
    sum.calls.moves_total += worker->counters.moves_total;
    sum.calls.unprotected_writes_total += worker->counters.unprotected_writes_total;
  }
  return sum;
}

}  // namespace synod::balancer
