#include "services/api/core/read_gate.h"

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
  ReadGate gate(&node, &loop);
  size_t pending_reads = 0;
  // Returns false if the read is rejected.
  const auto try_add_read = [&](uint64_t principal) {
    const size_t pending_before = pending_reads++;
    gate.Await(ClientId{principal}, absl::InfiniteDuration(), [&](group::Failure failure) {
      if (--pending_reads == 0 && failure == group::Failure::kNone) loop.Stop();
    });
    return pending_reads > pending_before;
  };

  while (try_add_read(1)) continue;
  EXPECT_GT(pending_reads, ReadGate::kMaxUnchargedReads);
  EXPECT_TRUE(try_add_read(2));
  loop.Post([] {});  // Starts the first iteration.
  loop.Run();
  for (size_t i = 0; i <= ReadGate::kMaxUnchargedReads; ++i) ASSERT_TRUE(try_add_read(1));
}

}  // namespace
}  // namespace synod::api
