// Connects a ValueLog to a RocksDB database, so that the two are updated and flushed atomically.
//
// The manifest of the value log is stored in the default column family:
//
//   "engine.values.file." number (u64)  -> size of the file (u32)
//   "engine.values.last"                -> the highest file number that has been used (u64)
//
// Thread safety: see Engine.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_VALUE_LOG_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_VALUE_LOG_H_

#include <rocksdb/db.h>
#include <rocksdb/env.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/status/status.h"
#include "absl/synchronization/mutex.h"
#include "services/storage/engine/value_log.h"

namespace synod::storage {

// The part of an EngineBatch that concerns the value log.
struct ValueLogChanges {
  absl::string_view appended_records;
  std::vector<uint64_t> deleted_files;
};

// Adds the manifest updates for `changes` to `batch`. `tail` is the tail before the changes.
rocksdb::Status UpdateValueLogManifest(ValueExtent tail, const ValueLogChanges& changes,
                                       rocksdb::WriteBatch& batch);

// Reads the manifest from `db` and calls ValueLog::Recover().
absl::Status RecoverValueLog(rocksdb::DB& db, ValueLog& log);

// Returns an Env that syncs `log` before it creates an SST file, and fails if the sync fails. A
// write becomes durable only through an SST file that is created after the write, so every flush
// covers the value log, including the flushes that RocksDB starts. `log` must outlive the Env.
std::unique_ptr<rocksdb::Env> NewValueLogSyncingEnv(ValueLog* log);

// Seals `log` and adds its files to the checkpoint in `dir`, as hard links if possible.
absl::Status CheckpointValueLog(ValueLog& log, const std::string& dir);

// A thread that writes the buffered blocks of a value log and removes its retired files. It does
// not report errors, because a persistent error also fails a later write or flush of the engine.
class ValueLogWorker {
 public:
  // `log` must outlive the worker. See ValueLog::RemoveRetiredFile() for `flush`.
  ValueLogWorker(ValueLog* log, std::function<absl::Status()> flush);
  ~ValueLogWorker();

  void Wake();

 private:
  void Run();
  // Waits for Wake() or the timeout. Returns false if the worker must stop.
  bool WaitForWork(absl::Duration timeout);

  ValueLog& log_;
  const std::function<absl::Status()> flush_;
  absl::Mutex mutex_;
  bool is_woken_ ABSL_GUARDED_BY(mutex_) = false;
  bool is_stopping_ ABSL_GUARDED_BY(mutex_) = false;
  std::thread thread_{[this] { Run(); }};
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_VALUE_LOG_H_
