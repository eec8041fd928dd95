// Verifies the stored data in the background, so that damage is found while other members still
// have good copies. A pass reads the tables, the value log, the acceptor log and the engine's
// metadata sequentially.
//
// Thread safety: none.
#ifndef SYNOD_SERVICES_REPLICATION_REPAIR_SCRUBBER_H_
#define SYNOD_SERVICES_REPLICATION_REPAIR_SCRUBBER_H_

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "common/base/clock.h"
#include "services/replication/group/pipeline/applied_state.h"
#include "services/storage/log/acceptor_log.h"
#include "services/store/kv/read/scrub.h"

namespace synod::repair {

// One pass over the files that exist at its start. The caller paces the steps.
class ScrubPass {
 public:
  explicit ScrubPass(const group::State& state)
      : remaining_tables_(state.engine->ListTables()),
        remaining_values_(state.engine->ListValueFiles()) {}

  // Reads one table or a few megabytes of values or of the log, and returns the number of bytes.
  // The arguments must be the same in every call. `log` may be null. A pass continues after an
  // error.
  absl::StatusOr<uint64_t> Step(const group::State& state, const storage::AcceptorLog* log);

  bool is_done() const {
    return remaining_tables_.empty() && remaining_values_.empty() && cursor_.is_done &&
           log_cursor_.is_done;
  }
  bool has_passed() const { return is_done() && !has_failed_; }

 private:
  uint64_t ScanValueFile(const storage::Engine& engine);

  std::vector<std::string> remaining_tables_;
  std::vector<storage::ValueExtent> remaining_values_;
  // The scan of the keys, which runs only to determine whether a damaged record is in use.
  kv::ScrubCursor cursor_{.is_done = true};
  storage::LogScrubCursor log_cursor_;
  bool has_failed_ = false;
};

// Repeats ScrubPass, with pauses in proportion to the time that the steps take.
class Scrubber {
 public:
  struct Progress {
    uint64_t bytes = 0;
    absl::Status error{};
    bool has_passed = false;  // The step has ended a pass that had no error.
  };

  // Passes are `interval` apart. Zero disables them. `clock` must outlive the scrubber.
  Scrubber(absl::Duration interval, const Clock* clock);

  MonotonicTime next_step_time() const { return next_step_time_; }
  bool is_in_pass() const { return pass_.has_value(); }

  // Runs ScrubPass::Step(), and starts a pass if none is running. Call it at next_step_time().
  Progress Step(const group::State& state, const storage::AcceptorLog* log);

 private:
  const absl::Duration interval_;
  const Clock& clock_;
  MonotonicTime next_step_time_;
  std::optional<ScrubPass> pass_;
};

}  // namespace synod::repair

#endif  // SYNOD_SERVICES_REPLICATION_REPAIR_SCRUBBER_H_
