// One file of the value log, together with the appended bytes that have not been written to it yet.
//
// Append() only copies to memory, so the state machine does not wait for the file system, and it
// survives a full disk long enough to raise an alarm. The bytes are written later in large aligned
// blocks, which the kernel caches at a lower cost than small appends.
//
// Thread-safe.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_VALUE_FILE_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_VALUE_FILE_H_

#include <atomic>
#include <cstdint>
#include <deque>
#include <memory>
#include <string>

#include "absl/base/thread_annotations.h"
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

class ValueFile {
 public:
  static constexpr uint32_t kBlockBytes = 256 << 10;

  // `stored` is the part of the file that is already on disk. If it is empty, the first write
  // creates the file. Otherwise, the file is never modified. `directory` must outlive this object.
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

  // Reads the whole file. Returns DataLoss if a record is corrupt.
  absl::Status VerifyChecksums() const;

 private:
  absl::StatusOr<std::string> ReadWritten(uint32_t offset, uint32_t size) const;
  absl::StatusOr<std::shared_ptr<const File>> OpenForReading() const;

  ValueDirectory& directory_;
  const uint64_t number_;
  const std::string path_;

  absl::Mutex write_mutex_ ABSL_ACQUIRED_BEFORE(mutex_);  // Held during writes.
  std::shared_ptr<File> writer_ ABSL_GUARDED_BY(write_mutex_);

  mutable absl::Mutex mutex_;  // Never held during I/O. Required to modify the next two fields.
  std::atomic<uint32_t> size_;
  std::atomic<uint32_t> written_bytes_;
  // The bytes from `written_bytes_` to `size_`, split at the multiples of kBlockBytes. Appending
  // never reallocates a block, so a block can grow while its beginning is being written.
  std::deque<std::string> blocks_ ABSL_GUARDED_BY(mutex_);
  mutable std::shared_ptr<const File> reader_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_VALUE_FILE_H_
