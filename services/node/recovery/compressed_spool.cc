#include "services/node/recovery/compressed_spool.h"

#include <algorithm>

#include "common/base/status_macros.h"
#include "services/store/kv/model/value_compression.h"

namespace synod::recovery {

absl::Status CompressedSpool::Append(absl::string_view chunk) {
  std::string block;
  const absl::string_view stored = kv::Compress(chunk, &block) ? block : chunk;
  const Offsets start = bounds_.back();
  RETURN_IF_ERROR(file_->WriteAt(start.stored, stored));
  bounds_.push_back({start.plain + chunk.size(), start.stored + stored.size()});
  return absl::OkStatus();
}

absl::StatusOr<std::string> CompressedSpool::ReadAt(uint64_t offset, size_t size) {
  std::string bytes;
  while (bytes.size() < size && offset + bytes.size() < this->size()) {
    const uint64_t position = offset + bytes.size();
    const auto start = std::ranges::upper_bound(bounds_, position, {}, &Offsets::plain) - 1;
    RETURN_IF_ERROR(Load(static_cast<size_t>(start - bounds_.begin())));
    bytes.append(loaded_chunk_, position - start->plain, size - bytes.size());
  }
  return bytes;
}

absl::Status CompressedSpool::Load(size_t index) {
  if (loaded_index_ == index) return absl::OkStatus();
  loaded_index_.reset();
  const size_t plain_size = bounds_[index + 1].plain - bounds_[index].plain;
  const size_t stored_size = bounds_[index + 1].stored - bounds_[index].stored;
  ASSIGN_OR_RETURN(std::string stored, file_->ReadAt(bounds_[index].stored, stored_size));

  if (stored.size() == plain_size) {
    loaded_chunk_ = std::move(stored);
  } else if (stored.size() != stored_size ||
             !kv::Decompress(stored, static_cast<int64_t>(plain_size), &loaded_chunk_)) {
    return absl::DataLossError("a temporary file is damaged; check the disk, and try again");
  }
  loaded_index_ = index;
  return absl::OkStatus();
}

}  // namespace synod::recovery
