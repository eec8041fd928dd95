// An interface for reading a snapshot of the applied state. A snapshot consists of a list of files
// and a descriptor, which holds the snapshot's metadata.
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_SNAPSHOT_SOURCE_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_SNAPSHOT_SOURCE_H_

#include <cstdint>
#include <string>
#include <utility>

#include "absl/status/statusor.h"
#include "common/base/status_macros.h"

namespace synod::group {

// Byte position within a snapshot.
struct SnapshotPosition {
  uint64_t snapshot_id = 0;  // If zero, any available snapshot is read from its start.
  uint32_t file = 0;
  uint64_t offset = 0;
};

// A contiguous part of one file of a snapshot.
struct SnapshotChunk {
  uint32_t file = 0;
  uint64_t offset = 0;
  std::string data;  // Empty at the end of the snapshot.
};

// Thread safety: thread-safe.
class SnapshotSource {
 public:
  virtual ~SnapshotSource() = default;

  // Returns the encoded descriptor.
  virtual std::string descriptor() const = 0;

  virtual uint32_t file_count() const = 0;
  virtual uint64_t FileBytes(uint32_t file) const = 0;

  // Reads between 1 byte and 1 MiB, starting at `offset`. Returns DataLoss if the file cannot be
  // read.
  // Precondition: `offset` is less than the file size.
  virtual absl::StatusOr<std::string> Read(uint32_t file, uint64_t offset) const = 0;

  // Reads the chunk at `position` and advances `position` past it. At the end of the snapshot,
  // returns a chunk without data.
  absl::StatusOr<SnapshotChunk> ReadNext(SnapshotPosition& position) const {
    while (position.file < file_count() && position.offset >= FileBytes(position.file)) {
      ++position.file;
      position.offset = 0;
    }
    if (position.file == file_count()) return SnapshotChunk();
    ASSIGN_OR_RETURN(std::string data, Read(position.file, position.offset));
    SnapshotChunk chunk{position.file, position.offset, std::move(data)};
    position.offset += chunk.data.size();
    return chunk;
  }
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_SNAPSHOT_SOURCE_H_
