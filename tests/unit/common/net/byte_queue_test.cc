#include "common/net/byte_queue.h"

#include <gtest/gtest.h>

#include <string>
#include <utility>
#include <vector>

#include "common/base/random.h"

namespace synod {
namespace {

std::vector<absl::string_view> PiecesOf(const ByteQueue& queue) {
  std::vector<absl::string_view> pieces;
  queue.VisitPieces([&pieces](absl::string_view piece) {
    pieces.push_back(piece);
    return true;
  });
  return pieces;
}

struct ModeledQueue {
  ByteQueue queue;
  std::string expected;
};

void AppendRandomly(Random& random, ModeledQueue& to) {
  std::string bytes(random.Below(random.Chance(0.4) ? 20'000 : 100), '\0');
  for (size_t i = 0; i < bytes.size(); i += 7) bytes[i] = static_cast<char>(random.Next());
  to.expected += bytes;
  if (random.Chance(0.3)) return to.queue.Append(absl::string_view(bytes));
  if (random.Chance(0.5)) return to.queue.Append(SharedBytes(std::move(bytes)));
  to.queue.Append(std::move(bytes));
}

void RemoveRandomly(Random& random, ModeledQueue& from, ModeledQueue& to) {
  size_t n = random.Below(from.expected.size() + 1);
  const uint64_t operation = random.Below(6);
  if (operation == 5) {
    const size_t offset = random.Below(from.expected.size() - n + 1);
    ByteQueue part;
    from.queue.AppendRangeTo(offset, n, part, /*may_share=*/random.Chance(0.5));
    ASSERT_TRUE(part.Flatten() == absl::string_view(from.expected).substr(offset, n));
    return;
  }
  if (operation == 0) from.queue.CopyTo(n, to.queue);
  if (operation == 1) from.queue.MoveTo(n, to.queue);
  if (operation == 2) {
    n = from.expected.size();
    to.queue.Append(std::move(from.queue));
  }
  operation <= 2 ? void(to.expected.append(from.expected, 0, n)) : from.queue.Consume(n);
  from.expected.erase(0, n);
}

TEST(ByteQueueTest, BehavesLikeStringUnderRandomOperations) {
  for (uint64_t seed = 1; seed <= 20; ++seed) {
    Random random(seed);
    ModeledQueue queues[2];
    for (int step = 0; step < 500; ++step) {
      const uint64_t chosen = random.Below(2);
      ModeledQueue& subject = queues[chosen];
      random.Chance(0.7) ? AppendRandomly(random, subject)
                         : RemoveRandomly(random, subject, queues[1 - chosen]);
      if (random.Chance(0.03)) subject.queue.Compact();
      if (random.Chance(0.03)) {
        ASSERT_EQ(subject.queue.Flatten(), subject.expected);
      }
      for (const auto& [queue, expected] : queues) {
        std::string joined;
        for (const absl::string_view piece : PiecesOf(queue)) joined += std::string(piece);
        ASSERT_TRUE(joined == expected) << "seed " << seed << ", step " << step;
        ASSERT_EQ(queue.size(), expected.size());
        ASSERT_GE(queue.allocated_bytes(), queue.size());
      }
    }
  }
}

// A long-lived watch that once received a large message must not retain the buffer indefinitely.
TEST(ByteQueueTest, EmptyQueueRetainsOnlySmallBlock) {
  for (const size_t bytes : {100, 1 << 20}) {
    ByteQueue queue;
    queue.Append(std::string(bytes, 'x'));
    const void* const block = queue.Flatten().data();
    queue.Consume(bytes);
    EXPECT_EQ(queue.Flatten().data() == block, bytes == 100) << bytes;
  }
}

TEST(ByteQueueTest, PassesLargeValueToSeveralQueuesWithoutCopy) {
  const SharedBytes value(std::string(16 << 10, 'x'));
  for (int watcher = 0; watcher < 2; ++watcher) {
    ByteQueue frames;
    frames.Append(absl::string_view("header"));
    frames.Append(value);
    ByteQueue output;
    frames.MoveTo(frames.size(), output);
    ASSERT_EQ(PiecesOf(output).size(), 2);
    EXPECT_EQ(static_cast<const void*>(PiecesOf(output)[1].data()), value.view().data());
  }
}

TEST(ByteQueueTest, SteadyBacklogTakesLittleMoreMemoryThanItsSize) {
  constexpr size_t kBacklogBytes = 4 << 20;
  const std::string frame(16 << 10, 'x');
  ByteQueue body;
  for (int i = 0; i < 1000; ++i) {
    while (body.size() < kBacklogBytes) body.Append(absl::string_view(frame));
    ASSERT_LT(body.allocated_bytes(), kBacklogBytes + kBacklogBytes / 2);
    ByteQueue output;
    body.MoveTo(frame.size(), output);
  }
}

TEST(ByteQueueTest, CountsWholeBufferOfSliceUntilItIsUnshared) {
  ByteQueue body;
  body.Append(std::string(1 << 20, 'x'));
  ByteQueue output;
  body.MoveTo(4 << 10, output);
  EXPECT_GE(output.allocated_bytes(), 1 << 20);
  output.Unshare();
  EXPECT_LT(output.allocated_bytes(), 8 << 10);
  EXPECT_EQ(output.Flatten(), std::string(4 << 10, 'x'));
}

}  // namespace
}  // namespace synod
