#include "services/api/call/authorizer.h"

#include <utility>

#include "common/base/status_macros.h"
#include "common/etcd/metadata.h"
#include "services/api/wire/error_table.h"

namespace synod::api {

Credentials Authorizer::credentials() const {
  return {metadata_.Get(etcd::kTokenKey), metadata_.Get(etcd::kAuthorizationKey),
          certificate_name_};
}

absl::StatusOr<kv::Principal> Authorizer::Identify(const kv::AuthStore& auth_store) const {
  if (HasCurrentCredentials(admitted_principal_, auth_store)) return admitted_principal_;
  Credentials vouched = credentials();
  vouched.continuation = continuation_;
  auto principal = ResolvePrincipal(vouched, logins_, auth_store);
  if (!principal) return ToStatus(principal.error());
  if (!principal->has_value()) return ToStatus(etcd::Error::kInvalidAuthToken);
  return **std::move(principal);
}

absl::StatusOr<kv::Principal> Authorizer::Authenticate(const kv::AuthStore& auth_store) const {
  absl::StatusOr<kv::Principal> principal = Identify(auth_store);
  if (principal.ok() && principal->user.empty()) return ToStatus(kv::Error::kUserEmpty);
  return principal;
}

absl::Status Authorizer::Authorize(const kv::RequiredAccess& access, const kv::ReadView& view,
                                   kv::IsCancelled is_cancelled) const {
  if (!view.auth().enabled() || access.level == kv::RequiredAccess::Level::kPublic)
    return absl::OkStatus();
  ASSIGN_OR_RETURN(const kv::Principal principal, Identify(view.auth()));
  return ToStatus(view.Authorize(principal, access, is_cancelled));
}

}  // namespace synod::api
