#include "balancer/control/control.h"

#include <algorithm>
#include <map>
#include <ranges>
#include <set>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "absl/synchronization/mutex.h"
#include "balancer/control/control_resources.h"
#include "balancer/control/core/backend_selection.h"
#include "balancer/control/core/cluster_map.h"
#include "balancer/control/core/shard_tracker.h"
#include "balancer/control/core/view_builder.h"
#include "balancer/control/core/view_updater.h"
#include "balancer/control/evidence_collector.h"
#include "balancer/control/pool_overrides.h"
#include "balancer/control/registry_watcher.h"
#include "balancer/control/shard_controls.h"
#include "balancer/view/pool_activity.h"
#include "common/base/lifetime_guard.h"
#include "common/base/status_macros.h"
#include "common/base/steady_wait.h"
#include "common/diagnosis/diagnose.h"
#include "common/diagnosis/shards.h"
#include "common/net/socket.h"

namespace synod::balancer {
namespace {

constexpr absl::Duration kVerdictCheckInterval = absl::Milliseconds(500);
// Limits the lookups that failing backends cause.
constexpr absl::Duration kMinResolveInterval = absl::Milliseconds(500);
constexpr absl::Duration kSlowLookupTime = absl::Seconds(1);
// The steps go on for this long after the last call, so that its result takes effect.
constexpr absl::Duration kIdleDelay = absl::Seconds(1);
// An idle pool still has slow timers, such as the decay of its ejection times.
constexpr absl::Duration kIdleStepInterval = OutlierDetector::kDecayInterval;
// How often a pool asks whether other pools have made room for its excess backends.
constexpr absl::Duration kQuotaRetryInterval = absl::Seconds(1);

// Returns true if the backend has open calls, or a state that must end on time.
bool NeedsTicks(const Backend& backend) {
  return backend.state == BackendState::kEjected || backend.slow_start_time ||
         backend.avoided_methods.any() || backend.stats->in_flight() > 0 ||
         !backend.stats->gate.is_idle();
}

class LoopControl final : public Control {
 public:
  LoopControl(ControlOptions options, Logger* log, const Clock* clock)
      : resources_(options.resources ? options.resources : std::make_shared<ControlResources>()),
        is_generic_(options.generic),
        options_(std::move(options)),
        log_(log),
        clock_(clock),
        updater_(options_.generic, options_.ejection) {
    options_.resources = resources_;
    desired_.pool = options_.pool;
    desired_.settings = OverriddenSettings(options_);
    desired_.drained = OverridesOf(options_).drains;
    desired_.seeds = options_.seeds.addresses;
    if (!options_.shard.empty()) updater_.AdoptPermanently(options_.shard_uuid);
    Step();
    step_task_.Start([this] {
      const absl::Duration delay = Step();
      return std::min(delay, CheckVerdict());
    });
    resolve_task_.Start([this] { return StartLookupIfDue(); });
  }

  ~LoopControl() override {
    step_task_.Stop();
    resolve_task_.Stop();
    activity_->Close();
    lookup_lifetime_.End();
    registry_lifetime_.reset();
    monitors_.clear();
  }

  void SetPublishCallback(PublishCallback publish) override {
    const absl::MutexLock lock(&step_mutex_);
    publish_ = std::move(publish);
    if (publish_ != nullptr) publish_(previous_view_);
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
    const absl::Duration age = clock_->Monotonic() - evidence_time_;
    for (diagnosis::Observation& observation : evidence.observations) *observation.duration += age;
    AddDiscoveryEvidence(evidence);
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
    return CheckWeights(added_weights);
  }

  void Reconfigure(ControlOptions options) override {
    ApplyOptions(std::move(options));
    resolve_task_.Wake();
    StepNow();
  }

