#include "common/net/read_buffer.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "common/net/byte_queue.h"

namespace synod {
namespace {

constexpr size_t kSharedBytes = ReadBuffer::kMinSharedBytes;

absl::string_view FillNextBlock(ReadBuffer& buffer, char byte) {
  const absl::Span<char> block = buffer.Next();
  std::ranges::fill(block, byte);
  return {block.data(), block.size()};
}

TEST(ReadBufferTest, LaterReadsLeaveSharedBytesIntact) {
  ReadBuffer buffer;
  std::vector<SharedBytes> kept;
  for (char byte = 0; byte < 100; ++byte) {
    const absl::string_view bytes = FillNextBlock(buffer, byte).substr(9, kSharedBytes);
    const SharedBytes shared = buffer.Share(bytes).value();
    EXPECT_EQ(static_cast<const void*>(shared.view().data()), bytes.data());
    if (byte % 2 == 0) kept.push_back(shared);
  }
  for (size_t i = 0; i < kept.size(); ++i)
    EXPECT_TRUE(kept[i].view() == std::string(kSharedBytes, static_cast<char>(2 * i))) << i;
}

TEST(ReadBufferTest, SharesOnlyLargePartsOfTheLastRead) {
  ReadBuffer buffer;
  const std::string other(kSharedBytes, 'x');
  EXPECT_FALSE(buffer.Share(other));
  EXPECT_FALSE(buffer.Share(FillNextBlock(buffer, 'a').substr(0, kSharedBytes - 1)));
  EXPECT_FALSE(buffer.Share(other));
}

TEST(ReadBufferTest, QueueIsChargedOnceForEachBlockThatItKeepsAlive) {
  ReadBuffer buffer;
  ByteQueue queue;
  for (const char byte : {'a', 'b'}) {
    const absl::string_view block = FillNextBlock(buffer, byte);
    for (const size_t part : {0, 1})
      queue.Append(buffer.Share(block.substr(part * kSharedBytes, kSharedBytes)).value());
  }
  for (const size_t blocks : {2, 2, 1, 1}) {
    EXPECT_EQ(queue.allocated_bytes() / ReadBuffer::kBlockBytes, blocks);
    queue.Consume(kSharedBytes);
  }
  EXPECT_LT(queue.allocated_bytes(), kSharedBytes);
}

}  // namespace
}  // namespace synod
