// A gRPC Watch call. Without shards it is a plain ResumableCall. If the cluster is sharded when the
// call begins, or once a node redirects a watcher, the call runs a WatchMultiplexer with one
// BackendCall per shard. `backend_call_` then only holds the client's headers and unread requests.
//
// Not thread-safe. Each call belongs to one worker.
#ifndef SYNOD_BALANCER_CLUSTER_MULTIPLEXED_RELAY_H_
#define SYNOD_BALANCER_CLUSTER_MULTIPLEXED_RELAY_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "balancer/cluster/resumed_relay.h"
#include "balancer/cluster/streams/watch_multiplexer.h"

namespace synod::balancer {

class WatchCall final : public ResumableCall {
 public:
  explicit WatchCall(const Args& args);
  ~WatchCall() override;

 private:
  class ShardCall;

  void Begin() override;
  void OnRequestData(absl::string_view bytes) override;
  void FailToResume(absl::string_view reason) override;
  void OnFinished() override;
  size_t extra_buffered_bytes() const override;
  bool uses_one_shard() const override { return multiplexer_ == nullptr; }
  size_t UpdateResponseWindow() override;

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
  uint64_t sent_response_bytes() { return response_bytes_ - response_body().unsent_size(); }

  std::unique_ptr<WatchMultiplexer> multiplexer_;
  std::map<std::string, std::unique_ptr<ShardCall>> shard_calls_;
  std::string root_uuid_;
  uint64_t response_bytes_ = 0;  // The total in response_body() since multiplexing began.
  std::optional<EventLoop::TimerId> update_timer_;
  std::optional<EventLoop::TimerId> retry_timer_;
  std::optional<EventLoop::TimerId> idle_timer_;
  bool is_backlogged_ = false;
  bool is_finished_ = false;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_MULTIPLEXED_RELAY_H_