  absl::Status SetPolicy(absl::string_view name) override {
    return ModifySettings([name](Settings& current) {
      current.shard_policy.reset();
      current.policy = absl::StrReplaceAll(name, {{"-", "_"}});
    });
  }
  absl::Status SetRootPolicy(absl::string_view name) override {
    return ModifySettings([name](Settings& current) {
      if (!current.shard_policy) current.shard_policy = current.policy;
      current.policy = absl::StrReplaceAll(name, {{"-", "_"}});
    });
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

  void DiscardLocalSettings() override {
    ChangeInputs([&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
      desired_.settings = OverriddenSettings(options_);
    });
    StepNow();
  }

  absl::StatusOr<Backend> FindDrainTarget(absl::string_view backend, bool drained) const override {
    absl::StatusOr<Backend> found = FindBackend(backend);
    // A drain outlasts the backend's absence, so it must be possible to end it in the meantime.
    if (!found.ok() && !drained && IsDrained(backend)) found.emplace().name = std::string(backend);
    if (!found.ok() || drained || !IsDrainedByRegistration(*found)) return found;
    return absl::FailedPreconditionError(absl::StrCat(
        found->name, " is drained by its registration; remove Metadata.drain from its key"));
  }

  absl::Status SetDrained(absl::string_view backend, bool drained, bool ends_calls) override {
    ASSIGN_OR_RETURN(const Backend target, FindDrainTarget(backend, drained));
    ChangeInputs([&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
      const Drain* const current = FindDrain(desired_.drained, target);
      Drain drain = current != nullptr ? *current : Drain();
      drain.ends_calls |= ends_calls;
      desired_.drained.erase(target.name);
      desired_.drained.erase(target.address);
      if (drained) desired_.drained[target.name] = drain;
    });
    StepNow();
    return absl::OkStatus();
  }

  OperatorState DescribeOperatorState() const override {
    const absl::MutexLock lock(&mutex_);
    const bool knows_backends =
        discovery_error_.empty() && excess_count_ == 0 &&
        (!is_generic_ ? latest_view_->cluster_id != 0
                      : options_.seeds.Source().empty() || has_selected_seeds_);
    return DescribeOverrides(options_, desired_, *latest_view_, knows_backends);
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
    ChangeInputs([&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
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
    StepNow();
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
      return CheckWeights(options_.settings.weights).ok();
    };
    const absl::MutexLock lock(&mutex_);
    if (step_done_.Await(&mutex_, timeout, all_names_valid)) return absl::OkStatus();
    const bool names_known =
        options_.generic ? !latest_view_->backends.empty() : latest_view_->cluster_id != 0;
    if (!names_known) return absl::OkStatus();
    return CheckWeights(options_.settings.weights);
  }

 private:
  // Runs `change` under the lock. The caller must arrange for a step.
  template <class F>
  void ChangeInputs(F change) {
    const absl::MutexLock lock(&mutex_);
    change();
    has_new_inputs_ = true;
  }

  // Publishes the changes so far. Waiting for the loop instead could deadlock, because the root of
  // a sharded cluster changes its shards from there.
  void StepNow() {
    Step();
    step_task_.Wake();  // The change may have started a timer.
  }

  absl::Status CheckWeights(const WeightMap& weights) const ABSL_SHARED_LOCKS_REQUIRED(mutex_) {
    if (weights.empty()) return absl::OkStatus();
    return CheckWeightNames(weights, ValidWeightNames(*latest_view_));
  }

  template <class F>
  absl::Status ModifySettings(F change) {
    absl::Status status;
    ChangeInputs([&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
      Settings new_settings = desired_.settings;
      change(new_settings);
      status = CheckSettings(new_settings);
      // Validate only the names of newly added weights. A leftover weight for a removed member must
      // not block other changes.
      WeightMap added_weights = new_settings.weights;
      for (const auto& [name, weight] : desired_.settings.weights) added_weights.erase(name);
      if (status.ok()) status = CheckWeights(added_weights);
      if (!status.ok()) return;
      desired_.settings = std::move(new_settings);
    });
    if (status.ok()) StepNow();
    return status;
  }

  absl::StatusOr<Backend> FindBackend(absl::string_view name) const {
    const auto current_view = view();
    for (const Backend& backend : current_view->backends) {
      if (backend.name == name || backend.address == name) return backend;
    }
    // Its open calls can still be awaited and ended.
    for (const Backend& backend : current_view->departed_backends) {
      if (backend.name == name) return backend;
    }
    return absl::NotFoundError(absl::StrCat("unknown backend \"", name, "\"; valid backends: ",
                                            ListNames(BackendNames(*current_view))));
  }

  bool IsDrainedByRegistration(const Backend& backend) const {
    const absl::MutexLock lock(&mutex_);
    const auto found = desired_.registrations.find(backend.address);
    return found != desired_.registrations.end() && found->second.is_draining;
  }

  void ApplyOptions(ControlOptions options) {
    options.resources = resources_;
    const absl::MutexLock step_lock(&step_mutex_);
    absl::ReleasableMutexLock lock(&mutex_);
    const ControlOptions previous = std::exchange(options_, std::move(options));
    ApplyOverrides(previous, options_, desired_);
    if (options_.seeds.Source().empty()) {
      desired_.seeds = options_.seeds.addresses;
      desired_.registrations.clear();
    }
    const bool has_new_source = options_.seeds.Source() != previous.seeds.Source() ||
                                options_.registry_mode() != previous.registry_mode();
    if (has_new_source) {
      discovery_.reset();
      has_selected_seeds_ = false;
      discovery_error_.clear();
      excess_count_ = 0;
    }
    last_resolve_time_ = MonotonicTime::InfinitePast();
    has_new_inputs_ = true;
    // Ending a monitor or a registry's reports waits for their callbacks, which take the mutex.
    lock.Release();

    shards_.OnOptionsChanged();
    updater_.SetEjectionOptions(options_.ejection);
    if (options_.monitor != previous.monitor) monitors_.clear();
    if (has_new_source || UsesTls(options_) != UsesTls(previous)) registry_lifetime_.reset();
  }

  static bool UsesTls(const ControlOptions& options) {
    return options.monitor.access.credentials != nullptr;
  }

  // Brings the next DNS lookup forward if a backend is unreachable, or has failed a call.
  void CheckForLostBackends(const View& view) {
    bool is_missing = view.ReadyVoterCount() == 0;
    uint64_t failures = 0;
    for (const Backend& backend : view.backends) {
      is_missing |= backend.is_unreachable;
      failures += backend.stats->failures_total;
    }
    const bool has_failed = std::exchange(checked_failures_, failures) != failures;

    const absl::MutexLock lock(&mutex_);
    const bool was_urgent = lacks_backend_ || has_failed_call_;
    lacks_backend_ = is_missing;
    has_failed_call_ |= has_failed;
    if (!was_urgent && (is_missing || has_failed)) resolve_task_.Wake();
  }

  // Returns the time until the next lookup is due.
  absl::Duration StartLookupIfDue() {
    const absl::MutexLock lock(&mutex_);
    if (!options_.seeds.dns_target || is_resolving_) return absl::InfiniteDuration();
    absl::Duration interval = options_.resolve_interval;
    if (lacks_backend_ || has_failed_call_) interval = std::min(interval, kMinResolveInterval);
    const absl::Duration delay = last_resolve_time_ + interval - clock_->Monotonic();
    if (delay > absl::ZeroDuration()) return delay;

    is_resolving_ = true;
    has_failed_call_ = false;
    WorkPool& resolver = was_lookup_slow_ ? resources_->slow_resolver : resources_->resolver;
    resolver.Post([this, lifetime = lookup_lifetime_.token(), source = options_.seeds.Source(),
                   resolve = options_.resolve, name = *options_.seeds.dns_target] {
      lifetime.RunIfAlive([&] {
        const MonotonicTime start_time = clock_->Monotonic();
        OnResolved(source, name, resolve(name), start_time);
      });
    });
    return absl::InfiniteDuration();
  }

  void OnResolved(const std::string& source, const HostPort& name,
                  const absl::StatusOr<std::vector<std::string>>& addresses,
                  MonotonicTime start_time) {
    if (!addresses.ok()) {
      OnDiscovered(source, addresses.status());
    } else if (addresses->empty()) {
      OnDiscovered(source, absl::UnavailableError(absl::StrCat(name.host, " has no addresses")));
    } else {
      Discovery discovery;
      for (const std::string& address : *addresses) discovery.backends.try_emplace(address);
      OnDiscovered(source, discovery);
    }

    const absl::MutexLock lock(&mutex_);
    is_resolving_ = false;
    was_lookup_slow_ = clock_->Monotonic() - start_time >= kSlowLookupTime;
    // The interval starts now, because a lookup can take longer than the interval itself.
    if (source == options_.seeds.Source()) last_resolve_time_ = clock_->Monotonic();
    resolve_task_.Wake();
  }

  // Keeps the previous seeds after an error, so that an outage of the source does not remove them.
  void OnDiscovered(const std::string& source, const absl::StatusOr<Discovery>& result) {
    const absl::MutexLock lock(&mutex_);
    if (source != options_.seeds.Source()) return;
    const std::string error =
        result.ok() ? "" : absl::StrCat(source, ": ", result.status().message());
    const bool is_new_error = std::exchange(discovery_error_, error) != error;
    if (is_new_error && !result.ok()) log_->Warn("failed to resolve backends").With("error", error);
    // Waiting would not help against an error such as a missing permission.
    if (!absl::IsUnavailable(result.status())) awaits_registry_ = false;

    // An outage can look like a name that no longer exists. In the latter case, another server
    // may take over the address of a backend that has gone. Only nodes prove their identity.
    if (is_generic_ && options_.seeds.dns_target && absl::IsNotFound(result.status())) {
      const size_t removed_count = std::erase_if(
          desired_.seeds, [&](const std::string& address) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
            const auto found = observed_.find(address);
            if (found == observed_.end() || !found->second.is_gone()) return false;
            if (discovery_) discovery_->backends.erase(address);
            return true;
          });
      has_new_inputs_ |= removed_count > 0;
    }
    if (result.ok() && discovery_ != *result) {
      discovery_ = *result;
      has_new_inputs_ = true;
    }
    if (has_new_inputs_ || is_new_error) step_task_.Wake();
  }

  // Derives the seeds from the latest result of the DNS name or the registry, if there is one.
  void SelectSeeds() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    if (!discovery_) return quota_share_.Set(desired_.seeds.size());
    BackendSelection selection =
        SelectBackends(discovery_->backends, desired_.seeds, observed_, quota_share_);
    if (excess_count_ == 0 && selection.excess_count > 0) {
      log_->Warn("too many backends; ignoring new ones")
          .With("source", options_.seeds.Source())
          .With("max_backends", resources_->quota.limit());
    }
    excess_count_ = selection.excess_count;
    desired_.seeds.clear();
    for (const auto& [address, attributes] : selection.backends) desired_.seeds.push_back(address);
    desired_.registrations = std::move(selection.backends);
  }

