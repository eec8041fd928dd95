#include "balancer/cluster/requests/request_stages.h"

#include "absl/strings/match.h"
#include "balancer/cluster/requests/client_urls.h"
#include "balancer/cluster/stages/method_rules.h"
#include "common/base/escaping.h"
#include "common/etcd/metadata.h"
#include "common/grpc/grpc_headers.h"
#include "common/http/server/server_options.h"
#include "common/tls/peer_rules.h"
#include "common/tls/revocation_list.h"

namespace synod::balancer {
namespace {

// The certificate of a proxy does not identify the proxy's clients.
bool IsFromProxy(const HeaderList& headers) {
  return headers.Has(etcd::kForwardedKey) || headers.Has(kGatewayHeader);
}

// Keeps a client that follows the member list behind the balancers.
void AddClientUrls(const ClientState& client, HeaderList& headers) {
  const ProxyOptions& options = client.options();
  if (!options.advertised_urls.empty())
    return headers.Add(etcd::kClientUrlsKey, options.advertised_urls);

  const ServerConnection& connection = client.connection();
  headers.Add(etcd::kClientUrlsKey,
              UrlsUsedByClient(headers, connection.local_address(), connection.uses_tls()));
  if (!options.announced_url.empty()) headers.Add(etcd::kBalancerUrlKey, options.announced_url);
}

}  // namespace

std::optional<CallFailure> RejectInternalMethods(Request& request) {
  if (request.method == nullptr) return std::nullopt;
  // A client cannot use a session through the balancer, but could evict the balancer's sessions.
  if (request.method->method == etcd::Method::kOpenSession) {
    return CallFailure{absl::StatusCode::kUnimplemented, "OpenSession is not forwarded",
                       "use synod-request-id to deduplicate writes"};
  }
  if (request.method->method == etcd::Method::kShardPeerCall) {
    return CallFailure{absl::StatusCode::kUnimplemented, "calls between shards are not forwarded",
                       "use the client URLs of the shard's members"};
  }
  return std::nullopt;
}

void PrepareClusterRequest(const PoolContext& pool, ClientState& client,
                           const etcd::MethodInfo* method, bool is_grpc, HeaderList& headers) {
  RemoveReservedMetadata(headers);
  // A value that is already present is kept, because it may come from another balancer.
  if (const std::string& identity = client.certificate_identity(); !identity.empty()) {
    headers.Add(kForwardedSerialsKey, SplitDescription(identity).serials,
                /*never_index=*/!client.may_index_identity());
  }

  // As in etcd, certificates do not authenticate clients of the JSON gateway.
  const BackendTls& tls = pool.connections.tls();
  const std::string& name = client.connection().peer_name();
  if (tls.has_client_certificate && client.options().forward_client_names && method != nullptr &&
      is_grpc && !name.empty() && !IsFromProxy(headers))
    headers.Add(etcd::kForwardedNameKey, PercentEncode(name));
  client.MarkAsForwarded(tls, headers);

  // A client that names a shard, as synodctl does, wants to reach that shard's nodes.
  if (method != nullptr && absl::StartsWith(method->path, "/etcdserverpb.Cluster/") &&
      FindClientMetadata(headers, etcd::kShardKey).empty())
    AddClientUrls(client, headers);
  // The balancer has checked the host name. The node would check it against its own list.
  if (!is_grpc && HasSameOrigin(headers))
    headers.RemoveIf([](absl::string_view key) { return key == "origin"; });
}

std::optional<CallFailure> DescribeClient(Request& request) {
  PrepareClusterRequest(request.pool, request.client, request.method, request.is_grpc,
                        request.headers);
  return std::nullopt;
}

std::optional<CallFailure> ChooseClusterRules(Request& request) {
  const ProxyOptions& options = request.pool.worker.options;
  request.retry_rules =
      ChooseRetryRules(request.method, request.headers,
                       request.pool.hides_failures() ? options.max_wait : absl::ZeroDuration());
  request.retry_rules.crash_threshold = options.crash_threshold;
  return std::nullopt;
}

}  // namespace synod::balancer
