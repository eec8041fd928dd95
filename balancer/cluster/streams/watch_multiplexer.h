// Serves a client's Watch stream with one backend stream for each shard that has watchers of the
// client. The multiplexer assigns the watch IDs, follows redirects, and restores the watchers when
// a backend stream continues on another node. It never parses events. See "Watches on a sharded
// cluster" in docs/internals/balancer-protocol.md.
//
// Invariants:
//   - A watcher exists on at most one backend stream, and continues exactly where it left off.
//   - Creations take effect one at a time, so confirmations are in request order and no shard's
//     events wait for another shard's confirmation.
//   - While the client has a part of a response, it receives nothing but the rest of that response.
//
// The class makes no callbacks. After each input, the owner must act on all outputs.
//
// Deterministic and not thread-safe. The proxy and the simulator both run this code.
#ifndef SYNOD_BALANCER_CLUSTER_STREAMS_WATCH_MULTIPLEXER_H_
#define SYNOD_BALANCER_CLUSTER_STREAMS_WATCH_MULTIPLEXER_H_

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/cluster/streams/resumable_stream.h"
#include "balancer/cluster/streams/watch_state.h"
#include "balancer/failover/call_failure.h"
#include "common/base/backoff.h"
#include "common/etcd/revision_clock.h"
#include "common/etcd/shard_map.h"
#include "common/grpc/message_reader.h"
#include "common/http/header_list.h"
#include "etcd/watch.pb.h"

namespace synod::balancer {

class WatchMultiplexer {
 public:
  // `headers` are those of the client's request. `map` is null if the balancer has none.
  WatchMultiplexer(const HeaderList& headers, std::shared_ptr<const shardpb::ShardMap> map);
  ~WatchMultiplexer();

  // Takes over the watchers and pending requests of `stream`, whose backend stream the owner must
  // close. Must be the first input. Precondition: stream.can_resume().
  void Adopt(ResumableStream& stream);

  // Inputs.

  // The map only saves redirects, except that a watcher waits until its shard is in the map.
  void set_map(const std::shared_ptr<const shardpb::ShardMap>& map) { map_ = map; }
  // Sets the revisions that a shard must catch up with before it confirms a new watcher.
  void set_clock(const etcd::CallerClock& clock) { clock_ = clock; }
  // To bound the memory, the owner should hold back requests unless accepts_requests().
  void OnRequestBytes(absl::string_view bytes);
  // While the client is backlogged, the multiplexer adds no responses of its own.
  void SetBacklogged(bool is_backlogged);
  // See retry_delay(). Returns false if a watcher has timed out. If `map_error` says why the map is
  // unreadable, the watchers of unknown shards are canceled with that reason.
  bool OnRetryTimer(absl::string_view map_error = {});

  // The methods that take a `shard` require that its backend stream has been opened.
  void OnResponseBytes(const std::string& shard, absl::string_view bytes);
  // Starts to forward the largest incomplete response, in order to save memory.
  void ReleaseResponse();
  // Prepares an attempt on a node of `shard`, including the first one. Updates the request
  // `headers` and returns the first bytes of the request.
  std::string Restart(const std::string& shard, HeaderList& headers);
  // Reports that the backend stream is closed because no node of `shard` can serve it.
  void OnShardFailed(const std::string& shard, const CallFailure& failure);

  // Outputs.

  // The owner must close the backend stream to `shard`, if any, and then open one if `opens`.
  struct StreamChange {
    std::string shard;
    bool opens = false;
  };
  // Returns the next change, if any. A stream without watchers stays open unless
  // `closes_idle_streams` is true.
  std::optional<StreamChange> TakeStreamChange(bool closes_idle_streams = true);
  bool has_stream_change(bool opens) const;
  // These methods return the bytes to send to a shard and to the client, with gRPC framing.
  std::string TakeRequests(const std::string& shard);
  std::string TakeResponses() { return std::exchange(responses_, {}); }
  // If a watcher waits for its shard, returns the delay after which to call OnRetryTimer().
  std::optional<absl::Duration> retry_delay() const;
  // If set, the owner must end the client's stream after the remaining responses.
  const std::optional<CallFailure>& failure() const { return failure_; }

  // Returns the highest revision in the responses to the client.
  int64_t max_revision() const { return max_revision_; }
  // Returns false while the queue of requests is full.
  bool accepts_requests() const;
  // Returns the shard of the response that the client has only in part, or an empty string.
  absl::string_view mid_response_shard() const;
  // Returns how many bytes from `shard` wait for the end of another shard's response. They must
  // keep occupying the flow-control window.
  size_t blocked_bytes(const std::string& shard) const;
  size_t held_response_bytes() const;  // The size of the incomplete responses.
  size_t buffered_bytes() const;       // The approximate size of all state.

