#include "balancer/server/local_calls.h"

#include <algorithm>
#include <list>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "balancer/cluster/requests/internal_call.h"
#include "balancer/cluster/requests/request_stages.h"
#include "balancer/proxy/request_stages.h"
#include "balancer/server/call_matching.h"
#include "balancer/server/connection_state.h"
#include "common/etcd/metadata.h"
#include "common/grpc/service.h"
#include "grpc/health/v1/health.pb.h"
#include "synod/balancer/v1/reflection_fields.pb.h"

namespace synod::balancer {
namespace {

using grpc::health::v1::HealthCheckResponse;

constexpr absl::Duration kHealthWatchInterval = absl::Milliseconds(500);

// Writes the access log's line for a call that no route takes, and returns its request ID.
HeaderList LogUnroutedCall(ProxyWorker& worker, const HeaderList& request_headers,
                           ServerConnection& connection, const absl::Status& status) {
  HeaderList id;
  if (worker.options.access_log == nullptr) return id;
  HeaderList headers = request_headers;
  AssignRequestId(headers, worker.random);
  ClientState& client = *ConnectionState::Of(connection).client;
  const Caller caller = client.IdentifyClient(headers);
  worker.options.access_log->Record({.request_headers = headers,
                                     .code = status.code(),
                                     .caller = client.Describe(caller),
                                     .error = status.message()},
                                    worker.random);
  id.Add(kLoggedRequestIdKey, headers.Get(kLoggedRequestIdKey), /*never_index=*/true);
  return id;
}

class LocalCall : public GrpcCall {
 public:
  LocalCall(ProxyWorker* worker, const GrpcCallArgs& args) : GrpcCall(args), worker_(*worker) {
    ++worker_.counters.total;
  }

 protected:
  void OnMessage(absl::string_view) override {}
  void OnHalfClose() override {}
  void OnCancel() final { End(absl::CancelledError()); }
  void OnDrain() override { End(absl::UnavailableError("synod-balancer: shutting down")); }

  // Replaces the timer. It never fires after End().
  void SetTimer(absl::Duration delay, std::function<void()> callback) {
    worker_.loop.CancelTimer(timer_);
    if (!has_ended_) timer_ = worker_.loop.AddTimer(delay, std::move(callback));
  }

  void End(const absl::Status& status, HeaderList trailers = {}) {
    worker_.loop.CancelTimer(timer_);
    if (!std::exchange(has_ended_, true)) Finish(status, std::move(trailers));
  }

  ClientState& client() { return *ConnectionState::Of(connection()).client; }
  bool uses_service_port() { return client().uses_service_port(); }

  ProxyWorker& worker_;

 private:
  EventLoop::TimerId timer_{};
  bool has_ended_ = false;
};

class UnroutedCall final : public LocalCall {
 public:
  using LocalCall::LocalCall;

 private:
  void OnStart() override {
    ++worker_.counters.rejections_total;
    if (IsOwnHealthCheck(worker_.options, request_headers()))
      return End(absl::UnavailableError("the address leads back to this balancer"));
    const absl::string_view path = Metadata(":path");
    if (worker_.routes()->is_pending && !IsClusterApiPath(path)) {
      return End(absl::UnavailableError(
          "synod-balancer: the stored routes have not been applied yet; see 'synodctl lb status'"));
    }
    const absl::string_view reason = uses_service_port() && IsClusterApiPath(path)
                                         ? " on this port, which does not serve a Synod cluster"
                                         : "";
    // The log's error omits the path, whose query string may contain credentials.
    End(absl::UnimplementedError(absl::StrCat("synod-balancer: no route for ", path, reason)),
        LogUnroutedCall(worker_, request_headers(), connection(),
                        absl::UnimplementedError(absl::StrCat("no route", reason))));
  }
};

// A service is SERVING while one of its pools has a ready backend. The empty name stands for all
// pools.
class HealthCall final : public LocalCall {
 public:
  using LocalCall::LocalCall;

 private:
  void OnMessage(absl::string_view bytes) override {
    if (last_status_) return;
    if (const auto size = Decode(bytes, request_); !size.ok()) return End(size.status());
    connection().ForceChargeBuffer(this, bytes.size());
    if (absl::EndsWith(Metadata(":path"), "/Watch")) return Poll();
    if (CurrentStatus() == HealthCheckResponse::SERVICE_UNKNOWN)
      return End(absl::NotFoundError("unknown service"));
    Poll();
    End(absl::OkStatus());
  }

  void OnHalfClose() override {
    if (!last_status_) End(absl::InvalidArgumentError("the request has no message"));
  }

  void Poll() {
    SetTimer(kHealthWatchInterval, [this] { Poll(); });
    HealthCheckResponse response;
    response.set_status(CurrentStatus());
    if (unsent_size() > 0 || last_status_ == response.status()) return;
    last_status_ = response.status();
    Send(GrpcFrame(response));
  }

