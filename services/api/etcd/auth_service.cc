#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "absl/hash/hash.h"
#include "absl/status/statusor.h"
#include "absl/strings/escaping.h"
#include "common/etcd/continuation.h"
#include "etcd/auth.pb.h"
#include "services/api/auth/passwords.h"
#include "services/api/call/call.h"
#include "services/api/call/password_work.h"
#include "services/api/call/shard_steps.h"
#include "services/api/etcd/etcd_services.h"
#include "services/api/wire/error_table.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;

// --- Authenticate --------------------------------------------------------------------------------

// The steps of Authenticate, in the order in which they run.
class Login {
 public:
  Login(Call* call, pb::AuthenticateRequest* request)
      : call_(*call), request_(*request), tokens_(*call->environment().tokens) {}

  void FindUser() {
    call_.Read({.access = kv::RequiredAccessFor(kv::AuthStatusAction())},
               [this](const kv::ReadView& view) {
                 const kv::AuthStore& auth_store = view.auth();
                 if (!auth_store.enabled()) return Fail(etcd::Error::kAuthNotEnabled);
                 if (!tokens_.can_sign()) return Fail(etcd::Error::kVerifyOnlyKey);
                 if (!tokens_.HasKey(auth_store)) return ProposeTokenKey(view);
                 SchedulePasswordCheck(call_, request_.name(), auth_store.FindUser(request_.name()),
                                       request_.mutable_password(),
                                       std::bind_front(&Login::IssueToken, this));
               });
  }

 private:
  // A cluster that was restored from a backup has no key for signing tokens. The first login
  // proposes a new key and then starts over.
  void ProposeTokenKey(const kv::ReadView& view) {
    if (auto status = CheckOwnsUsers(view); !status.ok()) return call_.Fail(status);
    kv::Command command{kv::AuthRequest{kv::InitTokenKey{NewTokenKey()}},
                        {.member = call_.environment().self}};
    call_.backend().Propose(std::move(command), call_.deadline().value(),
                            [this](const group::ProposeOutcome& outcome) {
                              if (outcome.failure != group::Failure::kNone)
                                return call_.FailWith(outcome.failure);
                              if (outcome.result.error != kv::Error::kNone)
                                return call_.Fail(ToStatus(outcome.result.error));
                              call_.PostToLoop([this] { FindUser(); });
                            });
  }

  // Signing may take milliseconds, so this step stays on the hashing thread.
  void IssueToken(const std::string& verified_hash) {
    // The user may have changed while the password was being verified.
    const std::shared_ptr<const kv::ReadView> view = call_.backend().View();
    const kv::AuthStore& auth_store = view->auth();
    if (!auth_store.enabled()) return Fail(etcd::Error::kAuthNotEnabled);
    const kv::User* const user = auth_store.FindUser(request_.name());
    if (user == nullptr || user->password_hash != verified_hash)
      return Fail(etcd::Error::kAuthFailed);

    pb::AuthenticateResponse response;
    response.set_token(tokens_.Sign(request_.name(), auth_store));
    if (call_.Metadata(etcd::kVoucherKey).empty())
      return call_.Respond(std::move(response), view->revision());
    HeaderList headers;
    headers.Add(etcd::kVoucherKey, tokens_.SignVoucher(request_.name(), auth_store),
                /*never_index=*/true);
    call_.PostToLoop([this, headers, response, revision = view->revision()] {
      if (call_.wants_messages()) call_.SendHeaders(headers);
      call_.Respond(response, revision);
    });
  }

  void Fail(etcd::Error error) { call_.Fail(ToStatus(error)); }

  Call& call_;
  pb::AuthenticateRequest& request_;
  const TokenProvider& tokens_;
};

void Authenticate(Call& call, pb::AuthenticateRequest& request) {
  call.Own<Login>(&call, &request).FindUser();
}

void AuditAuthenticate(const pb::AuthenticateRequest& request, AuditDetails& details) {
  details.Add("target_user", request.name());
  details.login = request.name();
}

// --- Passwords -----------------------------------------------------------------------------------