  bool HasOwnershipExpired() const ABSL_SHARED_LOCKS_REQUIRED(mutex_) {
    return discovery_ && discovery_->ownership &&
           clock_->Monotonic() >= discovery_->ownership->expiry;
  }

  void SelectOwnership() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    const RegistryMode mode = options_.registry_mode();
    desired_.ownership.reset();
    desired_.has_expired = false;
    if (mode == RegistryMode::kPool) return;

    // With only a part of the registry, this balancer would choose other owners than the others.
    const bool is_known = discovery_ && discovery_->ownership && excess_count_ == 0;
    desired_.ownership = is_known ? *discovery_->ownership
                                  : Ownership{.is_elected = mode == RegistryMode::kElection};
    desired_.has_expired = HasOwnershipExpired();
    desired_.awaits_drains = !is_known || !options_.overrides;
  }

  void AddDiscoveryEvidence(diagnosis::Evidence& evidence) const
      ABSL_SHARED_LOCKS_REQUIRED(mutex_) {
    evidence.discovery_error = discovery_error_;
    if (discovery_error_.empty() && excess_count_ > 0) {
      evidence.discovery_error =
          absl::StrCat(options_.seeds.Source(), ": ", excess_count_,
                       " backends are not used, because a balancer ", "has at most ",
                       resources_->quota.limit(), "; move pools to another balancer");
    }
    if (!options_.seeds.registry) return;
    evidence.registry_prefix = options_.seeds.registry->prefix;
    for (const auto& [address, attributes] : desired_.registrations)
      evidence.expired_registration_count += attributes.has_expired;
    if (!discovery_) return;
    evidence.invalid_registration_count = discovery_->invalid_count;
    evidence.invalid_registration = discovery_->invalid_example;
  }

