#include "services/backup/stored_rights.h"

#include <limits>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "etcd/auth_types.pb.h"
#include "services/backup/etcd_store.h"

namespace synod::backup {
namespace {

constexpr absl::string_view kOn = "\1";
constexpr char kAuthRevision[] = "authRevision";

std::string EncodeRevision(uint64_t revision) {
  std::string out;
  for (int shift = 56; shift >= 0; shift -= 8) out += static_cast<char>(revision >> shift);
  return out;
}

uint64_t DecodeRevision(absl::string_view bytes) {
  uint64_t revision = 0;
  for (const char byte : bytes.substr(0, 8)) revision = revision << 8 | static_cast<uint8_t>(byte);
  return revision;
}

absl::Status Damaged(absl::string_view what, absl::string_view name) {
  return absl::DataLossError(absl::StrCat("damaged: the ", what, " '", name, "'"));
}

// Makes the changes that lead to what is stored.
class Builder {
 public:
  absl::Status AddRole(const std::string& name, const std::string& bytes) {
    authpb::Role role;
    bool good = Parse(bytes, role) && role.name() == name && Make(kv::AddRole{name});
    for (const authpb::Permission& one : role.keypermission()) {
      const bool known = authpb::Permission::Type_IsValid(one.permtype());
      good = good && known &&
             Make(kv::GrantPermission{
                 name, {static_cast<kv::Right>(one.permtype()), one.key(), one.range_end()}});
    }
    return good ? absl::OkStatus() : Damaged("role", name);
  }

  absl::Status AddUser(const std::string& name, const std::string& bytes) {
    authpb::User user;
    bool good = Parse(bytes, user) && user.name() == name &&
                Make(kv::AddUser{name, user.password(), user.options().no_password()});
    for (const std::string& role : user.roles()) good = good && Make(kv::GrantRole{name, role});
    return good ? absl::OkStatus() : Damaged("user", name);
  }

  void Begin(uint64_t revision) { rights_.RaiseRevision(revision); }

  bool Make(kv::RightsChange change) {
    return rights_.Apply(std::move(change)) == kv::Error::kNone;
  }

  kv::Rights Finish() && { return std::move(rights_); }

 private:
  template <class Message>
  static bool Parse(const std::string& bytes, Message& message) {
    return bytes.size() <= std::numeric_limits<int>::max() && message.ParseFromString(bytes);
  }

  kv::Rights rights_;
};

}  // namespace

StoredRights ToStored(const kv::Rights& rights) {
  StoredRights stored;
  if (rights.enabled()) stored.auth.emplace(kAuthEnabled, kOn);
  stored.auth.emplace(kAuthRevision, EncodeRevision(rights.revision()));
  for (const auto& [name, permissions] : rights.roles()) {
    authpb::Role role;
    role.set_name(name);
    for (const kv::Permission& one : permissions) {
      authpb::Permission& permission = *role.add_keypermission();
      permission.set_permtype(static_cast<authpb::Permission::Type>(one.right));
      permission.set_key(one.key);
      permission.set_range_end(one.range_end);
    }
    stored.roles[name] = role.SerializeAsString();
  }
  for (const auto& [name, one] : rights.users()) {
    authpb::User user;
    user.set_name(name);
    user.set_password(one.password_hash);
    user.mutable_options()->set_no_password(one.no_password);
    for (const std::string& role : one.roles) user.add_roles(role);
    stored.users[name] = user.SerializeAsString();
  }
  return stored;
}

absl::StatusOr<kv::Rights> FromStored(const StoredRights& stored) {
  Builder builder;
  const auto revision = stored.auth.find(kAuthRevision);
  if (revision != stored.auth.end()) {
    const uint64_t stood_at = DecodeRevision(revision->second);
    if (stood_at > uint64_t{1} << 60) return absl::DataLossError("damaged: the rights' revision");
    builder.Begin(stood_at);
  }
  for (const auto& [name, bytes] : stored.roles) {
    if (absl::Status status = builder.AddRole(name, bytes); !status.ok()) return status;
  }
  for (const auto& [name, bytes] : stored.users) {
    if (absl::Status status = builder.AddUser(name, bytes); !status.ok()) return status;
  }
  const auto enabled = stored.auth.find(kAuthEnabled);
  if (enabled != stored.auth.end() && enabled->second == kOn && !builder.Make(kv::EnableAuth())) {
    return absl::DataLossError(
        "damaged: authentication is enabled, and there is no user root with the role root");
  }
  return std::move(builder).Finish();
}

}  // namespace synod::backup
