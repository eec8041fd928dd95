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

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "common/thread/thread_worker.h"
#include "services/storage/engine/value_log.h"

namespace synod::storage {

class ValueLogWorker {
 public:
  // Starts the threads. `log` must have been recovered, and must outlive the worker. See
  // ValueLog::RemoveRetiredFile() for `flush`, and ValueLog::Preload() for `max_preload_bytes`.
  ValueLogWorker(ValueLog* log, std::function<absl::Status()> flush, uint64_t max_preload_bytes);
  // Cancels the preload and waits for the threads.
  ~ValueLogWorker() { is_stopping_ = true; }

  void OnBlockFilled() { writer_.Wake(); }
  void OnFileRetired() { remover_.Wake(); }

 private:
  // Frees a part of one retired file, and returns the pause before the next step.
  absl::Duration RunRemovalStep();

  ValueLog& log_;
  const std::function<absl::Status()> flush_;
  std::atomic<bool> is_stopping_ = false;
  ThreadWorker preloader_{"value-preloader"};
  ThreadWorker writer_{"value-writer"};
  ThreadWorker remover_{"value-remover"};
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_VALUE_LOG_WORKER_H_
