// The gRPC admin listener: synod.balancer.v1.Admin, health, reflection (v1alpha) and channelz.
//
// Every client that reaches it may steer the balancer, so by default it listens on loopback alone.
#ifndef SYNOD_BALANCER_CONTROL_ADMIN_SERVER_H_
#define SYNOD_BALANCER_CONTROL_ADMIN_SERVER_H_

#include <grpcpp/server.h>

#include <cstdint>
#include <memory>

#include "absl/status/statusor.h"
#include "balancer/control/control.h"
#include "common/log/log.h"
#include "common/url/url.h"

namespace synod::balancer {

class AdminServer {
 public:
  // Port 0 picks a free one. FailedPrecondition, with the address, when it cannot be bound.
  // `control`, `log` and `clock` outlive it. Without credentials it speaks no TLS.
  static absl::StatusOr<std::unique_ptr<AdminServer>> Start(
      const HostPort& listen, std::shared_ptr<grpc::ServerCredentials> credentials,
      Control* control, Log* log, const Clock* clock);

  // Cancels what is under way.
  ~AdminServer();

  uint16_t port() const { return port_; }

  // What health tells from now on.
  void SetServing(bool serving);

 private:
  AdminServer() = default;

  std::unique_ptr<grpc::Service> service_;
  std::shared_ptr<grpc::ServerCredentials> credentials_;
  std::unique_ptr<grpc::Server> server_;
  uint16_t port_ = 0;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_ADMIN_SERVER_H_