  HealthCheckResponse::ServingStatus CurrentStatus() const {
    const RouteTable& routes = *worker_.routes();
    if (request_.service().empty()) return StatusOf(routes.pools());
    return StatusOf(routes.PoolsOf(request_.service()));
  }

  HealthCheckResponse::ServingStatus StatusOf(const std::set<std::string>& pools) const {
    if (pools.empty()) return HealthCheckResponse::SERVICE_UNKNOWN;
    const auto is_ready = [this](const std::string& pool) {
      return worker_.FindPool(pool)->router.readiness() != Router::Readiness::kNone;
    };
    return std::ranges::any_of(pools, is_ready) ? HealthCheckResponse::SERVING
                                                : HealthCheckResponse::NOT_SERVING;
  }

  grpc::health::v1::HealthCheckRequest request_;
  std::optional<HealthCheckResponse::ServingStatus> last_status_;
};

// Sends each request to one pool after another. The list of services is merged from all pools. Any
// other request gets the first response that is not an error.
//
// Any metadata may be a credential, so only the pools that the call is for receive it. These are
// the pools of the route that names the symbol in the first request. Later requests cannot add
// pools, because a client that describes all services sends them with the same credentials.
class ReflectionCall final : public LocalCall {
 public:
  using LocalCall::LocalCall;

 private:
  // The progress of the oldest request.
  struct Query {
    bool is_list = false;
    std::vector<std::string> pools = {};  // The pools that remain. The last one is being asked.
    std::optional<std::set<std::string>> services = {};
    absl::StatusOr<std::string> failure = absl::UnimplementedError("no pool supports reflection");
  };

  static constexpr size_t kBytesPerRequest = 64;
  static constexpr size_t kMemoryDivisor = 256;  // Limits the pending requests of one call.

  void OnMessage(absl::string_view bytes) override {
    if (request_bytes_ > worker_.options.buffer_memory_bytes / kMemoryDivisor) {
      connection().RecordLimit(Limit::kCallMemory, Metadata(":path"));
      return End(absl::ResourceExhaustedError("too many pending requests; read the responses"));
    }
    requests_.emplace_back(bytes);
    request_bytes_ += kBytesPerRequest + bytes.size();
    Continue();
  }
  void OnHalfClose() override {
    has_all_requests_ = true;
    Continue();
  }
  void OnAllSent() override { Continue(); }

  // The timer keeps `backend_call_` from being replaced inside a session's callback.
  void Continue() {
    connection().ForceChargeBuffer(this, request_bytes_ + unsent_size());
    if (!query_ && unsent_size() == 0) SetTimer(absl::ZeroDuration(), [this] { StartQuery(); });
  }

  void StartQuery() {
    if (requests_.empty()) {
      if (has_all_requests_) End(absl::OkStatus());
      return;
    }
    if (const std::optional<CallFailure> denial = FindDenial(worker_, client(), request_headers()))
      return End({denial->code, "synod-balancer: " + denial->reason});
    v1::ReflectionRequest request;
    if (!request.ParseFromString(requests_.front()))
      return End(absl::InvalidArgumentError("the request cannot be parsed"));
    const RouteTable& routes = *worker_.routes();
    query_ = Query{request.has_list_services(), {routes.pools().rbegin(), routes.pools().rend()}};

    // Pools may define the same names. Prefer the pool that serves the service or method, and then
    // the pool whose imports the client is probably fetching.
    const std::string& symbol = request.file_containing_symbol();
    if (!addressed_pools_) addressed_pools_ = PoolsNamedFor(symbol);
    std::set<std::string> owners;
    for (const std::string& service : {symbol, symbol.substr(0, symbol.rfind('.'))}) {
      if (routes.PoolsOf(service) != routes.PoolsOf("")) owners.merge(routes.PoolsOf(service));
    }
    std::ranges::stable_sort(query_->pools, {}, [&](const std::string& pool) {
      return std::pair(owners.contains(pool), pool == last_pool_);
    });
    AskPool();
  }

  // `symbol` is a service or a method. Ignores the catch-all route, which matches any symbol.
  std::set<std::string> PoolsNamedFor(const std::string& symbol) const {
    std::string path = "/" + symbol;
    const RouteRule* rule = worker_.routes()->FindNamed(path + "/", request_headers());
    if (const size_t dot = path.rfind('.'); rule == nullptr && dot != std::string::npos)
      rule = worker_.routes()->FindNamed(path.replace(dot, 1, "/"), request_headers());
    std::set<std::string> pools;
    if (rule == nullptr) return pools;
    for (const RouteRule::Target& target : rule->targets) pools.insert(target.pool);
    return pools;
  }

