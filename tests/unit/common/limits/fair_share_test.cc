#include "common/limits/fair_share.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <optional>
#include <string>

#include "absl/synchronization/notification.h"
#include "common/limits/fair_pool.h"

namespace synod {
namespace {

// A ClientId is {principal, connection, proxied_host, proxied_connection}, where the principal is a
// user or an IP address. This function acquires one unit at a time until a request is rejected, and
// returns the number of units acquired. The i-th unit is requested for the client `client_for(i)`.
template <class ClientFor>
size_t AcquireUntilRejected(FairShare& fair_share, ClientFor client_for) {
  size_t count = 0;
  while (fair_share.Acquire(client_for(count))) ++count;
  return count;
}

TEST(FairShareTest, OneConnectionGetsAtMostThreeQuartersOfCapacity) {
  FairShare fair_share(1600);
  EXPECT_EQ(AcquireUntilRejected(fair_share, [](uint64_t) { return ClientId{1, 1}; }), 1200u);
  EXPECT_EQ(fair_share.HeldBy({1, 1}), 1200u);
  EXPECT_EQ(AcquireUntilRejected(fair_share, [](uint64_t) { return ClientId{1, 2}; }), 200u);
}

TEST(FairShareTest, OnePrincipalCannotStarveOthers) {
  FairShare fair_share(1600);
  EXPECT_EQ(AcquireUntilRejected(fair_share, [](uint64_t i) { return ClientId{1, i}; }), 1500u);
  EXPECT_EQ(AcquireUntilRejected(fair_share, [](uint64_t i) { return ClientId{2, i}; }), 50u);
  EXPECT_TRUE(fair_share.Acquire({3, 1}));
}

TEST(FairShareTest, ForgedProxyMetadataCannotBypassPerConnectionLimit) {
  FairShare fair_share(1600);
  EXPECT_EQ(AcquireUntilRejected(fair_share, [](uint64_t i) { return ClientId{1, 1, i + 1, i}; }),
            1450u);
  EXPECT_TRUE(fair_share.Acquire({1, 2}));
}

TEST(FairShareTest, OneProxiedHostCannotStarveOthers) {
  FairShare fair_share(1600);
  EXPECT_EQ(AcquireUntilRejected(fair_share, [](uint64_t i) { return ClientId{1, i % 4, 7, i}; }),
            1400u);
  EXPECT_TRUE(fair_share.Acquire({1, 0, 8, 1}));
}

TEST(FairShareTest, ReleaseReturnsUnitsToPool) {
  FairShare fair_share(16);
  ASSERT_TRUE(fair_share.Acquire({1, 1}, 16));
  EXPECT_FALSE(fair_share.Acquire({2, 1}));
  fair_share.Release({1, 1}, 16);
  EXPECT_EQ(fair_share.free(), 16u);
  EXPECT_EQ(fair_share.HeldBy({1, 1}), 0u);
}

// Sets up a pool with a single thread. The thread stays blocked until RunAll() is called, so posted
// tasks accumulate in the queue.
class FairPoolTest : public ::testing::Test {
 protected:
  FairPoolTest() {
    pool_->Post({}, [this] {
      thread_blocked_.Notify();
      thread_released_.WaitForNotification();
    });
    thread_blocked_.WaitForNotification();
  }

  bool Post(const ClientId& client, char name) {
    return pool_->Post(client, [this, name] { execution_order_ += name; });
  }

  // Runs all posted tasks and returns their names in execution order.
  std::string RunAll() {
    thread_released_.Notify();
    pool_.reset();
    return execution_order_;
  }

 private:
  absl::Notification thread_blocked_;
  absl::Notification thread_released_;
  std::string execution_order_;
  std::optional<FairPool> pool_{std::in_place, "test", 1, 160};
};

TEST_F(FairPoolTest, RunsTasksFromOneClientInOrder) {
  for (const char name : {'a', 'b', 'c'}) ASSERT_TRUE(Post({1, 1}, name));
  EXPECT_EQ(RunAll(), "abc");
}

TEST_F(FairPoolTest, RoundRobinsAcrossPrincipals) {
  for (uint64_t connection = 0; connection < 4; ++connection) Post({1, connection}, 'a');
  for (int i = 0; i < 2; ++i) Post({2, 9}, 'b');
  EXPECT_EQ(RunAll(), "ababaa");
}

TEST_F(FairPoolTest, NewConnectionDoesNotWaitBehindBurstOfEarlierTasks) {
  for (uint64_t connection = 0; connection < 100; ++connection) Post({1, connection}, 'a');
  Post({1, 100}, 'b');
  for (uint64_t connection = 101; connection < 104; ++connection) Post({1, connection}, 'a');
  EXPECT_LE(RunAll().find('b'), 7u);
}

TEST_F(FairPoolTest, OneClientCannotFillQueue) {
  while (Post({1, 1}, 'a')) continue;
  EXPECT_TRUE(Post({1, 2}, 'b'));
  EXPECT_EQ(RunAll().size(), 121u);
}

}  // namespace
}  // namespace synod
