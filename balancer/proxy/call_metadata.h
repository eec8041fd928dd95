// The request metadata that the balancer adds on behalf of a client (see common/etcd/metadata.h).
//
// Not thread-safe. Each object belongs to one worker.
#ifndef SYNOD_BALANCER_PROXY_CALL_METADATA_H_
#define SYNOD_BALANCER_PROXY_CALL_METADATA_H_

#include <cstdint>
#include <memory>
#include <string>

#include "balancer/proxy/proxy.h"
#include "common/etcd/methods.h"
#include "common/http/header_list.h"
#include "common/http/server/server_connection.h"
#include "common/limits/client_id.h"

namespace synod::balancer {

// Implements ProxyOptions::identify_callers.
void IdentifyCaller(const ServerConnection& connection, HeaderList& headers);

// The balancer's state for one client connection.
class ClientState {
 public:
  // Returns the state of `connection`. It is valid for as long as the connection.
  static ClientState& Of(ServerConnection& connection, const std::shared_ptr<const void>& counter);

  ClientState(const ServerConnection& connection, std::shared_ptr<const void> counter);

  // Removes the metadata that only a balancer may set, and adds this balancer's own. `method` is
  // null if the method is unknown.
  void PrepareRequest(const ProxyOptions& options, const etcd::MethodInfo* method, bool is_grpc,
                      HeaderList& headers) const;

  // These two methods keep serializable reads on the connection from going back in time.
  // RecordRevision() remembers the revision in a response's trailers, and RequireRevision() makes
  // a read wait for the highest such revision. Revisions of different clusters are unrelated.
  void RecordRevision(const std::string& cluster_uuid, const HeaderList& trailers);
  void RequireRevision(const std::string& cluster_uuid, HeaderList& headers) const;

  const ClientId& id() const { return id_; }

 private:
  std::shared_ptr<const void> counter_;  // See Worker::client_counter.
  ClientId id_;
  std::string id_header_;         // The value of kClientKey.
  std::string certificate_name_;  // Percent-encoded. Empty unless the certificate was verified.
  std::string cluster_uuid_;      // The cluster that `revision_` belongs to.
  int64_t revision_ = 0;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_CALL_METADATA_H_
