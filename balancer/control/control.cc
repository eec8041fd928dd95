#include "balancer/control/control.h"

#include <map>
#include <set>
#include <thread>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/synchronization/mutex.h"
#include "balancer/control/cluster_map.h"
#include "balancer/control/transitions.h"
#include "balancer/control/view_builder.h"
#include "balancer/control/view_updater.h"
#include "common/base/steady_wait.h"
#include "common/base/work_pool.h"
#include "common/net/socket.h"

namespace synod::balancer {
namespace {

class LoopControl final : public Control {
 public:
  LoopControl(ControlOptions options, Logger* log, const Clock* clock)
      : options_(std::move(options)), log_(log), clock_(clock), updater_(options_.generic) {
    desired_.settings = options_.settings;
    desired_.seeds = options_.seeds.addresses;
    Step();
    thread_ = std::thread([this] { Run(); });
  }

  ~LoopControl() override {
    Change([this]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { stopping_ = true; });
    thread_.join();
    monitors_.clear();
  }

  void PublishTo(Publish publish) override {
    Await(Change([&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { publish_ = std::move(publish); }));
  }

  std::shared_ptr<const View> view() const override {
    const absl::MutexLock lock(&mutex_);
    return latest_;
  }

  Settings settings() const override {
    const absl::MutexLock lock(&mutex_);
    return desired_.settings;
  }

  absl::Status Apply(const Settings& settings) override {
    return Modify([&settings](Settings& current) { current = settings; });
  }
  absl::Status SetPolicy(absl::string_view name) override {
    return Modify([name](Settings& current) { current.policy = std::string(name); });
  }
  absl::Status SetWeights(const WeightMap& weights) override {
    return Modify([&weights](Settings& current) { current.weights = weights; });
  }

  absl::Status SetDrained(absl::string_view backend, bool drained) override {
    const auto found = Find(backend);
    if (!found.ok()) return found.status();
    Await(Change([&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
      desired_.drained.erase(found->name);
      desired_.drained.erase(found->address);
      if (drained) desired_.drained.insert(found->name);
    }));
    return absl::OkStatus();
  }

  absl::Status AdoptCluster(absl::string_view text) override {
    const ClusterUuid uuid = ClusterUuid::Parse(text).value_or(ClusterUuid());
    std::set<std::string> reported;
    const uint64_t generation = Change([&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
      for (const auto& [address, backend] : observed_) {
        if (!backend.connected || !backend.view || !backend.view->cluster_uuid) continue;
        reported.insert(backend.view->cluster_uuid.ToString());
        if (backend.view->cluster_uuid == uuid) adopt_ = uuid;
      }
    });
    if (!reported.contains(uuid.ToString())) {
      return absl::NotFoundError(absl::StrCat(
          "no backend reports cluster \"", text,
          "\"; reported: ", reported.empty() ? "none" : absl::StrJoin(reported, ", ")));
    }
    Await(generation);
    return absl::OkStatus();
  }

  bool AwaitReady(absl::Duration timeout) const override {
    const auto ready = [this]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
      return latest_->ReadyVoters() > 0;
    };
    const absl::MutexLock lock(&mutex_);
    return step_done_.Await(&mutex_, timeout, ready);
  }

  absl::Status AwaitWeightNames(absl::Duration timeout) const override {
    const auto known = [this]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
      return CheckWeightNames(desired_.settings.weights, WeightNames(*latest_)).ok();
    };
    const absl::MutexLock lock(&mutex_);
    if (step_done_.Await(&mutex_, timeout, known)) return absl::OkStatus();
    const bool names_known =
        options_.generic ? !latest_->backends.empty() : latest_->cluster_id != 0;
    if (!names_known) return absl::OkStatus();
    return CheckWeightNames(desired_.settings.weights, WeightNames(*latest_));
  }

