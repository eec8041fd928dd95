// The files of the value log (see engine.h). This class has no threads and no metadata of its own.
// Its owner stores the *manifest*, which lists the files and their sizes, in the same atomic writes
// as the references to the values. See "Value log" in docs/storage.md.
//
// Invariants, which the owner must maintain:
//   1. A manifest becomes durable only after Sync() has covered the bytes that it lists.
//   2. A file is removed only after a manifest without it is durable.
//
// Thread safety: only one thread at a time may call tail(), Append(), Seal() and Retire(). The
// other methods are thread-safe.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_VALUE_LOG_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_VALUE_LOG_H_

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/container/btree_map.h"
#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "services/storage/engine/value_file.h"

namespace synod::storage {

// An immutable set of files, by number. A file stays on disk as long as such a set contains it.
using ValueFiles = absl::btree_map<uint64_t, std::shared_ptr<ValueFile>>;

// See EngineReader::ReadValues().
absl::StatusOr<std::string> ReadValueExtent(const ValueFiles& files, ValueExtent extent);

class ValueLog {
 public:
  struct Options {
    Env* env;
    std::string dir;
    size_t max_buffered_bytes;  // Above this limit, Append() writes to the file system.
    size_t max_open_files;      // Limit on the descriptors that stay open for reading.
  };
  struct Manifest {
    std::vector<ValueExtent> files;
    uint64_t last_file = 0;  // The highest file number that has been used.
  };

  explicit ValueLog(const Options& options);

  // Loads the files in `manifest` and removes all others, which a crash has left behind. Returns
  // DataLoss if a file is missing or too short. Must be called before any method other than Sync().
  absl::Status Recover(const Manifest& manifest);

  // The result must not outlive the log.
  std::shared_ptr<const ValueFiles> files() const;

  // See the corresponding methods of Engine and EngineBatch.
  ValueExtent tail() const { return tail_; }
  absl::Status Append(absl::string_view records);
  void Seal();

  // Writes the complete blocks that are buffered. Can be repeated after an error.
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
