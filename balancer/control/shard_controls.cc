#include "balancer/control/shard_controls.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/control/core/shard_tracker.h"
#include "balancer/control/pool_overrides.h"

namespace synod::balancer {
namespace {

ControlOptions InheritOptions(ControlOptions options, const shardpb::Shard& shard,
                              const std::string& policy, std::vector<std::string> seeds) {
  absl::StrAppend(&options.pool, "/", shard.name());
  options.shard = shard.name();
  options.shard_uuid = ClusterUuid::Parse(shard.uuid()).value_or(ClusterUuid());
  options.seeds = Seeds();
  options.seeds.addresses = std::move(seeds);
  options.registry = nullptr;
  Overrides own = OverridesOf(options, shard.name());
  // A new override of the whole pool ends the shard's local changes, even if its value is not new.
  if (const auto whole = OverridesOf(options).policy; whole && !own.policy)
    own.policy = {policy, whole->version};
  options.overrides = OverridesByShard{{"", std::move(own)}};
  options.settings.policy = policy;
  options.settings.weights.clear();
  options.own_conditions = nullptr;
  if (options.shard_conditions)
    options.own_conditions = std::bind_front(options.shard_conditions, options.pool);
  return options;
}

}  // namespace

ShardControls::~ShardControls() {
  RemoveUnlisted(/*map=*/nullptr);
  StopRemoved();
}

void ShardControls::Sync(const View& root_view, const ControlOptions& root_options,
                         const std::string& policy) {
  RemoveUnlisted(root_view.shard_map.get());
  if (root_view.shard_map == nullptr) return;
  if (std::exchange(policy_, policy) != policy) has_new_options_ = true;
  for (const shardpb::Shard& listed : root_view.shard_map->shards()) {
    if (listed.name() == etcd::kRootShard) continue;
    const auto found = shards_.find(listed.name());
    if (found == shards_.end()) {
      Start(listed.uuid(), InheritOptions(root_options, listed, policy_,
                                          AddressesOf(listed, /*with_endpoints=*/false)));
      continue;
    }
    Shard& shard = found->second;
    const std::shared_ptr<const View> view = shard.control->view();
    // The cluster ID is unknown until a member has responded.
    shard.uses_endpoints |= view->cluster_id == 0 && !view->is_starting;
    const std::vector<std::string> seeds = AddressesOf(listed, shard.uses_endpoints);
    if (shard.seeds == seeds && !has_new_options_) continue;
    shard.seeds = seeds;
    shard.control->Reconfigure(InheritOptions(root_options, listed, policy_, seeds));
  }
  has_new_options_ = false;
}

void ShardControls::Start(const std::string& uuid, const ControlOptions& options) {
  const std::shared_ptr<Control> control = Control::Start(options, log_, clock_);
  Shard started{
      .uuid = uuid, .seeds = options.seeds.addresses, .control = control, .view = control->view()};
  absl::ReleasableMutexLock lock(&mutex_);
  Shard* const shard = &(shards_[options.shard] = std::move(started));
  lock.Release();  // The callback takes the mutex, and SetPublishCallback() calls it.
  control->SetPublishCallback([this, shard](std::shared_ptr<const View> view) {
    {
      const absl::MutexLock view_lock(&mutex_);
      shard->view = std::move(view);
    }
    on_change_();
  });
}

void ShardControls::RemoveUnlisted(const shardpb::ShardMap* map) {
  for (auto next = shards_.begin(); next != shards_.end();) {
    const auto entry = next++;
    const shardpb::Shard* const listed =
        map == nullptr ? nullptr : etcd::FindShard(*map, entry->first);
    if (listed != nullptr && listed->uuid() == entry->second.uuid) continue;
    const absl::MutexLock lock(&mutex_);
    removed_.push_back(shards_.extract(entry));
  }
}

void ShardControls::StopRemoved() {
  // A caller of List() may keep a loop alive, so its callback must be removed before the Shard is.
  for (const auto& entry : removed_) entry.mapped().control->SetPublishCallback(nullptr);
  removed_.clear();
}

std::vector<std::shared_ptr<Control>> ShardControls::List() const {
  const absl::MutexLock lock(&mutex_);
  std::vector<std::shared_ptr<Control>> controls;
  for (const auto& [name, shard] : shards_) controls.push_back(shard.control);
  return controls;
}

std::vector<std::shared_ptr<const View>> ShardControls::Views() const {
  const absl::MutexLock lock(&mutex_);
  std::vector<std::shared_ptr<const View>> views;
  for (const auto& [name, shard] : shards_) views.push_back(shard.view);
  return views;
}

}  // namespace synod::balancer
