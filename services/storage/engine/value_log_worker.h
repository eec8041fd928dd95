// The background work of a value log: preloading it, writing its buffered blocks and removing its
// retired files. Each job has its own thread, because a preload or the flush before a removal can
// take seconds, during which the buffer would fill up.
//
// The worker does not report errors. A persistent write error also fails a later write or flush of
// the engine, and a file that cannot be removed is left to the next startup.
//
// Thread-safe.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_VALUE_LOG_WORKER_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_VALUE_LOG_WORKER_H_

#include <atomic>
#include <cstdint>
#include <functional>
#include <thread>

#include "absl/status/status.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/steady_wait.h"
#include "services/storage/engine/value_log.h"

namespace synod::storage {

class ValueLogWorker {
 public:
  // `log` must outlive the worker. See ValueLog::RemoveRetiredFile() for `flush`.
  ValueLogWorker(ValueLog* log, std::function<absl::Status()> flush);
  ~ValueLogWorker();

  // Runs ValueLog::Preload(). May be called once, after the log has been recovered.
  void StartPreload(uint64_t max_bytes);

  void OnBlockFilled() { Signal(has_blocks_); }
  void OnFileRetired() { Signal(has_retired_files_); }

 private:
  struct Trigger {
    bool is_set = false;
    SteadyCondVar condition;
  };

  void WriteBlocks();
  void RemoveFiles();

  void Signal(Trigger& event);
  // Waits for `event` and clears it. Returns false if the worker must stop.
  bool Await(Trigger& event, absl::Duration timeout);

  ValueLog& log_;
  const std::function<absl::Status()> flush_;
  absl::Mutex mutex_;  // Guards the triggers.
  Trigger has_blocks_;
  Trigger has_retired_files_;
  std::atomic<bool> is_stopping_ = false;
  std::thread preloader_;
  std::thread writer_{[this] { WriteBlocks(); }};
  std::thread remover_{[this] { RemoveFiles(); }};
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_VALUE_LOG_WORKER_H_