// Returns whether the request contains a plaintext password that must be hashed. As in etcd,
// UserAdd accepts only a plaintext password, whereas UserChangePassword also accepts a hash.
bool NeedsHashing(const pb::AuthUserAddRequest& request) {
  return !request.options().no_password();
}
bool NeedsHashing(const pb::AuthUserChangePasswordRequest& request) {
  return !request.password().empty();
}

absl::StatusOr<std::string> ClientSuppliedHash(const pb::AuthUserAddRequest&) {
  return "";
}
absl::StatusOr<std::string> ClientSuppliedHash(const pb::AuthUserChangePasswordRequest& request) {
  std::string hash;
  if (absl::Base64Unescape(request.hashedpassword(), &hash)) return hash;
  return absl::InvalidArgumentError("synod: hashedPassword must be base64-encoded");
}

kv::AuthChange ToAuthChange(const pb::AuthUserAddRequest& request, const std::string& hash) {
  return kv::AddUser{request.name(), hash, request.options().no_password()};
}
kv::AuthChange ToAuthChange(const pb::AuthUserChangePasswordRequest& request,
                            const std::string& hash) {
  return kv::ChangePassword{request.name(), hash};
}

// The steps of UserAdd and UserChangePassword, in the order in which they run.
template <class Request, class Response>
class PasswordChange {
 public:
  PasswordChange(Call* call, const Request* request)
      : call_(*call),
        request_(*request),
        queue_memory_(&call->environment().password_budget, call->client()) {}

  // Hashing is expensive, so the caller is authorized first. That check may use stale state,
  // because the state machine checks the permissions again.
  void Hash() {
    call_.Authorize({.access = AdminAccess(), .linearizable = false}, [this] {
      if (!NeedsHashing(request_)) return Write(ClientSuppliedHash(request_));
      SchedulePasswordHash(call_, queue_memory_, call_.client(), [this] {
        call_.PostToLoop([this, hash = HashPassword(request_.password(), cost())] { Write(hash); });
      });
    });
  }

 private:
  void Write(const absl::StatusOr<std::string>& hash) {
    if (!hash.ok()) return call_.Fail(hash.status());
    call_.ResetDeadline();
    // A wrong request ID must be reported before any error that says the change is committed.
    call_.writer().Submit(kv::AuthRequest{ToAuthChange(request_, *hash)},
                          [this](const absl::StatusOr<kv::Result>& result) {
                            if (!result.ok()) return call_.Fail(result.status());
                            const auto* stored = std::get_if<kv::AuthResponse>(&result->response);
                            if (!result->is_duplicate || stored == nullptr)
                              return Respond(result->revision);
                            CompareWithEarlierAttempt(stored->password_hash, result->revision);
                          });
  }

  // An earlier attempt used the same request ID, so it must also have used the same password. The
  // state machine cannot check that, because the two hashes have different salts. It could compare
  // fast, unsalted hashes, but storing those in the log would expose the password to guessing.
  void CompareWithEarlierAttempt(const std::string& hash, kv::Revision revision) {
    const auto finish = [this, revision](bool is_same_password) {
      if (!is_same_password) return call_.Fail(ToStatus(kv::Error::kRequestIdInUse));
      Respond(revision);
    };
    if (!NeedsHashing(request_)) return finish(ClientSuppliedHash(request_).value_or("") == hash);
    SchedulePasswordHash(call_, queue_memory_, call_.client(), [this, finish, hash] {
      finish(VerifyPassword(request_.password(), hash, cost()));
    });
  }

  void Respond(kv::Revision revision) {
    AwaitCopies(call_, {.response = {}, .revision = revision},
                [this](const absl::StatusOr<kv::Result>& result) {
                  if (!result.ok()) return call_.Fail(result.status());
                  call_.Respond(Response(), result->revision);
                });
  }

  int cost() const { return call_.options().password_cost; }

  Call& call_;
  const Request& request_;
  MemoryShare queue_memory_;
};

void UserAdd(Call& call, const pb::AuthUserAddRequest& request) {
  call.Own<PasswordChange<pb::AuthUserAddRequest, pb::AuthUserAddResponse>>(&call, &request).Hash();
}

void UserChangePassword(Call& call, const pb::AuthUserChangePasswordRequest& request) {
  using Steps =
      PasswordChange<pb::AuthUserChangePasswordRequest, pb::AuthUserChangePasswordResponse>;
  call.Own<Steps>(&call, &request).Hash();
}

