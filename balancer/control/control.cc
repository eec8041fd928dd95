#include "balancer/control/control.h"

#include <map>
#include <set>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "absl/synchronization/mutex.h"
#include "balancer/control/core/cluster_map.h"
#include "balancer/control/core/shard_tracker.h"
#include "balancer/control/core/view_builder.h"
#include "balancer/control/core/view_updater.h"
#include "balancer/control/evidence_collector.h"
#include "balancer/control/registry_watcher.h"
#include "balancer/control/shard_controls.h"
#include "common/base/status_macros.h"
#include "common/base/steady_wait.h"
#include "common/diagnosis/diagnose.h"
#include "common/diagnosis/shards.h"
#include "common/net/socket.h"
#include "common/thread/thread_worker.h"
#include "common/thread/work_pool.h"

namespace synod::balancer {
namespace {

constexpr absl::Duration kVerdictCheckInterval = absl::Milliseconds(500);
// Limits the lookups that failing backends cause.
constexpr absl::Duration kMinResolveInterval = absl::Milliseconds(500);

class LoopControl final : public Control {
 public:
  LoopControl(ControlOptions options, Logger* log, const Clock* clock)
      : options_(std::move(options)),
        log_(log),
        clock_(clock),
        updater_(options_.generic, options_.ejection) {
    desired_.pool = options_.pool;
    desired_.settings = options_.settings;
    desired_.seeds = options_.seeds.addresses;
    if (!options_.shard.empty()) updater_.AdoptPermanently(options_.shard_uuid);
    Step();
    worker_.Start([this] {
      Step();
      CheckVerdict();
      return options_.tick_interval;
    });
  }

  ~LoopControl() override {
    worker_.Stop();
    registry_watcher_.reset();
    monitors_.clear();
  }

