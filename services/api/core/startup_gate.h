// A gate that opens when the first linearizable read after startup succeeds. It never closes again.
//
// While the gate is closed, the local state may be empty or arbitrarily stale. In particular, the
// state may show authentication as disabled even though the cluster has enabled it.
//
// Thread safety: all methods may be called from any thread.
#ifndef SYNOD_SERVICES_API_CORE_STARTUP_GATE_H_
#define SYNOD_SERVICES_API_CORE_STARTUP_GATE_H_

#include <atomic>
#include <memory>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "services/cluster/interface/backend.h"

namespace synod::api {

class StartupGate {
 public:
  bool is_open() const { return state_->open.load(std::memory_order_acquire); }

  // Records that a linearizable read has succeeded.
  void Open() { state_->open.store(true, std::memory_order_release); }

  // Starts a linearizable read that opens the gate if it succeeds. Does nothing if the gate is
  // already open or the previous read is still pending. The read may outlive the gate.
  void Probe(cluster::Backend& backend, absl::Duration timeout);

 private:
  struct State {
    std::atomic<bool> open{false};
    std::atomic<bool> probing{false};
  };

  const std::shared_ptr<State> state_ = std::make_shared<State>();
};

// Returns the error for calls that are rejected while the gate is closed.
absl::Status StillStartingError();

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CORE_STARTUP_GATE_H_
