#include "services/kv/auth/rights.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "common/bytes.h"
#include "services/kv/mvcc/format.h"
#include "services/kv/mvcc/versions.h"

namespace synod::kv {
namespace {

// etcd's isValidPermissionRange.
bool IsRange(const Permission& permission) {
  return !permission.key.empty() && !SpanOf({permission.key, permission.range_end}).empty();
}

bool IsOn(const Permission& permission, absl::string_view key, absl::string_view range_end) {
  return permission.key == key && permission.range_end == range_end;
}

}  // namespace

bool HasRole(const User& user, absl::string_view role) {
  return std::binary_search(user.roles.begin(), user.roles.end(), role);
}

const User* Rights::FindUser(absl::string_view name) const {
  const auto found = users_.find(name);
  return found == users_.end() ? nullptr : &found->second;
}

// One function for each kind of change. A change that has an effect raises the revision.
struct Rights::Changer {
  Rights& rights;

  Error operator()(const EnableAuth& change) const {
    if (rights.enabled_) return Error::kNone;
    const User* root = rights.FindUser(kRoot);
    if (root == nullptr) return Error::kRootUserNotFound;
    if (!HasRole(*root, kRoot)) return Error::kRootRoleNotGranted;
    rights.enabled_ = true;
    rights.token_key_ = change.token_key;
    return Error::kNone;
  }

  Error operator()(const DisableAuth&) const {
    if (!rights.enabled_) return Error::kNone;
    rights.enabled_ = false;
    rights.token_key_.clear();
    return Done();
  }

  Error operator()(const InitTokenKey& change) const {
    if (rights.enabled_ && rights.token_key_.empty()) rights.token_key_ = change.token_key;
    return Error::kNone;
  }

  Error operator()(const AddUser& change) const {
    if (change.name.empty()) return Error::kUserEmpty;
    const auto [user, added] = rights.users_.try_emplace(change.name);
    if (!added) return Error::kUserExists;
    user->second.password_hash = change.no_password ? "" : change.password_hash;
    user->second.no_password = change.no_password;
    return SignsInAnew(user->second);
  }

  Error operator()(const DeleteUser& change) const {
    if (rights.enabled_ && change.name == kRoot) return Error::kInvalidAuthManagement;
    return rights.users_.erase(change.name) == 0 ? Error::kUserNotFound : Done();
  }

  Error operator()(const ChangePassword& change) const {
    const auto user = rights.users_.find(change.user);
    if (user == rights.users_.end()) return Error::kUserNotFound;
    if (!user->second.no_password) user->second.password_hash = change.password_hash;
    return SignsInAnew(user->second);
  }

  Error operator()(const GrantRole& change) const {
    const auto user = rights.users_.find(change.user);
    if (user == rights.users_.end()) return Error::kUserNotFound;
    if (change.role != kRoot && rights.roles_.count(change.role) == 0) return Error::kRoleNotFound;
    std::vector<std::string>& roles = user->second.roles;
    const auto place = std::lower_bound(roles.begin(), roles.end(), change.role);
    if (place != roles.end() && *place == change.role) return Error::kNone;
    roles.insert(place, change.role);
    rights.FindKeys(user->second);
    return Done();
  }

  Error operator()(const RevokeRole& change) const {
    if (rights.enabled_ && change.user == kRoot && change.role == kRoot) {
      return Error::kInvalidAuthManagement;
    }
    const auto user = rights.users_.find(change.user);
    if (user == rights.users_.end()) return Error::kUserNotFound;
    return TakeRole(user->second, change.role) ? Done() : Error::kRoleNotGranted;
  }

  Error operator()(const AddRole& change) const {
    if (change.name.empty()) return Error::kRoleEmpty;
    return rights.roles_.try_emplace(change.name).second ? Done() : Error::kRoleExists;
  }

  Error operator()(const DeleteRole& change) const {
    if (rights.enabled_ && change.name == kRoot) return Error::kInvalidAuthManagement;
    if (rights.roles_.erase(change.name) == 0) return Error::kRoleNotFound;
    for (auto& [name, user] : rights.users_) TakeRole(user, change.name);
    return Done();
  }

  Error operator()(const GrantPermission& change) const {
    if (!IsRange(change.permission)) return Error::kInvalidAuthManagement;
    const auto role = rights.roles_.find(change.role);
    if (role == rights.roles_.end()) return Error::kRoleNotFound;
    const auto& [right, key, range_end] = change.permission;
    Role& granted = role->second;
    const auto present = std::find_if(granted.begin(), granted.end(), [&](const Permission& one) {
      return IsOn(one, key, range_end);
    });
    if (present != granted.end()) {
      present->right = right;
    } else {
      const auto behind = std::find_if(granted.begin(), granted.end(), [&](const Permission& one) {
        return one.key > change.permission.key;
      });
      granted.insert(behind, change.permission);
    }
    return RoleChanged(change.role);
  }