// --- Other changes -------------------------------------------------------------------------------

template <class Response>
void ChangeAuth(Call& call, kv::AuthChange change) {
  call.Write(kv::AuthRequest{std::move(change)}, [&call](const absl::StatusOr<kv::Result>& result) {
    if (!result.ok()) return call.Fail(result.status());
    call.Respond(Response(), result->revision);
  });
}

void AuthEnable(Call& call, const pb::AuthEnableRequest&) {
  ChangeAuth<pb::AuthEnableResponse>(call, kv::EnableAuth{NewTokenKey()});
}

void AuthDisable(Call& call, const pb::AuthDisableRequest&) {
  ChangeAuth<pb::AuthDisableResponse>(call, kv::DisableAuth());
}

void UserDelete(Call& call, const pb::AuthUserDeleteRequest& request) {
  ChangeAuth<pb::AuthUserDeleteResponse>(call, kv::DeleteUser{request.name()});
}

template <class Request>
void AuditUserName(const Request& request, AuditDetails& details) {
  details.Add("target_user", request.name());
}

void UserGrantRole(Call& call, const pb::AuthUserGrantRoleRequest& request) {
  ChangeAuth<pb::AuthUserGrantRoleResponse>(call, kv::GrantRole{request.user(), request.role()});
}

void AuditUserGrantRole(const pb::AuthUserGrantRoleRequest& request, AuditDetails& details) {
  details.Add("target_user", request.user());
  details.Add("role", request.role());
}

void UserRevokeRole(Call& call, const pb::AuthUserRevokeRoleRequest& request) {
  ChangeAuth<pb::AuthUserRevokeRoleResponse>(call, kv::RevokeRole{request.name(), request.role()});
}

void AuditUserRevokeRole(const pb::AuthUserRevokeRoleRequest& request, AuditDetails& details) {
  details.Add("target_user", request.name());
  details.Add("role", request.role());
}

void RoleAdd(Call& call, const pb::AuthRoleAddRequest& request) {
  ChangeAuth<pb::AuthRoleAddResponse>(call, kv::AddRole{request.name()});
}

void AuditRoleAdd(const pb::AuthRoleAddRequest& request, AuditDetails& details) {
  details.Add("role", request.name());
}

void RoleDelete(Call& call, const pb::AuthRoleDeleteRequest& request) {
  ChangeAuth<pb::AuthRoleDeleteResponse>(call, kv::DeleteRole{request.role()});
}

void AuditRoleDelete(const pb::AuthRoleDeleteRequest& request, AuditDetails& details) {
  details.Add("role", request.role());
}

void RoleGrantPermission(Call& call, const pb::AuthRoleGrantPermissionRequest& request) {
  const authpb::Permission& permission = request.perm();
  if (!request.has_perm() || !authpb::Permission::Type_IsValid(permission.permtype()))
    return call.Fail(ToStatus(etcd::Error::kPermissionNotGiven));
  const auto type = static_cast<kv::PermissionType>(permission.permtype());
  ChangeAuth<pb::AuthRoleGrantPermissionResponse>(
      call, kv::GrantPermission{request.name(), {type, permission.key(), permission.range_end()}});
}

void AuditRoleGrant(const pb::AuthRoleGrantPermissionRequest& request, AuditDetails& details) {
  details.Add("role", request.name());
  details.Add("permission", authpb::Permission::Type_Name(request.perm().permtype()));
  details.Add("key", request.perm().key());
  details.Add("range_end", request.perm().range_end());
}

void RoleRevokePermission(Call& call, const pb::AuthRoleRevokePermissionRequest& request) {
  ChangeAuth<pb::AuthRoleRevokePermissionResponse>(
      call, kv::RevokePermission{request.role(), request.key(), request.range_end()});
}

void AuditRoleRevoke(const pb::AuthRoleRevokePermissionRequest& request, AuditDetails& details) {
  details.Add("role", request.role());
  details.Add("key", request.key());
  details.Add("range_end", request.range_end());
}

// --- Queries -------------------------------------------------------------------------------------