 private:
  // Runs `change` under the lock, wakes the loop and returns the generation that will include the
  // change.
  template <class F>
  uint64_t Change(F change) {
    const absl::MutexLock lock(&mutex_);
    change();
    changed_.Signal();
    return ++desired_generation_;
  }

  // Blocks until the loop has built and published `generation`.
  void Await(uint64_t generation) const {
    const auto built = [this, generation]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
      return built_generation_ >= generation || stopping_;
    };
    const absl::MutexLock lock(&mutex_);
    mutex_.Await(absl::Condition(&built));
  }

  template <class F>
  absl::Status Modify(F change) {
    absl::Status status;
    const uint64_t generation = Change([&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
      Settings changed = desired_.settings;
      change(changed);
      status = CheckSettings(changed);
      // Validate only new names. A leftover weight for a removed member must not block other
      // changes.
      WeightMap added = changed.weights;
      for (const auto& [name, weight] : desired_.settings.weights) added.erase(name);
      if (status.ok()) status = CheckWeightNames(added, WeightNames(*latest_));
      if (status.ok()) desired_.settings = std::move(changed);
    });
    if (status.ok()) Await(generation);
    return status;
  }

  absl::StatusOr<Backend> Find(absl::string_view name) const {
    const auto current = view();
    for (const Backend& backend : current->backends) {
      if (backend.name == name || backend.address == name) return backend;
    }
    return absl::NotFoundError(absl::StrCat("unknown backend \"", name, "\"; valid backends: ",
                                            absl::StrJoin(BackendNames(*current), ", ")));
  }

  // Periodically resolves the seed name. Resolution blocks, so it runs on a separate thread.
  void ResolveSeeds(absl::Duration now) {
    const absl::MutexLock lock(&mutex_);
    if (!options_.seeds.dns || now < resolve_at_) return;
    // Post() fails while the previous lookup is still pending.
    resolver_.Post([this] { OnResolved(options_.resolve(*options_.seeds.dns)); });
  }

  // Keeps the previous seeds if the lookup failed or returned no addresses, so that a DNS outage
  // does not remove the backends.
  void OnResolved(absl::StatusOr<std::vector<std::string>> found) {
    {
      // Measure the interval from the end of the lookup, because a DNS timeout can exceed it.
      const absl::MutexLock lock(&mutex_);
      resolve_at_ = clock_->Monotonic() + options_.resolve_interval;
    }
    if (found.ok() && found->empty()) {
      found = absl::UnavailableError(absl::StrCat(options_.seeds.dns->host, " has no addresses"));
    }
    if (!found.ok()) {
      log_->Warn("failed to resolve backends").With("error", found.status().message());
      return;
    }
    const std::set<std::string> sorted(found->begin(), found->end());
    Change([&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
      desired_.seeds.assign(sorted.begin(), sorted.end());
    });
  }

  void Run() {
    for (;;) {
      {
        const absl::MutexLock lock(&mutex_);
        if (built_generation_ == desired_generation_)
          changed_.WaitWithTimeout(&mutex_, options_.tick);
        if (stopping_) return;
      }
      Step();
    }
  }

  // Runs one iteration of the loop: copies the inputs, computes the view and publishes it.
  void Step() {
    DesiredState desired;
    ObservedBackends observed;
    Publish publish;
    uint64_t generation = 0;
    {
      const absl::MutexLock lock(&mutex_);
      desired = desired_;
      observed = observed_;
      publish = publish_;
      generation = desired_generation_;
      if (adopt_) updater_.Adopt(std::exchange(adopt_, {}));
    }
    const absl::Duration now = clock_->Monotonic();
    ResolveSeeds(now);
    error_log_.LogNew(observed, *log_);
    std::shared_ptr<const View> view = updater_.Update(desired, observed, now);
    SyncMonitors(AddressesToMonitor(updater_.cluster(), observed, desired.seeds));

    const bool routing_changed = published_ == nullptr || published_->version != view->version;
    if (routing_changed) LogTransitions(published_.get(), *view, *log_);
    if (publish != nullptr && (routing_changed || !initial_view_published_)) {
      publish(view);
      initial_view_published_ = true;
    }
    if (routing_changed) published_ = view;
    const absl::MutexLock lock(&mutex_);
    latest_ = std::move(view);
    built_generation_ = generation;
    step_done_.SignalAll();
  }

