// The request metadata that the balancer adds on behalf of a client (see common/etcd/metadata.h).
//
// Not thread-safe. Each object belongs to one worker.
#ifndef SYNOD_BALANCER_PROXY_CLIENT_STATE_H_
#define SYNOD_BALANCER_PROXY_CLIENT_STATE_H_

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "balancer/server/proxy.h"
#include "common/etcd/methods.h"
#include "common/etcd/revision_clock.h"
#include "common/http/header_list.h"
#include "common/http/server/server_connection.h"
#include "common/limits/client_id.h"

namespace synod::balancer {

// Marks a gRPC call that a JSON gateway makes. etcd ignores the certificate of such a call.
inline constexpr char kGatewayHeader[] = "grpcgateway-accept";

struct PoolContext;

// Returns true for the headers that servers conventionally trust a proxy to set.
bool DescribesCaller(absl::string_view name);

// The client whose share a call uses.
struct Caller {
  // The principal is `forwarded_address`, or else the name in the client's certificate, or else the
  // address of its connection.
  ClientId id;
  std::optional<std::string> forwarded_address = {};  // As reported by trusted proxies.
};

// The balancer's state for one client connection.
class ClientState : public std::enable_shared_from_this<ClientState> {
 public:
  // Returns the state that ProxyWorker::OnConnection() has attached to `connection`.
  static ClientState& Of(ServerConnection& connection);

  ClientState(ServerConnection* connection, const ProxyOptions& options,
              std::shared_ptr<const void> counter);

  // Must precede PrepareRequest().
  Caller IdentifyClient(const HeaderList& headers);
  // The result points into `caller`, which is from IdentifyClient(), and into this object.
  CallerNames Describe(const Caller& caller);

  // Removes the metadata that only a balancer may set, and adds this balancer's own. `method` is
  // null if the method is unknown.
  void PrepareRequest(const PoolContext& pool, const etcd::MethodInfo* method, bool is_grpc,
                      HeaderList& headers);

  // These methods keep the revisions on the connection from going back in time. `root` is the pool
  // of the call, and `cluster_uuid` is the root or the shard that serves it.
  //
  // Records a revision that the client has received. `cluster_uuid` is empty if it is not known.
  void RecordRevision(const PoolContext& root, const std::string& cluster_uuid, int64_t revision);
  // Likewise for the trailers of a response, whose revision may also be signed.
  void RecordRevision(const PoolContext& root, const std::string& cluster_uuid,
                      const HeaderList& trailers);
  // Makes a read fail rather than return an older revision of the same cluster.
  void RequireRevision(const std::string& cluster_uuid, HeaderList& headers) const;
  // Returns the revisions that a shard of `root` must catch up with.
  etcd::CallerClock ClockFor(const PoolContext& root) const;

  // After a large response, the next calls of its method start with a window of that size, which
  // saves them a round trip. PredictResponseBytes() returns 0 for other calls.
  void RecordLargeResponse(MethodId method, size_t bytes);
  size_t PredictResponseBytes(MethodId method);

  const ClientId& id() const { return id_; }
  ServerConnection& connection() const { return connection_; }
  // Returns true if the client has connected to ProxyOptions::service_listen.
  bool uses_service_port() const { return connection_.listener_index > 0; }

  size_t queued_request_bytes = 0;  // Total that occupies the windows of the client's streams.
  bool has_wide_window = false;     // See WindowBudget::Widen().

 private:
  struct ClusterRevision {
    std::string root_uuid;
    std::string cluster_uuid;
    int64_t revision;
  };

  const std::string& certificate_identity();
  const std::string& certificate_name();
  void SetForwardedHeaders(HeaderList& headers);
  // Keeps a client that follows the member list behind the balancers.
  void SetClientUrls(HeaderList& headers) const;

  ServerConnection& connection_;
  const ProxyOptions& options_;
  const bool is_trusted_proxy_;
  std::shared_ptr<const void> counter_;  // See ProxyWorker::client_counter_.
  ClientId id_;
  std::string id_header_;                            // The value of kClientKey.
  std::optional<std::string> certificate_identity_;  // Caches HttpSession::PeerIdentity().
  std::optional<std::string> certificate_name_;
  std::vector<ClusterRevision> revisions_;  // One for each shard that has responded, oldest first.
  MethodId large_response_method_ = MethodId::kOther;
  size_t large_response_bytes_ = 0;
  int remaining_predictions_ = 0;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_CLIENT_STATE_H_
