// The control plane of one pool. It monitors the backends and publishes the result as a View, the
// immutable snapshot that the proxy uses to route calls.
//
// Each step computes a new view from the cluster map (core/cluster_map.h), the monitors' reports
// and the statistics of the calls. A step runs when a monitor reports or a setting changes, and
// every `tick_interval` while the pool has calls or is a Synod cluster. The pools share their
// threads (control_resources.h).
//
// Thread-safe.
#ifndef SYNOD_BALANCER_CONTROL_CONTROL_H_
#define SYNOD_BALANCER_CONTROL_CONTROL_H_

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/control/backend_monitor.h"
#include "balancer/control/core/ejection.h"
#include "balancer/control/core/overrides.h"
#include "balancer/control/core/settings.h"
#include "balancer/control/timeline.h"
#include "balancer/view/view.h"
#include "common/base/clock.h"
#include "common/diagnosis/evidence.h"
#include "common/log/logger.h"
#include "synod/cluster/v1/cluster.pb.h"
#include "synod/cluster/v1/diagnosis.pb.h"

namespace synod::balancer {

// Resolves a name to a list of host:port addresses, or returns the resolver's error. May block.
using ResolveFunction = std::function<absl::StatusOr<std::vector<std::string>>(const HostPort&)>;
absl::StatusOr<std::vector<std::string>> SystemResolve(const HostPort& name);

class RegistryWatcher;
struct ControlResources;

struct ControlOptions {
  RegistryMode registry_mode() const {
    if (is_exclusive) return RegistryMode::kExclusive;
    return seeds.registry && seeds.registry->is_election ? RegistryMode::kElection
                                                         : RegistryMode::kPool;
  }

  std::string pool = kDefaultPool;
  Seeds seeds;           // Where discovery starts (core/settings.h).
  bool generic = false;  // --generic: the backends are arbitrary gRPC servers, not Synod nodes.
  Settings settings;     // Must pass CheckSettings().
  bool is_exclusive = false;  // Each hash key has one backend. Requires a registry.
  // Unset until the shared settings have been read.
  std::optional<OverridesByShard> overrides = OverridesByShard();
  std::shared_ptr<RegistryWatcher> registry = {};  // Reads the pool that `seeds.registry` names.
  // Shared by all pools. If null, the pool has resources of its own. Never changes after the start.
  std::shared_ptr<ControlResources> resources = {};
  EjectionOptions ejection = {};
  BackendMonitorOptions monitor;
  absl::Duration tick_interval = absl::Milliseconds(50);
  absl::Duration resolve_interval = absl::Seconds(5);
  ResolveFunction resolve = SystemResolve;
  // Returns the balancer's own conditions, for Diagnose(). Must be thread-safe. May be null.
  std::function<std::vector<cluster::v1::Condition>()> own_conditions = {};
  // Like `own_conditions`, but for the pool of a shard. The argument is the name of that pool.
  std::function<std::vector<cluster::v1::Condition>(const std::string&)> shard_conditions = {};
  // Adds what only the owner of all pools knows, such as the state of the routes. Is not called for
  // the pool of a shard. Must be thread-safe. May be null.
  std::function<void(diagnosis::Evidence&)> add_evidence = {};
  // Set only for the pool of a shard other than the root (see shard_controls.h).
  std::string shard = {};
  ClusterUuid shard_uuid = {};
};

class Control {
 public:
  using PublishCallback = std::function<void(std::shared_ptr<const View>)>;

  struct DrainProgress {
    bool is_missing = false;  // The pool is known not to have the backend.
    uint32_t open_calls = 0;
  };
  struct OperatorState {
    std::vector<std::string> local_changes;       // Such as "drain n2".
    std::map<std::string, DrainProgress> drains;  // The shared and the local ones, by backend.
  };

  // Starts the loop and returns after the first View is built. `log` and `clock` must outlive the
  // returned object.
  static std::unique_ptr<Control> Start(ControlOptions options, Logger* log, const Clock* clock);