  void SyncMonitors(const std::set<std::string>& addresses) {
    const auto unwanted = [&](const auto& entry) { return !addresses.contains(entry.first); };
    // Must not hold the lock, because a monitor's destructor waits for its last Observe() call.
    std::erase_if(monitors_, unwanted);
    {
      const absl::MutexLock lock(&mutex_);
      std::erase_if(observed_, unwanted);
      for (const std::string& address : addresses) observed_.try_emplace(address);
    }
    for (const std::string& address : addresses) {
      std::unique_ptr<BackendMonitor>& monitor = monitors_[address];
      if (monitor == nullptr) {
        BackendMonitorOptions options = options_.monitor;
        options.generic = options_.generic;
        options.user = options_.backend_user;
        options.password = options_.backend_password;
        if (options_.seeds.dns) options.dns_name = options_.seeds.dns->host;
        monitor = BackendMonitor::Start(
            address, options, options_.backend_credentials,
            [this, address](const auto& change) { Observe(address, change); }, clock_);
      } else {
        monitor->Tick();
      }
    }
  }

  // Stores only the latest state of each address, so updates cannot queue up behind a slow loop.
  void Observe(const std::string& address, const std::function<void(ObservedBackend&)>& change) {
    Change([&]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { change(observed_.at(address)); });
  }

  const ControlOptions options_;
  Logger* const log_;
  const Clock* const clock_;

  // Accessed only by the loop thread.
  ViewUpdater updater_;
  BackendErrorLog error_log_;
  std::map<std::string, std::unique_ptr<BackendMonitor>> monitors_;
  std::shared_ptr<const View> published_;
  bool initial_view_published_ = false;

  mutable absl::Mutex mutex_;
  SteadyCondVar changed_;            // Signaled when observed_ or desired_ changes.
  mutable SteadyCondVar step_done_;  // Signaled after each iteration.
  ObservedBackends observed_ ABSL_GUARDED_BY(mutex_);  // One entry per monitored address.
  DesiredState desired_ ABSL_GUARDED_BY(mutex_);
  ClusterUuid adopt_ ABSL_GUARDED_BY(mutex_);  // Cluster to adopt in the next iteration.
  absl::Duration resolve_at_ ABSL_GUARDED_BY(mutex_) = -absl::InfiniteDuration();
  Publish publish_ ABSL_GUARDED_BY(mutex_);
  uint64_t desired_generation_ ABSL_GUARDED_BY(mutex_) = 0;
  uint64_t built_generation_ ABSL_GUARDED_BY(mutex_) = 0;
  bool stopping_ ABSL_GUARDED_BY(mutex_) = false;
  std::shared_ptr<const View> latest_ ABSL_GUARDED_BY(mutex_);

  std::thread thread_;
  // Resolves the seed name. Declared last so that it is destroyed first.
  WorkPool resolver_{/*threads=*/1, /*max_work=*/1};
};

}  // namespace

absl::StatusOr<std::vector<std::string>> SystemResolve(const HostPort& name) {
  const auto addresses = Resolve(name.ToString(), /*numeric_only=*/false);
  if (!addresses.ok()) return addresses.status();
  std::vector<std::string> result;
  for (const SocketAddress& address : *addresses) result.push_back(address.ToString());
  return result;
}

std::unique_ptr<Control> Control::Start(ControlOptions options, Logger* log, const Clock* clock) {
  return std::make_unique<LoopControl>(std::move(options), log, clock);
}

}  // namespace synod::balancer
