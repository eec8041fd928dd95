#include "services/storage/engine/rocksdb_file_system.h"

#include <string>
#include <utility>

#include "absl/strings/match.h"
#include "services/storage/engine/shared_files.h"
#include "services/storage/read_watch.h"

namespace synod::storage {
namespace {

// A table file whose reads are visible to ObserveOldestRead().
class WatchedFile final : public rocksdb::FSRandomAccessFileOwnerWrapper {
 public:
  using FSRandomAccessFileOwnerWrapper::FSRandomAccessFileOwnerWrapper;

  rocksdb::IOStatus Read(uint64_t offset, size_t size, const rocksdb::IOOptions& options,
                         rocksdb::Slice* result, char* scratch,
                         rocksdb::IODebugContext* debug) const override {
    const WatchedRead watched;
    return target()->Read(offset, size, options, result, scratch, debug);
  }
  rocksdb::IOStatus MultiRead(rocksdb::FSReadRequest* requests, size_t count,
                              const rocksdb::IOOptions& options,
                              rocksdb::IODebugContext* debug) override {
    const WatchedRead watched;
    return target()->MultiRead(requests, count, options, debug);
  }
  rocksdb::IOStatus Prefetch(uint64_t offset, size_t size, const rocksdb::IOOptions& options,
                             rocksdb::IODebugContext* debug) override {
    const WatchedRead watched;
    return target()->Prefetch(offset, size, options, debug);
  }
};

class EngineFileSystem final : public rocksdb::FileSystemWrapper {
 public:
  explicit EngineFileSystem(ValueLog* log)
      : FileSystemWrapper(rocksdb::FileSystem::Default()), log_(*log) {}

  const char* Name() const override { return "EngineFileSystem"; }

  rocksdb::IOStatus NewWritableFile(const std::string& path, const rocksdb::FileOptions& options,
                                    std::unique_ptr<rocksdb::FSWritableFile>* file,
                                    rocksdb::IODebugContext* debug) override {
    const absl::Status status = absl::EndsWith(path, ".sst") ? log_.Sync() : absl::OkStatus();
    if (status.ok()) return target()->NewWritableFile(path, options, file, debug);
    const std::string message(status.message());
    return absl::IsResourceExhausted(status) ? rocksdb::IOStatus::NoSpace(message)
                                             : rocksdb::IOStatus::IOError(message);
  }

  rocksdb::IOStatus NewRandomAccessFile(const std::string& path,
                                        const rocksdb::FileOptions& options,
                                        std::unique_ptr<rocksdb::FSRandomAccessFile>* file,
                                        rocksdb::IODebugContext* debug) override {
    rocksdb::IOStatus status = target()->NewRandomAccessFile(path, options, file, debug);
    if (status.ok()) *file = std::make_unique<WatchedFile>(std::move(*file));
    return status;
  }

  // RocksDB calls this only to decide whether it may truncate an obsolete file before deleting it.
  rocksdb::IOStatus NumFileLinks(const std::string& path, const rocksdb::IOOptions&,
                                 uint64_t* count, rocksdb::IODebugContext*) override {
    *count = IsUnsharedFile(path) ? 1 : 2;
    return rocksdb::IOStatus::OK();
  }

 private:
  ValueLog& log_;
};

}  // namespace

std::shared_ptr<rocksdb::FileSystem> NewEngineFileSystem(ValueLog* log) {
  return std::make_shared<EngineFileSystem>(log);
}

}  // namespace synod::storage