  // Stops the loop and cancels the monitors' streams to the backends.
  virtual ~Control() = default;

  // Calls `publish` with the current View, and again whenever the routing changes. The callback
  // may run on any thread, but only on one at a time. A null callback stops the calls.
  virtual void SetPublishCallback(PublishCallback publish) = 0;

  // Returns the latest View. It may be newer than the last published View, but the two differ only
  // in fields that do not affect routing, such as each backend's applied slot. A View's version
  // changes only when the routing changes.
  virtual std::shared_ptr<const View> view() const = 0;
  virtual Settings settings() const = 0;
  virtual BackendAccess access() const = 0;
  virtual const Timeline& timeline() const = 0;
  // Returns true if the backends come from a registry that has been unavailable since the start.
  virtual bool AwaitsRegistry() const = 0;

  // Returns the loops of the other shards if this pool is the root of a sharded cluster.
  virtual std::vector<std::shared_ptr<Control>> shards() const = 0;

  // Returns the health of the backends, including those of shards(), as of the latest View.
  virtual cluster::v1::Diagnosis Diagnose() const = 0;
  virtual cluster::v1::Diagnosis DiagnoseWithoutShards() const = 0;

  // These methods return after the change has been published. They return InvalidArgument and
  // change nothing if the policy is unknown or a new weight refers to an unknown member. The error
  // lists the valid values.
  virtual absl::Status SetPolicy(absl::string_view name) = 0;
  // Unlike SetPolicy(), leaves the policy that shards() inherit as it is.
  virtual absl::Status SetRootPolicy(absl::string_view name) = 0;
  virtual absl::Status SetWeights(const WeightMap& weights) = 0;
  // Removes the weights in `removed`, sets those in `weights`, and keeps all others.
  virtual absl::Status ChangeWeights(const WeightMap& weights,
                                     const std::vector<std::string>& removed) = 0;
  // Returns to the policy and the weights of the options and their overrides.
  virtual void DiscardLocalSettings() = 0;

  // Returns InvalidArgument if `options` changes `generic` or has a new weight for an unknown
  // member.
  virtual absl::Status CheckOptions(const ControlOptions& options) const = 0;

  // Applies `options`, which must have passed CheckOptions(), and returns after the change has been
  // published. A policy or weights that were set at run time stay unless the options or
  // their overrides change them.
  // The backends stay until a new DNS name or registry has been read.
  virtual void Reconfigure(ControlOptions options) = 0;

  // Returns the backend with the given name or address, if it can be drained or undrained. If there
  // is no such backend, returns a NotFound error that lists the valid names.
  virtual absl::StatusOr<Backend> FindDrainTarget(absl::string_view backend,
                                                  bool drained) const = 0;
  // Returns the errors of FindDrainTarget(). See Drain for `ends_calls`.
  virtual absl::Status SetDrained(absl::string_view backend, bool drained,
                                  bool ends_calls = false) = 0;
  virtual OperatorState DescribeOperatorState() const = 0;
  // Returns true after SetDrained(), even while the backend is missing from the pool.
  virtual bool IsDrained(absl::string_view backend) const = 0;

  // Switches to the cluster with this UUID and terminates all calls to the previous cluster. If no
  // backend reports `uuid`, returns a NotFound error that lists the reported UUIDs. Returns
  // FailedPrecondition for the pool of a shard.
  virtual absl::Status AdoptCluster(absl::string_view uuid) = 0;

  // Waits until a backend is ready. Returns false on timeout.
  virtual bool AwaitReady(absl::Duration timeout) const = 0;

  // The configured weights are keyed by name. Waits until each of these names matches a member. On
  // timeout, returns the error from CheckWeightNames(), or OK if no node could be reached.
  virtual absl::Status AwaitValidWeightNames(absl::Duration timeout) const = 0;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CONTROL_H_
