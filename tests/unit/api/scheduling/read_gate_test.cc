#include "services/api/scheduling/read_gate.h"

#include <gtest/gtest.h>

#include "common/base/clock.h"
#include "common/net/event_loop.h"
#include "tests/unit/api/support/test_node.h"

namespace synod::api {
namespace {

TEST(ReadGateTest, OneClientCannotExhaustPendingReadLimit) {
  const SystemClock clock;
  EventLoop loop(&clock);
  TestNode node;
  ReadGate gate(&node, &loop);  // Holds linearizable reads until the node is up to date.
  size_t num_pending_reads = 0;
  // Returns false if the read is rejected.
  const auto try_add_read = [&](uint64_t principal) {
    const size_t num_pending_before = num_pending_reads++;
    gate.Await(ClientId{principal}, MonotonicTime::InfiniteFuture(), [&](group::Failure failure) {
      if (--num_pending_reads == 0 && failure == group::Failure::kNone) loop.Stop();
    });
    return num_pending_reads > num_pending_before;
  };

  while (try_add_read(1)) continue;
  EXPECT_GT(num_pending_reads, ReadGate::kMaxUnchargedReads);  // Reads exempt from client quotas.
  EXPECT_TRUE(try_add_read(2));
  loop.Post([] {});  // Wakes the loop for its first iteration.
  loop.Run();
  for (size_t i = 0; i <= ReadGate::kMaxUnchargedReads; ++i) ASSERT_TRUE(try_add_read(1));
}

}  // namespace
}  // namespace synod::api