  // Returns the time after which a check that had to be postponed is due.
  absl::Duration CheckVerdict() {
    const MonotonicTime now = clock_->Monotonic();
    if (now < next_verdict_time_) return next_verdict_time_ - now;
    next_verdict_time_ = now + kVerdictCheckInterval;
    const cluster::v1::Diagnosis current = Diagnose();
    if (verdict_ != current.verdict()) RecordVerdict(current, timeline_);
    verdict_ = current.verdict();
    return absl::InfiniteDuration();
  }

  // Computes the next view and publishes it. Returns the time until the next step is due.
  absl::Duration Step() {
    const absl::MutexLock step_lock(&step_mutex_);
    if (options_.seeds.registry && registry_lifetime_ == nullptr) {
      registry_lifetime_ = options_.registry->Follow(
          options_.seeds.registry->prefix, UsesTls(options_), options_.registry_mode(),
          std::bind_front(&LoopControl::OnDiscovered, this, options_.seeds.Source()));
    }
    const bool has_new_inputs = CopyInputs();
    const MonotonicTime now = clock_->Monotonic();

    // A generic pool may have thousands of backends, and usually only its statistics have changed.
    const std::shared_ptr<const View> view =
        has_new_inputs ? BuildFromInputs(now)
                       : updater_.Refresh(now, [this](View& next) { next.activity = activity_; });
    const std::shared_ptr<const View> previous = std::exchange(previous_view_, view);
    const bool routing_changed = previous == nullptr || previous->version != view->version;
    if (has_new_inputs || routing_changed) RecordTransitions(previous.get(), *view, timeline_);
    RecordElectionDetails(*view, step_observed_, timeline_);
    if (publish_ != nullptr && routing_changed) publish_(view);

    // Stopping or reconnecting a monitor blocks, so it must not precede the publication.
    shards_.StopRemoved();
    if (has_new_inputs) SyncMonitors();
    if (options_.seeds.dns_target) CheckForLostBackends(*view);
    const absl::Duration delay = NextStepDelay(*view, now);

    const absl::MutexLock lock(&mutex_);
    if (has_new_inputs || routing_changed) {
      evidence_ = evidence_collector_.Update(*view, step_observed_, now);
      evidence_time_ = now;
    }
    latest_view_ = view;
    has_selected_seeds_ = discovery_ && !has_new_inputs_;
    step_done_.SignalAll();
    return excess_count_ > 0 ? std::min(delay, kQuotaRetryInterval) : delay;
  }

