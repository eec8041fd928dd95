// Client credentials: the stateless functions that map them to a principal (user), and the monitor
// that detects their revocation.
#ifndef SYNOD_SERVICES_API_AUTH_CREDENTIALS_H_
#define SYNOD_SERVICES_API_AUTH_CREDENTIALS_H_

#include <cstdint>
#include <memory>
#include <optional>

#include "absl/container/flat_hash_set.h"
#include "absl/functional/function_ref.h"
#include "absl/strings/string_view.h"
#include "common/http/header_list.h"
#include "common/net/event_loop.h"
#include "common/tls/revocation_list.h"
#include "services/api/auth/logins.h"
#include "services/replication/interface/backend.h"
#include "services/store/kv/auth/auth_store.h"
#include "services/store/kv/command/command.h"

namespace synod::api {

struct Credentials {
  // Values of the `token` and `authorization` metadata keys. etcd clients send the auth token in
  // the former, and JSON gateway clients in the latter. data() is null if the key is absent.
  absl::string_view token{};
  absl::string_view authorization{};
  // Common name of the client certificate. Empty if there is no certificate, or if authentication
  // by common name is disabled.
  absl::string_view certificate_name{};
  // Set only if a trusted balancer vouches for the call.
  std::optional<etcd::Continuation> continuation{};

  // Returns the auth token from either key. data() is null if there is none.
  absl::string_view BareToken() const;
};

// Returns the principal that `credentials` identify. The principal is empty if there are no
// credentials or authentication is disabled. A token takes precedence over a certificate. Returns
// nullopt if the token is invalid.
PrincipalResult ResolvePrincipal(const Credentials& credentials, const Logins& logins,
                                 const kv::AuthStore& auth_store);

// Returns whether the principal's user still exists and the user's password has not changed since
// the principal was authenticated.
bool HasCurrentCredentials(const kv::Principal& principal, const kv::AuthStore& auth_store);

// Returns whether a balancer reports in `metadata` that its client has presented one of the
// `revoked` certificates.
bool HasRevokedCertificate(const HeaderList& metadata, const RevocationList::Serials& revoked);

// Version of the auth store. It changes with every update that could affect the result of an
// authentication or authorization check.
struct AuthVersion {
  bool enabled = false;
  uint64_t revision = 0;

  bool operator==(const AuthVersion&) const = default;
};
inline AuthVersion VersionOf(const kv::AuthStore& auth_store) {
  return {auth_store.enabled(), auth_store.revision()};
}

// Whenever users, roles or the revoked certificates change, rechecks the credentials of all
// long-lived calls on one event loop. This ensures that even an idle stream is closed when its user
// is deleted or the user's password changes.
//
// The monitor polls, so it detects a change only after a delay. Calls must therefore also check
// their credentials before they send new data.
//
// Thread safety: not thread-safe. Owned by the event loop.
class RevocationMonitor {
 public:
  class Call {
   public:
    virtual ~Call() = default;
    // Ends the call if its credentials are no longer valid. Precondition: authentication is enabled
    // in `auth_store`.
    virtual void CheckCredentials(const kv::AuthStore& auth_store) = 0;
    // Ends the call if a balancer has forwarded it for the holder of a `revoked` certificate.
    virtual void CheckCertificate(const RevocationList::Serials& revoked) = 0;
  };

  // The arguments must outlive the monitor, and the monitor must outlive its calls.
  // `revoked_certificates` may be null.
  RevocationMonitor(const cluster::Backend* backend, EventLoop* loop,
                    RevocationList* revoked_certificates = nullptr)
      : backend_(*backend), loop_(*loop), revoked_certificates_(revoked_certificates) {}

  void Add(Call* call);
  // Has no effect if the call was not added.
  void Remove(Call* call);

 private:
  void SchedulePoll();
  void Poll();
  void ForEachCall(absl::FunctionRef<void(Call&)> check);

  const cluster::Backend& backend_;
  EventLoop& loop_;
  RevocationList* const revoked_certificates_;
  absl::flat_hash_set<Call*> calls_;
  std::optional<EventLoop::TimerId> timer_;  // Set while there are calls.
  AuthVersion checked_auth_version_;
  std::shared_ptr<const RevocationList::Serials> checked_serials_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_AUTH_CREDENTIALS_H_
