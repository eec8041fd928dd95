#include "services/store/kv/model/value_compression.h"

#include <lz4.h>

#include <type_traits>
#include <utility>
#include <variant>

#include "absl/functional/function_ref.h"

namespace synod::kv {
namespace {

// A smaller value compresses poorly, and is minor beside the records of its key.
constexpr size_t kMinCompressedValueBytes = 256;
// A value must shrink by this fraction of its size to be worth a decompression on every read.
constexpr size_t kMinSavingDivisor = 8;

// Both limits are part of the encoding of commands. One byte of an LZ4 block yields at most 255.
constexpr int64_t kMaxPlainValueBytes = 16 << 20;
constexpr int64_t kMaxCompressionRatio = 255;

template <class RequestOrOperation>
void ForEachPut(RequestOrOperation& request, absl::FunctionRef<void(PutRequest&)> visit) {
  if (auto* put = std::get_if<PutRequest>(&request)) visit(*put);
  if (auto* txn = std::get_if<TxnRequest>(&request)) {
    for (Operation& operation : txn->success) ForEachPut(operation, visit);
    for (Operation& operation : txn->failure) ForEachPut(operation, visit);
  }
  if constexpr (std::is_same_v<RequestOrOperation, Request>) {
    if (auto* standby = std::get_if<StandbyRequest>(&request)) {
      for (MirroredChange& change : standby->changes) visit(change.put);
    }
  }
}

}  // namespace

bool Compress(absl::string_view plain, std::string* block) {
  if (plain.size() < kMinCompressedValueBytes || plain.size() > kMaxPlainValueBytes) return false;

  // LZ4 skips ahead in data without matches, and fails if the block would not fit.
  block->resize(plain.size() - plain.size() / kMinSavingDivisor);
  const int block_size = LZ4_compress_default(
      plain.data(), block->data(), static_cast<int>(plain.size()), static_cast<int>(block->size()));
  block->resize(static_cast<size_t>(block_size));
  return block_size > 0;
}

void CompressValues(Request& request) {
  ForEachPut(request, [](PutRequest& put) {
    std::string block;
    if (put.plain_size != 0 || !Compress(put.value, &block)) return;
    put.plain_size = std::ssize(put.value);
    put.value = std::move(block);
  });
}

void DecompressValues(Request& request) {
  ForEachPut(request, [](PutRequest& put) {
    std::string plain;
    if (put.plain_size == 0 || !Decompress(put.value, put.plain_size, &plain)) return;
    put.value = std::move(plain);
    put.plain_size = 0;
  });
}

bool IsValidPlainSize(size_t block_size, int64_t plain_size) {
  const auto size = static_cast<int64_t>(block_size);
  return size < plain_size && plain_size <= kMaxPlainValueBytes &&
         plain_size <= size * kMaxCompressionRatio;
}

bool Decompress(absl::string_view block, int64_t plain_size, std::string* plain) {
  if (!IsValidPlainSize(block.size(), plain_size)) return false;
  plain->resize(static_cast<size_t>(plain_size));
  return LZ4_decompress_safe(block.data(), plain->data(), static_cast<int>(block.size()),
                             static_cast<int>(plain_size)) == plain_size;
}

}  // namespace synod::kv
