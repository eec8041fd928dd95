// A temporary file that is written once in chunks, and then read at any offset. The chunks are
// compressed like values, so a snapshot needs about as much space as the store that it came from.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_NODE_RECOVERY_COMPRESSED_SPOOL_H_
#define SYNOD_SERVICES_NODE_RECOVERY_COMPRESSED_SPOOL_H_

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/storage/env.h"

namespace synod::recovery {

class CompressedSpool {
 public:
  // `file` must be empty.
  explicit CompressedSpool(std::unique_ptr<storage::File> file) : file_(std::move(file)) {}

  absl::Status Append(absl::string_view chunk);

  // Returns fewer than `size` bytes only at the end. Returns DataLoss if a chunk cannot be
  // decompressed, but does not detect all damage.
  absl::StatusOr<std::string> ReadAt(uint64_t offset, size_t size);

  uint64_t size() const { return bounds_.back().plain; }

 private:
  struct Offsets {
    uint64_t plain = 0;
    uint64_t stored = 0;
  };

  absl::Status Load(size_t index);

  const std::unique_ptr<storage::File> file_;
  std::vector<Offsets> bounds_{1};  // Chunk i extends from element i to element i + 1.
  std::optional<size_t> loaded_index_;
  std::string loaded_chunk_;
};

}  // namespace synod::recovery

#endif  // SYNOD_SERVICES_NODE_RECOVERY_COMPRESSED_SPOOL_H_