  // Copies the inputs for a step, unless they are known to be unchanged. Returns whether it did.
  bool CopyInputs() {
    const absl::MutexLock lock(&mutex_);
    has_new_inputs_ |= !desired_.has_expired && HasOwnershipExpired();
    if (!std::exchange(has_new_inputs_, false) && is_generic_ && excess_count_ == 0) return false;
    SelectSeeds();
    SelectOwnership();
    step_desired_ = desired_;
    step_observed_ = observed_;
    if (uuid_to_adopt_) updater_.Adopt(std::exchange(uuid_to_adopt_, {}));
    return true;
  }

  std::shared_ptr<const View> BuildFromInputs(MonotonicTime now) {
    const ObservedBackends& observed = step_observed_;
    error_log_.LogNewErrors(observed, *log_);
    if (!is_generic_) FindRoot(observed);
    return updater_.Update(step_desired_, observed, now, [&](View& next) {
      next.activity = activity_;
      if (!is_generic_) UpdateShards(observed, now, next);
    });
  }

  // Replaces the seeds of this step with those of the root, if some belong to other shards.
  void FindRoot(const ObservedBackends& observed) {
    if (const ClusterUuid root = shard_tracker_.FindRoot(observed, updater_.cluster().uuid())) {
      log_->Warn(
              shard_tracker_.is_root_unconfirmed(root)
                  ? "no backend belongs to the root shard; locating the root through the shard map"
                  : "another cluster has replaced the root that the shard map names")
          .With("root_uuid", root.ToString());
      updater_.Adopt(root);
    }
    configured_seeds_ = step_desired_.seeds;
    step_desired_.seeds = shard_tracker_.RootSeeds(observed, configured_seeds_);
  }

