// A resumer follows the messages of one stream, so that it can recreate the stream's state on
// another node. There is one kind of resumer for each method.
//
// Not thread-safe.
#ifndef SYNOD_BALANCER_CLUSTER_STREAMS_RESUMERS_H_
#define SYNOD_BALANCER_CLUSTER_STREAMS_RESUMERS_H_

#include <cstddef>
#include <memory>
#include <string>

#include "absl/strings/string_view.h"
#include "balancer/cluster/streams/message_splitter.h"
#include "common/http/header_list.h"

namespace synod::balancer {

class Resumer {
 public:
  virtual ~Resumer() = default;

  // Records a request. Requests are always forwarded unchanged. Precondition: is_tracking().
  virtual void OnRequest(absl::string_view message) = 0;

  // Records a response and decides whether the client sees it. See MessageSplitter::Visitor.
  virtual MessageAction OnResponse(absl::string_view message, bool is_complete) = 0;

  // Prepares a new stream to a node. Updates `headers` and returns the framed requests to send
  // first. Precondition: is_tracking().
  virtual std::string Restart(HeaderList& headers) = 0;

  // Like Restart(), but prepares a stream that only replays the partly forwarded response. The node
  // sends one other message first. Precondition: can_replay().
  virtual std::string Replay(HeaderList& /*headers*/) { return {}; }
  virtual bool can_replay() const { return false; }

  // etcd sends no checkpoint while a watcher of the stream starts in the future. Returns the framed
  // requests that cancel the watchers beyond `revision` in etcd alone, and ask for a checkpoint for
  // the others, or an empty string if none is needed. Restart() must follow.
  virtual std::string RequestLastCheckpoint(int64_t /*revision*/) { return {}; }
  virtual bool awaits_last_checkpoint() const { return false; }

  // Returns the highest revision in the responses to watchers.
  virtual int64_t max_revision() const { return 0; }

  // Returns the approximate size of the recorded state.
  virtual size_t state_bytes() const = 0;

  // Discards the recorded state. The stream continues but can no longer be resumed.
  void StopTracking() {
    is_tracking_ = false;
    Clear();
  }
  bool is_tracking() const { return is_tracking_; }

  // Says whether the next responses come from etcd instead of a node.
  void set_server_is_etcd(bool is_etcd) { server_is_etcd_ = is_etcd; }
  bool server_is_etcd() const { return server_is_etcd_; }

  // Returns the reason why the new node rejected the resumed stream, or an empty string if it did
  // not.
  virtual absl::string_view error() const { return {}; }
  // Returns true if error() is due to keys that belong to another shard.
  virtual bool is_redirected() const { return false; }

 private:
  // Frees the recorded state.
  virtual void Clear() = 0;

  bool is_tracking_ = true;
  bool server_is_etcd_ = false;
};

// Recreates each watcher at the revision after its last event, and repeats the pending requests.
std::unique_ptr<Resumer> MakeWatchResumer();

// Repeats the renewals that have not received a response.
std::unique_ptr<Resumer> MakeKeepAliveResumer();

// Repeats the request, and continues at the revision of the last response.
std::unique_ptr<Resumer> MakeObserveResumer();

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_STREAMS_RESUMERS_H_
