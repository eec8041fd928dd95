// The changes that an operator can make to a running balancer. The gRPC admin service and the
// console both use this class, which writes an audit record for every attempt.
//
// Thread-safe.
#ifndef SYNOD_BALANCER_ADMIN_ADMIN_ACTIONS_H_
#define SYNOD_BALANCER_ADMIN_ADMIN_ACTIONS_H_

#include <string>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "balancer/control/control.h"
#include "common/log/audit_record.h"
#include "common/log/logger.h"

namespace synod::balancer {

struct AdminCaller {
  absl::string_view interface;  // "grpc" or "console".
  std::string address;
  std::string certificate;  // The common name in the verified client certificate, if any.
};

class AdminActions {
 public:
  // `control` and `log` must outlive this object.
  AdminActions(Control* control, Logger* log) : control_(control), log_(log) {}

  // These methods block and fail like the methods of Control with the same names.
  absl::Status SetPolicy(const AdminCaller& caller, const std::string& policy) const;
  absl::Status SetWeights(const AdminCaller& caller, const WeightMap& weights) const;
  absl::Status SetDrained(const AdminCaller& caller, const std::string& backend,
                          bool drained) const;
  absl::Status AdoptCluster(const AdminCaller& caller, const std::string& uuid) const;

  // Writes an audit record and returns `status`. Call this method directly for a request that is
  // rejected before it reaches one of the methods above.
  absl::Status Audit(const AdminCaller& caller, absl::string_view action,
                     AuditRecord::Details details, absl::Status status) const;

 private:
  Control* const control_;
  Logger* const log_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_ADMIN_ADMIN_ACTIONS_H_
