// The gRPC admin listener. It serves synod.balancer.v1.Admin and the standard health, reflection
// (v1alpha) and channelz services.
//
// Unless the cluster has authentication, any connected client can reconfigure the balancers, so the
// listener binds to the loopback interface by default.
//
// The gRPC server does not listen on the port itself, because the gRPC library cannot limit the
// number of connections and would need a separate TLS configuration. Instead, a Proxy accepts the
// connections and forwards the calls to the gRPC server over a socket pair.
#ifndef SYNOD_BALANCER_ADMIN_ADMIN_SERVER_H_
#define SYNOD_BALANCER_ADMIN_ADMIN_SERVER_H_

#include <grpcpp/server.h>

#include <cstdint>
#include <memory>

#include "absl/status/statusor.h"
#include "balancer/admin/admin_actions.h"
#include "balancer/admin/state.h"
#include "balancer/server/proxy.h"
#include "common/log/logger.h"
#include "common/net/url.h"
#include "common/tls/tls_context.h"

namespace synod::balancer {

class AdminServer {
 public:
  struct Listener {
    HostPort address;
    std::shared_ptr<TlsContext> tls = {};  // Null disables TLS.
    bool share_port = false;               // See HttpServerOptions::share_port.
  };

  // The referenced objects must outlive the server.
  struct Deps {
    AdminActions actions;
    PoolSources pools;
    std::function<ExplainedRouting()> routing;  // Must be thread-safe.
    Logger* log;
    const Clock* clock;
  };

  // Starts the server. Port 0 selects a free port. Returns FailedPrecondition if the address cannot
  // be bound.
  static absl::StatusOr<std::unique_ptr<AdminServer>> Start(const Listener& listener,
                                                            const Deps& deps);

  // Cancels in-flight calls.
  ~AdminServer();

  uint16_t port() const { return proxy_->port(); }

  // Sets the status reported by the health service.
  void SetServing(bool serving);

 private:
  AdminServer() = default;

  std::unique_ptr<grpc::Service> service_;
  std::unique_ptr<grpc::Server> server_;
  std::unique_ptr<Proxy> proxy_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_ADMIN_ADMIN_SERVER_H_