  void SetPublishCallback(PublishCallback publish) override {
    AwaitGeneration(ApplyChangeAndWake(
        [&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { publish_callback_ = std::move(publish); }));
  }

  std::shared_ptr<const View> view() const override {
    const absl::MutexLock lock(&mutex_);
    return latest_view_;
  }

  const Timeline& timeline() const override { return timeline_; }

  bool AwaitsRegistry() const override {
    const absl::MutexLock lock(&mutex_);
    return awaits_registry_ && options_.seeds.registry;
  }

  Settings settings() const override {
    const absl::MutexLock lock(&mutex_);
    return desired_.settings;
  }

  BackendAccess access() const override {
    const absl::MutexLock lock(&mutex_);
    return options_.monitor.access;
  }

  std::vector<std::shared_ptr<Control>> shards() const override { return shards_.List(); }

  cluster::v1::Diagnosis DiagnoseWithoutShards() const override {
    absl::ReleasableMutexLock lock(&mutex_);
    diagnosis::Evidence evidence = evidence_;
    const std::shared_ptr<const View> current = latest_view_;
    evidence.discovery_error = discovery_error_;
    if (options_.seeds.registry) evidence.registry_prefix = options_.seeds.registry->prefix;
    const auto own_conditions = options_.own_conditions;
    const auto add_evidence = options_.add_evidence;
    lock.Release();  // The callbacks take locks of their own.
    if (own_conditions) evidence.other_conditions["the balancer"] = own_conditions();
    if (add_evidence && current->shard.empty()) add_evidence(evidence);
    cluster::v1::Diagnosis own = diagnosis::Diagnose(evidence);
    if (!current->shard_map_error.empty()) diagnosis::AddUnreadableShardMap("the balancer", own);
    return own;
  }

  cluster::v1::Diagnosis Diagnose() const override {
    const std::shared_ptr<const View> current = view();
    cluster::v1::Diagnosis own = DiagnoseWithoutShards();
    if (current->shards.empty()) return own;
    std::map<std::string, cluster::v1::Diagnosis> others;
    for (const std::shared_ptr<Control>& shard : shards()) {
      if (!shard->view()->is_starting) others[shard->view()->shard] = shard->Diagnose();
    }
    return diagnosis::DiagnoseShards(own, others, *current->shard_map, current->shard_report.get());
  }

  absl::Status CheckOptions(const ControlOptions& options) const override {
    const absl::MutexLock lock(&mutex_);
    if (options.generic != options_.generic)
      return absl::InvalidArgumentError(
          "changing \"generic\" requires a restart or a new pool name");
    if (options.seeds.registry) return absl::OkStatus();
    WeightMap added_weights = options.settings.weights;
    for (const auto& [name, weight] : options_.settings.weights) added_weights.erase(name);
    for (const std::string& address : options.seeds.addresses) added_weights.erase(address);
    return CheckWeightNames(added_weights, ValidWeightNames(*latest_view_));
  }

  void Reconfigure(ControlOptions options) override {
    AwaitGeneration(ApplyChangeAndWake(
        [&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { pending_options_ = std::move(options); }));
  }

  absl::Status SetPolicy(absl::string_view name) override {
    return ModifySettings(
        [name](Settings& current) { current.policy = absl::StrReplaceAll(name, {{"-", "_"}}); });
  }
  absl::Status SetWeights(const WeightMap& weights) override {
    return ModifySettings([&weights](Settings& current) { current.weights = weights; });
  }
  absl::Status ChangeWeights(const WeightMap& weights,
                             const std::vector<std::string>& removed) override {
    return ModifySettings([&](Settings& current) {
      for (const std::string& name : removed) current.weights.erase(name);
      for (const auto& [name, weight] : weights) current.weights[name] = weight;
    });
  }

  absl::Status SetDrained(absl::string_view backend, bool drained) override {
    absl::StatusOr<Backend> found = FindBackend(backend);
    // A drain outlasts the backend's absence, so it must be possible to end it in the meantime.
    if (!found.ok() && !drained && IsDrained(backend)) found.emplace().name = std::string(backend);
    ASSIGN_OR_RETURN(const Backend target, std::move(found));
    if (!drained && IsDrainedByRegistration(target)) {
      return absl::FailedPreconditionError(absl::StrCat(
          target.name, " is drained by its registration; remove Metadata.drain from its key"));
    }
    AwaitGeneration(ApplyChangeAndWake([&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
      desired_.drained.erase(target.name);
      desired_.drained.erase(target.address);
      if (drained) desired_.drained.insert(target.name);
    }));
    return absl::OkStatus();
  }

  bool IsDrained(absl::string_view backend) const override {
    const absl::MutexLock lock(&mutex_);
    return desired_.drained.contains(std::string(backend));
  }

  absl::Status AdoptCluster(absl::string_view uuid_text) override {
    if (!view()->shard.empty())
      return absl::FailedPreconditionError("the shard map determines the cluster of a shard");
    const ClusterUuid uuid = ClusterUuid::Parse(uuid_text).value_or(ClusterUuid());
    std::set<std::string> reported_uuids;
    const uint64_t generation = ApplyChangeAndWake([&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
      for (const auto& [address, backend] : observed_) {
        if (!backend.connected || !backend.view || !backend.view->cluster_uuid) continue;
        reported_uuids.insert(backend.view->cluster_uuid.ToString());
        if (backend.view->cluster_uuid == uuid) uuid_to_adopt_ = uuid;
      }
    });
    if (!reported_uuids.contains(uuid.ToString())) {
      return absl::NotFoundError(
          absl::StrCat("no backend reports cluster \"", uuid_text, "\"; reported clusters: ",
                       reported_uuids.empty() ? "none" : absl::StrJoin(reported_uuids, ", ")));
    }
    AwaitGeneration(generation);
    return absl::OkStatus();
  }

  bool AwaitReady(absl::Duration timeout) const override {
    const auto has_ready_voter = [this]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
      return latest_view_->ReadyVoterCount() > 0;
    };
    const absl::MutexLock lock(&mutex_);
    return step_done_.Await(&mutex_, timeout, has_ready_voter);
  }

  absl::Status AwaitValidWeightNames(absl::Duration timeout) const override {
    const auto all_names_valid = [this]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
      return CheckWeightNames(desired_.settings.weights, ValidWeightNames(*latest_view_)).ok();
    };
    const absl::MutexLock lock(&mutex_);
    if (step_done_.Await(&mutex_, timeout, all_names_valid)) return absl::OkStatus();
    const bool names_known =
        options_.generic ? !latest_view_->backends.empty() : latest_view_->cluster_id != 0;
    if (!names_known) return absl::OkStatus();
    return CheckWeightNames(desired_.settings.weights, ValidWeightNames(*latest_view_));
  }

 private:
  // Runs `change` under the lock and wakes the loop. Every change increments a generation number.
  // Returns the new generation, which can be passed to AwaitGeneration().
  template <class F>
  uint64_t ApplyChangeAndWake(F change) {
    const absl::MutexLock lock(&mutex_);
    change();
    worker_.Wake();
    return ++desired_generation_;
  }

