// Relays a gRPC Watch stream to a sharded cluster. It runs a WatchMultiplexer with one BackendCall
// per shard. The call's own backend() never starts, and only holds the client's headers and unread
// requests.
//
// Not thread-safe. Each relay belongs to one call.
#ifndef SYNOD_BALANCER_CLUSTER_MULTIPLEXED_RELAY_H_
#define SYNOD_BALANCER_CLUSTER_MULTIPLEXED_RELAY_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "balancer/cluster/relay_args.h"
#include "balancer/cluster/streams/watch_multiplexer.h"
#include "balancer/proxy/relay.h"

namespace synod::balancer {

class MultiplexedRelay final : public Relay {
 public:
  explicit MultiplexedRelay(const ClusterRelayArgs& args);
  ~MultiplexedRelay() override;

  // Takes the place of Begin() for a stream that has begun without shards. For `reset_count`, see
  // kMaxWatchResets.
  void Adopt(ResumableStream& stream, int reset_count);

  void Begin() override;
  void OnRequestData(absl::string_view bytes) override;
  void OnRequestEnd(HeaderList&& trailers) override;
  void OnFinished() override;
  size_t extra_buffered_bytes() const override;
  std::optional<size_t> UpdateResponseWindows() override;

 private:
  class ShardCall;

  void StartMultiplexing();
  // Moves the requests and responses. Must follow each input to the multiplexer.
  void Transfer();
  void SendResponses();
  void EnsureResponseStarted();
  // Update() also opens and closes the backend calls, which must not happen in their callbacks.
  void ScheduleUpdate();
  void Update(bool closes_idle_streams);
  // Runs `task` after `delay`, unless `timer` is already running.
  void Schedule(std::optional<EventLoop::TimerId>& timer, absl::Duration delay,
                std::function<void()> task);
  // Returns the number of response bytes that the client's connection has accepted.
  uint64_t sent_response_bytes() { return response_bytes_ - call_.response_body().unsent_size(); }

  Call& call_;
  ClientRevisions& revisions_;
  std::unique_ptr<WatchMultiplexer> multiplexer_;  // Null until the request headers have arrived.
  std::map<std::string, std::unique_ptr<ShardCall>> shard_calls_;
  std::string root_uuid_;
  uint64_t response_bytes_ = 0;  // The total in response_body() since multiplexing began.
  std::optional<EventLoop::TimerId> update_timer_;
  std::optional<EventLoop::TimerId> retry_timer_;
  std::optional<EventLoop::TimerId> idle_timer_;
  int reset_count_ = 0;
  bool is_backlogged_ = false;
  bool is_finished_ = false;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_MULTIPLEXED_RELAY_H_
