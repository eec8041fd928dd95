// The gRPC server on a node's client port. Serves the etcd API (including the JSON gateway), the
// WatchView stream (cluster state for balancers), health checks and reflection.
#ifndef SYNOD_SERVICES_API_CLIENT_SERVER_H_
#define SYNOD_SERVICES_API_CLIENT_SERVER_H_

#include <cstdint>
#include <memory>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "services/api/call/server_options.h"
#include "services/replication/interface/backend.h"

namespace synod::api {

struct CallEnvironment;
class ShardedCalls;

// Creates a server's ShardedCalls (call/sharded_calls.h). `environment` outlives the result.
using ShardedCallsFactory = std::unique_ptr<ShardedCalls> (*)(CallEnvironment* environment);

class ClientServer {
 public:
  // Starts the server. Returns FailedPrecondition if an address is already in use. `backend` must
  // outlive the server.
  static absl::StatusOr<std::unique_ptr<ClientServer>> Start(ClientServerOptions options,
                                                             cluster::Backend* backend,
                                                             ShardedCallsFactory new_sharded_calls);
  virtual ~ClientServer() = default;

  virtual std::vector<uint16_t> ports() const = 0;

  // Returns whether a linearizable read has succeeded since startup (see StartupGate).
  virtual bool ready() const = 0;

  // Sets the health status to NOT_SERVING and closes all streams. In-flight calls may run for up to
  // `grace_period` and are then canceled. Blocks until all calls have finished. Even a canceled
  // call waits for the backend's response, so the caller must make the backend fail all pending
  // requests with kStopped before the grace period ends. The destructor shuts the server down
  // without a grace period.
  virtual void Shutdown(absl::Duration grace_period) = 0;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CLIENT_SERVER_H_