  Error operator()(const RevokePermission& change) const {
    const auto role = rights.roles_.find(change.role);
    if (role == rights.roles_.end()) return Error::kRoleNotFound;
    const size_t revoked = std::erase_if(role->second, [&](const Permission& one) {
      return IsOn(one, change.key, change.range_end);
    });
    return revoked == 0 ? Error::kPermissionNotGranted : RoleChanged(change.role);
  }

 private:
  Error Done() const {
    ++rights.revision_;
    return Error::kNone;
  }

  Error SignsInAnew(User& user) const {
    Done();
    user.since = rights.revision_;
    return Error::kNone;
  }

  bool TakeRole(User& user, const std::string& role) const {
    if (std::erase(user.roles, role) == 0) return false;
    rights.FindKeys(user);
    return true;
  }

  Error RoleChanged(const std::string& role) const {
    for (auto& [name, user] : rights.users_) {
      if (HasRole(user, role)) rights.FindKeys(user);
    }
    return Done();
  }
};

Error Rights::Apply(const RightsChange& change) {
  return std::visit(Changer{*this}, change);
}

void Rights::FindKeys(User& user) const {
  user.readable = {};
  user.writable = {};
  for (const std::string& name : user.roles) {
    const auto role = roles_.find(name);
    if (role == roles_.end()) continue;  // root's need not be there
    for (const Permission& permission : role->second) {
      const Span span = SpanOf({permission.key, permission.range_end});
      if (permission.right != Right::kWrite) user.readable.Add(span);
      if (permission.right != Right::kRead) user.writable.Add(span);
    }
  }
}

std::string Rights::Encode() const {
  std::string out;
  AppendFixed(out, static_cast<uint8_t>(enabled_));
  AppendFixed(out, revision_);
  AppendBytes(out, token_key_);
  AppendFixed(out, static_cast<uint32_t>(roles_.size()));
  for (const auto& [name, role] : roles_) {
    AppendBytes(out, name);
    AppendFixed(out, static_cast<uint32_t>(role.size()));
    for (const Permission& permission : role) {
      AppendFixed(out, static_cast<uint8_t>(permission.right));
      AppendBytes(out, permission.key);
      AppendBytes(out, permission.range_end);
    }
  }
  for (const auto& [name, user] : users_) {
    AppendBytes(out, name);
    AppendFixed(out, user.since);
    AppendFixed(out, static_cast<uint8_t>(user.no_password));
    AppendBytes(out, user.password_hash);
    AppendFixed(out, static_cast<uint32_t>(user.roles.size()));
    for (const std::string& role : user.roles) AppendBytes(out, role);
  }
  return out;
}

bool Rights::Decode(absl::string_view bytes) {
  ByteReader reader(bytes);
  enabled_ = reader.Fixed<uint8_t>() != 0;
  revision_ = reader.Fixed<uint64_t>();
  token_key_ = std::string(reader.Bytes());
  for (auto roles = reader.Fixed<uint32_t>(); roles > 0 && reader.ok(); --roles) {
    Role& role = roles_[std::string(reader.Bytes())];
    for (auto size = reader.Fixed<uint32_t>(); size > 0 && reader.ok(); --size) {
      Permission& permission = role.emplace_back();
      const auto right = reader.Fixed<uint8_t>();
      if (right > static_cast<uint8_t>(Right::kReadWrite)) return false;
      permission.right = static_cast<Right>(right);
      permission.key = std::string(reader.Bytes());
      permission.range_end = std::string(reader.Bytes());
    }
  }
  while (reader.ok() && !reader.done()) {
    User& user = users_[std::string(reader.Bytes())];
    user.since = reader.Fixed<uint64_t>();
    user.no_password = reader.Fixed<uint8_t>() != 0;
    user.password_hash = std::string(reader.Bytes());
    for (auto size = reader.Fixed<uint32_t>(); size > 0 && reader.ok(); --size) {
      user.roles.emplace_back(reader.Bytes());
    }
    FindKeys(user);
  }
  return reader.done();
}

absl::StatusOr<Rights> Rights::Load(const storage::EngineReader& reader) {
  std::string bytes;
  const absl::StatusOr<bool> found = reader.Get(storage::Column::kMeta, kRightsKey, &bytes);
  if (!found.ok()) return found.status();
  Rights rights;
  if (*found && !rights.Decode(bytes)) return DamagedRecord("list of users and roles", kRightsKey);
  return rights;
}

}  // namespace synod::kv