  bool ShouldForwardHeader(absl::string_view name, const View& pool) const {
    if (absl::StartsWith(name, ":") || name == "host" || name == "content-type" || name == "te")
      return true;
    if (absl::StartsWith(name, "grpc-") || name == "content-length") return false;
    if (name == etcd::kTokenKey && pool.generic && worker_.HasClusterPool()) return false;
    return addressed_pools_->contains(pool.pool);
  }

  // More servers implement v1alpha than v1. The messages are the same.
  void AskPool(etcd::Method version = etcd::Method::kReflectionV1Alpha) {
    const auto is_unusable = [this](const std::string& name) {
      const PoolContext* const pool = worker_.FindPool(name);
      return pool == nullptr || (uses_service_port() && !pool->view->generic);
    };
    while (!query_->pools.empty() && is_unusable(query_->pools.back())) query_->pools.pop_back();
    if (query_->pools.empty()) return Respond(query_->services ? MakeList() : query_->failure);
    PoolContext* const pool = worker_.FindPool(query_->pools.back());
    const etcd::MethodInfo& method = etcd::GetMethodInfo(version);
    HeaderList headers = request_headers();
    headers.RemoveIf(
        [&](absl::string_view name) { return !ShouldForwardHeader(name, *pool->view); });
    headers.Set(":path", method.path);
    if (pool->view->generic) {
      PrepareGenericRequest(*pool, client(), headers);
    } else {
      PrepareClusterRequest(*pool, client(), &method, /*is_grpc=*/true, headers);
    }

    SetTimer(2 * worker_.options.connect_timeout, [this, version] {
      connection().RecordLimit(Limit::kBackendConnectTimeout, Metadata(":path"));
      OnResult(version, absl::UnavailableError("timed out waiting for reflection"));
    });
    backend_call_ = std::make_unique<InternalCall>(
        pool, std::move(headers), FrameMessage(requests_.front()),
        /*max_wait=*/absl::ZeroDuration(),
        [this, version](const absl::StatusOr<std::string>& result) {
          SetTimer(absl::ZeroDuration(), [this, version, result] { OnResult(version, result); });
        });
    backend_call_->Start();
  }

  void OnResult(etcd::Method version, const absl::StatusOr<std::string>& result) {
    backend_call_.reset();
    const bool is_unimplemented = absl::IsUnimplemented(result.status());
    if (is_unimplemented && version != etcd::Method::kReflection)
      return AskPool(etcd::Method::kReflection);
    const std::string pool = std::move(query_->pools.back());
    query_->pools.pop_back();

    v1::ReflectionResponse response;
    if (!result.ok() || !response.ParseFromString(*result) || response.has_error_response()) {
      if (!is_unimplemented && !query_->failure.ok()) query_->failure = result;
    } else if (query_->is_list) {
      if (!query_->services) query_->services.emplace();
      for (const auto& service : response.list_services_response().service()) {
        if (absl::StartsWith(service.name(), "grpc.reflection.") ||
            service.name() == "grpc.health.v1.Health" ||
            worker_.routes()->IsPoolOf(service.name(), pool)) {
          query_->services->insert(service.name());
        }
      }
    } else {
      last_pool_ = pool;
      return Respond(result);
    }
    AskPool();
  }

  std::string MakeList() const {
    v1::ReflectionResponse response;
    response.set_original_request(requests_.front());
    v1::ReflectionResponse::ServiceList& list = *response.mutable_list_services_response();
    for (const std::string& service : *query_->services) list.add_service()->set_name(service);
    return response.SerializeAsString();
  }

  void Respond(const absl::StatusOr<std::string>& response) {
    if (!response.ok()) return End(response.status());
    Send(FrameMessage(*response));
    request_bytes_ -= kBytesPerRequest + requests_.front().size();
    requests_.pop_front();
    query_.reset();
    Continue();
  }

  std::list<std::string> requests_;
  size_t request_bytes_ = 0;
  bool has_all_requests_ = false;
  std::optional<Query> query_;
  std::unique_ptr<InternalCall> backend_call_;
  std::optional<std::set<std::string>> addressed_pools_;  // Set by the first request.
  std::string last_pool_;  // The pool that provided the last response.
};

}  // namespace

std::unique_ptr<Exchange> MakeLocalCall(ProxyWorker* worker, const etcd::MethodInfo* method,
                                        bool is_grpc, const GrpcCallArgs& args) {
  if (!is_grpc) {
    LogUnroutedCall(*worker, args.headers, *args.connection, absl::NotFoundError("no route"));
    return RejectRequest(args.connection, {.status = 404, .body = "no route for this path\n"});
  }
  if (!SpansPools(method)) return std::make_unique<UnroutedCall>(worker, args);
  if (absl::StartsWith(method->path, "/grpc.health."))
    return std::make_unique<HealthCall>(worker, args);
  return std::make_unique<ReflectionCall>(worker, args);
}

}  // namespace synod::balancer
