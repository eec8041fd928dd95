#include "services/api/auth/credentials.h"

#include <memory>
#include <utility>
#include <vector>

#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"

namespace synod::api {
namespace {

constexpr absl::Duration kRevocationPollInterval = absl::Milliseconds(200);

}  // namespace

absl::string_view Credentials::BareToken() const {
  return absl::StripPrefix(token.data() != nullptr ? token : authorization, "Bearer ");
}

PrincipalResult ResolvePrincipal(const Credentials& credentials, const Logins& logins,
                                 const kv::AuthStore& auth_store) {
  if (!auth_store.enabled()) return kv::Principal();
  const absl::string_view token = credentials.BareToken();
  if (token.data() == nullptr) {
    return kv::Principal{std::string(credentials.certificate_name), auth_store.revision()};
  }
  return logins.Authenticate(token, auth_store, credentials.continuation);
}

bool HasCurrentCredentials(const kv::Principal& principal, const kv::AuthStore& auth_store) {
  const kv::User* const user = auth_store.FindUser(principal.user);
  return user != nullptr && principal.revision >= user->credential_revision;
}

bool HasRevokedCertificate(const HeaderList& metadata, const RevocationList::Serials& revoked) {
  for (size_t i = 0; i < metadata.size(); ++i) {
    if (metadata.name(i) != kForwardedSerialsKey) continue;
    for (const absl::string_view serial : absl::StrSplit(metadata.value(i), ',')) {
      if (revoked.contains(serial)) return true;
    }
  }
  return false;
}

void RevocationMonitor::Add(Call* call) {
  calls_.insert(call);
  if (!timer_.has_value()) SchedulePoll();
}

void RevocationMonitor::Remove(Call* call) {
  calls_.erase(call);
  if (calls_.empty() && timer_.has_value()) loop_.CancelTimer(*std::exchange(timer_, {}));
}

void RevocationMonitor::SchedulePoll() {
  timer_ = loop_.AddTimer(kRevocationPollInterval, [this] { Poll(); });
}

void RevocationMonitor::Poll() {
  SchedulePoll();
  if (revoked_certificates_ != nullptr) {
    const auto revoked = revoked_certificates_->Current();
    if (std::exchange(checked_serials_, revoked) != revoked)
      ForEachCall([&](Call& call) { call.CheckCertificate(*revoked); });
  }

  const std::shared_ptr<const kv::ReadView> view = backend_.View();
  const AuthVersion version = VersionOf(view->auth());
  if (version == checked_auth_version_) return;
  checked_auth_version_ = version;
  if (version.enabled) ForEachCall([&](Call& call) { call.CheckCredentials(view->auth()); });
}

void RevocationMonitor::ForEachCall(absl::FunctionRef<void(Call&)> check) {
  // Iterate over a copy, because ending a call may remove entries from `calls_`.
  for (Call* call : std::vector<Call*>(calls_.begin(), calls_.end())) {
    if (calls_.contains(call)) check(*call);
  }
}

}  // namespace synod::api
