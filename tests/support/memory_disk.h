// Durable storage for the in-memory engine. A MemoryDisk outlives its engines. For each directory
// name, it holds the complete contents of one engine, called an image. An image takes the place of
// a RocksDB data directory.
//
// If an Env is provided, checkpoints are written as files in that Env, so they can be transferred
// and installed like RocksDB checkpoints. If Open() finds new files in a directory, it loads the
// directory's image from those files.
//
// Thread-safe.
#ifndef SYNOD_TESTS_SUPPORT_MEMORY_DISK_H_
#define SYNOD_TESTS_SUPPORT_MEMORY_DISK_H_

#include <array>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "services/storage/engine/engine.h"
#include "services/storage/env.h"
#include "tests/support/memory_tree.h"

namespace synod::storage {

// The contents of all columns, followed by the value log. A copy of an image serves as a snapshot.
using MemoryImage = std::array<MemoryTree, kNumColumns + 1>;

// Encodes `image` in parts of about 8 KiB. Each part contains its index, the total number of parts,
// and a checksum.
std::vector<std::string> EncodeImage(const MemoryImage& image);
// Decodes parts given in any order. Returns DataLoss if a part is corrupt or missing.
absl::StatusOr<MemoryImage> DecodeImage(const std::vector<std::string>& parts);

class MemoryDisk {
 public:
  // If `env` is null, checkpoints are stored as images on this disk.
  explicit MemoryDisk(Env* env = nullptr) : env_(env) {}

  // Returns the initial image for an engine opened in `dir`. If the directory contains new files,
  // the image is loaded from them. Otherwise, returns the stored image, or an empty image if none
  // is stored. If the files are corrupt, returns DataLoss and discards the stored image.
  absl::StatusOr<MemoryImage> Open(const std::string& dir);

  // Returns the image most recently stored for `dir`.
  MemoryImage Load(const std::string& dir) const;

  // Stores `image` for `dir`. The image is durable immediately.
  void Store(const std::string& dir, MemoryImage image);

  // Discards the stored image for `dir`.
  void Remove(const std::string& dir);

  // Writes a checkpoint of `image` to `dir`. Returns AlreadyExists if the checkpoint already
  // exists. The checkpoint's files are synced, but their directory entries are not.
  absl::Status Checkpoint(const std::string& dir, MemoryImage image);

 private:
  struct StoredImage {
    MemoryImage image;
    uint64_t files_checksum = 0;  // Checksum of the imported files, or 0 if there were none.
  };

  absl::StatusOr<std::vector<std::string>> ReadFiles(const std::string& dir) const;
  absl::Status ImportFiles(const std::string& dir) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  Env* const env_;
  mutable absl::Mutex mutex_;
  std::map<std::string, StoredImage> images_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::storage

#endif  // SYNOD_TESTS_SUPPORT_MEMORY_DISK_H_