  // Blocks until the loop has published a view that reflects all changes up to `generation`.
  void AwaitGeneration(uint64_t generation) const {
    const auto is_processed = [this, generation]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
      return processed_generation_ >= generation;
    };
    const absl::MutexLock lock(&mutex_);
    mutex_.Await(absl::Condition(&is_processed));
  }

  template <class F>
  absl::Status ModifySettings(F change) {
    absl::Status status;
    const uint64_t generation = ApplyChangeAndWake([&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
      Settings new_settings = desired_.settings;
      change(new_settings);
      status = CheckSettings(new_settings);
      // Validate only the names of newly added weights. A leftover weight for a removed member must
      // not block other changes.
      WeightMap added_weights = new_settings.weights;
      for (const auto& [name, weight] : desired_.settings.weights) added_weights.erase(name);
      if (status.ok()) status = CheckWeightNames(added_weights, ValidWeightNames(*latest_view_));
      if (!status.ok()) return;
      desired_.settings = std::move(new_settings);
    });
    if (status.ok()) AwaitGeneration(generation);
    return status;
  }

  absl::StatusOr<Backend> FindBackend(absl::string_view name) const {
    const auto current_view = view();
    for (const Backend& backend : current_view->backends) {
      if (backend.name == name || backend.address == name) return backend;
    }
    return absl::NotFoundError(absl::StrCat("unknown backend \"", name, "\"; valid backends: ",
                                            absl::StrJoin(BackendNames(*current_view), ", ")));
  }

  bool IsDrainedByRegistration(const Backend& backend) const {
    const absl::MutexLock lock(&mutex_);
    const auto found = desired_.registrations.find(backend.address);
    return found != desired_.registrations.end() && found->second.is_draining;
  }

  // Returns the generation up to which calls of Reconfigure() have been applied.
  uint64_t ApplyPendingOptions() {
    absl::ReleasableMutexLock lock(&mutex_);
    const uint64_t generation = desired_generation_;
    if (!pending_options_) return generation;
    const ControlOptions previous = std::exchange(options_, *std::move(pending_options_));
    pending_options_.reset();
    const Settings current = std::exchange(desired_.settings, options_.settings);
    if (options_.settings.policy == previous.settings.policy)
      desired_.settings.policy = current.policy;
    if (options_.settings.weights == previous.settings.weights)
      desired_.settings.weights = current.weights;
    if (options_.seeds.Source().empty()) {
      desired_.seeds = options_.seeds.addresses;
      desired_.registrations.clear();
    }
    last_resolve_time_ = MonotonicTime::InfinitePast();
    discovery_error_.clear();
    // Destroying a monitor or the watcher waits for its callbacks, which take the mutex.
    lock.Release();

    shards_.OnOptionsChanged();
    updater_.SetEjectionOptions(options_.ejection);
    if (options_.monitor != previous.monitor) monitors_.clear();
    if (options_.seeds.Source() != previous.seeds.Source()) registry_watcher_.reset();
    return generation;
  }

  // Returns whether a backend is unreachable, or has failed a call since the last check.
  bool MayHaveLostBackend() {
    if (previous_view_ == nullptr) return false;
    bool is_missing = previous_view_->ReadyVoterCount() == 0;
    uint64_t failures = 0;
    for (const Backend& backend : previous_view_->backends) {
      is_missing |= backend.is_unreachable;
      failures += backend.stats->failures_total;
    }
    return std::exchange(checked_failures_, failures) != failures || is_missing;
  }

  // Keeps the seeds in line with the DNS name or the registry. Both are read on other threads.
  void DiscoverSeeds(MonotonicTime now) {
    const std::string source = options_.seeds.Source();
    if (options_.seeds.registry && registry_watcher_ == nullptr) {
      registry_watcher_ = RegistryWatcher::Start(
          options_.registry, options_.seeds.registry->prefix, log_,
          [this, source](const auto& addresses) { OnDiscovered(source, addresses); });
    }
    const absl::MutexLock lock(&mutex_);
    if (!options_.seeds.dns_target) return;
    const absl::Duration age = now - last_resolve_time_;
    if (age < options_.resolve_interval && (age < kMinResolveInterval || !MayHaveLostBackend()))
      return;
    // Post() fails while the previous lookup is still pending.
    resolver_.Post([this, source, resolve = options_.resolve, name = *options_.seeds.dns_target] {
      const absl::StatusOr<std::vector<std::string>> addresses = resolve(name);
      if (!addresses.ok()) return OnDiscovered(source, addresses.status());
      if (addresses->empty())
        return OnDiscovered(source,
                            absl::UnavailableError(absl::StrCat(name.host, " has no addresses")));
      DiscoveredBackends backends;
      for (const std::string& address : *addresses) backends.try_emplace(address);
      OnDiscovered(source, backends);
    });
  }

