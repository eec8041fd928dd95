#include "common/net/read_buffer.h"

#include <algorithm>
#include <cstdint>
#include <utility>

namespace synod {
namespace {

// Covers the data of a few fast transfers, and limits what an idle loop keeps to 2.5 MiB.
constexpr size_t kMaxSpareBlocks = 32;

}  // namespace

void ReadBuffer::SwitchBlock() {
  // The first free block is the most likely one to be in the processor's cache.
  const auto free_block =
      std::ranges::find_if(spare_blocks_, [](const auto& block) { return block.use_count() == 1; });
  if (free_block != spare_blocks_.end()) return block_.swap(*free_block);

  if (block_ != nullptr && spare_blocks_.size() < kMaxSpareBlocks)
    spare_blocks_.push_back(std::move(block_));
  block_ = std::make_shared<std::string>();
  block_->resize_and_overwrite(kBlockBytes, [](char*, size_t) { return kBlockBytes; });
}

std::optional<SharedBytes> ReadBuffer::Share(absl::string_view bytes) const {
  if (bytes.size() < kMinSharedBytes || block_ == nullptr) return std::nullopt;
  // The difference wraps around if `bytes` precede the block.
  const uintptr_t offset =
      reinterpret_cast<uintptr_t>(bytes.data()) - reinterpret_cast<uintptr_t>(block_->data());
  if (offset >= kBlockBytes) return std::nullopt;

  SharedBytes shared(block_);
  shared.RemovePrefix(offset);
  shared.Truncate(bytes.size());
  return shared;
}

}  // namespace synod
