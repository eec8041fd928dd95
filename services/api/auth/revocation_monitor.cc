#include "services/api/auth/revocation_monitor.h"

#include <memory>
#include <utility>
#include <vector>

namespace synod::api {
namespace {

constexpr absl::Duration kRevocationPollInterval = absl::Milliseconds(200);

}  // namespace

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
  const std::shared_ptr<const kv::ReadView> view = backend_.View();
  const AuthVersion version = VersionOf(view->auth());
  if (std::exchange(checked_auth_version_, version) == version || !version.enabled) return;
  // Iterate over a copy, because ending a call may remove entries from `calls_`.
  for (Call* call : std::vector<Call*>(calls_.begin(), calls_.end())) {
    if (calls_.contains(call)) call->CheckCredentials(view->auth());
  }
}

}  // namespace synod::api
