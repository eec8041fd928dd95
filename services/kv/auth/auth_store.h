// Who may do what: etcd's users and roles (server/auth/store.go).
//
// Replicated state beside the store, as alarms are: it has a revision of its own, and is in the
// engine and so in every snapshot. Values; thread-safe while nobody changes them.
#ifndef SYNOD_SERVICES_KV_AUTH_AUTH_STORE_H_
#define SYNOD_SERVICES_KV_AUTH_AUTH_STORE_H_

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/kv/key_set.h"
#include "services/kv/types.h"
#include "services/storage/engine/engine.h"

namespace synod::kv {

struct User {
  std::string password_hash{};
  bool no_password = false;
  std::vector<std::string> roles{};  // ascending
  // The revision of the rights that gave the user its name or its present password. Whoever signed
  // in before that must do so again.
  uint64_t credential_revision = 0;

  // What the roles open, together.
  KeySet readable{};
  KeySet writable{};
};

// Ascending by key; those with one key in the order in which they were granted.
using Role = std::vector<Permission>;

class AuthStore {
 public:
  // The user without whom authentication cannot be on, and the role that may do everything.
  static constexpr char kRoot[] = "root";

  // Of Encode: each change writes everything.
  static constexpr size_t kMaxEncodedBytes = 4 << 20;

  template <class T>
  using ByName = std::map<std::string, T, std::less<>>;

  bool enabled() const { return enabled_; }
  uint64_t revision() const { return revision_; }
  // Empty while authentication is off, and after a restore until InitTokenKey is applied.
  const std::string& token_key() const { return token_key_; }
  const ByName<User>& users() const { return users_; }
  const ByName<Role>& roles() const { return roles_; }

  // Null when there is none.
  const User* FindUser(absl::string_view name) const;

  // Makes the change, or says why not: nothing has changed then. As etcd but for one thing: a
  // permission that is granted again is replaced whatever others its key has, so that it can be
  // narrowed.
  Error Apply(const AuthChange& change);

  // Of rights that come from elsewhere: who signed in there before must do so again.
  void AdvanceRevision(uint64_t revision) { revision_ = std::max(revision_, revision); }

  // The bytes under kRightsKey, and what they say there. Status codes: versions.h.
  std::string Encode() const;
  static absl::StatusOr<AuthStore> Load(const storage::EngineReader& reader);

 private:
  struct ChangeApplier;

  // False for bytes that Encode did not write.
  bool Decode(absl::string_view bytes);
  void RebuildKeySets(User& user) const;

  bool enabled_ = false;
  uint64_t revision_ = 1;
  std::string token_key_;
  ByName<User> users_;
  ByName<Role> roles_;
};

bool HasRole(const User& user, absl::string_view role);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_AUTH_AUTH_STORE_H_
