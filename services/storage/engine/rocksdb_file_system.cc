#include "services/storage/engine/rocksdb_file_system.h"

#include <unistd.h>

#include <cerrno>
#include <string>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/storage/engine/rocksdb_status.h"
#include "services/storage/engine/shared_files.h"
#include "services/storage/media.h"
#include "services/storage/read_watch.h"

namespace synod::storage {
namespace {

// Whether this is one of RocksDB's background threads. Other threads must not wait for descriptors,
// because they may be the ones that close connections.
thread_local bool has_created_table = false;

// RocksDB repeats a compaction that has failed with such an error, after deleting its output.
rocksdb::IOStatus RetryableError(const absl::Status& status) {
  rocksdb::IOStatus error = rocksdb::IOStatus::IOError(std::string(status.message()));
  error.SetRetryable(true);
  return error;
}

}  // namespace

// Writes at explicit offsets, so that a write can be repeated after it has partly succeeded.
class EngineFileSystem::WritableFile final : public rocksdb::FSWritableFile {
 public:
  WritableFile(EngineFileSystem* owner, std::string path, std::unique_ptr<File> file, uint64_t size)
      : owner_(*owner),
        waiter_(owner->WaiterFor(path)),
        path_(std::move(path)),
        file_(std::move(file)),
        size_(size) {}

  using FSWritableFile::Append;
  rocksdb::IOStatus Append(const rocksdb::Slice& data, const rocksdb::IOOptions& options,
                           rocksdb::IODebugContext* /*debug*/) override {
    const auto write = [&] { return file_->WriteAt(size_, {data.data(), data.size()}); };
    absl::Status status = write();
    // A waiting compaction would hold the space of its output.
    if (options.rate_limiter_priority == rocksdb::Env::IO_LOW && waiter_.ShouldWait(status))
      return RetryableError(status);
    status = waiter_.Await(std::move(status), write);
    if (status.ok()) size_ += data.size();
    return owner_.Report(status);
  }
  rocksdb::IOStatus Truncate(uint64_t size, const rocksdb::IOOptions& /*options*/,
                             rocksdb::IODebugContext* /*debug*/) override {
    if (size == size_) return rocksdb::IOStatus::OK();
    if (::truncate(path_.c_str(), static_cast<off_t>(size)) != 0) {
      const int error = errno;
      return owner_.Report(IoError(error, absl::StrCat("truncate ", path_)));
    }
    size_ = size;
    return rocksdb::IOStatus::OK();
  }
  rocksdb::IOStatus Flush(const rocksdb::IOOptions& /*options*/,
                          rocksdb::IODebugContext* /*debug*/) override {
    return rocksdb::IOStatus::OK();
  }
  rocksdb::IOStatus RangeSync(uint64_t offset, uint64_t size, const rocksdb::IOOptions& /*options*/,
                              rocksdb::IODebugContext* /*debug*/) override {
    file_->StartWriteback(offset, size);
    return rocksdb::IOStatus::OK();
  }
  rocksdb::IOStatus Sync(const rocksdb::IOOptions& /*options*/,
                         rocksdb::IODebugContext* /*debug*/) override {
    return file_ == nullptr ? rocksdb::IOStatus::OK() : owner_.Report(file_->Sync());
  }
  bool IsSyncThreadSafe() const override { return true; }
  rocksdb::IOStatus Close(const rocksdb::IOOptions& /*options*/,
                          rocksdb::IODebugContext* /*debug*/) override {
    file_.reset();
    return rocksdb::IOStatus::OK();
  }
  uint64_t GetFileSize(const rocksdb::IOOptions& /*options*/,
                       rocksdb::IODebugContext* /*debug*/) override {
    return size_;
  }

 private:
  EngineFileSystem& owner_;
  const ShortageWaiter& waiter_;
  const std::string path_;
  std::unique_ptr<File> file_;
  uint64_t size_;
};

class EngineFileSystem::SequentialFile final : public rocksdb::FSSequentialFileOwnerWrapper {
 public:
  SequentialFile(EngineFileSystem* owner, std::string path, std::unique_ptr<FSSequentialFile> file)
      : FSSequentialFileOwnerWrapper(std::move(file)), owner_(*owner), path_(std::move(path)) {}

  rocksdb::IOStatus Read(size_t size, const rocksdb::IOOptions& options, rocksdb::Slice* result,
                         char* scratch, rocksdb::IODebugContext* debug) override {
    return owner_.RunRead(path_,
                          [&] { return target()->Read(size, options, result, scratch, debug); });
  }