void AuthStatus(Call& call, const pb::AuthStatusRequest&) {
  call.Read({.access = kv::RequiredAccessFor(kv::AuthStatusAction())},
            [&call](const kv::ReadView& view) {
              pb::AuthStatusResponse response;
              response.set_enabled(view.auth().enabled());
              response.set_authrevision(view.auth().revision());
              call.Respond(std::move(response), view.revision());
            });
}

void UserGet(Call& call, const pb::AuthUserGetRequest& request) {
  call.Read({.access = kv::RequiredAccessFor(kv::GetUserAction{request.name()})},
            [&call, &request](const kv::ReadView& view) {
              const kv::User* const user = view.auth().FindUser(request.name());
              if (user == nullptr) return call.Fail(ToStatus(kv::Error::kUserNotFound));
              pb::AuthUserGetResponse response;
              for (const std::string& role : user->roles) response.add_roles(role);
              call.Respond(std::move(response), view.revision());
            });
}

void UserList(Call& call, const pb::AuthUserListRequest&) {
  call.Read({.access = AdminAccess()}, [&call](const kv::ReadView& view) {
    pb::AuthUserListResponse response;
    for (const auto& [name, user] : view.auth().users()) response.add_users(name);
    call.Respond(std::move(response), view.revision());
  });
}

void FillPermission(const kv::Permission& permission, authpb::Permission& out) {
  out.set_permtype(static_cast<authpb::Permission::Type>(permission.type));
  out.set_key(permission.key);
  out.set_range_end(permission.range_end);
}

void RoleGet(Call& call, const pb::AuthRoleGetRequest& request) {
  const ReadOptions options{.access = kv::RequiredAccessFor(kv::GetRoleAction{request.role()})};
  call.Read(options, [&call, &request](const kv::ReadView& view) {
    const auto role = view.auth().roles().find(request.role());
    if (role == view.auth().roles().end()) return call.Fail(ToStatus(kv::Error::kRoleNotFound));

    pb::AuthRoleGetResponse response;
    if (request.role() == kv::AuthStore::kRoot) {
      FillPermission({kv::PermissionType::kReadWrite, "", std::string(1, '\0')},
                     *response.add_perm());
    } else {
      for (const kv::Permission& permission : role->second)
        FillPermission(permission, *response.add_perm());
    }
    call.Respond(std::move(response), view.revision());
  });
}

void RoleList(Call& call, const pb::AuthRoleListRequest&) {
  call.Read({.access = AdminAccess()}, [&call](const kv::ReadView& view) {
    pb::AuthRoleListResponse response;
    for (const auto& [name, role] : view.auth().roles()) response.add_roles(name);
    call.Respond(std::move(response), view.revision());
  });
}

}  // namespace

void RegisterAuthService(const CallRegistry& calls) {
  using enum Method;
  calls.Add(kAuthenticate, Authenticate, {.audit = AuditAuthenticate, .wipe = WipeRequest});
  calls.Add(kAuthEnable, AuthEnable, {.audit = AuditWithoutDetails});
  calls.Add(kAuthDisable, AuthDisable, {.audit = AuditWithoutDetails});
  calls.Add(kAuthStatus, AuthStatus);
  calls.Add(kUserAdd, UserAdd, {.audit = AuditUserName, .wipe = WipeRequest});
  calls.Add(kUserGet, UserGet);
  calls.Add(kUserList, UserList);
  calls.Add(kUserDelete, UserDelete, {.audit = AuditUserName});
  calls.Add(kUserChangePassword, UserChangePassword, {.audit = AuditUserName, .wipe = WipeRequest});
  calls.Add(kUserGrantRole, UserGrantRole, {.audit = AuditUserGrantRole});
  calls.Add(kUserRevokeRole, UserRevokeRole, {.audit = AuditUserRevokeRole});
  calls.Add(kRoleAdd, RoleAdd, {.audit = AuditRoleAdd});
  calls.Add(kRoleGet, RoleGet);
  calls.Add(kRoleList, RoleList);
  calls.Add(kRoleDelete, RoleDelete, {.audit = AuditRoleDelete});
  calls.Add(kRoleGrantPermission, RoleGrantPermission, {.audit = AuditRoleGrant});
  calls.Add(kRoleRevokePermission, RoleRevokePermission, {.audit = AuditRoleRevoke});
}

}  // namespace synod::api
