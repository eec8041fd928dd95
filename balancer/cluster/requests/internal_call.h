// A call that the balancer makes itself, with one request message and one response message.
//
// Not thread-safe. Each call belongs to one worker.
#ifndef SYNOD_BALANCER_CLUSTER_REQUESTS_INTERNAL_CALL_H_
#define SYNOD_BALANCER_CLUSTER_REQUESTS_INTERNAL_CALL_H_

#include <functional>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "balancer/cluster/stages/cluster_stages.h"
#include "balancer/proxy/backend_call.h"

namespace synod::balancer {

// Returns the headers of a call to `pool` that carries no credentials of a client.
HeaderList MakeOwnRequestHeaders(const PoolContext& pool, etcd::Method method);

class InternalCall final : private CallStateMachine::Listener {
 public:
  // Receives the response message without its gRPC framing. Must not delete the call.
  using Callback = std::function<void(absl::StatusOr<std::string>)>;

  // The call must be idempotent. `message` has gRPC framing. For `max_wait`, see RetryRules.
  InternalCall(PoolContext* pool, HeaderList headers, std::string message, absl::Duration max_wait,
               Callback on_done);

  // Makes this call, which cleans up after `original`, outlive its token and use its shard. Must
  // precede Start(). Precondition: the pool is a Synod cluster.
  void ContinueFrom(const ClusterStages& original) {
    cluster_stages_->continuation.ContinueFrom(original.continuation);
    cluster_stages_->shard.InheritRoute(original.shard);
  }

  // Makes the first attempt go to one of the ready backends. Successive values of `turn` select
  // each in order. Must precede Start().
  void PreferBackend(size_t turn);

  // Calls `on_done` once unless the call is canceled, possibly before returning.
  void Start() { call_.Start(); }
  void Cancel();

  const CallContext& context() const { return call_.context(); }

 private:
  bool CanRetry() const override { return on_done_ != nullptr; }
  void PrepareRetry() override;
  void OnResponseHeaders(HeaderList&& headers, bool end_stream) override;
  void OnResponseData(absl::string_view bytes) override;
  void OnResponseEnd(HeaderList&& trailers) override;
  void OnBackendDone(const CallFailure* failure) override;

  void Finish(absl::StatusOr<std::string> result);

  BackendCall call_;
  std::optional<ClusterStages> cluster_stages_;  // Unset in a generic pool.
  Callback on_done_;                             // Null once the call is over.
  std::string response_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_REQUESTS_INTERNAL_CALL_H_