  // Keeps the previous seeds after an error, so that an outage of the source does not remove them.
  void OnDiscovered(const std::string& source,
                    const absl::StatusOr<DiscoveredBackends>& addresses) {
    ApplyChangeAndWake([&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
      if (source != options_.seeds.Source()) return;
      // The interval starts now, because a lookup can take longer than the interval itself.
      last_resolve_time_ = clock_->Monotonic();
      const std::string error =
          addresses.ok() ? "" : absl::StrCat(source, ": ", addresses.status().message());
      if (discovery_error_ != error && !addresses.ok())
        log_->Warn("failed to resolve backends").With("error", error);
      discovery_error_ = error;
      // An outage can look like a name that no longer exists. In the latter case, another server
      // may take over the address of a backend that has gone. Only nodes prove their identity.
      if (options_.generic && options_.seeds.dns_target && absl::IsNotFound(addresses.status())) {
        for (const auto& [address, backend] : observed_) {
          if (backend.is_gone()) std::erase(desired_.seeds, address);
        }
      }
      // Waiting would not help against an error such as a missing permission.
      if (!absl::IsUnavailable(addresses.status())) awaits_registry_ = false;
      if (!addresses.ok()) return;
      desired_.seeds.clear();
      for (const auto& [address, attributes] : *addresses) desired_.seeds.push_back(address);
      desired_.registrations = *addresses;
    });
  }

  void CheckVerdict() {
    const MonotonicTime now = clock_->Monotonic();
    if (now - verdict_check_time_ < kVerdictCheckInterval) return;
    verdict_check_time_ = now;
    const cluster::v1::Diagnosis current = Diagnose();
    if (verdict_ != current.verdict()) RecordVerdict(current, timeline_);
    verdict_ = current.verdict();
  }

  // Runs one iteration of the loop: copies the inputs, computes the view and publishes it.
  void Step() {
    DesiredState desired;
    ObservedBackends observed;
    PublishCallback publish;
    const uint64_t generation = ApplyPendingOptions();
    {
      const absl::MutexLock lock(&mutex_);
      desired = desired_;
      observed = observed_;
      publish = publish_callback_;
      if (uuid_to_adopt_) updater_.Adopt(std::exchange(uuid_to_adopt_, {}));
    }
    const MonotonicTime now = clock_->Monotonic();
    DiscoverSeeds(now);
    error_log_.LogNewErrors(observed, *log_);
    if (const ClusterUuid root = shard_tracker_.FindRoot(observed, updater_.cluster().uuid())) {
      log_->Warn(
              shard_tracker_.is_root_unconfirmed(root)
                  ? "no backend belongs to the root shard; locating the root through the shard map"
                  : "another cluster has replaced the root that the shard map names")
          .With("root_uuid", root.ToString());
      updater_.Adopt(root);
    }
    const std::vector<std::string> configured_seeds = desired.seeds;
    desired.seeds = shard_tracker_.RootSeeds(observed, configured_seeds);
    std::shared_ptr<const View> view = updater_.Update(
        desired, observed, now, [&](View& next) { UpdateShards(observed, now, next); });
    const bool routing_changed =
        previous_view_ == nullptr || previous_view_->version != view->version;
    RecordTransitions(previous_view_.get(), *view, timeline_);
    RecordElectionDetails(*view, observed, timeline_);
    if (publish != nullptr && (routing_changed || !was_publishing_)) publish(view);
    was_publishing_ = publish != nullptr;
    previous_view_ = view;
    // Stopping or reconnecting a monitor blocks, so it must not precede the publication.
    shards_.StopRemoved();
    std::set<std::string> addresses =
        AddressesToMonitor(updater_.cluster(), observed, desired.seeds);
    addresses.insert(configured_seeds.begin(), configured_seeds.end());
    SyncMonitors(addresses);
    const absl::MutexLock lock(&mutex_);
    evidence_ = evidence_collector_.Update(*view, observed, now);
    latest_view_ = std::move(view);
    processed_generation_ = generation;
    step_done_.SignalAll();
  }

  void UpdateShards(const ObservedBackends& observed, MonotonicTime now, View& view) {
    view.shards = shards_.Views();
    shard_tracker_.Update(observed, /*can_log_in=*/!options_.monitor.access.user.empty(), now,
                          view);
    if (!view.shard.empty()) return;
    shards_.Sync(view, options_);
    view.shards = shards_.Views();
  }

