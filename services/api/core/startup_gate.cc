#include "services/api/core/startup_gate.h"

namespace synod::api {

void StartupGate::Probe(cluster::Backend& backend, absl::Duration timeout) {
  if (is_open() || state_->probing.exchange(true)) return;
  backend.AwaitReadable(backend.Now() + timeout, [state = state_](group::Failure failure) {
    if (failure == group::Failure::kNone) state->open.store(true, std::memory_order_release);
    state->probing.store(false);
  });
}

absl::Status StillStartingError() {
  return absl::UnavailableError(
      "synod: this member has not caught up with a quorum since it started; retry or use another "
      "endpoint");
}

}  // namespace synod::api
