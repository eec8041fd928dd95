#include "services/store/kv/auth/auth_store.h"

#include <variant>

#include "common/base/bytes.h"
#include "common/base/status_macros.h"
#include "services/store/kv/mvcc/format.h"
#include "services/store/kv/mvcc/versions.h"

namespace synod::kv {
namespace {

bool MatchesRange(const Permission& permission, absl::string_view key,
                  absl::string_view range_end) {
  return permission.key == key && permission.range_end == range_end;
}

}  // namespace

bool HasValidRange(const Permission& permission) {
  return !permission.key.empty() && !SpanOf({permission.key, permission.range_end}).empty();
}

bool HasRole(const User& user, absl::string_view role) {
  return std::binary_search(user.roles.begin(), user.roles.end(), role);
}

const User* AuthStore::FindUser(absl::string_view name) const {
  const auto found = users_.find(name);
  return found == users_.end() ? nullptr : &found->second;
}

// Applies each type of change. A change to users or roles increments the auth revision.
struct AuthStore::ChangeApplier {
  AuthStore& auth;

  Error operator()(const EnableAuth& change) const {
    if (auth.enabled_) return Error::kNone;
    const User* root = auth.FindUser(kRoot);
    if (root == nullptr) return Error::kRootUserNotFound;
    if (!HasRole(*root, kRoot)) return Error::kRootRoleNotGranted;
    auth.enabled_ = true;
    auth.token_key_ = change.token_key;
    return Error::kNone;
  }

  Error operator()(const DisableAuth&) const {
    if (!auth.enabled_) return Error::kNone;
    auth.enabled_ = false;
    auth.token_key_.clear();
    return BumpRevision();
  }

  Error operator()(const InitTokenKey& change) const {
    if (auth.enabled_ && auth.token_key_.empty()) auth.token_key_ = change.token_key;
    return Error::kNone;
  }

  Error operator()(const AddUser& change) const {
    if (change.name.empty()) return Error::kUserEmpty;
    const auto [user, added] = auth.users_.try_emplace(change.name);
    if (!added) return Error::kUserExists;
    user->second.password_hash = change.no_password ? "" : change.password_hash;
    user->second.no_password = change.no_password;
    return InvalidateTokens(user->second);
  }

  Error operator()(const DeleteUser& change) const {
    if (auth.enabled_ && change.name == kRoot) return Error::kInvalidAuthManagement;
    return auth.users_.erase(change.name) == 0 ? Error::kUserNotFound : BumpRevision();
  }

  Error operator()(const ChangePassword& change) const {
    const auto user = auth.users_.find(change.user);
    if (user == auth.users_.end()) return Error::kUserNotFound;
    if (!user->second.no_password) user->second.password_hash = change.password_hash;
    return InvalidateTokens(user->second);
  }

  Error operator()(const GrantRole& change) const {
    const auto user = auth.users_.find(change.user);
    if (user == auth.users_.end()) return Error::kUserNotFound;
    if (change.role != kRoot && auth.roles_.count(change.role) == 0) return Error::kRoleNotFound;
    std::vector<std::string>& roles = user->second.roles;
    const auto position = std::lower_bound(roles.begin(), roles.end(), change.role);
    if (position != roles.end() && *position == change.role) return Error::kNone;
    roles.insert(position, change.role);
    return BumpRevision();
  }

  Error operator()(const RevokeRole& change) const {
    if (auth.enabled_ && change.user == kRoot && change.role == kRoot) {
      return Error::kInvalidAuthManagement;
    }
    const auto user = auth.users_.find(change.user);
    if (user == auth.users_.end()) return Error::kUserNotFound;
    return std::erase(user->second.roles, change.role) == 0 ? Error::kRoleNotGranted
                                                            : BumpRevision();
  }

  Error operator()(const AddRole& change) const {
    if (change.name.empty()) return Error::kRoleEmpty;
    return auth.roles_.try_emplace(change.name).second ? BumpRevision() : Error::kRoleExists;
  }

  Error operator()(const DeleteRole& change) const {
    if (auth.enabled_ && change.name == kRoot) return Error::kInvalidAuthManagement;
    if (auth.roles_.erase(change.name) == 0) return Error::kRoleNotFound;
    auth.role_keys_.erase(change.name);
    for (auto& [name, user] : auth.users_) std::erase(user.roles, change.name);
    return BumpRevision();
  }

  Error operator()(const GrantPermission& change) const {
    if (!HasValidRange(change.permission)) return Error::kInvalidAuthManagement;
    const auto role = auth.roles_.find(change.role);
    if (role == auth.roles_.end()) return Error::kRoleNotFound;
    const auto& [type, key, range_end] = change.permission;
    Role& permissions = role->second;
    const auto same_key = std::ranges::equal_range(permissions, key, {}, &Permission::key);
    const auto existing = std::ranges::find(same_key, range_end, &Permission::range_end);
    if (existing != same_key.end()) {
      existing->type = type;
      return OnRoleChanged(change.role);
    }

    permissions.insert(same_key.end(), change.permission);
    // An import grants all permissions of a role in turn, and must not rebuild its keys each time.
    const std::shared_ptr<RoleKeys>& keys = auth.role_keys_[change.role];
    if (keys.use_count() != 1) return OnRoleChanged(change.role);
    keys->Add(change.permission);
    return BumpRevision();
  }

