// Relays a gRPC Watch, LeaseKeepAlive or Observe stream, and continues it on another node if its
// node fails or is drained. streams/resumable_stream.h has the protocol logic.
//
// If the new node rejects the resumed stream, for example because the client's password has
// changed, the call ends with UNAVAILABLE. etcd's clients then reopen the stream. If a node
// redirects a watcher to another shard, a MultiplexedRelay takes over.
//
// Not thread-safe. Each relay belongs to one call.
#ifndef SYNOD_BALANCER_CLUSTER_RESUMED_RELAY_H_
#define SYNOD_BALANCER_CLUSTER_RESUMED_RELAY_H_

#include <cstddef>
#include <optional>

#include "absl/strings/string_view.h"
#include "balancer/cluster/relay_args.h"
#include "balancer/cluster/streams/resumable_stream.h"
#include "balancer/cluster/switch/switch_stage.h"
#include "balancer/proxy/relay.h"
#include "common/http/header_list.h"

namespace synod::balancer {

// A node also resets the stream of a client that has stopped reading, and such a stream must
// eventually end. The count starts over whenever the client has kept up.
inline constexpr int kMaxWatchResets = 3;

// Sets the retry rules of a backend call whose request headers are complete.
void MakeResumable(BackendCall& backend);
// Returns true if the client must not see `code` from a node on which its stream was resumed.
bool IsRejectedResumption(std::optional<absl::StatusCode> code);
// Turns a trailers-only response into trailers, for a client that already has headers.
void ReduceToTrailers(HeaderList& response);

class ResumedRelay final : public Relay,
                           public CallStateMachine::Listener,
                           private SwitchStage::Stream {
 public:
  // `etcd` is null unless the call begins before a switch from etcd. Precondition:
  // ResumableStream::Supports() the call's method.
  ResumedRelay(const ClusterRelayArgs& args, SwitchStage* etcd);

  void Begin() override;
  void OnRequestData(absl::string_view bytes) override;
  void OnRequestEnd(HeaderList&& trailers) override;
  size_t extra_buffered_bytes() const override {
    return stream_.state_bytes() + stream_.held_response_bytes();
  }

  bool CanRetry() const override {
    return (stream_.can_resume() || stream_.can_replay()) && call_.is_client_connected();
  }
  bool CanMove() const override {
    return CanRetry() && (stream_.can_resume() || call_.IsStarved());
  }
  bool ContinueAfterReset() override { return is_watch() && ++reset_count_ <= kMaxWatchResets; }
  void PrepareRetry() override;
  void OnRequestSent() override { call_.UpdateBuffers(); }
  void OnResponseHeaders(HeaderList&& headers, bool end_stream) override;
  void OnResponseData(absl::string_view bytes) override;
  void OnResponseEnd(HeaderList&& trailers) override;
  void OnBackendDone(const CallFailure* failure) override { call_.OnBackendDone(failure); }

 private:
  void RequestCheckpoint() override;
  void RequestLastCheckpoint(int64_t revision) override;
  bool AwaitsLastCheckpoint() const override { return stream_.awaits_last_checkpoint(); }

  // Called if the current node cannot continue the stream.
  void FailToResume(absl::string_view reason);
  void HandOverToMultiplexer();

  bool is_watch() const { return call_.method()->method == etcd::Method::kWatch; }
  bool is_on_etcd() const { return etcd_ != nullptr && etcd_->is_active(); }
  // etcd ignores the end of a Watch stream's requests, and RequestCheckpoint() may add more.
  bool ForwardsRequestEnd() const { return !is_watch() || !is_on_etcd(); }

  const ClusterRelayArgs args_;
  Call& call_ = args_.call;
  const SwitchStage* const etcd_;
  ResumableStream stream_;
  int reset_count_ = 0;
  // True from the loss of an established stream until the client receives another message.
  bool is_resuming_ = false;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_RESUMED_RELAY_H_
