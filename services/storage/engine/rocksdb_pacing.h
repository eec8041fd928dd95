// Limits RocksDB's flushes and compactions to the pace of the engine's writes (see pacer.h), and
// frees obsolete SST files gradually.
//
// RocksDB's own auto-tuned limiter adapts over minutes, so it stalls writes after a sudden increase
// in load. Lowering the priority of the background threads would starve them on a busy machine.
//
// Thread safety: safe for concurrent use.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_PACING_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_PACING_H_

#include <rocksdb/options.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <thread>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/synchronization/mutex.h"
#include "services/storage/pacer.h"

namespace synod::storage {

class RocksdbPacing {
 public:
  // `write_buffer_bytes` is the size of one memtable. `env` must outlive this object.
  RocksdbPacing(rocksdb::Env* env, uint64_t write_buffer_bytes);

  // Makes the database that is opened with `options` use this object, which must outlive it.
  void Install(rocksdb::DBOptions& options);
  // Returns a factory of B-tree memtables (btree_memtable.h) that charge a flush for discarding
  // overwritten entries. Discarding causes no I/O, so the rate limiter cannot pace it.
  std::shared_ptr<rocksdb::MemTableRepFactory> NewMemtableFactory();

  // Reports a write of `bytes` to the memtables.
  void OnWrite(uint64_t bytes);
  // See Engine::OnLogApplied().
  void OnLogApplied(uint64_t bytes);

  // Lifts the limit on flushes for the lifetime of the result.
  Pacer::Bypass BypassFlushLimit() { return Pacer::Bypass(&flushes_); }

  // Lifts all limits while `work` runs, and returns its result. Concurrent calls run one at a time.
  absl::Status RunUnlimited(absl::FunctionRef<absl::Status()> work);

  // Returns the factor by which the compaction limit is currently raised because of a backlog.
  uint64_t compaction_speedup() const { return compaction_speedup_; }
  // Returns the total number of bytes that have counted against the flush limit.
  uint64_t charged_flush_bytes() const { return charged_flush_bytes_; }

 private:
  class RateLimiter;
  class Listener;

  void ThrottleFlush(uint64_t bytes);

  const uint64_t max_trash_bytes_;  // Above this backlog, files are deleted immediately.
  const std::shared_ptr<rocksdb::SstFileManager> file_manager_;
  absl::Mutex unlimited_mutex_;  // Serializes RunUnlimited().
  Pacer flushes_;
  Pacer compactions_;
  std::atomic<uint64_t> compaction_speedup_ = 1;
  std::atomic<uint64_t> charged_flush_bytes_ = 0;
  // The background thread of the latest flush. The database runs one flush at a time.
  std::atomic<std::thread::id> flush_thread_;
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_PACING_H_