  absl::Duration NextStepDelay(const View& view, MonotonicTime now) {
    if (!is_generic_) return options_.tick_interval;
    uint64_t call_count = 0;
    for (const Backend& backend : view.backends) call_count += backend.stats->calls_total.Sum();
    if (std::exchange(call_count_, call_count) != call_count ||
        std::ranges::any_of(view.backends, NeedsTicks)) {
      idle_time_ = now + kIdleDelay;
    }
    const bool is_asleep = now >= idle_time_ && activity_->FallAsleep();
    const absl::Duration delay = is_asleep ? kIdleStepInterval : options_.tick_interval;
    const bool may_expire =
        view.ownership && view.ownership->expiry != MonotonicTime::InfinitePast();
    return may_expire ? std::min(delay, view.ownership->expiry - now) : delay;
  }

  void UpdateShards(const ObservedBackends& observed, MonotonicTime now, View& view) {
    view.shards = shards_.Views();
    shard_tracker_.Update(observed, /*can_log_in=*/!options_.monitor.access.user.empty(), now,
                          view);
    if (!view.shard.empty()) return;
    const Settings current = settings();
    shards_.Sync(view, options_, current.shard_policy.value_or(current.policy));
    view.shards = shards_.Views();
  }

  void SyncMonitors() {
    if (is_generic_ && std::ranges::equal(monitors_ | std::views::keys, step_desired_.seeds))
      return;
    std::set<std::string> addresses =
        AddressesToMonitor(updater_.cluster(), step_observed_, step_desired_.seeds);
    addresses.insert(configured_seeds_.begin(), configured_seeds_.end());
    const auto is_obsolete = [&](const auto& entry) { return !addresses.contains(entry.first); };
    // Destroy the monitors without holding mutex_. A monitor's destructor may wait for
    // UpdateObservedBackend(), which acquires mutex_.
    std::erase_if(monitors_, is_obsolete);
    {
      const absl::MutexLock lock(&mutex_);
      std::erase_if(observed_, is_obsolete);
      for (const std::string& address : addresses) observed_.try_emplace(address);
    }
    std::shared_ptr<const BackendMonitorOptions> shared_options;
    for (const std::string& address : addresses) {
      std::unique_ptr<BackendMonitor>& monitor = monitors_[address];
      if (monitor != nullptr) {
        monitor->Tick();
        continue;
      }
      const auto on_update = std::bind_front(&LoopControl::UpdateObservedBackend, this, address);
      if (!is_generic_) {
        monitor = BackendMonitor::Start(address, options_.monitor, on_update, clock_);
        continue;
      }
      if (!shared_options)
        shared_options = std::make_shared<BackendMonitorOptions>(options_.monitor);
      monitor = resources_->health_checker.Monitor(address, shared_options, on_update);
    }
  }

