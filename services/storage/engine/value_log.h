// The files of the value log (see engine.h). This class has no threads and no metadata of its own.
// Its owner stores the *manifest*, which lists the files and their sizes, in the same atomic writes
// as the references to the values. See "Value log" in docs/internals/storage.md.
//
// Invariants, which the owner must maintain:
//   1. A manifest becomes durable only after Sync() has covered the bytes that it lists.
//   2. A file is removed only after a manifest without it is durable.
//
// Thread safety: only one thread at a time may call tail(), Append(), Seal() and Retire(). The
// other methods are thread-safe.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_VALUE_LOG_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_VALUE_LOG_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/container/btree_map.h"
#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "services/storage/engine/value_record.h"
#include "services/storage/env.h"

namespace synod::storage {

// The state that all files of one value log share.
struct ValueDirectory {
  Env* env;
  std::string path;
  // Number of additional files that may stay open. Other files are opened for each read.
  std::atomic<int64_t> free_descriptors;
};

// One file of the value log, together with the appended bytes that have not been written to it yet.
//
// Append() only copies to memory, so the state machine does not wait for the file system, and it
// survives a full disk long enough to raise an alarm. The bytes are written later in large aligned
// blocks, which the kernel caches at a lower cost than small appends.
//
// Thread-safe.
class ValueFile {
 public:
  static constexpr uint32_t kBlockBytes = 256 << 10;

  // `stored` is the part of the file that is already on disk. If it is empty, the first write
  // creates the file. Otherwise, nothing is appended to the file. `directory` must outlive this
  // object.
  ValueFile(ValueDirectory* directory, ValueExtent stored);
  ~ValueFile();

  const std::string& path() const { return path_; }
  ValueExtent extent() const { return {.file = number_, .size = size_}; }
  uint32_t buffered_bytes() const;

  void Append(absl::string_view bytes);

  // Writes the buffered bytes below offset `end` and starts their writeback. After an error, the
  // bytes stay buffered, and the call can be repeated.
  absl::Status WriteUpTo(uint32_t end);

  // Makes the written bytes durable, but not the directory entry. After an error, the durable
  // contents are unknown. `is_final` releases the descriptor that is used for writing.
  absl::Status Sync(bool is_final);

  // See EngineReader::ReadValues().
  absl::StatusOr<std::string> Read(uint32_t offset, uint32_t size) const;

  // See EngineReader::PrefetchValues().
  bool Prefetch(uint32_t offset, uint32_t size) const;

  // Loads the block that contains `offset` into the page cache with one disk read. Does nothing if
  // this process has written or preloaded the block. Read() calls this method, so scattered reads
  // after a restart cost one disk read per block instead of one per value. Ignores errors.
  void Preload(uint32_t offset) const;

  // See EngineReader::RewriteValue().
  absl::Status Rewrite(ValueExtent address, absl::string_view value) const;

 private:
  absl::StatusOr<std::string> ReadWritten(uint32_t offset, uint32_t size) const;
  absl::StatusOr<std::shared_ptr<const File>> OpenForReading() const;

  ValueDirectory& directory_;
  const uint64_t number_;
  const std::string path_;
  mutable std::vector<std::atomic<bool>> is_preloaded_;  // One per initially stored block.

  mutable absl::Mutex write_mutex_ ABSL_ACQUIRED_BEFORE(mutex_);  // Held during writes.
  std::shared_ptr<File> writer_ ABSL_GUARDED_BY(write_mutex_);