 private:
  EngineFileSystem& owner_;
  const std::string path_;
};

// A table file whose reads are visible to ObserveOldestRead().
class EngineFileSystem::RandomAccessFile final : public rocksdb::FSRandomAccessFileOwnerWrapper {
 public:
  RandomAccessFile(EngineFileSystem* owner, std::string path,
                   std::unique_ptr<FSRandomAccessFile> file)
      : FSRandomAccessFileOwnerWrapper(std::move(file)), owner_(*owner), path_(std::move(path)) {}

  rocksdb::IOStatus Read(uint64_t offset, size_t size, const rocksdb::IOOptions& options,
                         rocksdb::Slice* result, char* scratch,
                         rocksdb::IODebugContext* debug) const override {
    const WatchedRead watched;
    return owner_.RunRead(
        path_, [&] { return target()->Read(offset, size, options, result, scratch, debug); });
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

 private:
  EngineFileSystem& owner_;
  const std::string path_;
};

EngineFileSystem::EngineFileSystem(std::string dir, Env* env, ValueLog* log,
                                   const ShortageWaiter* waiter)
    : FileSystemWrapper(rocksdb::FileSystem::Default()),
      dir_(std::move(dir)),
      env_(*env),
      log_(*log),
      waiter_(*waiter) {}

absl::Status EngineFileSystem::last_error() const {
  absl::MutexLock lock(&mutex_);
  return last_error_;
}

uint64_t EngineFileSystem::error_count() const {
  absl::MutexLock lock(&mutex_);
  return error_count_;
}

rocksdb::IOStatus EngineFileSystem::Report(const absl::Status& status) {
  if (!status.ok() && !absl::IsNotFound(status)) {
    absl::MutexLock lock(&mutex_);
    last_error_ = status;
    ++error_count_;
  }
  return ToRocksdb(status);
}

rocksdb::IOStatus EngineFileSystem::RunRead(const std::string& path,
                                            absl::FunctionRef<rocksdb::IOStatus()> read) {
  rocksdb::IOStatus result;
  const auto attempt = [&] {
    errno = 0;
    result = read();
    const int error = errno;
    if (!result.IsIOError() || result.IsPathNotFound()) return absl::OkStatus();
    return AsDamage(IoError(error, absl::StrCat("read ", path)));
  };
  const absl::Status status = has_created_table ? waiter_.Run(attempt) : attempt();
  if (status.ok()) return result;
  result = Report(status);
  return waiter_.ShouldWait(status) ? RetryableError(status) : result;
}

const ShortageWaiter& EngineFileSystem::WaiterFor(const std::string& path) const {
  return path.compare(0, path.rfind('/'), dir_) == 0 ? waiter_ : no_waiter_;
}

rocksdb::IOStatus EngineFileSystem::NewWritableFile(const std::string& path,
                                                    const rocksdb::FileOptions& /*options*/,
                                                    std::unique_ptr<rocksdb::FSWritableFile>* file,
                                                    rocksdb::IODebugContext* /*debug*/) {
  const ShortageWaiter& waiter = WaiterFor(path);
  const bool is_table = path.ends_with(".sst");
  has_created_table |= is_table && &waiter == &waiter_;
  return Report(waiter.Run([&]() -> absl::Status {
    if (is_table) RETURN_IF_ERROR(log_.Sync());
    auto created = env_.Allocate(path, 0);
    if (absl::IsAlreadyExists(created.status())) {
      RETURN_IF_ERROR(env_.Remove(path));
      created = env_.Allocate(path, 0);
    }
    RETURN_IF_ERROR(created.status());
    *file = std::make_unique<WritableFile>(this, path, *std::move(created), /*size=*/0);
    return absl::OkStatus();
  }));
}

// RocksDB's own class for writable files fails an assertion if fstatfs() fails.
rocksdb::IOStatus EngineFileSystem::ReopenWritableFile(
    const std::string& path, const rocksdb::FileOptions& /*options*/,
    std::unique_ptr<rocksdb::FSWritableFile>* file, rocksdb::IODebugContext* /*debug*/) {
  return Report([&]() -> absl::Status {
    ASSIGN_OR_RETURN(auto opened, env_.Open(path));
    ASSIGN_OR_RETURN(const uint64_t size, opened->Size());
    *file = std::make_unique<WritableFile>(this, path, std::move(opened), size);
    return absl::OkStatus();
  }());
}

rocksdb::IOStatus EngineFileSystem::NewSequentialFile(
    const std::string& path, const rocksdb::FileOptions& options,
    std::unique_ptr<rocksdb::FSSequentialFile>* file, rocksdb::IODebugContext* debug) {
  rocksdb::IOStatus status =
      RunRead(path, [&] { return target()->NewSequentialFile(path, options, file, debug); });
  if (status.ok()) *file = std::make_unique<SequentialFile>(this, path, std::move(*file));
  return status;
}

rocksdb::IOStatus EngineFileSystem::NewRandomAccessFile(
    const std::string& path, const rocksdb::FileOptions& options,
    std::unique_ptr<rocksdb::FSRandomAccessFile>* file, rocksdb::IODebugContext* debug) {
  rocksdb::IOStatus status =
      RunRead(path, [&] { return target()->NewRandomAccessFile(path, options, file, debug); });
  if (status.ok()) *file = std::make_unique<RandomAccessFile>(this, path, std::move(*file));
  return status;
}

// The default reports EACCES as NotFound, and RocksDB then replaces the database with an empty one.
rocksdb::IOStatus EngineFileSystem::FileExists(const std::string& path,
                                               const rocksdb::IOOptions& /*options*/,
                                               rocksdb::IODebugContext* /*debug*/) {
  // The engine archives no log files, and a checkpoint fails an assertion if this check fails.
  if (path == dir_ + "/archive") return rocksdb::IOStatus::NotFound();
  const absl::StatusOr<bool> exists = PathExists(path);
  return exists.ok() && !*exists ? rocksdb::IOStatus::NotFound() : Report(exists.status());
}

rocksdb::IOStatus EngineFileSystem::GetChildren(const std::string& dir,
                                                const rocksdb::IOOptions& /*options*/,
                                                std::vector<std::string>* names,
                                                rocksdb::IODebugContext* /*debug*/) {
  auto listed = env_.List(dir);
  names->clear();
  if (absl::IsNotFound(listed.status())) return rocksdb::IOStatus::NotFound();
  if (!listed.ok()) return Report(listed.status());
  *names = *std::move(listed);
  return rocksdb::IOStatus::OK();
}

rocksdb::IOStatus EngineFileSystem::CreateDirIfMissing(const std::string& dir,
                                                       const rocksdb::IOOptions& /*options*/,
                                                       rocksdb::IODebugContext* /*debug*/) {
  return Report(env_.CreateDirs(dir));
}

rocksdb::IOStatus EngineFileSystem::GetFileSize(const std::string& path,
                                                const rocksdb::IOOptions& options, uint64_t* size,
                                                rocksdb::IODebugContext* debug) {
  return RunRead(path, [&] { return target()->GetFileSize(path, options, size, debug); });
}

rocksdb::IOStatus EngineFileSystem::RenameFile(const std::string& path, const std::string& new_path,
                                               const rocksdb::IOOptions& /*options*/,
                                               rocksdb::IODebugContext* /*debug*/) {
  const auto rename = [&] { return env_.Rename(path, new_path); };
  // If a table cannot be renamed to trash, RocksDB deletes it at once, which frees space.
  return Report(path.ends_with(".sst") ? rename() : WaiterFor(path).Run(rename));
}

rocksdb::IOStatus EngineFileSystem::LockFile(const std::string& path,
                                             const rocksdb::IOOptions& options,
                                             rocksdb::FileLock** lock,
                                             rocksdb::IODebugContext* debug) {
  errno = 0;
  rocksdb::IOStatus status = target()->LockFile(path, options, lock, debug);
  const int error = errno;
  if (status.ok() || error == 0) return status;
  if (error == EAGAIN) {
    return Report(absl::FailedPreconditionError(
        "the database is already open; stop the process that is using it or choose another data "
        "directory"));
  }
  // RocksDB also sets ENOLCK if this process holds the lock.
  if (error == ENOLCK) return Report(absl::FailedPreconditionError(status.ToString()));
  return Report(IoError(error, absl::StrCat("lock ", path)));
}

// RocksDB calls this only to decide whether it may truncate an obsolete file before deleting it.
rocksdb::IOStatus EngineFileSystem::NumFileLinks(const std::string& path,
                                                 const rocksdb::IOOptions& /*options*/,
                                                 uint64_t* count,
                                                 rocksdb::IODebugContext* /*debug*/) {
  *count = IsUnsharedFile(path) ? 1 : 2;
  return rocksdb::IOStatus::OK();
}

}  // namespace synod::storage
