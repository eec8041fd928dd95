// The file system through which RocksDB accesses the disk. It differs from the default as follows:
//   - It syncs the value log before it creates an SST file, and fails if the sync fails. A write
//     becomes durable only through an SST file that is created after the write, so every flush
//     covers the value log, including the flushes that RocksDB starts.
//   - Writes wait for space (shortage_waiter.h).
//   - It keeps the cause of a failed call, which RocksDB may report as corruption or as absence.
//   - It prevents RocksDB from truncating the target of a symbolic link (shared_files.h).
//   - It exposes reads that do not return (read_watch.h).
//
// Thread-safe.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_FILE_SYSTEM_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_FILE_SYSTEM_H_

#include <rocksdb/file_system.h>

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/synchronization/mutex.h"
#include "services/storage/engine/shortage_waiter.h"
#include "services/storage/engine/value_log.h"

namespace synod::storage {

class EngineFileSystem final : public rocksdb::FileSystemWrapper {
 public:
  // Only the files directly in `dir` wait for space, so a checkpoint fails instead. Files are
  // created through `env`. The pointers must outlive this object.
  EngineFileSystem(std::string dir, Env* env, ValueLog* log, const ShortageWaiter* waiter);

  // Returns the error of the latest failed call, other than a missing file, or OK. A device error
  // of a read is converted with AsDamage() (media.h).
  absl::Status last_error() const;
  // Returns the number of such errors so far.
  uint64_t error_count() const;

  // rocksdb::FileSystem implementation.
  const char* Name() const override { return "EngineFileSystem"; }
  rocksdb::IOStatus NewWritableFile(const std::string& path, const rocksdb::FileOptions& options,
                                    std::unique_ptr<rocksdb::FSWritableFile>* file,
                                    rocksdb::IODebugContext* debug) override;
  rocksdb::IOStatus ReopenWritableFile(const std::string& path, const rocksdb::FileOptions& options,
                                       std::unique_ptr<rocksdb::FSWritableFile>* file,
                                       rocksdb::IODebugContext* debug) override;
  rocksdb::IOStatus NewSequentialFile(const std::string& path, const rocksdb::FileOptions& options,
                                      std::unique_ptr<rocksdb::FSSequentialFile>* file,
                                      rocksdb::IODebugContext* debug) override;
  rocksdb::IOStatus NewRandomAccessFile(const std::string& path,
                                        const rocksdb::FileOptions& options,
                                        std::unique_ptr<rocksdb::FSRandomAccessFile>* file,
                                        rocksdb::IODebugContext* debug) override;
  rocksdb::IOStatus FileExists(const std::string& path, const rocksdb::IOOptions& options,
                               rocksdb::IODebugContext* debug) override;
  rocksdb::IOStatus GetChildren(const std::string& dir, const rocksdb::IOOptions& options,
                                std::vector<std::string>* names,
                                rocksdb::IODebugContext* debug) override;
  rocksdb::IOStatus CreateDirIfMissing(const std::string& dir, const rocksdb::IOOptions& options,
                                       rocksdb::IODebugContext* debug) override;
  rocksdb::IOStatus GetFileSize(const std::string& path, const rocksdb::IOOptions& options,
                                uint64_t* size, rocksdb::IODebugContext* debug) override;
  rocksdb::IOStatus RenameFile(const std::string& path, const std::string& new_path,
                               const rocksdb::IOOptions& options,
                               rocksdb::IODebugContext* debug) override;
  rocksdb::IOStatus LockFile(const std::string& path, const rocksdb::IOOptions& options,
                             rocksdb::FileLock** lock, rocksdb::IODebugContext* debug) override;
  rocksdb::IOStatus NumFileLinks(const std::string& path, const rocksdb::IOOptions& options,
                                 uint64_t* count, rocksdb::IODebugContext* debug) override;

 private:
  class WritableFile;
  class SequentialFile;
  class RandomAccessFile;

  // Records and converts the result of a call.
  rocksdb::IOStatus Report(const absl::Status& status);
  // Runs a read of RocksDB's own file system, whose result lacks the errno. A read that fails for
  // lack of resources waits only on RocksDB's background threads.
  rocksdb::IOStatus RunRead(const std::string& path, absl::FunctionRef<rocksdb::IOStatus()> read);
  const ShortageWaiter& WaiterFor(const std::string& path) const;

  const std::string dir_;
  Env& env_;
  ValueLog& log_;
  const ShortageWaiter& waiter_;
  const ShortageWaiter no_waiter_{nullptr, nullptr};
  mutable absl::Mutex mutex_;
  absl::Status last_error_ ABSL_GUARDED_BY(mutex_);
  uint64_t error_count_ ABSL_GUARDED_BY(mutex_) = 0;
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_FILE_SYSTEM_H_
