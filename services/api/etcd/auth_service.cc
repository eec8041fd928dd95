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
#include "services/api/etcd/etcd_services.h"
#include "services/api/wire/error_table.h"
#include "services/api/wire/placement_error.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;

// Base class of the calls that hash or verify a password.
class PasswordHashingCall : public Call {
 public:
  using Call::Call;

 protected:
  // Runs `work` on the password hashing pool. Fails the call if the pool's queue is full. As in
  // etcd, the server's request timeout does not apply to hashing.
  void SchedulePasswordHash(const ClientId& client_id, std::function<void()> work) {
    queue_memory_.Reassign(client_id);
    if (!queue_memory_.Resize(retained_bytes())) return FailWith(group::Failure::kOverloaded);
    // Skip abandoned calls so that they do not delay other calls.
    const bool posted = environment().password_pool.Post(client_id, [this, work = std::move(work)] {
      if (cancelled()) return Fail(ToStatus(kv::Error::kCancelled));
      if (backend().Now() >= deadline().client_deadline())
        return FailWith(group::Failure::kTimeout);
      work();
    });
    if (!posted) FailWith(group::Failure::kOverloaded);
  }

 private:
  MemoryShare queue_memory_{&environment().password_budget, client()};
};

// --- Authenticate ------------------------------------------------------------------------------

class AuthenticateCall final
    : public UnaryCall<pb::AuthenticateRequest, pb::AuthenticateResponse, PasswordHashingCall> {
 public:
  using UnaryCall::UnaryCall;

  void Begin() override { reader().Start(/*linearizable=*/true); }

 private:
  const TokenProvider& tokens() const { return *environment().tokens; }

  void Read(const kv::ReadView& view) override {
    const kv::AuthStore& auth_store = view.auth();
    if (!auth_store.enabled()) return Fail(ToStatus(errors::kAuthNotEnabled));
    if (!tokens().can_sign()) {
      return Fail(absl::UnknownError("auth: token signing attempted with verify-only key"));
    }
    if (!tokens().HasKey(auth_store)) {
      if (!kv::IsRoot(view.shard_state())) return Fail(RootOnlyError(*view.shard_state()));
      return ProposeTokenKey();
    }
    const kv::User* const user = auth_store.FindUser(request_.name());
    if (user != nullptr && user->no_password) {
      return Fail(absl::UnknownError(
          "auth: authentication failed, password was given for no password user"));
    }
    // The hashing pool is shared fairly among clients. This caller is not authenticated yet, so
    // identify it by its host and the requested user name. Repeated failed logins for one user
    // therefore do not delay other users. All unknown names count as a single user.
    ClientId client_id = client();
    client_id.principal = absl::HashOf(client_id.principal, user == nullptr ? "" : request_.name());
    SchedulePasswordHash(client_id, [this, hash = user == nullptr ? "" : user->password_hash] {
      const bool password_matches =
          VerifyPassword(request_.password(), hash, options().password_cost);
      WipePassword(request_.mutable_password());
      if (!password_matches) return Fail(ToStatus(errors::kAuthFailed));
      IssueToken(hash);
    });
  }

  // Signing may take milliseconds, so this method stays on the hashing thread that verified the
  // password.
  void IssueToken(const std::string& verified_hash) {
    const std::shared_ptr<const kv::ReadView> view = backend().View();
    const kv::AuthStore& auth_store = view->auth();
    if (!auth_store.enabled()) return Fail(ToStatus(errors::kAuthNotEnabled));
    const kv::User* const user = auth_store.FindUser(request_.name());
    if (user == nullptr || user->password_hash != verified_hash) {
      return Fail(ToStatus(errors::kAuthFailed));
    }
    response_.set_token(tokens().Sign(request_.name(), auth_store));
    if (Metadata(etcd::kVoucherKey).empty()) return Reply(view->revision());
    HeaderList headers;
    headers.Add(etcd::kVoucherKey, tokens().SignVoucher(request_.name(), auth_store),
                /*never_index=*/true);
    PostToLoop([this, headers, revision = view->revision()] {
      if (wants_messages()) SendHeaders(headers);
      Reply(revision);
    });
  }

  kv::RequiredAccess RequiredAccess() const override {
    return kv::RequiredAccessFor(kv::AuthStatusAction());
  }

  // A cluster that was restored from a backup has no key for signing tokens. The first login
  // proposes a new key and then starts over. Other shards fetch the key when they see a token.
  void ProposeTokenKey() {
    kv::Command command{kv::AuthRequest{kv::InitTokenKey{NewTokenKey()}},
                        {.member = backend().Status().self}};
    backend().Propose(std::move(command), deadline().value(),
                      [this](const group::ProposeOutcome& outcome) {
                        if (outcome.failure != group::Failure::kNone)
                          return FailWith(outcome.failure);
                        if (outcome.result.error != kv::Error::kNone)
                          return Fail(ToStatus(outcome.result.error));
                        PostToLoop([this] { reader().Start(/*linearizable=*/true); });
                      });
  }
};

