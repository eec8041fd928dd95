#include "services/store/kv/auth/logins.h"

#include <algorithm>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/status_macros.h"

namespace synod::kv {
namespace {

struct Login {
  int64_t signed_expiry = 0;
  int64_t expiry = 0;
};

std::string LoginsKey(absl::string_view user) {
  return absl::StrCat("kv.logins.", user);
}

absl::StatusOr<std::vector<Login>> ReadLogins(const Versions& versions, absl::string_view user) {
  std::string bytes;
  ASSIGN_OR_RETURN(const bool found, versions.GetMeta(LoginsKey(user), &bytes));
  std::vector<Login> logins;
  for (ByteReader reader(bytes); found && !reader.done();) {
    logins.push_back({static_cast<int64_t>(reader.ReadFixed<uint64_t>()),
                      static_cast<int64_t>(reader.ReadFixed<uint64_t>())});
    if (!reader.ok()) return CorruptRecordError("logins", LoginsKey(user));
  }
  return logins;
}

}  // namespace

absl::StatusOr<int64_t> FindLoginExpiry(const Versions& versions, absl::string_view user,
                                        int64_t signed_expiry) {
  ASSIGN_OR_RETURN(const std::vector<Login> logins, ReadLogins(versions, user));
  const auto login = std::ranges::find(logins, signed_expiry, &Login::signed_expiry);
  return login == logins.end() ? signed_expiry : login->expiry;
}

absl::Status ExtendLogin(WriteSet& writes, const ExtendLoginRequest& request, size_t max_logins) {
  ASSIGN_OR_RETURN(std::vector<Login> logins, ReadLogins(writes, request.user));
  std::erase_if(logins, [&](const Login& login) { return login.expiry <= request.now; });
  auto found = std::ranges::lower_bound(logins, request.signed_expiry, {}, &Login::signed_expiry);
  const bool is_new = found == logins.end() || found->signed_expiry != request.signed_expiry;
  if (is_new) found = logins.insert(found, {request.signed_expiry, request.signed_expiry});
  found->expiry = std::max(found->expiry, request.new_expiry);
  if (is_new && logins.size() > max_logins) logins.pop_back();
  std::string bytes;
  for (const Login& login : logins) {
    AppendFixed(bytes, static_cast<uint64_t>(login.signed_expiry));
    AppendFixed(bytes, static_cast<uint64_t>(login.expiry));
  }
  writes.PutMeta(LoginsKey(request.user), std::move(bytes));
  return absl::OkStatus();
}

void EraseLogins(WriteSet& writes, absl::string_view user) {
  writes.EraseMeta(LoginsKey(user));
}

}  // namespace synod::kv