 private:
  struct ShardStream;
  class ShardResumer;

  struct Watcher : WatcherRecord {
    std::string shard = etcd::kRootShard;
    int64_t map_version = 0;         // The map that chose `shard`, until the shard has accepted.
    ShardStream* stream = nullptr;   // Null while the watcher is in `waiting_`.
    bool is_active = false;          // The current node has confirmed the watcher.
    bool is_canceling = false;       // The client awaits the response to its cancel request.
    uint64_t progress_requests = 0;  // The value of `progress_requests_` at the last notification.
    absl::Duration wait_time{};      // Time spent in `waiting_` since the last confirmation.
  };
  // The watcher whose creation the client awaits.
  struct Creation {
    int64_t id;
    bool has_automatic_id;
  };

  // Does the work that had to wait for the client or for the end of a response.
  void Proceed();
  void QueueRequests(absl::string_view bytes);
  void PopRequest();
  bool TryHandleRequest(const etcdserverpb::WatchRequest& request);  // False if it must wait.
  bool TryCreate(const etcdserverpb::WatchCreateRequest& request);
  // Returns the ID that `request` gets if its turn is now. A canceling watcher may still hold it.
  int64_t IdFor(const etcdserverpb::WatchCreateRequest& request) const;
  void Cancel(int64_t id);
  // While the queue waits for one shard, serves its progress and cancel requests in the others.
  void BypassBlockedShard();
  // Returns true if `request`, which follows the examined requests, needs no further handling.
  bool TryBypass(const etcdserverpb::WatchRequest& request, const ShardStream* blocked);
  bool has_queued_progress_request() const;

  void AddWatcher(etcdserverpb::WatchCreateRequest request, int64_t id);
  // Consults the map only if it is newer than the map or redirect that chose the current shard.
  void ChooseShard(Watcher& watcher) const;
  // Chooses the shard of a waiting watcher, and sends the watcher there if the shard is known.
  void Dispatch(Watcher& watcher);
  void Send(Watcher& watcher);
  void Detach(Watcher& watcher);  // Makes the watcher wait.
  void Erase(Watcher& watcher);
  // Tells the client that the watcher is canceled or was not created, and erases it.
  void End(Watcher& watcher, absl::string_view reason);
  void RejectCreation(absl::string_view reason);
  void Respond(int64_t id, int64_t revision, etcdserverpb::WatchResponse response);
  // Handles waiting watchers whose shard is unavailable.
  void OnUnavailable(const std::set<int64_t>& ids, const CallFailure& failure);

  void Read(ShardStream& stream, absl::string_view bytes);
  // These methods handle the message whose envelope is in `response_`.
  MessageAction OnResponse(ShardStream& stream, absl::string_view message, bool is_complete);
  MessageAction OnCreated(ShardStream& stream);
  MessageAction OnCanceled(Watcher& watcher);
  MessageAction OnProgress(ShardStream& stream);
  MessageAction FailToResume(const ShardStream& stream, absl::string_view reason);

  bool is_known(const std::string& shard) const;
  bool is_new(const Watcher& watcher) const { return creation_ && creation_->id == watcher.id(); }

  const bool requires_leader_;
  std::shared_ptr<const shardpb::ShardMap> map_;
  etcd::CallerClock clock_;
  int64_t max_revision_ = 0;
  GrpcMessageReader request_reader_;
  std::deque<etcdserverpb::WatchRequest> requests_;  // Received but not handled.
  size_t examined_requests_ = 0;  // How many of them TryBypass() has left in the queue.
  // The last `once_examined_requests_` of those were examined only while `blocked_stream_` blocked.
  size_t once_examined_requests_ = 0;
  const ShardStream* blocked_stream_ = nullptr;
  std::map<int64_t, Watcher> watchers_;
  std::set<int64_t> waiting_;       // The watchers that are on no backend stream.
  std::set<int64_t> progress_due_;  // The watchers that need a notification of their own.
  std::optional<Creation> creation_;
  std::map<std::string, std::unique_ptr<ShardStream>> streams_;
  ShardStream* mid_response_stream_ = nullptr;  // See mid_response_shard().
  size_t request_bytes_ = 0;                    // The size of `requests_`.
  size_t watcher_bytes_ = 0;                    // The size of `watchers_`.
  int64_t next_watch_id_ = 0;
  uint64_t progress_requests_ = 0;  // The number that the client has sent.
  Backoff retry_backoff_;
  bool is_backlogged_ = false;
  etcdserverpb::WatchResponse response_;  // The latest response of any shard, without its events.
  std::string responses_;
  std::optional<CallFailure> failure_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_STREAMS_WATCH_MULTIPLEXER_H_