// --- Mutations ---------------------------------------------------------------------------------

kv::AuthChange ToAuthChange(const pb::AuthEnableRequest&) {
  return kv::EnableAuth{NewTokenKey()};
}
kv::AuthChange ToAuthChange(const pb::AuthDisableRequest&) {
  return kv::DisableAuth();
}
kv::AuthChange ToAuthChange(const pb::AuthUserDeleteRequest& request) {
  return kv::DeleteUser{request.name()};
}
kv::AuthChange ToAuthChange(const pb::AuthUserGrantRoleRequest& request) {
  return kv::GrantRole{request.user(), request.role()};
}
kv::AuthChange ToAuthChange(const pb::AuthUserRevokeRoleRequest& request) {
  return kv::RevokeRole{request.name(), request.role()};
}
kv::AuthChange ToAuthChange(const pb::AuthRoleAddRequest& request) {
  return kv::AddRole{request.name()};
}
kv::AuthChange ToAuthChange(const pb::AuthRoleDeleteRequest& request) {
  return kv::DeleteRole{request.role()};
}
kv::AuthChange ToAuthChange(const pb::AuthRoleGrantPermissionRequest& request) {
  const authpb::Permission& permission = request.perm();
  return kv::GrantPermission{request.name(),
                             {static_cast<kv::PermissionType>(permission.permtype()),
                              permission.key(), permission.range_end()}};
}
kv::AuthChange ToAuthChange(const pb::AuthRoleRevokePermissionRequest& request) {
  return kv::RevokePermission{request.role(), request.key(), request.range_end()};
}

template <class Request>
absl::Status ValidateAuthRequest(const Request&) {
  return absl::OkStatus();
}
absl::Status ValidateAuthRequest(const pb::AuthRoleGrantPermissionRequest& request) {
  const bool is_valid_type = authpb::Permission::Type_IsValid(request.perm().permtype());
  return request.has_perm() && is_valid_type ? absl::OkStatus()
                                             : ToStatus(errors::kPermissionNotGiven);
}

// An auth mutation that requires no password hashing before it is proposed.
template <class Request, class Response>
class AuthChangeCall final : public UnaryCall<Request, Response> {
 public:
  using UnaryCall<Request, Response>::UnaryCall;

  void Begin() override {
    if (const absl::Status status = ValidateAuthRequest(this->request_); !status.ok())
      return this->Fail(status);
    this->writer().Submit(kv::AuthRequest{ToAuthChange(this->request_)});
  }

 private:
  void OnApplied(kv::Result result) override { this->ReplyAfterShardSync(result.revision); }
};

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

// Handles UserAdd and UserChangePassword. Hashing is expensive, so the caller is authorized first.
// That check uses local state, which may be stale. This is safe because the state machine checks
// permissions again.
template <class Request, class Response>
class SetPasswordCall final : public UnaryCall<Request, Response, PasswordHashingCall> {
 public:
  using UnaryCall<Request, Response, PasswordHashingCall>::UnaryCall;
  ~SetPasswordCall() override { WipePassword(this->request_.mutable_password()); }

