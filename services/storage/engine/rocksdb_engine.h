// The RocksDB implementation of Engine.
//
// RocksDB's write-ahead log is disabled because lost writes can be replayed from the Paxos log. All
// flushes, including background flushes, are atomic across column families (atomic_flush), so the
// on-disk state never contains a partial write batch. Closing the engine does not flush. A shutdown
// without Flush() is equivalent to a crash.
//
// Thread safety: see Engine. Flushes and compactions run on RocksDB's background threads.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_ENGINE_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_ENGINE_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "services/storage/engine/engine.h"
#include "services/storage/env.h"

namespace synod {
class Logger;
}  // namespace synod

namespace synod::storage {

// Memory usage is about block_cache_bytes + 5 * write_buffer_bytes, regardless of the number of
// keys. The defaults are suitable for running several nodes on one machine.
struct RocksdbEngineOptions {
  std::string dir;  // Created if missing, along with its parents.
  size_t block_cache_bytes = 64 << 20;
  // Size of each column family's memtable. When one memtable is full, all of them are flushed.
  // This is also the limit on the values that wait to be written to the value log.
  size_t write_buffer_bytes = 16 << 20;
  bool verify_checksums = false;  // Whether to verify the tables on open. This is slow.

  // Polled between files during verification. If it returns true, OpenRocksdbEngine() fails
  // with a Cancelled error.
  std::function<bool()> is_cancelled = [] { return false; };

  Env* value_log_env = Env::Posix();
  Env* table_env = Env::Posix();  // Creates RocksDB's files, which RocksDB then reads by itself.

  // A value log of up to this size is read into the page cache in the background after opening.
  uint64_t max_preload_bytes = 0;

  // Deletes no data, and opens the engine even if tables are destroyed. Reads of those tables fail.
  bool is_read_only = false;
  // Keeps a temporary copy writable despite damaged tables. Disables automatic compactions.
  bool is_salvaging = false;
  // While this returns true, the writes and flushes of the open engine wait for space and for
  // descriptors. If it is null, they fail. Called from any thread.
  std::function<bool()> keep_waiting = nullptr;
  Logger* logger = nullptr;  // Receives those waits, and RocksDB's errors.
};

// Opens the engine. Returns FailedPrecondition if the directory is in use by another process or was
// written by a newer release. Returns DataLoss if the stored data is corrupt or unreadable.
// IsDeviceError() is true in the second case.
absl::StatusOr<std::unique_ptr<Engine>> OpenRocksdbEngine(const RocksdbEngineOptions& options);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_ENGINE_H_
