// Lets a member return by itself after its disk was read-only, or after a write has failed for lack
// of space or descriptors.
//
// A member must not continue after a failed write, because the contents of its files are then
// unknown. It therefore replaces its process with a new run of the program, which recovers as after
// a crash. That run repeats its startup until the cause has ended. The process ID stays the same,
// so no supervisor is needed.
//
// Thread-safe.
#ifndef SYNOD_SERVICES_NODE_RESTARTER_H_
#define SYNOD_SERVICES_NODE_RESTARTER_H_

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "common/process/stop_signals.h"

namespace synod::node {

class Restarter {
 public:
  // The time that a new run waits before its startup, as in the systemd unit.
  static constexpr absl::Duration kDelay = absl::Seconds(2);

  // `argv` and `signals` must outlive this object.
  Restarter(char** argv, std::string data_dir, StopSignals* signals);

  // Returns whether RestartOrExit() has started this run.
  bool is_restart() const { return is_restart_; }

  // Prints `error`. Restarts the program if the cause may end without a repair, and otherwise exits
  // with status 1.
  [[noreturn]] void RestartOrExit(const absl::Status& error) const;

 private:
  bool MayEndWithoutRepair(const absl::Status& error) const;

  char** const argv_;
  const std::string data_dir_;
  StopSignals& signals_;
  bool is_restart_ = false;
  std::string program_;
  std::vector<char*> environment_;  // Prepared in advance, because memory may be short later.
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_RESTARTER_H_
