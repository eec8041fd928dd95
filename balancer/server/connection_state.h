// The balancer's state for one client connection.
//
// Not thread-safe. Each object belongs to one worker.
#ifndef SYNOD_BALANCER_SERVER_CONNECTION_STATE_H_
#define SYNOD_BALANCER_SERVER_CONNECTION_STATE_H_

#include <any>
#include <memory>

#include "balancer/cluster/client_revisions.h"
#include "balancer/proxy/client_state.h"
#include "common/http/server/server_connection.h"

namespace synod::balancer {

struct ConnectionState {
  // Returns the state that Dispatcher::OnConnection() has attached to `connection`.
  static ConnectionState& Of(ServerConnection& connection) {
    return *std::any_cast<ConnectionState>(&connection.service_state);
  }

  std::shared_ptr<ClientState> client;
  ClientRevisions revisions;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_SERVER_CONNECTION_STATE_H_
