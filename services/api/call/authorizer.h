// Identifies the client of an RPC and checks the client's permissions.
//
// The auth state that is passed to these methods must be sufficiently up to date:
//   - A read is authorized against the view that serves it (Call::Read()).
//   - A write is authorized by the state machine when it is applied. The member also checks each
//     write before proposing it, but only to keep denied writes out of the log (write_submitter.h).
//   - Any other operation, such as a membership change or a lease renewal, is authorized after a
//     linearizable read (see Call::Authorize()).
//   - Serializable reads, Status and forced backups rely on the local state, so that they remain
//     available without a quorum.
//
// Thread safety: the const methods may be called from any thread once the call has been admitted.
#ifndef SYNOD_SERVICES_API_CALL_AUTHORIZER_H_
#define SYNOD_SERVICES_API_CALL_AUTHORIZER_H_

#include <optional>
#include <string>
#include <utility>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "common/http/header_list.h"
#include "services/api/auth/credentials.h"
#include "services/api/auth/logins.h"
#include "services/store/kv/auth/access.h"
#include "services/store/kv/auth/auth_store.h"
#include "services/store/kv/command/command.h"

namespace synod::api {

class Authorizer {
 public:
  // `metadata` is the request metadata. `metadata` and `logins` must outlive this object.
  Authorizer(const HeaderList* metadata, std::string certificate_name, const Logins* logins)
      : metadata_(*metadata), certificate_name_(std::move(certificate_name)), logins_(*logins) {}

  // Returns the credentials that the client presented. The result must not outlive this object.
  Credentials credentials() const;

  // Records that a trusted balancer vouches for the call. Must precede admission.
  void set_continuation(std::optional<etcd::Continuation> continuation) {
    continuation_ = continuation;
  }
  bool is_continuation() const { return continuation_.has_value(); }

  // The principal that was authenticated when the call was admitted (see admitted_call.h). Empty if
  // the call was admitted without authentication.
  const kv::Principal& admitted_principal() const { return admitted_principal_; }
  void set_admitted_principal(kv::Principal principal) {
    admitted_principal_ = std::move(principal);
  }

  // Returns the client's principal according to `auth_store`, or Unauthenticated if the token is
  // invalid. The principal is empty if the client has no credentials. A call that has been admitted
  // keeps its principal even if the token expires. It loses the principal only if the user is
  // deleted or the user's password changes.
  absl::StatusOr<kv::Principal> Identify(const kv::AuthStore& auth_store) const;

  // Like Identify(), but returns InvalidArgument instead of an empty principal.
  absl::StatusOr<kv::Principal> Authenticate(const kv::AuthStore& auth_store) const;

  // Returns OK if `view` grants `access` to the client, and etcd's error otherwise. Returns
  // Cancelled if `is_cancelled` returns true.
  absl::Status Authorize(const kv::RequiredAccess& access, const kv::ReadView& view,
                         kv::IsCancelled is_cancelled) const;

 private:
  const HeaderList& metadata_;
  const std::string certificate_name_;
  const Logins& logins_;
  kv::Principal admitted_principal_;
  std::optional<etcd::Continuation> continuation_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_AUTHORIZER_H_
