// Relays the bytes of a call to a cluster without parsing them.
//
// The call can be retried while its whole request is buffered and the client has not received any
// part of the response. The response to a unary call is therefore held until it is complete, unless
// it is too large. If a Lock or Campaign call ends without success, its key is withdrawn from the
// queue (queued_key.h).
//
// A large response that names its origin (kOriginKey) can be retried even after it has begun. The
// next node replays it, and the part that the client already has is skipped.
//
// Not thread-safe. Each relay belongs to one call.
#ifndef SYNOD_BALANCER_CLUSTER_HELD_RELAY_H_
#define SYNOD_BALANCER_CLUSTER_HELD_RELAY_H_

#include <cstddef>
#include <memory>
#include <string>

#include "absl/strings/string_view.h"
#include "balancer/cluster/relay_args.h"
#include "balancer/cluster/requests/queued_key.h"
#include "balancer/cluster/streams/delivered_prefix.h"
#include "balancer/proxy/relay.h"
#include "common/http/header_list.h"

namespace synod::balancer {

class HeldRelay final : public Relay, public CallStateMachine::Listener {
 public:
  explicit HeldRelay(const ClusterRelayArgs& args)
      : call_(args.call), worker_(args.worker), revisions_(args.revisions), stages_(args.stages) {}

  void Begin() override;
  void OnRequestData(absl::string_view bytes) override;
  void OnRequestEnd(HeaderList&& trailers) override;
  void OnFinished() override;

  bool CanRetry() const override;
  bool CanMove() const override {
    return CanRetry() && (!call_.response_started() || call_.IsStarved());
  }
  bool ContinueAfterReset() override { return !origin_.empty() && CanRetry(); }
  void PrepareRetry() override;
  void OnRequestSent() override { call_.UpdateBuffers(); }
  void OnResponseHeaders(HeaderList&& headers, bool end_stream) override;
  void OnResponseData(absl::string_view bytes) override;
  void OnResponseEnd(HeaderList&& trailers) override;
  void OnBackendDone(const CallFailure* failure) override { call_.OnBackendDone(failure); }

 private:
  // Returns true for a Lock or Campaign call.
  bool is_candidate() const {
    return call_.method()->retry_policy == etcd::RetryPolicy::kWithSession;
  }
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

  Call& call_;
  ClusterWorker& worker_;
  ClientRevisions& revisions_;
  const ClusterStages stages_;
  HeaderList held_headers_;                     // The headers of a response that is being held.
  std::unique_ptr<QueuedKey> queued_key_;       // Null unless the call has a key to withdraw.
  std::string origin_;                          // Empty unless the response can be replayed.
  std::unique_ptr<DeliveredPrefix> delivered_;  // Set once such a response has begun.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_HELD_RELAY_H_
