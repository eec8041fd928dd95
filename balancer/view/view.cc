#include "balancer/view/view.h"

#include <algorithm>

#include "absl/strings/str_cat.h"

namespace synod::balancer {

absl::string_view BackendStateName(BackendState state) {
  constexpr absl::string_view kNames[] = {"ready", "connecting", "unhealthy", "draining",
                                          "ejected"};
  return kNames[static_cast<size_t>(state)];
}

absl::string_view BackendRoleName(BackendRole role) {
  constexpr absl::string_view kNames[] = {"voter", "non-voting", "non-member"};
  return kNames[static_cast<size_t>(role)];
}

std::string Backend::NameAndAddress() const {
  return name == address ? address : absl::StrCat(name, " (", address, ")");
}

absl::string_view Backend::StateName() const {
  return is_unreachable ? "down" : BackendStateName(state);
}

bool View::HasStopped() const {
  return std::ranges::count(alarms, "STOPPED") > 0;
}

size_t View::ReadyVoterCount() const {
  return static_cast<size_t>(std::count_if(backends.begin(), backends.end(), [](const Backend& b) {
    return b.role == BackendRole::kVoter && b.state == BackendState::kReady;
  }));
}

size_t MinActiveBackends(const View& view) {
  size_t voters = 0;
  for (const Backend& backend : view.backends) voters += backend.role == BackendRole::kVoter;
  return view.generic ? (voters + 1) / 2 : voters / 2 + 1;  // Half, or a quorum; see view.h.
}

const Backend* View::Find(absl::string_view address) const {
  const auto found = std::ranges::partition_point(
      backends, [address](const Backend& b) { return b.address < address; });
  return found != backends.end() && found->address == address ? &*found : nullptr;
}

}  // namespace synod::balancer
