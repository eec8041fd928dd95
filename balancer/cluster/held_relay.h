// A call to a cluster whose bytes are forwarded without being parsed.
//
// The call can be retried while its whole request is buffered and the client has not received any
// part of the response. The response to a unary call is therefore held until it is complete, unless
// it is too large. If a Lock or Campaign call ends without success, its key is withdrawn from the
// queue (queued_key.h).
//
// A large response that names its origin (kOriginKey) can be retried even after it has begun. The
// next node replays it, and the part that the client already has is skipped.
//
// Not thread-safe. Each call belongs to one worker.
#ifndef SYNOD_BALANCER_CLUSTER_HELD_RELAY_H_
#define SYNOD_BALANCER_CLUSTER_HELD_RELAY_H_

#include <cstddef>
#include <memory>
#include <optional>
#include <string>

#include "absl/strings/string_view.h"
#include "balancer/cluster/streams/delivered_prefix.h"
#include "balancer/cluster/stages/session_pool.h"
#include "balancer/cluster/cluster_call.h"
#include "balancer/cluster/queued_key.h"
#include "balancer/cluster/session_broker.h"
#include "common/http/header_list.h"

namespace synod::balancer {

class ForwardedCall final : public ClusterCall, private SessionBroker::Waiter {
 public:
  using ClusterCall::ClusterCall;
  ~ForwardedCall() override;

 private:
  void Begin() override;
  void OnRequestData(absl::string_view bytes) override;
  void OnRequestEnd(HeaderList&& trailers) override;
  void OnFinished() override;

  bool CanRetry() const override;
  bool CanMove() const override { return CanRetry() && (!response_started() || IsStarved()); }
  bool ContinueAfterReset() override { return !origin_.empty() && CanRetry(); }
  void PrepareRetry() override;
  void RequestSessionSlot() override { backend_call_->pool().sessions.Acquire(this); }
  void OnSessionExpired() override { backend_call_->pool().sessions.ForgetUser(request_headers()); }
  void OnShardChanged() override;
  void OnResponseHeaders(HeaderList&& headers, bool end_stream) override;
  void OnResponseData(absl::string_view bytes) override;
  void OnResponseEnd(HeaderList&& trailers) override;

  const HeaderList& request_headers() const override { return backend_call_->request_headers(); }
  bool is_long_lived() const override {
    return method_->retry_policy == etcd::RetryPolicy::kWithSession;
  }
  void OnSessionSlot(std::optional<SessionPool::Slot> slot) override;

  // Makes the call wait for the revisions that the client has seen.
  void RequireRevision();
  // Returns true if the request is kept beyond the limits on retries, because only a complete
  // request can follow a redirect.
  bool KeepsRequestForRedirect() const;
  // Records the queue entry in `headers`, if there is one, and removes it from them.
  void TakeQueueEntry(HeaderList& headers);
  // Returns true if the response is held for a retry, and false if its headers are sent at once.
  bool HoldsResponse() const;
  // Returns how much of the response may be held. Precondition: HoldsResponse().
  size_t MaxHeldResponseBytes() const;
  void ReserveHeldResponse(absl::string_view first_bytes);
  // Starts the response, which rules out further attempts unless it can be replayed.
  void Commit(const HeaderList& headers, bool end_stream);

  // Returns true if the client has received part of a response that another node can replay.
  bool retries_by_replay() const { return delivered_ != nullptr; }
  // Removes kOriginKey from `headers`, and records its value if the response can be replayed.
  void TakeOrigin(HeaderList& headers, bool end_stream);
  // Starts recording what the client receives, beginning with the held part of the response.
  void StartTrackingDelivery();
  // Makes the next attempt request the response that the client has in part.
  void PrepareReplay();

  std::string client_min_revision_;             // As the client sent it.
  HeaderList held_headers_;                     // The headers of a response that is being held.
  std::unique_ptr<QueuedKey> queued_key_;       // Null unless the call has a key to withdraw.
  std::string origin_;                          // Empty unless the response can be replayed.
  std::unique_ptr<DeliveredPrefix> delivered_;  // Set once such a response has begun.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_HELD_RELAY_H_
