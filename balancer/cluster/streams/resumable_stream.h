// The state of a Watch, LeaseKeepAlive or Observe stream that can continue on another node. The
// bytes of both directions pass through this class. To the client, the responses of all nodes look
// like a single stream.
//
// If the class cannot follow a stream, for example because a request is malformed or very large,
// it passes the bytes through and can_resume() becomes false.
//
// Deterministic and not thread-safe. The proxy and the simulator both run this code.
#ifndef SYNOD_BALANCER_CLUSTER_STREAMS_RESUMABLE_STREAM_H_
#define SYNOD_BALANCER_CLUSTER_STREAMS_RESUMABLE_STREAM_H_

#include <cstddef>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "balancer/cluster/streams/message_splitter.h"
#include "balancer/cluster/streams/resumers.h"
#include "common/etcd/methods.h"
#include "common/http/header_list.h"

namespace synod::balancer {

class ResumableStream {
 public:
  static constexpr size_t kMaxRequestBytes = 64 << 10;  // Larger requests are not recorded.

  static bool Supports(etcd::Method method);

  // Precondition: Supports(method).
  explicit ResumableStream(etcd::Method method);
  explicit ResumableStream(std::unique_ptr<Resumer> resumer) : resumer_(std::move(resumer)) {}

  // Prepares a stream to a node, including the first one. Updates the request `headers` and returns
  // the first bytes of the request. Any held part of the previous node's response is discarded.
  // Precondition: can_resume() or can_replay().
  std::string Restart(HeaderList& headers);

  // Each of the following methods appends the bytes to forward to its last argument.
  void OnRequestBytes(absl::string_view bytes, std::string& to_node);
  void OnRequestEnd(std::string& to_node);
  // Returns Unavailable if the node rejected the resumed stream. The stream must then be ended.
  absl::Status OnResponseBytes(absl::string_view bytes, std::string& to_client);
  // Stops holding the current response in order to save memory. can_resume() is false until the
  // response is complete.
  void ReleaseResponse(std::string& to_client);

  void set_server_is_etcd(bool is_etcd) { resumer_->set_server_is_etcd(is_etcd); }
  // See Resumer.
  std::string RequestLastCheckpoint(int64_t revision) {
    return resumer_->RequestLastCheckpoint(revision);
  }
  bool awaits_last_checkpoint() const { return resumer_->awaits_last_checkpoint(); }

  // Frees state_bytes(). The stream can no longer be resumed.
  void StopTracking() { resumer_->StopTracking(); }

  bool can_resume() const { return resumer_->is_tracking() && responses_.is_at_boundary(); }
  // Returns true if the client has a part of a response that another node can replay. Restart()
  // then prepares a stream for that response alone, and must be called again once it is complete.
  bool can_replay() const { return !responses_.is_at_boundary() && resumer_->can_replay(); }
  bool is_replaying() const { return is_replaying_; }
  // Returns true if OnResponseBytes() has failed, but a WatchMultiplexer can adopt the stream.
  bool needs_multiplexer() const { return resumer_->is_redirected() && can_resume(); }
  int64_t max_revision() const { return resumer_->max_revision(); }
  size_t state_bytes() const { return resumer_->state_bytes() + requests_.held_bytes(); }
  size_t held_response_bytes() const { return responses_.held_bytes(); }

 private:
  // Removes from `bytes` what precedes the new part of a replay.
  absl::Status SkipReplayed(absl::string_view& bytes);
  MessageAction OnRequest(absl::string_view message, bool is_complete);
  MessageAction OnResponse(absl::string_view message, bool is_complete);

  std::unique_ptr<Resumer> resumer_;
  MessageSplitter requests_;
  MessageSplitter responses_;
  bool is_replaying_ = false;
  // Collects the watcher's confirmation, which precedes a replay. Unset once it is complete.
  std::optional<MessageSplitter> confirmation_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_STREAMS_RESUMABLE_STREAM_H_
