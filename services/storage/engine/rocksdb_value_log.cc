#include "services/storage/engine/rocksdb_value_log.h"

#include <pthread.h>
#include <rocksdb/file_system.h>
#include <rocksdb/write_batch.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <system_error>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/bytes.h"
#include "common/base/status_macros.h"
#include "services/storage/engine/rocksdb_status.h"
#include "services/storage/read_watch.h"

namespace synod::storage {
namespace {

constexpr char kManifestPrefix[] = "engine.values.";
constexpr char kFileKeyPrefix[] = "engine.values.file.";
constexpr char kLastFileKey[] = "engine.values.last";

// Freeing a whole file at once can block the disk for tens of milliseconds, so files are truncated
// in steps. The pause between two steps is kRemovalPauseScale divided by the number of retired
// files, up to kMaxRemovalPause, so a backlog speeds up the removal.
constexpr absl::Duration kRemovalPauseScale = absl::Milliseconds(400);
constexpr absl::Duration kMaxRemovalPause = absl::Milliseconds(25);
// Applies after an error, and while all retired files are still being read.
constexpr absl::Duration kRemovalRetryInterval = absl::Milliseconds(250);

std::string EncodeFixed(auto number) {
  std::string bytes;
  AppendFixed(bytes, number);
  return bytes;
}

std::string FileKey(uint64_t file) {
  return kFileKeyPrefix + EncodeFixed(file);
}

bool DecodeManifestRecord(absl::string_view key, absl::string_view bytes,
                          ValueLog::Manifest& manifest) {
  ByteReader reader(bytes);
  if (key == kLastFileKey) {
    manifest.last_file = reader.ReadFixed<uint64_t>();
    return reader.done();
  }
  if (!absl::ConsumePrefix(&key, kFileKeyPrefix)) return false;
  ByteReader key_reader(key);
  manifest.files.push_back(
      {.file = key_reader.ReadFixed<uint64_t>(), .size = reader.ReadFixed<uint32_t>()});
  return key_reader.done() && reader.done();
}

// Returns whether truncating `path` affects no other path. Checkpoints share files through hard
// links, and disaster recovery shares them through symbolic links.
bool IsUnsharedFile(const std::string& path) {
  struct stat info{};
  return ::lstat(path.c_str(), &info) == 0 && S_ISREG(info.st_mode) && info.st_nlink == 1;
}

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

class ValueLogSyncingFileSystem final : public rocksdb::FileSystemWrapper {
 public:
  explicit ValueLogSyncingFileSystem(ValueLog* log)
      : FileSystemWrapper(rocksdb::FileSystem::Default()), log_(*log) {}

  const char* Name() const override { return "ValueLogSyncingFileSystem"; }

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

rocksdb::Status UpdateValueLogManifest(ValueExtent tail, const ValueLogChanges& changes,
                                       rocksdb::WriteBatch& batch) {
  rocksdb::Status status;
  if (!changes.appended_records.empty()) {
    const auto size = static_cast<uint32_t>(tail.size + changes.appended_records.size());
    status = batch.Put(FileKey(tail.file), EncodeFixed(size));
    if (status.ok() && tail.empty()) status = batch.Put(kLastFileKey, EncodeFixed(tail.file));
  }
  for (const uint64_t file : changes.deleted_files) {
    if (status.ok()) status = batch.Delete(FileKey(file));
  }
  return status;
}

absl::Status RecoverValueLog(rocksdb::DB& db, ValueLog& log) {
  ValueLog::Manifest manifest;
  const std::unique_ptr<rocksdb::Iterator> it(db.NewIterator({}));
  for (it->Seek(kManifestPrefix); it->Valid() && it->key().starts_with(kManifestPrefix);
       it->Next()) {
    if (!DecodeManifestRecord(it->key().ToString(), it->value().ToString(), manifest)) {
      return absl::DataLossError("engine: corrupt value log manifest");
    }
  }
  if (!it->status().ok()) return FromRocksdbRead(it->status(), "read value log manifest");
  return log.Recover(manifest);
}

std::unique_ptr<rocksdb::Env> NewValueLogSyncingEnv(ValueLog* log) {
  return rocksdb::NewCompositeEnv(std::make_shared<ValueLogSyncingFileSystem>(log));
}

absl::Status CheckpointValueLog(ValueLog& log, const std::string& dir) {
  log.Seal();  // Appending to a linked file would modify the checkpoint.
  RETURN_IF_ERROR(log.Sync());
  const std::shared_ptr<const ValueFiles> files = log.files();
  for (const auto& [number, file] : *files) {
    const std::string path = absl::StrCat(dir, "/", ValueFileName(number));
    std::error_code error;
    std::filesystem::create_hard_link(file->path(), path, error);
    if (error) std::filesystem::copy_file(file->path(), path, error);
    if (error) return absl::ErrnoToStatus(error.value(), absl::StrCat("engine: create ", path));
  }
  return absl::OkStatus();
}

bool ShrinkUnsharedFile(const std::string& path) {
  struct stat info{};
  if (!IsUnsharedFile(path) || ::stat(path.c_str(), &info) != 0) return false;
  // An aligned size avoids rewriting the last block.
  const off_t new_size = (info.st_size - 1) / kShrinkBytes * kShrinkBytes;
  return new_size > 0 && ::truncate(path.c_str(), new_size) == 0;
}

ValueLogWorker::ValueLogWorker(ValueLog* log, std::function<absl::Status()> flush)
    : log_(*log), flush_(std::move(flush)) {}

ValueLogWorker::~ValueLogWorker() {
  is_stopping_ = true;
  Signal(has_blocks_);
  Signal(has_retired_files_);
  writer_.join();
  remover_.join();
  if (preloader_.joinable()) preloader_.join();
}

void ValueLogWorker::StartPreload(uint64_t max_bytes) {
  preloader_ = std::thread([this, max_bytes] { log_.Preload(max_bytes, is_stopping_); });
}

void ValueLogWorker::Signal(Trigger& event) {
  absl::MutexLock lock(&mutex_);
  event.is_set = true;
  event.condition.Signal();
}

bool ValueLogWorker::Await(Trigger& event, absl::Duration timeout) {
  absl::MutexLock lock(&mutex_);
  event.condition.Await(&mutex_, timeout, [&] { return event.is_set; });
  event.is_set = false;
  return !is_stopping_;
}

void ValueLogWorker::WriteBlocks() {
  pthread_setname_np(pthread_self(), "value-writer");
  while (Await(has_blocks_, absl::InfiniteDuration())) log_.WriteBlocks().IgnoreError();
}

void ValueLogWorker::RemoveFiles() {
  pthread_setname_np(pthread_self(), "value-remover");
  for (absl::Duration pause = absl::InfiniteDuration(); Await(has_retired_files_, pause);) {
    const bool has_freed_space = log_.RemoveRetiredFile(flush_, ShrinkUnsharedFile).value_or(false);
    const size_t backlog = log_.retired_file_count();
    if (backlog == 0) {
      pause = absl::InfiniteDuration();
    } else {
      pause = has_freed_space ? std::min(kRemovalPauseScale / backlog, kMaxRemovalPause)
                              : kRemovalRetryInterval;
    }
  }
}

}  // namespace synod::storage