  void Begin() override { this->reader().Authorize(/*linearizable=*/false); }

 private:
  void OnAuthorized() override {
    if (!NeedsHashing(this->request_)) return ProposeWithHash(ClientSuppliedHash(this->request_));
    this->SchedulePasswordHash(this->client(), [this] {
      const absl::StatusOr<std::string> hash =
          HashPassword(this->request_.password(), this->options().password_cost);
      this->PostToLoop([this, hash] { ProposeWithHash(hash); });
    });
  }

  void ProposeWithHash(const absl::StatusOr<std::string>& hash) {
    if (!hash.ok()) return this->Fail(hash.status());
    this->ResetDeadline();
    this->writer().Submit(kv::AuthRequest{ToAuthChange(this->request_, *hash)});
  }

  // If an earlier attempt used the same request ID, verify here that it also used the same
  // password. The state machine cannot do that, because the two hashes have different salts. It
  // could compare fast, unsalted hashes, but storing those in the log would expose the password to
  // guessing attacks.
  void OnApplied(kv::Result result) override {
    auto* const stored_response = std::get_if<kv::AuthResponse>(&result.response);
    if (!result.is_duplicate || stored_response == nullptr)
      return this->ReplyAfterShardSync(result.revision);
    const auto finish = [this, revision = result.revision](bool same_password) {
      if (same_password) return this->ReplyAfterShardSync(revision);
      this->Fail(ToStatus(kv::Error::kRequestIdInUse));
    };
    if (!NeedsHashing(this->request_)) {
      return finish(ClientSuppliedHash(this->request_).value_or("") ==
                    stored_response->password_hash);
    }
    auto verify = [this, finish, hash = std::move(stored_response->password_hash)] {
      finish(VerifyPassword(this->request_.password(), hash, this->options().password_cost));
    };
    this->SchedulePasswordHash(this->client(), std::move(verify));
  }
};

// --- Queries -----------------------------------------------------------------------------------

kv::ApiAction ToApiAction(const pb::AuthStatusRequest&) {
  return kv::AuthStatusAction();
}
kv::ApiAction ToApiAction(const pb::AuthUserGetRequest& request) {
  return kv::GetUserAction{request.name()};
}
kv::ApiAction ToApiAction(const pb::AuthRoleGetRequest& request) {
  return kv::GetRoleAction{request.role()};
}
kv::ApiAction ToApiAction(const pb::AuthUserListRequest&) {
  return kv::AdminAction();
}
kv::ApiAction ToApiAction(const pb::AuthRoleListRequest&) {
  return kv::AdminAction();
}

kv::Error FillAuthResponse(const pb::AuthStatusRequest&, const kv::AuthStore& auth_store,
                           pb::AuthStatusResponse& response) {
  response.set_enabled(auth_store.enabled());
  response.set_authrevision(auth_store.revision());
  return kv::Error::kNone;
}

kv::Error FillAuthResponse(const pb::AuthUserGetRequest& request, const kv::AuthStore& auth_store,
                           pb::AuthUserGetResponse& response) {
  const kv::User* const user = auth_store.FindUser(request.name());
  if (user == nullptr) return kv::Error::kUserNotFound;
  for (const std::string& role : user->roles) response.add_roles(role);
  return kv::Error::kNone;
}

void FillPermission(const kv::Permission& permission, authpb::Permission& out) {
  out.set_permtype(static_cast<authpb::Permission::Type>(permission.type));
  out.set_key(permission.key);
  out.set_range_end(permission.range_end);
}

kv::Error FillAuthResponse(const pb::AuthRoleGetRequest& request, const kv::AuthStore& auth_store,
                           pb::AuthRoleGetResponse& response) {
  const auto role = auth_store.roles().find(request.role());
  if (role == auth_store.roles().end()) return kv::Error::kRoleNotFound;
  if (request.role() == kv::AuthStore::kRoot) {
    FillPermission({kv::PermissionType::kReadWrite, "", std::string(1, '\0')},
                   *response.add_perm());
    return kv::Error::kNone;
  }
  for (const kv::Permission& permission : role->second)
    FillPermission(permission, *response.add_perm());
  return kv::Error::kNone;
}

