#include "common/base/byte_buffer.h"

#include <gtest/gtest.h>

#include <string>
#include <utility>

namespace synod {
namespace {

TEST(ByteBufferTest, MatchesStringForEveryInitialCapacity) {
  for (size_t capacity = 0; capacity < 100; ++capacity) {
    ByteBuffer buffer(capacity);
    std::string expected;
    for (size_t size = 0; size < 40; ++size) {
      const std::string piece(size, static_cast<char>('a' + size));
      buffer.append(piece.data(), piece.size());
      expected += piece;
    }
    EXPECT_EQ(buffer.Release(), expected);
    EXPECT_EQ(buffer.size(), 0u);
  }
}

TEST(ByteBufferTest, AppendsItsOwnContentsWhileGrowing) {
  ByteBuffer buffer;
  buffer.append("x", 1);
  for (int i = 0; i < 10; ++i) buffer.append(buffer.data(), buffer.size());
  EXPECT_EQ(buffer.Release(), std::string(1024, 'x'));
}

TEST(ByteBufferTest, CanBeReusedAfterMove) {
  ByteBuffer source(100);
  source.append("first", 5);
  ByteBuffer destination = std::move(source);
  source.append("second", 6);  // NOLINT(bugprone-use-after-move)
  EXPECT_EQ(source.Release(), "second");
  EXPECT_EQ(destination.Release(), "first");
}

}  // namespace
}  // namespace synod
