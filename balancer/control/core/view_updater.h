// Holds the state of the control loop. In each iteration of the loop, this class computes a new
// routing View from the observed state, the desired state and the current time. All I/O (streams,
// health checks and publishing) is in control.cc.
//
// This class is deterministic, so the simulator can run it unmodified. Not thread-safe.
#ifndef SYNOD_BALANCER_CONTROL_CORE_VIEW_UPDATER_H_
#define SYNOD_BALANCER_CONTROL_CORE_VIEW_UPDATER_H_

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "balancer/control/core/cluster_map.h"
#include "balancer/control/core/ejection.h"
#include "balancer/control/core/load_weights.h"
#include "balancer/control/core/observed.h"
#include "balancer/control/core/replica_tracker.h"
#include "balancer/control/core/scoring.h"
#include "balancer/control/core/silence_detector.h"
#include "balancer/control/core/view_builder.h"
#include "balancer/view/view.h"
#include "common/base/monotonic_time.h"

namespace synod::balancer {

class ViewUpdater {
 public:
  // `generic` is the value of the --generic flag.
  explicit ViewUpdater(bool generic, EjectionOptions ejection = {}) : outlier_detector_(ejection) {
    inputs_.generic = generic;
  }

  // Runs one iteration and returns the new View. The version starts at 1 and is incremented
  // whenever routing changes. If this iteration ejects a failing backend, the ejection does not
  // appear in the View until the next iteration. `complete` may add to the View before its
  // version is assigned.
  std::shared_ptr<const View> Update(const DesiredState& desired, const ObservedBackends& observed,
                                     MonotonicTime now,
                                     const std::function<void(View&)>& complete = nullptr);

  // Like Update() with the previous `desired` and `observed`, but cheaper. Precondition: the pool
  // is generic, and Update() has been called.
  std::shared_ptr<const View> Refresh(MonotonicTime now,
                                      const std::function<void(View&)>& complete = nullptr);

  void SetEjectionOptions(const EjectionOptions& options) {
    outlier_detector_.set_options(options);
  }

  // Switches to the cluster with this UUID, effective from the next Update(). `uuid` must not be
  // nil.
  void Adopt(ClusterUuid uuid) { inputs_.cluster.Adopt(uuid); }
  void AdoptPermanently(ClusterUuid uuid) { inputs_.cluster.AdoptPermanently(uuid); }

  // Returns what is known about the cluster's members and leader as of the last Update().
  const ClusterMap& cluster() const { return inputs_.cluster; }

 private:
  std::shared_ptr<const View> BuildNext(const ObservedBackends& previously_observed,
                                        MonotonicTime now,
                                        const std::function<void(View&)>& complete);
  bool RebuildIfOutdated();
  void RecordDepartures(MonotonicTime now);
  void SyncStats(const std::vector<std::string>& seeds);
  void UpdateSilentNodes(const ObservedBackends& observed);
  void ResetFailuresOnReconnect(const View& view);
  void UpdateLag(const ObservedBackends& previously_observed, View& view) const;
  void UpdateSlowStart(View& view, MonotonicTime now);
  void UpdateEjections(const View& view, MonotonicTime now);

  LoadWeights load_weights_;
  OutlierDetector outlier_detector_;
  ReplicaTracker replica_tracker_;
  Scorer scorer_;
  SilenceDetector silence_detector_;
  std::map<std::string, MonotonicTime> ready_times_;  // Keyed by address.
  ViewInputs inputs_;  // Inputs of the last Update(). Owns the cluster map and the stats.
  std::optional<View> built_view_;  // BuildView(inputs_), unless the inputs have changed.
  std::vector<std::pair<MonotonicTime, Backend>> departures_;
  std::shared_ptr<const View> latest_view_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_VIEW_UPDATER_H_
