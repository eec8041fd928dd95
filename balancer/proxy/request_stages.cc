#include "balancer/proxy/request_stages.h"

#include <algorithm>
#include <string>

#include "absl/hash/hash.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/escaping.h"
#include "common/base/parse.h"
#include "common/grpc/grpc_headers.h"

namespace synod::balancer {
namespace {

constexpr int kMaxProxyHops = 16;
constexpr absl::string_view kRepeaterKey = "synod-repeater";
constexpr int kHttpUnsupportedMediaType = 415;

}  // namespace

std::optional<CallFailure> CheckProtocol(Request& request) {
  if (!request.headers.Has(":path")) {
    return CallFailure{absl::StatusCode::kInvalidArgument, "the request has no :path",
                       "CONNECT is not supported"};
  }
  // The HTTP/1.1 server does not send trailers, so a failed gRPC call would look like a success.
  if (!request.is_grpc && request.client.connection().uses_http1() &&
      IsGrpcContentType(request.headers.Get("content-type"))) {
    return CallFailure{.code = absl::StatusCode::kInvalidArgument,
                       .reason = "gRPC requires HTTP/2",
                       .advice = "use HTTP/2",
                       .http_status = kHttpUnsupportedMediaType};
  }
  return std::nullopt;
}

// A gRPC server would drop the request without a reason, which looks like its own failure.
std::optional<CallFailure> RequireGrpc(Request& request) {
  if (request.is_grpc || etcd::IsGatewayPath(request.headers.Get(":path"))) return std::nullopt;
  return CallFailure{
      .code = absl::StatusCode::kInvalidArgument,
      .reason = absl::StrCat("pool ", request.pool.view->pool, " serves gRPC, not content type ",
                             QuoteValue(request.headers.Get("content-type"))),
      .advice = "use a gRPC client such as grpcurl; JSON and gRPC-Web are not translated",
      .http_status = kHttpUnsupportedMediaType};
}

std::optional<CallFailure> RequireHashKey(Request& request) {
  return FindMissingHashKey(*request.pool.view, request.headers);
}

std::optional<CallFailure> FindMissingHashKey(const View& view, const HeaderList& headers) {
  if (!view.ownership || view.ownership->is_elected || !headers.Get(view.hash_metadata_key).empty())
    return std::nullopt;
  // Any replica can describe the service, and tools such as grpcurl send no key for that.
  const absl::string_view path = headers.Get(":path");
  if (absl::StartsWith(path, "/grpc.reflection.") || absl::StartsWith(path, "/grpc.health."))
    return std::nullopt;
  return CallFailure{
      .code = absl::StatusCode::kInvalidArgument,
      .reason = absl::StrCat("pool ", view.pool,
                             " gives each key one replica, but the call has no metadata ",
                             view.hash_metadata_key),
      .advice = "send the key"};
}

std::optional<CallFailure> FindDenial(const ProxyWorker& worker, ClientState& client,
                                      const HeaderList& headers) {
  const RouteTable& routes = *worker.routes();
  if (!routes.restricts_access()) return std::nullopt;
  const absl::Status status = routes.CheckAccess(headers.Get(":path"), client.certificate_names());
  if (status.ok()) return std::nullopt;
  return CallFailure{.code = status.code(),
                     .reason = std::string(status.message()),
                     .advice = "see the key 'allow' of the routes",
                     .is_denial = true};
}

std::optional<CallFailure> CheckAccess(Request& request) {
  return FindDenial(request.pool.worker, request.client, request.headers);
}

std::optional<CallFailure> LimitRate(Request& request) {
  if (request.limits.rate_limited_rules.empty()) return std::nullopt;
  ProxyWorker& worker = request.pool.worker;
  const RouteRule* const exhausted =
      request.limits.ChargeRates(request.caller.id.principal, worker.loop.now());
  if (exhausted == nullptr) return std::nullopt;

  const double rate = exhausted->rate_limiter->calls_per_second();
  return CallFailure{.code = absl::StatusCode::kResourceExhausted,
                     .reason = absl::StrCat("the client exceeds the limit of ", rate,
                                            " calls per second on route ", exhausted->name),
                     .advice = "retry later",
                     .shedding = Shedding::kRateLimit,
                     .retry_delay = absl::Seconds((1 + worker.random.NextDouble()) / rate),
                     .shedding_rule = exhausted};
}

void PrepareGenericRequest(const PoolContext& pool, ClientState& client, HeaderList& headers) {
  RemoveReservedMetadata(headers);
  client.SetForwardedHeaders(headers);
  client.MarkAsForwarded(pool.connections.tls(), headers);
}

std::optional<CallFailure> DescribeCaller(Request& request) {
  PrepareGenericRequest(request.pool, request.client, request.headers);
  return std::nullopt;
}

// A plain call ends its loop after a few hops. One that is repeated would multiply at each hop, so
// it must not pass the same balancer twice. The mark includes the path, because a backend may copy
// its caller's metadata to the calls that it makes itself.
std::optional<CallFailure> DetectLoop(Request& request) {
  HeaderList& headers = request.headers;
  bool has_looped = std::ranges::count(headers.Get("via"), ',') >= kMaxProxyHops;
  if (request.rule.repeat) {
    const std::string& balancer_id = request.pool.worker.options.balancer_id;
    const std::string mark =
        absl::StrCat(absl::Hex(absl::HashOf(balancer_id, headers.Get(":path")), absl::kZeroPad16));
    for (size_t i = 0; i < headers.size(); ++i)
      has_looped |= headers.name(i) == kRepeaterKey && absl::StrContains(headers.value(i), mark);
    headers.Add(kRepeaterKey, mark);
  }

  if (!has_looped) return std::nullopt;
  return CallFailure{absl::StatusCode::kFailedPrecondition, "the call has passed too many proxies",
                     "remove the backends that lead back to this balancer"};
}

std::optional<CallFailure> ApplyRouteTimeout(Request& request) {
  const absl::Duration timeout = request.rule.timeout;
  if (timeout == absl::InfiniteDuration()) return std::nullopt;
  const auto requested = ParseGrpcTimeout(request.headers.Get("grpc-timeout"));
  if (!requested || timeout < *requested)
    request.headers.SetOrAdd("grpc-timeout", FormatGrpcTimeout(timeout), /*never_index=*/true);
  return std::nullopt;
}

std::optional<CallFailure> ChooseGenericRules(Request& request) {
  const absl::string_view text = request.headers.Get("grpc-timeout");
  const std::optional<absl::Duration> timeout = ParseGrpcTimeout(text);
  request.retry_rules.may_crash_backend = false;
  if (timeout) request.retry_rules.timeout = *timeout;
  if (!request.is_grpc) return std::nullopt;

  // Some servers would also fail the later calls on that connection, which other clients share.
  if (!timeout && request.headers.Has("grpc-timeout")) {
    return CallFailure{
        .code = absl::StatusCode::kInvalidArgument,
        .reason = absl::StrCat("the grpc-timeout ", QuoteValue(text), " is malformed"),
        .advice = "send up to eight digits and a unit, such as 500m"};
  }

  PoolContext& pool = request.pool;
  request.retry_rules.max_backend_wait = pool.MaxBackendWait(request.rule);
  request.method_id = pool.stats->generic_methods.Find(request.headers.Get(":path"),
                                                       /*exists=*/false, pool.generic_method_cache);
  return std::nullopt;
}

}  // namespace synod::balancer
