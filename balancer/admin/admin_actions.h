// The changes that an operator can make to the balancers. The gRPC admin service and the console
// both use this class, which writes an audit record for every attempt.
//
// A change is stored in the cluster, and returns once every balancer has applied it, or after a few
// seconds. It applies only to this balancer if the caller asks for that, or if there is no cluster
// that could store it.
//
// Thread-safe. All methods may block.
#ifndef SYNOD_BALANCER_ADMIN_ADMIN_ACTIONS_H_
#define SYNOD_BALANCER_ADMIN_ADMIN_ACTIONS_H_

#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "balancer/admin/settings_editor.h"
#include "balancer/admin/state.h"
#include "balancer/control/control.h"
#include "balancer/explain/call_explanation.h"
#include "common/log/audit_record.h"
#include "common/log/logger.h"

namespace synod::balancer {

// The arguments of Control::ChangeWeights() for one pool.
struct WeightChange {
  std::string pool;
  WeightMap weights;
  std::vector<std::string> removed;
};

class AdminActions {
 public:
  struct Outcome {
    std::vector<StateSource> pools = {};  // The pools that were changed.
    v1::BalancerList balancers = {};
  };
  using Result = absl::StatusOr<Outcome>;

  // The pointers must outlive this object.
  AdminActions(PoolSources pools, SettingsFollower* follower, Logger* log, const Clock* clock)
      : pools_(std::move(pools)), follower_(follower), log_(log), clock_(clock) {}

  // These methods implement the RPCs of the same names in admin.proto.
  Result SetPolicy(const AdminCaller& caller, const v1::SetPolicyRequest& request) const;
  Result SetWeights(const AdminCaller& caller, const v1::SetWeightsRequest& request) const;
  Result Drain(const AdminCaller& caller, const v1::DrainRequest& request) const;
  Result Undrain(const AdminCaller& caller, const v1::DrainRequest& request) const;
  Result Reset(const AdminCaller& caller, const v1::ResetRequest& request) const;
  Result AdoptCluster(const AdminCaller& caller, const v1::AdoptClusterRequest& request) const;
  Result ForgetBalancer(const AdminCaller& caller, const v1::ForgetBalancerRequest& request) const;
  Result ApplyRoutes(const AdminCaller& caller, const v1::ApplyRoutesRequest& request) const;
  absl::StatusOr<v1::StoredRoutes> GetRoutes(const AdminCaller& caller,
                                             const v1::GetRoutesRequest& request) const;
  absl::StatusOr<v1::BalancerList> GetDrain(const AdminCaller& caller,
                                            const v1::DrainRequest& request) const;
  absl::StatusOr<v1::CallExplanation> ExplainCall(const AdminCaller& caller,
                                                  const v1::ExplainCallRequest& request,
                                                  const ExplainedRouting& routing) const;
  v1::BalancerList ListBalancers(const AdminCaller& caller) const;

  // Keeps the weights that `changes` does not name. If one change is invalid, applies none.
  Result ChangeWeights(const AdminCaller& caller, const std::vector<WeightChange>& changes,
                       bool is_local) const;

  // Writes an audit record and returns `status`. Call this method directly for a request that is
  // rejected before it reaches one of the methods above.
  absl::Status Audit(const AdminCaller& caller, absl::string_view action,
                     AuditRecord::Details details, absl::Status status) const;

 private:
  using Pools = absl::StatusOr<std::vector<StateSource>>;

  // One change, in its local and its shared form.
  struct Change {
    absl::string_view action;  // For the audit log, like `details`.
    AuditRecord::Details details;
    bool is_local;
    Pools pools;  // The pools that it applies to, or why it is invalid.
    absl::FunctionRef<absl::Status(const StateSource&)> apply_locally;
    absl::FunctionRef<absl::Status(const SharedSnapshot&, cluster::v1::SharedSettings&)> store;
  };

  // Returns the pools that a change applies to. `backend` is empty for a change to a whole pool.
  Pools SelectPools(const std::string& pool, const std::string& backend = "") const;
  Result Run(const AdminCaller& caller, const Change& change) const;
  Result RunLocally(const AdminCaller& caller, const Change& change, SettingsEditor& editor,
                    const std::string& reason) const;

  const PoolSources pools_;
  SettingsFollower* const follower_;
  Logger* const log_;
  const Clock* const clock_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_ADMIN_ADMIN_ACTIONS_H_
