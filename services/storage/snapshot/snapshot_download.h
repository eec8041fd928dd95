// Receives a snapshot in chunks from any peer. After a lost connection, a download resumes at the
// byte where it stopped. After a restart, it resumes at the beginning of the first incomplete file.
//
// Files are verified against the checksums in the SnapshotDescriptor, except as described at
// HasFileChecksum(). The descriptor itself is trusted, just as a node trusts the chosen log entries
// that it receives from a peer.
//
// Thread safety: not thread-safe.
#ifndef SYNOD_SERVICES_STORAGE_SNAPSHOT_SNAPSHOT_DOWNLOAD_H_
#define SYNOD_SERVICES_STORAGE_SNAPSHOT_SNAPSHOT_DOWNLOAD_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/storage/env.h"
#include "services/storage/snapshot/snapshot.h"
#include "services/storage/snapshot/state_directories.h"

namespace synod::storage {

// A byte position in a snapshot.
struct SnapshotPosition {
  size_t file = 0;  // Index into SnapshotDescriptor::files.
  uint64_t offset = 0;

  friend bool operator==(const SnapshotPosition&, const SnapshotPosition&) = default;
};

class SnapshotDownload {
 public:
  // Starts a download, or resumes an earlier download of the same snapshot. Files that were already
  // downloaded in full are verified and kept. `is_cancelled` is polled between files. If it returns
  // true, Start() or Write() fails with Cancelled. `directories` must outlive the download and must
  // not be used by another download at the same time.
  static absl::StatusOr<std::unique_ptr<SnapshotDownload>> Start(
      Env* env, StateDirectories* directories, const SnapshotDescriptor& snapshot,
      std::function<bool()> is_cancelled = [] { return false; });

  // Returns the next position to fetch, or nullopt if all files are complete.
  std::optional<SnapshotPosition> next() const;

  // Writes the chunk `bytes` at the position returned by next(). Returns InvalidArgument and has no
  // effect if the chunk is empty, is too long, or has the wrong snapshot ID or position. After the
  // last chunk of a file, verifies its checksum, if any. On a mismatch, resets next() to the start
  // of the file and returns DataLoss. If the disk is full, keeps the data received so far and
  // returns ResourceExhausted.
  absl::Status Write(uint64_t snapshot_id, const SnapshotPosition& position,
                     absl::string_view bytes);

  // Makes all files and directory entries durable and marks the snapshot as complete. Precondition:
  // next() returns nullopt.
  absl::Status Finish();

 private:
  SnapshotDownload(Env* env, StateDirectories* directories, std::function<bool()> is_cancelled);

  const SnapshotDescriptor& snapshot() const { return directories_->incoming()->descriptor; }
  const SnapshotFile& file() const { return snapshot().files[position_.file]; }
  std::string Path(const SnapshotFile& file) const;
  absl::StatusOr<bool> HasValidFile(const SnapshotFile& file) const;
  absl::Status SkipCompleteFiles();
  absl::Status CompleteFile();

  Env* const env_;
  StateDirectories* const directories_;
  const std::function<bool()> is_cancelled_;
  SnapshotPosition position_;
  std::unique_ptr<File> open_file_;  // The file at position_. Null until its first chunk arrives.
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_SNAPSHOT_SNAPSHOT_DOWNLOAD_H_
