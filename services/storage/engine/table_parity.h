// Corrects damaged pages of RocksDB's tables before RocksDB sees them. Each table has a *parity
// file*, which is only a hint: if it is missing, stale or damaged, the table is read unchanged. See
// "Table parity" in docs/internals/storage.md.
//
// Tables differ between members, so a peer cannot supply a good copy of a page.
//
// Thread-safe.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_TABLE_PARITY_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_TABLE_PARITY_H_

#include <rocksdb/file_system.h>

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "common/log/logger.h"
#include "services/storage/env.h"

namespace synod::storage {

// Each `path` is that of a table. The target of a symbolic link is never modified.
class ParityFileSystem final : public rocksdb::FileSystemWrapper {
 public:
  // `env` is used for corrections and uncached reads. It must access the same files as `target`.
  // `logger` may be null.
  explicit ParityFileSystem(const std::shared_ptr<rocksdb::FileSystem>& target,
                            Env* env = Env::Posix(), Logger* logger = nullptr)
      : FileSystemWrapper(target), env_(*env), logger_(logger) {}

  // Reads and corrects a whole table, and returns the contents of a parity file for the bytes read.
  // Returns DataLoss if a page is unreadable or cannot be rewritten. Only RocksDB's checksums
  // reveal other uncorrectable damage, so verify them before passing the result to StoreParity().
  absl::StatusOr<std::string> Scan(const std::string& path);

  // Writes the parity file, unless it already has these contents. Does not sync. Ignores errors.
  void StoreParity(const std::string& path, const std::string& contents);

  // Removes the parity files in `dir` that have no table.
  void RemoveOrphans(const std::string& dir);

  uint64_t corrected_pages() const { return corrected_pages_; }

  const char* Name() const override { return "ParityFileSystem"; }
  rocksdb::IOStatus NewWritableFile(const std::string& path, const rocksdb::FileOptions& options,
                                    std::unique_ptr<rocksdb::FSWritableFile>* file,
                                    rocksdb::IODebugContext* debug) override;
  rocksdb::IOStatus NewRandomAccessFile(const std::string& path,
                                        const rocksdb::FileOptions& options,
                                        std::unique_ptr<rocksdb::FSRandomAccessFile>* file,
                                        rocksdb::IODebugContext* debug) override;
  rocksdb::IOStatus DeleteFile(const std::string& path, const rocksdb::IOOptions& options,
                               rocksdb::IODebugContext* debug) override;
  rocksdb::IOStatus RenameFile(const std::string& path, const std::string& new_path,
                               const rocksdb::IOOptions& options,
                               rocksdb::IODebugContext* debug) override;

 private:
  class Table;
  class Reader;

  void LoadParity(const std::string& path);
  void RemoveParity(const std::string& path);
  std::shared_ptr<Table> Find(const std::string& path);  // Null if the table has no parity.

  Env& env_;
  Logger* const logger_;
  std::atomic<uint64_t> corrected_pages_ = 0;
  absl::Mutex mutex_;  // Never held during I/O.
  std::map<std::string, std::shared_ptr<Table>> tables_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_TABLE_PARITY_H_
