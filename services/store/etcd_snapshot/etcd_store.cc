#include "services/store/etcd_snapshot/etcd_store.h"

#include <limits>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/status_macros.h"
#include "etcd/auth_types.pb.h"

namespace synod::etcd_snapshot {
namespace {

constexpr size_t kNumberBytes = 8;
constexpr char kSeparator = '_';
constexpr char kTombstone = 't';  // etcd appends this to the revision key of a deletion.

constexpr absl::string_view kEnabledValue = "\1";

uint64_t DecodeRevision(absl::string_view bytes) {
  uint64_t revision = 0;
  for (const char byte : bytes.substr(0, 8)) revision = revision << 8 | static_cast<uint8_t>(byte);
  return revision;
}

absl::Status InvalidRecordError(absl::string_view what, absl::string_view name) {
  return absl::DataLossError(absl::StrCat("corrupt snapshot: invalid ", what, " '", name, "'"));
}

// Rebuilds an AuthStore from stored users and roles by applying the changes that would have created
// them.
class AuthStoreBuilder {
 public:
  absl::Status AddRole(const std::string& name, const std::string& bytes) {
    authpb::Role role;
    bool valid = Parse(bytes, role) && role.name() == name && Apply(kv::AddRole{name});
    // etcd may store several permissions for one range, and grants their union.
    std::map<std::pair<std::string, std::string>, kv::PermissionType> types;
    for (const authpb::Permission& entry : role.keypermission()) {
      const auto type = static_cast<kv::PermissionType>(entry.permtype());
      kv::PermissionType& merged =
          types.try_emplace({entry.key(), entry.range_end()}, type).first->second;
      if (merged != type) merged = kv::PermissionType::kReadWrite;
      const kv::Permission permission{merged, entry.key(), entry.range_end()};
      // Older releases of etcd stored permissions for empty ranges, which grant nothing.
      valid = valid && authpb::Permission::Type_IsValid(entry.permtype()) &&
              (!kv::HasValidRange(permission) || Apply(kv::GrantPermission{name, permission}));
    }
    return valid ? absl::OkStatus() : InvalidRecordError("role", name);
  }

  absl::Status AddUser(const std::string& name, const std::string& bytes) {
    authpb::User user;
    bool valid = Parse(bytes, user) && user.name() == name &&
                 Apply(kv::AddUser{name, user.password(), user.options().no_password()});
    for (const std::string& role : user.roles()) valid = valid && Apply(kv::GrantRole{name, role});
    return valid ? absl::OkStatus() : InvalidRecordError("user", name);
  }

  void SetRevision(uint64_t revision) { auth_store_.AdvanceRevision(revision); }

  bool Apply(const kv::AuthChange& change) { return auth_store_.Apply(change) == kv::Error::kNone; }

  kv::AuthStore Finish() && { return std::move(auth_store_); }

 private:
  template <class Message>
  static bool Parse(const std::string& bytes, Message& message) {
    return bytes.size() <= std::numeric_limits<int>::max() && message.ParseFromString(bytes);
  }

  kv::AuthStore auth_store_;
};

}  // namespace

std::string EncodeRevisionKey(const RevisionKey& key) {
  std::string out;
  AppendBigEndian(out, static_cast<uint64_t>(key.revision));
  out += kSeparator;
  AppendBigEndian(out, static_cast<uint64_t>(key.sub_revision));
  if (key.is_tombstone) out += kTombstone;
  return out;
}

bool DecodeRevisionKey(absl::string_view bytes, RevisionKey* key) {
  key->is_tombstone = bytes.size() == kRevisionKeyBytes + 1 && bytes.back() == kTombstone;
  if (bytes.size() != kRevisionKeyBytes && !key->is_tombstone) return false;
  if (bytes[kNumberBytes] != kSeparator) return false;
  key->revision = static_cast<int64_t>(ReadBigEndian<uint64_t>(bytes));
  key->sub_revision = static_cast<int64_t>(ReadBigEndian<uint64_t>(bytes.substr(kNumberBytes + 1)));
  return key->revision >= 0 && key->sub_revision >= 0;
}

std::string LeaseIdKey(int64_t id) {
  std::string out;
  AppendBigEndian(out, static_cast<uint64_t>(id));
  return out;
}

StoredAuth ToStoredAuth(const kv::AuthStore& auth_store) {
  StoredAuth stored;
  if (auth_store.enabled()) stored.auth.emplace(kAuthEnabledKey, kEnabledValue);
  AppendBigEndian(stored.auth[kAuthRevisionKey], auth_store.revision());
  for (const auto& [name, permissions] : auth_store.roles()) {
    authpb::Role role;
    role.set_name(name);
    for (const kv::Permission& entry : permissions) {
      authpb::Permission& permission = *role.add_keypermission();
      permission.set_permtype(static_cast<authpb::Permission::Type>(entry.type));
      permission.set_key(entry.key);
      permission.set_range_end(entry.range_end);
    }
    stored.roles[name] = role.SerializeAsString();
  }
  for (const auto& [name, entry] : auth_store.users()) {
    authpb::User user;
    user.set_name(name);
    user.set_password(entry.password_hash);
    user.mutable_options()->set_no_password(entry.no_password);
    for (const std::string& role : entry.roles) user.add_roles(role);
    stored.users[name] = user.SerializeAsString();
  }
  return stored;
}

absl::StatusOr<kv::AuthStore> FromStoredAuth(const StoredAuth& stored) {
  AuthStoreBuilder builder;
  const auto revision = stored.auth.find(kAuthRevisionKey);
  if (revision != stored.auth.end()) {
    const uint64_t auth_revision = DecodeRevision(revision->second);
    if (auth_revision > uint64_t{1} << 60)
      return absl::DataLossError("corrupt snapshot: invalid auth revision");
    builder.SetRevision(auth_revision);
  }
  for (const auto& [name, bytes] : stored.roles) RETURN_IF_ERROR(builder.AddRole(name, bytes));
  for (const auto& [name, bytes] : stored.users) RETURN_IF_ERROR(builder.AddUser(name, bytes));
  const auto enabled = stored.auth.find(kAuthEnabledKey);
  if (enabled != stored.auth.end() && enabled->second == kEnabledValue &&
      !builder.Apply(kv::EnableAuth())) {
    return absl::DataLossError(
        "corrupt snapshot: authentication is enabled, but there is no root user with the root "
        "role");
  }
  return std::move(builder).Finish();
}

}  // namespace synod::etcd_snapshot
