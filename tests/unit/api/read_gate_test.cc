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
  size_t waiting = 0;
  // Returns false if the read is rejected.
  const auto add = [&](uint64_t principal) {
    const size_t before = waiting++;
    gate.Await(ClientId{principal}, absl::InfiniteDuration(), [&](group::Failure failure) {
      if (--waiting == 0 && failure == group::Failure::kNone) loop.Stop();
    });
    return waiting > before;
  };

  while (add(1)) continue;
  EXPECT_GT(waiting, ReadGate::kMaxUnchargedReads);
  EXPECT_TRUE(add(2));
  loop.Post([] {});  // Starts the first iteration.
  loop.Run();
  for (size_t i = 0; i <= ReadGate::kMaxUnchargedReads; ++i) ASSERT_TRUE(add(1));
}

}  // namespace
}  // namespace synod::api
