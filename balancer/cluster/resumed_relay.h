// A gRPC Watch, LeaseKeepAlive or Observe call that continues on another node if its node fails or
// is drained. failover/resumable_stream.h has the protocol logic.
//
// If the new node rejects the resumed stream, for example because the client's password has
// changed, the call ends with UNAVAILABLE. etcd's clients then reopen the stream.
//
// Not thread-safe. Each call belongs to one worker.
#ifndef SYNOD_BALANCER_CLUSTER_RESUMED_RELAY_H_
#define SYNOD_BALANCER_CLUSTER_RESUMED_RELAY_H_

#include <cstddef>
#include <optional>

#include "absl/strings/string_view.h"
#include "balancer/cluster/streams/resumable_stream.h"
#include "balancer/cluster/cluster_call.h"
#include "common/http/header_list.h"

namespace synod::balancer {

class ResumableCall : public ClusterCall {
 public:
  // Precondition: ResumableStream::Supports(args.method->method).
  explicit ResumableCall(const Args& args) : ClusterCall(args), stream_(args.method->method) {}

 protected:
  // Sets the retry rules of a backend call whose request headers are complete.
  static void MakeResumable(BackendCall& backend);
  // Returns true if the client must not see `code` from a node on which its stream was resumed.
  static bool IsRejectedResumption(std::optional<absl::StatusCode> code);

  void Begin() override;
  void OnRequestData(absl::string_view bytes) override;
  void OnRequestEnd(HeaderList&& trailers) override;
  size_t extra_buffered_bytes() const override {
    return stream_.state_bytes() + stream_.held_response_bytes();
  }

  bool CanRetry() const override {
    return (stream_.can_resume() || stream_.can_replay()) && is_client_connected();
  }
  bool CanMove() const override { return CanRetry() && (stream_.can_resume() || IsStarved()); }
  bool ContinueAfterReset() override;
  void RequestCheckpoint() override;
  void RequestLastCheckpoint(int64_t revision) override;
  bool AwaitsLastCheckpoint() const override { return stream_.awaits_last_checkpoint(); }
  void PrepareRetry() override;
  void OnResponseHeaders(HeaderList&& headers, bool end_stream) override;
  void OnResponseData(absl::string_view bytes) override;
  void OnResponseEnd(HeaderList&& trailers) override;

  // Called if the current node cannot continue the stream. Ends the call with UNAVAILABLE.
  virtual void FailToResume(absl::string_view reason);

  ResumableStream stream_;
  int reset_count_ = 0;  // Since the client last kept up with the stream.

 private:
  // etcd ignores the end of a Watch stream's requests, and RequestCheckpoint() may add more.
  bool ForwardsRequestEnd() const {
    return method_->method != etcd::Method::kWatch || !is_on_etcd();
  }

  // True from the loss of an established stream until the client receives another message.
  bool is_resuming_ = false;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_RESUMED_RELAY_H_