kv::Error FillAuthResponse(const pb::AuthUserListRequest&, const kv::AuthStore& auth_store,
                           pb::AuthUserListResponse& response) {
  for (const auto& [name, user] : auth_store.users()) response.add_users(name);
  return kv::Error::kNone;
}

kv::Error FillAuthResponse(const pb::AuthRoleListRequest&, const kv::AuthStore& auth_store,
                           pb::AuthRoleListResponse& response) {
  for (const auto& [name, role] : auth_store.roles()) response.add_roles(name);
  return kv::Error::kNone;
}

template <class Request, class Response>
class AuthQueryCall final : public UnaryCall<Request, Response> {
 public:
  using UnaryCall<Request, Response>::UnaryCall;

  void Begin() override { this->reader().Start(/*linearizable=*/true); }

 private:
  void Read(const kv::ReadView& view) override {
    const kv::Error error = FillAuthResponse(this->request_, view.auth(), this->response_);
    if (error != kv::Error::kNone) return this->Fail(ToStatus(error));
    this->Reply(view.revision());
  }
  kv::RequiredAccess RequiredAccess() const override {
    return kv::RequiredAccessFor(ToApiAction(this->request_));
  }
};

}  // namespace

void RegisterAuthService(const CallRegistry& calls) {
  using enum Method;
  calls.Add<AuthenticateCall>(kAuthenticate);
  calls.Add<AuthChangeCall<pb::AuthEnableRequest, pb::AuthEnableResponse>>(kAuthEnable);
  calls.Add<AuthChangeCall<pb::AuthDisableRequest, pb::AuthDisableResponse>>(kAuthDisable);
  calls.Add<AuthQueryCall<pb::AuthStatusRequest, pb::AuthStatusResponse>>(kAuthStatus);
  calls.Add<SetPasswordCall<pb::AuthUserAddRequest, pb::AuthUserAddResponse>>(kUserAdd);
  calls.Add<AuthQueryCall<pb::AuthUserGetRequest, pb::AuthUserGetResponse>>(kUserGet);
  calls.Add<AuthQueryCall<pb::AuthUserListRequest, pb::AuthUserListResponse>>(kUserList);
  calls.Add<AuthChangeCall<pb::AuthUserDeleteRequest, pb::AuthUserDeleteResponse>>(kUserDelete);
  calls.Add<SetPasswordCall<pb::AuthUserChangePasswordRequest, pb::AuthUserChangePasswordResponse>>(
      kUserChangePassword);
  calls.Add<AuthChangeCall<pb::AuthUserGrantRoleRequest, pb::AuthUserGrantRoleResponse>>(
      kUserGrantRole);
  calls.Add<AuthChangeCall<pb::AuthUserRevokeRoleRequest, pb::AuthUserRevokeRoleResponse>>(
      kUserRevokeRole);
  calls.Add<AuthChangeCall<pb::AuthRoleAddRequest, pb::AuthRoleAddResponse>>(kRoleAdd);
  calls.Add<AuthQueryCall<pb::AuthRoleGetRequest, pb::AuthRoleGetResponse>>(kRoleGet);
  calls.Add<AuthQueryCall<pb::AuthRoleListRequest, pb::AuthRoleListResponse>>(kRoleList);
  calls.Add<AuthChangeCall<pb::AuthRoleDeleteRequest, pb::AuthRoleDeleteResponse>>(kRoleDelete);
  calls
      .Add<AuthChangeCall<pb::AuthRoleGrantPermissionRequest, pb::AuthRoleGrantPermissionResponse>>(
          kRoleGrantPermission);
  calls.Add<
      AuthChangeCall<pb::AuthRoleRevokePermissionRequest, pb::AuthRoleRevokePermissionResponse>>(
      kRoleRevokePermission);
}

}  // namespace synod::api
