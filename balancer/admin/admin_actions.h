// The changes that an operator can make to a running balancer. The gRPC admin service and the
// console both use this class, which writes an audit record for every attempt.
//
// Thread-safe.
#ifndef SYNOD_BALANCER_ADMIN_ADMIN_ACTIONS_H_
#define SYNOD_BALANCER_ADMIN_ADMIN_ACTIONS_H_

#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "balancer/admin/state.h"
#include "balancer/control/control.h"
#include "common/log/audit_record.h"
#include "common/log/logger.h"

namespace synod::balancer {

struct AdminCaller {
  absl::string_view interface;  // "grpc" or "console".
  std::string address;
  std::string certificate;  // The common name in the verified client certificate, if any.
};

// The arguments of Control::ChangeWeights() for one pool.
struct WeightChange {
  std::string pool;
  WeightMap weights;
  std::vector<std::string> removed;
};

class AdminActions {
 public:
  using Result = absl::StatusOr<std::vector<StateSource>>;  // The pools that were changed.

  // `log` must outlive this object.
  AdminActions(PoolSources pools, Logger* log) : pools_(std::move(pools)), log_(log) {}

  // These methods block and fail like the methods of Control with the same names. For the meaning
  // of `pool`, see admin.proto.
  Result SetPolicy(const AdminCaller& caller, const std::string& pool,
                   const std::string& policy) const;
  Result SetWeights(const AdminCaller& caller, const std::string& pool,
                    const WeightMap& weights) const;
  // If one of the changes is invalid, applies none of them.
  Result ChangeWeights(const AdminCaller& caller, const std::vector<WeightChange>& changes) const;
  Result SetDrained(const AdminCaller& caller, const std::string& pool, const std::string& backend,
                    bool drained) const;
  Result AdoptCluster(const AdminCaller& caller, const std::string& pool,
                      const std::string& uuid) const;

  // Writes an audit record and returns `status`. Call this method directly for a request that is
  // rejected before it reaches one of the methods above.
  absl::Status Audit(const AdminCaller& caller, absl::string_view action,
                     AuditRecord::Details details, absl::Status status) const;

 private:
  // Returns the pools that a change applies to. `backend` is empty for a change to a whole pool.
  Result SelectPools(const std::string& pool, const std::string& backend = "") const;
  // Runs and audits `change` for each pool, and stops at the first error.
  Result Apply(const AdminCaller& caller, absl::string_view action, AuditRecord::Details details,
               Result pools, absl::FunctionRef<absl::Status(Control&)> change) const;

  const PoolSources pools_;
  Logger* const log_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_ADMIN_ADMIN_ACTIONS_H_