  void SyncMonitors(const std::set<std::string>& addresses) {
    const auto is_obsolete = [&](const auto& entry) { return !addresses.contains(entry.first); };
    // Destroy the monitors without holding mutex_. A monitor's destructor may wait for
    // UpdateObservedBackend(), which acquires mutex_.
    std::erase_if(monitors_, is_obsolete);
    {
      const absl::MutexLock lock(&mutex_);
      std::erase_if(observed_, is_obsolete);
      for (const std::string& address : addresses) observed_.try_emplace(address);
    }
    for (const std::string& address : addresses) {
      std::unique_ptr<BackendMonitor>& monitor = monitors_[address];
      if (monitor == nullptr) {
        monitor = BackendMonitor::Start(
            address, options_.monitor, options_.generic,
            [this, address](const auto& change) { UpdateObservedBackend(address, change); },
            clock_);
      } else {
        monitor->Tick();
      }
    }
  }

  // Applies `change` in place. Only the latest state of each backend is stored, so updates cannot
  // pile up if the loop is slow.
  void UpdateObservedBackend(const std::string& address,
                             const std::function<void(ObservedBackend&)>& change) {
    ApplyChangeAndWake(
        [&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { change(observed_.at(address)); });
  }

  // Only the loop thread changes the options, under mutex_. Other threads read them under mutex_.
  ControlOptions options_;
  Logger* const log_;
  const Clock* const clock_;
  Timeline timeline_{log_, clock_, options_.pool};

  // Accessed only by the loop thread.
  ViewUpdater updater_;
  ShardTracker shard_tracker_{options_.shard};
  EvidenceCollector evidence_collector_;
  BackendErrorLog error_log_;
  std::map<std::string, std::unique_ptr<BackendMonitor>> monitors_;
  std::unique_ptr<RegistryWatcher> registry_watcher_;
  std::shared_ptr<const View> previous_view_;
  std::string verdict_;
  MonotonicTime verdict_check_time_ = clock_->Monotonic();
  bool was_publishing_ = false;
  uint64_t checked_failures_ = 0;

  mutable absl::Mutex mutex_;
  mutable SteadyCondVar step_done_;                    // Signaled after each iteration.
  ObservedBackends observed_ ABSL_GUARDED_BY(mutex_);  // One entry per monitored address.
  DesiredState desired_ ABSL_GUARDED_BY(mutex_);
  std::optional<ControlOptions> pending_options_ ABSL_GUARDED_BY(mutex_);
  std::string discovery_error_ ABSL_GUARDED_BY(mutex_);
  bool awaits_registry_ ABSL_GUARDED_BY(mutex_) = true;
  ClusterUuid uuid_to_adopt_ ABSL_GUARDED_BY(mutex_);  // Cluster to adopt in the next iteration.
  MonotonicTime last_resolve_time_ ABSL_GUARDED_BY(mutex_) = MonotonicTime::InfinitePast();
  PublishCallback publish_callback_ ABSL_GUARDED_BY(mutex_);
  uint64_t desired_generation_ ABSL_GUARDED_BY(mutex_) = 0;
  uint64_t processed_generation_ ABSL_GUARDED_BY(mutex_) = 0;
  std::shared_ptr<const View> latest_view_ ABSL_GUARDED_BY(mutex_);
  diagnosis::Evidence evidence_ ABSL_GUARDED_BY(mutex_);

  // The threads of the following members wake the worker, so they must be destroyed before it.
  ThreadWorker worker_{"control"};
  ShardControls shards_{[this] { worker_.Wake(); }, log_, clock_};
  // Runs the DNS lookups. Declared last so that it is destroyed first.
  WorkPool resolver_{"resolver", /*max_threads=*/1, /*max_tasks=*/1};
};

}  // namespace

absl::StatusOr<std::vector<std::string>> SystemResolve(const HostPort& name) {
  bool is_unknown_name = false;
  const auto addresses = Resolve(name.ToString(), /*numeric_only=*/false, &is_unknown_name);
  if (is_unknown_name) return absl::NotFoundError(addresses.status().message());
  RETURN_IF_ERROR(addresses.status());
  std::vector<std::string> result;
  for (const SocketAddress& address : *addresses) result.push_back(address.ToString());
  return result;
}

std::unique_ptr<Control> Control::Start(ControlOptions options, Logger* log, const Clock* clock) {
  return std::make_unique<LoopControl>(std::move(options), log, clock);
}

}  // namespace synod::balancer
