// The control loops of the shards other than the root. The root's loop owns them, and publishes
// their views as part of its own, so that the proxy always has a pool for each shard in the map.
//
// Thread safety: List() and Views() are thread-safe. Only the root's loop may call the other
// methods.
#ifndef SYNOD_BALANCER_CONTROL_SHARD_CONTROLS_H_
#define SYNOD_BALANCER_CONTROL_SHARD_CONTROLS_H_

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "absl/synchronization/mutex.h"
#include "balancer/control/control.h"
#include "common/etcd/shard_map.h"

namespace synod::balancer {

class ShardControls {
 public:
  // `on_change` is called on another thread whenever Views() has changed.
  ShardControls(std::function<void()> on_change, Logger* log, const Clock* clock)
      : on_change_(std::move(on_change)), log_(log), clock_(clock) {}
  ~ShardControls();

  // Starts, updates and removes the loops to match the map in `root_view`. The shards inherit
  // `policy`, and all of `root_options` except the policy, the seeds and the weights.
  void Sync(const View& root_view, const ControlOptions& root_options, const std::string& policy);
  // Stops the loops that Sync() has removed. Blocks while their monitors end.
  void StopRemoved();
  // Makes the next Sync() apply `root_options` to all running loops.
  void OnOptionsChanged() { has_new_options_ = true; }

  // Both results are sorted by the name of the shard.
  std::vector<std::shared_ptr<Control>> List() const;
  std::vector<std::shared_ptr<const View>> Views() const;  // As last published.

 private:
  struct Shard {
    std::string uuid;
    std::vector<std::string> seeds;
    bool uses_endpoints = false;  // No advertised address responded.
    std::shared_ptr<Control> control;
    std::shared_ptr<const View> view;  // Guarded by `mutex_`.
  };

  void Start(const std::string& uuid, const ControlOptions& options);
  void RemoveUnlisted(const shardpb::ShardMap* map);

  const std::function<void()> on_change_;
  Logger* const log_;
  const Clock* const clock_;
  std::string policy_;
  bool has_new_options_ = false;
  mutable absl::Mutex mutex_;  // Held to change `shards_`, and to read it on other threads.
  std::map<std::string, Shard> shards_;
  // A node handle preserves the address of its Shard, which the publish callback uses.
  std::vector<std::map<std::string, Shard>::node_type> removed_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_SHARD_CONTROLS_H_
