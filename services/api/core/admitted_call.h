// The base of every call of an etcd service. It admits or rejects the call from its metadata alone,
// before any message is decompressed or parsed and before the method reserves anything.
//
// Admission authenticates the caller and selects the share of limited resources that the call uses.
// It does not authorize: that needs the request, so the methods do it. A member that would reject a
// call first performs a linearizable read, because it may be behind.
//
// Thread-safety: as GrpcCall. The const methods may be called from any thread after admission.
#ifndef SYNOD_SERVICES_API_CORE_ADMITTED_CALL_H_
#define SYNOD_SERVICES_API_CORE_ADMITTED_CALL_H_

#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "common/base/memory_budget.h"
#include "common/etcd/metadata.h"
#include "common/etcd/methods.h"
#include "common/grpc/server_call.h"
#include "services/api/auth/credentials.h"
#include "services/api/auth/revocation_monitor.h"
#include "services/group/requests/outcome.h"
#include "services/kv/auth/access.h"
#include "services/kv/state_machine.h"

namespace synod::api {

struct LoopEnvironment;

// Returns whether a failed linearizable read means that no quorum is available. The member then
// authorizes against its local state.
bool IsQuorumUnavailable(group::Failure failure);

class AdmittedCall : public GrpcCall, private RevocationMonitor::Call {
 public:
  // `environment` outlives the call.
  AdmittedCall(const LoopEnvironment& environment, etcd::Method method, const GrpcCallArgs& start);
  ~AdmittedCall() override;

  Credentials credentials() const {
    return {Metadata(etcd::kTokenKey), Metadata(etcd::kAuthorizationKey), certificate_name_};
  }

 protected:
  // Whether the call was admitted without the credentials that other calls need.
  bool anonymous() const { return anonymous_; }

  // Runs before the first message, unless the call is rejected or cancelled first.
  virtual void OnAdmitted() {}
  // Ends a call that was not admitted. By default this responds and then runs OnCancel().
  virtual void Reject(const absl::Status& status) { AbortWithStatus(status); }

  // Returns the caller according to `rights`; errors are those of FindAsker(). A call outlives the
  // expiry of the token that it was admitted with.
  absl::StatusOr<kv::Principal> Identify(const kv::AuthStore& auth_store) const;

  // Returns OK if `view` grants `access` to the caller, and Cancelled if `give_up` returned true.
  absl::Status Authorize(const kv::RequiredAccess& access, const kv::ReadView& view,
                         kv::IsCancelled is_cancelled) const;

 private:
  void OnStart() final;
  void CheckCredentials(const kv::AuthStore& auth_store) final;

  // `read` is the result of the linearizable read that this call waited for, if it did.
  void TryAdmit(std::optional<group::Failure> read);
  // Handles a call that arrives before the member's first linearizable read. The call waits briefly
  // for such a read, so that a client that connects during the first election sees no error.
  void AdmitWhileStarting(std::optional<group::Failure> read);
  void RetryAfterRead(absl::Duration max_wait);
  void Accept(bool anonymous);
  // Like Identify(), but a caller without credentials is an error.
  absl::StatusOr<kv::Principal> Authenticate(const kv::AuthStore& auth_store) const;

  const LoopEnvironment& loop_environment_;
  const etcd::Method etcd_method_;
  const std::string certificate_name_;
  kv::Principal principal_;                 // Empty unless admission authenticated the caller.
  std::optional<MemoryShare> stream_slot_;  // Held by long-lived calls only.
  bool anonymous_ = false;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CORE_ADMITTED_CALL_H_
