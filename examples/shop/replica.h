// What the processes of both services have in common: settings, the connection to the balancer,
// health, reflection, registration and graceful shutdown. README.md lists the settings.
#ifndef SYNOD_EXAMPLES_SHOP_REPLICA_H_
#define SYNOD_EXAMPLES_SHOP_REPLICA_H_

#include <grpcpp/grpcpp.h>

#include <memory>
#include <string>

#include "store.h"

namespace shop {

class Replica {
 public:
  // `name` is the service's user in the store, and its default pool. Exits the process if a setting
  // is invalid. Must be called before any thread starts, because it blocks the stop signals.
  explicit Replica(const std::string& name);

  // Reaches the store and the other services.
  const std::shared_ptr<grpc::Channel>& balancer() const { return balancer_; }
  Store* store() { return store_.get(); }

  // Serves `service` until SIGTERM or SIGINT, and then lets the calls in progress finish. Exits the
  // process if the address is not available.
  void Serve(grpc::Service* service);

 private:
  std::string address_;
  std::string pool_;
  std::shared_ptr<grpc::Channel> balancer_;
  std::unique_ptr<Store> store_;
};

}  // namespace shop

#endif  // SYNOD_EXAMPLES_SHOP_REPLICA_H_
