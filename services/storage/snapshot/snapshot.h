// A snapshot consists of the storage engine's files as of a given slot, plus a descriptor. Another
// node uses the descriptor to fetch and verify the files. This header covers the sending side. See
// snapshot_download.h for the receiving side, and state_directories.h for how a downloaded snapshot
// is installed.
//
// To create a snapshot, call Engine::Checkpoint() with a new directory. Do this between two Apply()
// calls, so that you know which slot the checkpoint reflects. Then call DescribeSnapshot(), which
// computes checksums and may run on any thread. Checkpoint files are immutable, so chunks may be
// read from any thread. The directory may be removed once there are no readers.
#ifndef SYNOD_SERVICES_STORAGE_SNAPSHOT_SNAPSHOT_H_
#define SYNOD_SERVICES_STORAGE_SNAPSHOT_SNAPSHOT_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "common/base/ids.h"
#include "services/storage/env.h"

namespace synod::storage {

inline constexpr size_t kMaxSnapshotFiles = 1 << 16;
inline constexpr size_t kMaxSnapshotChunkBytes = 1 << 20;

struct SnapshotFile {
  std::string name;  // Base name, without a directory.
  uint64_t bytes = 0;
  uint64_t checksum = 0;  // XXH3-64 of the contents, or zero if HasFileChecksum() is false.

  friend bool operator==(const SnapshotFile&, const SnapshotFile&) = default;
};

struct SnapshotDescriptor {
  ClusterId cluster;
  Slot slot;  // The state reflects exactly the slots up to and including this one.
  std::vector<SnapshotFile> files;  // Sorted by name.

  // Returns a nonzero ID that distinguishes this snapshot from all others, including other
  // snapshots of the same slot.
  uint64_t id() const;
  uint64_t TotalBytes() const;

  std::string Encode() const;
  // Parses the output of Encode(). Returns InvalidArgument if the file list is invalid. For the
  // other errors, see Unseal() in sealed.h.
  static absl::StatusOr<SnapshotDescriptor> Parse(absl::string_view bytes);

  friend bool operator==(const SnapshotDescriptor&, const SnapshotDescriptor&) = default;
};

// Builds the descriptor of the checkpoint in `dir`. Checks `*cancel` between files, and returns
// Cancelled if that flag is set.
absl::StatusOr<SnapshotDescriptor> DescribeSnapshot(Env* env, const std::string& dir,
                                                    ClusterId cluster, Slot slot,
                                                    const std::atomic<bool>* cancel = nullptr);

// Reads a non-empty chunk of files[file_index] at `offset`. The size of the chunk is limited by
// `max_bytes` and kMaxSnapshotChunkBytes. Returns OutOfRange if the file index or offset is
// invalid, and DataLoss if the file has been truncated.
absl::StatusOr<std::string> ReadSnapshotChunk(Env* env, const std::string& dir,
                                              const SnapshotDescriptor& snapshot, size_t file_index,
                                              uint64_t offset, size_t max_bytes);

// Returns false for the files of the value log. They make up most of a large snapshot, and reading
// them in advance would delay the transfer. The receiver relies on the checksums of their records,
// which it must verify before it installs the snapshot.
bool HasFileChecksum(absl::string_view name);

// Returns the XXH3-64 checksum of a whole file. `bytes` is the size of the file.
absl::StatusOr<uint64_t> ComputeFileChecksum(const File& file, uint64_t bytes);

// Removes a directory and its files, without recursing. Returns OK if the directory does not exist.
absl::Status RemoveDirectory(Env* env, const std::string& dir);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_SNAPSHOT_SNAPSHOT_H_
