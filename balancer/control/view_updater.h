// What the control plane remembers from one turn of its loop to the next, and the turn itself as a
// function of what was heard, what is wanted and the time: who leads, who is out, what to tell the
// workers. The effects (streams, health checks, publishing) are control.cc's.
//
// Pure: the simulator runs it as it is. Thread-safety: one owner.
#ifndef SYNOD_BALANCER_CONTROL_VIEW_UPDATER_H_
#define SYNOD_BALANCER_CONTROL_VIEW_UPDATER_H_

#include <memory>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "balancer/control/cluster_map.h"
#include "balancer/control/ejection.h"
#include "balancer/control/load_weights.h"
#include "balancer/control/observed.h"
#include "balancer/control/view_builder.h"
#include "balancer/view/view.h"

namespace synod::balancer {

class ViewUpdater {
 public:
  explicit ViewUpdater(bool generic) { inputs_.generic = generic; }

  // One turn. The View's version starts at 1 and grows by one when routing changed; otherwise only
  // slots and ages differ from the view before. Ejections decided now show in the next view.
  std::shared_ptr<const View> Update(const DesiredState& desired, const ObservedBackends& observed,
                                     absl::Duration now);

  // Serves the cluster `uuid` from the next turn on. Precondition: it is not nil.
  void Adopt(ClusterUuid uuid) { inputs_.cluster.Adopt(uuid); }

  // As of the latest turn.
  const ClusterMap& cluster() const { return inputs_.cluster; }

 private:
  void SyncStats(const std::vector<std::string>& seeds);
  void ResetFailuresOnReconnect(const View& view);
  void Eject(const View& view, absl::Duration now);

  LoadWeights load_weights_;
  Ejection ejection_;
  ViewInputs inputs_;  // of the latest turn; the cluster and the statistics live here
  std::shared_ptr<const View> latest_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_VIEW_UPDATER_H_