  Error operator()(const RevokePermission& change) const {
    const auto role = auth.roles_.find(change.role);
    if (role == auth.roles_.end()) return Error::kRoleNotFound;
    const size_t revoked_count = std::erase_if(role->second, [&](const Permission& permission) {
      return MatchesRange(permission, change.key, change.range_end);
    });
    return revoked_count == 0 ? Error::kPermissionNotGranted : OnRoleChanged(change.role);
  }

 private:
  Error BumpRevision() const {
    ++auth.revision_;
    return Error::kNone;
  }

  Error InvalidateTokens(User& user) const {
    BumpRevision();
    user.credential_revision = auth.revision_;
    return Error::kNone;
  }

  Error OnRoleChanged(const std::string& role) const {
    auth.RebuildKeys(role);
    return BumpRevision();
  }
};

Error AuthStore::Apply(const AuthChange& change) {
  return std::visit(ChangeApplier{*this}, change);
}

void AuthStore::RoleKeys::Add(const Permission& permission) {
  const Span span = SpanOf({permission.key, permission.range_end});
  if (permission.type != PermissionType::kWrite) readable.Add(span);
  if (permission.type != PermissionType::kRead) writable.Add(span);
}

void AuthStore::RebuildKeys(const std::string& role) {
  auto keys = std::make_shared<RoleKeys>();
  for (const Permission& permission : roles_.at(role)) keys->Add(permission);
  role_keys_[role] = std::move(keys);
}

KeySetUnion AuthStore::PermittedKeys(const User& user, PermissionType type) const {
  KeySetUnion keys;
  for (const std::string& role : user.roles) {
    const auto found = role_keys_.find(role);
    if (found == role_keys_.end()) continue;
    keys.Add(type == PermissionType::kRead ? &found->second->readable : &found->second->writable);
  }
  return keys;
}

std::string AuthStore::Encode() const {
  std::string out;
  AppendFixed(out, static_cast<uint8_t>(enabled_));
  AppendFixed(out, revision_);
  AppendBytes(out, token_key_);
  AppendFixed(out, static_cast<uint32_t>(roles_.size()));
  for (const auto& [name, role] : roles_) {
    AppendBytes(out, name);
    AppendFixed(out, static_cast<uint32_t>(role.size()));
    for (const Permission& permission : role) {
      AppendFixed(out, static_cast<uint8_t>(permission.type));
      AppendBytes(out, permission.key);
      AppendBytes(out, permission.range_end);
    }
  }
  for (const auto& [name, user] : users_) {
    AppendBytes(out, name);
    AppendFixed(out, user.credential_revision);
    AppendFixed(out, static_cast<uint8_t>(user.no_password));
    AppendBytes(out, user.password_hash);
    AppendFixed(out, static_cast<uint32_t>(user.roles.size()));
    for (const std::string& role : user.roles) AppendBytes(out, role);
  }
  return out;
}

bool AuthStore::Decode(absl::string_view bytes) {
  ByteReader reader(bytes);
  enabled_ = reader.ReadFixed<uint8_t>() != 0;
  revision_ = reader.ReadFixed<uint64_t>();
  token_key_ = std::string(reader.ReadBytes());
  for (auto role_count = reader.ReadFixed<uint32_t>(); role_count > 0 && reader.ok();
       --role_count) {
    Role& role = roles_[std::string(reader.ReadBytes())];
    for (auto count = reader.ReadFixed<uint32_t>(); count > 0 && reader.ok(); --count) {
      Permission& permission = role.emplace_back();
      const auto type = reader.ReadFixed<uint8_t>();
      if (type > static_cast<uint8_t>(PermissionType::kReadWrite)) return false;
      permission.type = static_cast<PermissionType>(type);
      permission.key = std::string(reader.ReadBytes());
      permission.range_end = std::string(reader.ReadBytes());
    }
  }
  while (reader.ok() && !reader.done()) {
    User& user = users_[std::string(reader.ReadBytes())];
    user.credential_revision = reader.ReadFixed<uint64_t>();
    user.no_password = reader.ReadFixed<uint8_t>() != 0;
    user.password_hash = std::string(reader.ReadBytes());
    for (auto count = reader.ReadFixed<uint32_t>(); count > 0 && reader.ok(); --count) {
      user.roles.emplace_back(reader.ReadBytes());
    }
  }
  for (const auto& [name, role] : roles_) RebuildKeys(name);
  return reader.done();
}

absl::StatusOr<AuthStore> AuthStore::Load(const storage::EngineReader& reader) {
  std::string bytes;
  ASSIGN_OR_RETURN(const bool found, reader.Get(storage::Column::kMeta, kAuthKey, &bytes));
  AuthStore auth;
  if (found && !auth.Decode(bytes)) return CorruptRecordError("auth store", kAuthKey);
  return auth;
}

}  // namespace synod::kv
