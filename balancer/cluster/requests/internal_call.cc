#include "balancer/cluster/requests/internal_call.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "balancer/cluster/stages/method_rules.h"
#include "balancer/failover/call_result.h"
#include "common/base/escaping.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/message_reader.h"

namespace synod::balancer {
namespace {

const etcd::MethodInfo* KnownMethodOf(const PoolContext& pool, const HeaderList& headers) {
  return pool.view->generic ? nullptr : etcd::FindMethod(headers.Get(":path"));
}

}  // namespace

HeaderList MakeOwnRequestHeaders(const PoolContext& pool, etcd::Method method) {
  HeaderList headers;
  headers.Add(":method", "POST");
  headers.Add(":path", etcd::GetMethodInfo(method).path);
  headers.Add(":scheme", pool.connections.tls().context != nullptr ? "https" : "http");
  headers.Add(":authority", "localhost");
  headers.Add("content-type", "application/grpc");
  headers.Add("te", "trailers");
  return headers;
}

InternalCall::InternalCall(PoolContext* pool, HeaderList headers, std::string message,
                           absl::Duration max_wait, Callback on_done)
    : call_(pool, /*client=*/nullptr, TraitsOf(KnownMethodOf(*pool, headers)),
            pool->worker.loop.now()),
      on_done_(std::move(on_done)) {
  if (pool->view->generic) {
    call_.AddStage<RouteStage>();
  } else {
    cluster_stages_.emplace(
        AddClusterStages(call_, KnownMethodOf(*pool, headers), /*sessions=*/nullptr));
  }
  call_.set_listener(this);
  call_.set_rules({.idempotent = true, .may_crash_backend = false, .max_wait = max_wait});

  call_.request_headers() = std::move(headers);
  call_.request_body().StartRetaining();
  call_.request_body().Append(std::move(message));
  call_.request_body().End(HeaderList());
}

void InternalCall::PreferBackend(size_t turn) {
  const std::vector<Backend>& backends = call_.context().view->backends;
  const auto ready_count =
      static_cast<size_t>(std::ranges::count(backends, BackendState::kReady, &Backend::state));
  size_t index = 0;
  for (const Backend& backend : backends) {
    if (backend.state == BackendState::kReady && index++ != turn % ready_count)
      call_.retry_state().Avoid(backend);
  }
}

void InternalCall::Cancel() {
  on_done_ = nullptr;
  call_.Cancel(CallResult::kCancelled);
}

void InternalCall::PrepareRetry() {
  call_.request_body().Rewind();
  response_.clear();
}

void InternalCall::OnResponseHeaders(HeaderList&& headers, bool end_stream) {
  if (end_stream) OnResponseEnd(std::move(headers));
}

void InternalCall::OnResponseData(absl::string_view bytes) {
  constexpr size_t kMaxResponseBytes = 4 << 20;  // The default of gRPC clients.
  response_.append(bytes.data(), bytes.size());
  call_.ReleaseResponseWindow(0);
  if (response_.size() > kMaxResponseBytes)
    Finish(absl::ResourceExhaustedError("the backend's response exceeds 4 MiB"));
}

void InternalCall::OnResponseEnd(HeaderList&& trailers) {
  const absl::Status status(FindStatusCode(trailers).value_or(absl::StatusCode::kUnknown),
                            PercentDecode(trailers.Get("grpc-message")));
  if (!status.ok()) return Finish(status);
  if (response_.size() < kGrpcPrefixBytes)
    return Finish(absl::InternalError("the backend sent no response message"));
  Finish(response_.substr(kGrpcPrefixBytes));
}

void InternalCall::OnBackendDone(const CallFailure* failure) {
  if (failure != nullptr) Finish(absl::Status(failure->code, failure->reason));
}

void InternalCall::Finish(absl::StatusOr<std::string> result) {
  const Callback on_done = std::move(on_done_);
  Cancel();
  if (on_done != nullptr) on_done(std::move(result));
}

}  // namespace synod::balancer