  // Applies `change` in place. Only the latest state of each backend is stored, so updates cannot
  // pile up if the loop is slow.
  void UpdateObservedBackend(const std::string& address,
                             const std::function<void(ObservedBackend&)>& change) {
    ChangeInputs([&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { change(observed_.at(address)); });
    step_task_.Wake();
  }

  const std::shared_ptr<ControlResources> resources_;
  const bool is_generic_;
  ControlOptions options_;  // Changed under both mutexes, and read under either.
  Logger* const log_;
  const Clock* const clock_;
  Timeline timeline_{log_, clock_, options_.pool};

  // Accessed only by `step_task_`.
  std::string verdict_;
  MonotonicTime next_verdict_time_ = clock_->Monotonic() + kVerdictCheckInterval;

  // Guards the following fields, and is held for a whole step. It is acquired before `mutex_`.
  absl::Mutex step_mutex_;
  DesiredState step_desired_;
  ObservedBackends step_observed_;
  std::vector<std::string> configured_seeds_;  // Empty for a generic pool.
  ViewUpdater updater_;
  ShardTracker shard_tracker_{options_.shard};
  EvidenceCollector evidence_collector_;
  BackendErrorLog error_log_;
  std::map<std::string, std::unique_ptr<BackendMonitor>> monitors_;
  std::unique_ptr<LifetimeGuard> registry_lifetime_;
  PublishCallback publish_;
  std::shared_ptr<const View> previous_view_;
  uint64_t checked_failures_ = 0;
  uint64_t call_count_ = 0;
  MonotonicTime idle_time_ = MonotonicTime::InfinitePast();

  mutable absl::Mutex mutex_;
  mutable SteadyCondVar step_done_;                    // Signaled after each step.
  ObservedBackends observed_ ABSL_GUARDED_BY(mutex_);  // One entry per monitored address.
  DesiredState desired_ ABSL_GUARDED_BY(mutex_);
  ClusterUuid uuid_to_adopt_ ABSL_GUARDED_BY(mutex_);  // Cluster to adopt in the next step.
  bool has_new_inputs_ ABSL_GUARDED_BY(mutex_) = true;
  std::shared_ptr<const View> latest_view_ ABSL_GUARDED_BY(mutex_);
  diagnosis::Evidence evidence_ ABSL_GUARDED_BY(mutex_);
  MonotonicTime evidence_time_ ABSL_GUARDED_BY(mutex_);

  std::optional<Discovery> discovery_ ABSL_GUARDED_BY(mutex_);  // The source's latest result.
  std::string discovery_error_ ABSL_GUARDED_BY(mutex_);
  bool has_selected_seeds_ ABSL_GUARDED_BY(mutex_) =
      false;  // `latest_view_` reflects `discovery_`.
  bool awaits_registry_ ABSL_GUARDED_BY(mutex_) = true;
  BackendQuota::Share quota_share_ ABSL_GUARDED_BY(mutex_){&resources_->quota};
  size_t excess_count_ ABSL_GUARDED_BY(mutex_) = 0;  // See BackendSelection.
  bool is_resolving_ ABSL_GUARDED_BY(mutex_) = false;
  bool was_lookup_slow_ ABSL_GUARDED_BY(mutex_) = false;
  bool lacks_backend_ ABSL_GUARDED_BY(mutex_) = false;
  bool has_failed_call_ ABSL_GUARDED_BY(mutex_) = false;  // Since the last lookup.
  MonotonicTime last_resolve_time_ ABSL_GUARDED_BY(mutex_) = MonotonicTime::InfinitePast();
  LifetimeGuard lookup_lifetime_;

  ControlLoop& loop_ = is_generic_ ? resources_->generic_loop : resources_->cluster_loop;
  ControlLoop::Task step_task_{&loop_};
  ControlLoop::Task resolve_task_{&loop_};
  // These members wake `step_task_`, so they must be destroyed before it.
  const std::shared_ptr<PoolActivity> activity_ =
      std::make_shared<PoolActivity>([this] { step_task_.Wake(); });
  ShardControls shards_{[this] { step_task_.Wake(); }, log_, clock_};
};

}  // namespace

std::unique_ptr<Control> Control::Start(ControlOptions options, Logger* log, const Clock* clock) {
  return std::make_unique<LoopControl>(std::move(options), log, clock);
}

}  // namespace synod::balancer
