// The minimal filesystem interface used by Synod's own storage code. The simulator provides its own
// implementation, which injects torn writes, lost syncs, bit rot, EIO and ENOSPC. Disk faults are
// not injected anywhere else.
//
// The durability contract follows POSIX. WriteAt() is not durable until Sync() on the same file
// returns OK. Creating, renaming or removing a file is not durable until SyncDir() on the
// directory returns OK. After a failed Sync(), the durable contents of the file are unknown and the
// caller must stop the process.
#ifndef SYNOD_SERVICES_STORAGE_ENV_H_
#define SYNOD_SERVICES_STORAGE_ENV_H_

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/types/span.h"

namespace synod::storage {

class Pacer;

// Writes a file sequentially, bypassing the page cache. It counts as the file's one writer.
class DirectWriter {
 public:
  static constexpr size_t kBlockBytes = 4096;

  virtual ~DirectWriter() = default;

  // Writes the concatenation of `pieces` after the previous write, and fills the remainder of the
  // last block with zeros. The data is readable on return, and durable after File::Sync(). The
  // writer must not be used after an error.
  virtual absl::Status Append(absl::Span<const absl::string_view> pieces) = 0;
};

// Thread safety: one writer at a time. ReadAt() may run concurrently with the writer.
class File {
 public:
  virtual ~File() = default;

  // Writes all of `data` or fails.
  virtual absl::Status WriteAt(uint64_t offset, absl::string_view data) = 0;

  // Reads up to `size` bytes. Returns fewer bytes only at the end of the file.
  virtual absl::StatusOr<std::string> ReadAt(uint64_t offset, size_t size) const = 0;

  // Starts to load a range into the page cache, without waiting for it. Returns false if there is
  // nothing to load, or if the system cannot tell.
  virtual bool Prefetch(uint64_t /*offset*/, size_t /*size*/) const { return false; }

  // Writes every block of a file that was just returned by Env::Allocate(), so that later syncs
  // have no metadata to flush. The contents do not change. `pacer` limits the rate unless null.
  virtual absl::Status InitializeBlocks(Pacer* /*pacer*/) { return absl::OkStatus(); }

  // A hint to start writing a range to the device. It does not make the range durable.
  virtual void StartWriteback(uint64_t /*offset*/, size_t /*size*/) {}

  // Calls fdatasync. If it returns OK, everything written before the call is durable.
  virtual absl::Status Sync() = 0;

  virtual absl::StatusOr<uint64_t> Size() const = 0;

  // Returns a writer that starts at `offset`, which must not exceed Size(). Returns null if direct
  // I/O is unavailable. The caller then uses WriteAt().
  virtual std::unique_ptr<DirectWriter> NewDirectWriter(uint64_t /*offset*/) { return nullptr; }
};

// Thread safety: safe for concurrent use on different paths.
class Env {
 public:
  virtual ~Env() = default;

  // Opens an existing file. Returns NotFound if the file does not exist.
  virtual absl::StatusOr<std::unique_ptr<File>> Open(const std::string& path) = 0;

  // Like Open(), but needs no write permission. The file must not be written.
  virtual absl::StatusOr<std::unique_ptr<File>> OpenForReading(const std::string& path) {
    return Open(path);
  }

  // Creates a file of `size` bytes, filled with zeros. Its blocks are allocated and written up
  // front, so that later syncs have no metadata to flush. Returns AlreadyExists if the path exists.
  // The file is not durable until Sync() and SyncDir() have been called.
  virtual absl::StatusOr<std::unique_ptr<File>> CreateZeroed(const std::string& path,
                                                             uint64_t size) = 0;

  // Like CreateZeroed(), but may only reserve the space. See File::InitializeBlocks().
  virtual absl::StatusOr<std::unique_ptr<File>> Allocate(const std::string& path, uint64_t size) {
    return CreateZeroed(path, size);
  }

  // Replaces `to` if it exists.
  virtual absl::Status Rename(const std::string& from, const std::string& to) = 0;
  // Removes a file or an empty directory. Returns NotFound if the path does not exist.
  virtual absl::Status Remove(const std::string& path) = 0;
  virtual absl::Status SyncDir(const std::string& dir) = 0;
  virtual absl::Status CreateDirs(const std::string& dir) = 0;

  // Returns the sorted base names of the entries in `dir`, or NotFound if `dir` does not exist.
  virtual absl::StatusOr<std::vector<std::string>> List(const std::string& dir) = 0;

  // Returns the Env for the operating system's filesystem. It is never destroyed.
  static Env* Posix();
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENV_H_
