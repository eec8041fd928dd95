// Makes the engine's writes wait while the disk is full or the process lacks descriptors. RocksDB
// treats a failed flush as fatal, and the state machine cannot repeat a failed write, so neither
// may see such an error. The member stalls instead, and continues when the shortage ends.
//
// Thread-safe.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_SHORTAGE_WAITER_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_SHORTAGE_WAITER_H_

#include <atomic>
#include <functional>
#include <utility>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "common/log/logger.h"

namespace synod::storage {

class ShortageWaiter {
 public:
  // Waits end when `keep_waiting` returns false, and never begin if it is null. `logger` may be
  // null. The waiter starts disabled.
  ShortageWaiter(std::function<bool()> keep_waiting, Logger* logger)
      : keep_waiting_(std::move(keep_waiting)), logger_(logger) {}

  // Disabling the waiter also ends the current waits.
  void set_enabled(bool is_enabled) { is_enabled_ = is_enabled; }

  // Returns whether Await() would wait after this error.
  bool ShouldWait(const absl::Status& status) const;

  // Calls `retry` until the result is not a shortage, starting with the result `status` of a first
  // attempt. Returns the last result.
  absl::Status Await(absl::Status status, absl::FunctionRef<absl::Status()> retry) const;
  absl::Status Run(absl::FunctionRef<absl::Status()> operation) const {
    return Await(operation(), operation);
  }

 private:
  const std::function<bool()> keep_waiting_;
  Logger* const logger_;
  std::atomic<bool> is_enabled_ = false;
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_SHORTAGE_WAITER_H_
