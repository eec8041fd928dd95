#include "balancer/overload/call_queue.h"

#include <gtest/gtest.h>

#include <list>
#include <string>

#include "common/base/random.h"

namespace synod::balancer {
namespace {

class CallQueueTest : public ::testing::Test {
 protected:
  void Push(const ClientId& client, char name, int count = 1) {
    for (int i = 0; i < count; ++i) queue_.Push(client, &names_.emplace_back(name));
  }
  std::string Pop(int count) {
    std::string order;
    for (int i = 0; i < count; ++i) order += *queue_.Pop();
    return order;
  }

  std::list<char> names_;
  CallQueue<char> queue_;
};

TEST_F(CallQueueTest, DividesTurnsAmongPrincipalsBeforeConnections) {
  Push({1, 1}, 'a', 4);
  Push({1, 2}, 'b', 4);
  Push({2, 1}, 'c', 4);
  EXPECT_EQ(Pop(8), "acbcacbc");
}

TEST_F(CallQueueTest, ServesClientBelowItsShareFirst) {
  Push({1, 1}, 'a', 100);
  Pop(50);
  EXPECT_EQ(queue_.CountTurns({1, 1}), 51u);
  EXPECT_EQ(queue_.CountTurns({1, 2}), 1u);
  Push({1, 2}, 'b', 3);
  EXPECT_EQ(Pop(4), "bbba");
}

TEST_F(CallQueueTest, NewConnectionsCannotStarveAnOldOne) {
  Push({1, 0}, 'a', 100);
  Pop(20);
  std::string order;
  for (uint64_t connection = 1; connection <= 5000; ++connection) {
    Push({1, connection}, 'b');
    order += Pop(1);
  }
  EXPECT_GE(std::ranges::count(order, 'a'), 80);
}

TEST(CallQueuePropertyTest, ReturnsEachCallOnceAndInOrderOfItsClient) {
  struct Call {
    ClientId client;
    CallQueue<Call>::Position position = {};
  };
  Random random(1);
  CallQueue<Call> queue;
  std::list<Call> calls;
  for (int step = 0; step < 20'000; ++step) {
    if (calls.empty() || random.Chance(0.5)) {
      Call& call = calls.emplace_back(Call{{random.Below(3), random.Below(3000)}});
      ASSERT_LE(queue.CountTurns(call.client), calls.size());
      call.position = queue.Push(call.client, &call);
    } else if (random.Chance(0.3)) {
      queue.Erase(calls.back().client, calls.back().position);
      calls.pop_back();
    } else {
      const Call* const served = queue.Pop();
      const auto oldest = std::ranges::find(calls, served->client, &Call::client);
      ASSERT_EQ(&*oldest, served);
      calls.erase(oldest);
    }
    ASSERT_EQ(queue.size(), calls.size());
  }
}

}  // namespace
}  // namespace synod::balancer