  mutable absl::Mutex mutex_;  // Never held during I/O. Required to modify the next two fields.
  std::atomic<uint32_t> size_;
  std::atomic<uint32_t> written_bytes_;
  // The bytes from `written_bytes_` to `size_`, split at the multiples of kBlockBytes. Appending
  // never reallocates a block, so a block can grow while its beginning is being written.
  std::deque<std::string> blocks_ ABSL_GUARDED_BY(mutex_);
  mutable std::shared_ptr<const File> reader_ ABSL_GUARDED_BY(mutex_);
};

// An immutable set of files, by number. A file stays on disk as long as such a set contains it.
using ValueFiles = absl::btree_map<uint64_t, std::shared_ptr<ValueFile>>;

// See EngineReader::ReadValues(), PrefetchValues() and RewriteValue().
absl::StatusOr<std::string> ReadValueExtent(const ValueFiles& files, ValueExtent extent);
bool PrefetchValueExtent(const ValueFiles& files, ValueExtent extent);
absl::Status RewriteValueRecord(const ValueFiles& files, ValueExtent address,
                                absl::string_view value);

class ValueLog {
 public:
  struct Options {
    Env* env;
    std::string dir;
    size_t max_buffered_bytes;  // Above this limit, Append() writes to the file system.
    size_t max_open_files;      // Limit on the descriptors that stay open for reading.
    bool is_read_only = false;  // Makes Recover() keep all files.
  };
  struct Manifest {
    std::vector<ValueExtent> files;
    uint64_t last_file = 0;  // The highest file number that has been used.
  };

  explicit ValueLog(const Options& options);

  // Loads the files in `manifest` and removes all others, which a crash has left behind. Must
  // be called before any method other than Sync().
  absl::Status Recover(const Manifest& manifest);

  // The result must not outlive the log.
  std::shared_ptr<const ValueFiles> files() const;

  // Preloads all files (see ValueFile::Preload()), unless their total size exceeds `max_bytes`.
  // Returns soon after `cancel` becomes true.
  void Preload(uint64_t max_bytes, const std::atomic<bool>& cancel) const;

  // See the corresponding methods of Engine and EngineBatch.
  ValueExtent tail() const { return tail_; }
  absl::Status Append(absl::string_view records);
  void Seal();

  // Writes the complete blocks that are buffered. Can be repeated after an error. A failed Append()
  // has buffered its records, and this method completes it.
  absl::Status WriteBlocks();

  // Makes all appended bytes durable. Can be repeated after a failed write. After a failed sync,
  // every call returns the same error.
  absl::Status Sync();

  // Takes a sealed file out of files(), after the owner has deleted it from the manifest.
  void Retire(uint64_t file);

  // Removes one retired file that is no longer in use, and returns false if there is none. If
  // necessary, first calls `flush`, which must make the current manifest durable.
  //
  // To free the space gradually, pass `shrink`. It may truncate the file and return true, which
  // leaves the rest of the file to later calls. The result is true in that case too.
  absl::StatusOr<bool> RemoveRetiredFile(absl::FunctionRef<absl::Status()> flush,
                                         bool (*shrink)(const std::string& path) = nullptr);
  size_t retired_file_count() const;

 private:
  using FileList = std::vector<std::shared_ptr<ValueFile>>;

  FileList UnsyncedFiles() const;

  ValueDirectory directory_;
  const size_t max_buffered_bytes_;
  const bool is_read_only_;
  ValueExtent tail_;

  mutable absl::Mutex mutex_;  // Never held during I/O.
  std::shared_ptr<const ValueFiles> files_ ABSL_GUARDED_BY(mutex_);
  std::shared_ptr<ValueFile> tail_file_ ABSL_GUARDED_BY(mutex_);  // Null if `tail_` is empty.
  FileList unsynced_files_ ABSL_GUARDED_BY(mutex_);               // Includes `tail_file_`.
  FileList retired_files_ ABSL_GUARDED_BY(mutex_);                // Oldest first.

  absl::Mutex sync_mutex_ ABSL_ACQUIRED_BEFORE(mutex_);
  absl::Status sync_status_ ABSL_GUARDED_BY(sync_mutex_);
  ValueExtent last_synced_ ABSL_GUARDED_BY(sync_mutex_);

  absl::Mutex removal_mutex_ ABSL_ACQUIRED_BEFORE(sync_mutex_);
  // Number of leading `retired_files_` that are absent from the durable manifest.
  size_t removable_count_ ABSL_GUARDED_BY(removal_mutex_) = 0;
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_VALUE_LOG_H_
