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

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "absl/status/status.h"
#include "absl/synchronization/mutex.h"
#include "common/base/steady_wait.h"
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
// The Env also prevents RocksDB from truncating the target of a symbolic link.
std::unique_ptr<rocksdb::Env> NewValueLogSyncingEnv(ValueLog* log);

// Seals `log` and adds its files to the checkpoint in `dir`, as hard links if possible.
absl::Status CheckpointValueLog(ValueLog& log, const std::string& dir);

inline constexpr int64_t kShrinkBytes = 1 << 20;

// Truncates the file at `path` by up to kShrinkBytes. Returns false and leaves the file unchanged
// if it is not larger than that, if it is a symbolic link or has other hard links, or on an error.
bool ShrinkUnsharedFile(const std::string& path);

// Threads that preload a value log, write its buffered blocks and remove its retired files. They do
// not report errors. A persistent write error also fails a later write or flush of the engine, and
// a file that cannot be removed is left to the next startup.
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

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_VALUE_LOG_H_
