#include "common/limits/fair_share.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <optional>
#include <string>

#include "absl/synchronization/notification.h"
#include "common/limits/fair_pool.h"

namespace synod {
namespace {

// Acquires single units for the clients that `client_for` returns until one is rejected.
template <class ClientFor>
size_t AcquireAll(FairShare& shares, ClientFor client_for) {
  size_t count = 0;
  while (shares.Acquire(client_for(count))) ++count;
  return count;
}

TEST(FairShareTest, OneConnectionLeavesQuarterOfCapacityFree) {
  FairShare shares(1600);
  EXPECT_EQ(AcquireAll(shares, [](uint64_t) { return ClientId{1, 1}; }), 1200u);
  EXPECT_EQ(shares.HeldBy({1, 1}), 1200u);
  EXPECT_EQ(AcquireAll(shares, [](uint64_t) { return ClientId{1, 2}; }), 200u);
}

TEST(FairShareTest, OnePrincipalCannotStarveOthers) {
  FairShare shares(1600);
  EXPECT_EQ(AcquireAll(shares, [](uint64_t i) { return ClientId{1, i}; }), 1500u);
  EXPECT_EQ(AcquireAll(shares, [](uint64_t i) { return ClientId{2, i}; }), 50u);
  EXPECT_TRUE(shares.Acquire({3, 1}));
}

TEST(FairShareTest, ForgedProxyMetadataStaysWithinConnectionShare) {
  FairShare shares(1600);
  EXPECT_EQ(AcquireAll(shares, [](uint64_t i) { return ClientId{1, 1, i + 1, i}; }), 1450u);
  EXPECT_TRUE(shares.Acquire({1, 2}));
}

TEST(FairShareTest, OneProxiedHostCannotStarveOthers) {
  FairShare shares(1600);
  EXPECT_EQ(AcquireAll(shares, [](uint64_t i) { return ClientId{1, i % 4, 7, i}; }), 1400u);
  EXPECT_TRUE(shares.Acquire({1, 0, 8, 1}));
}

TEST(FairShareTest, ReleaseRestoresShare) {
  FairShare shares(16);
  ASSERT_TRUE(shares.Acquire({1, 1}, 16));
  EXPECT_FALSE(shares.Acquire({2, 1}));
  shares.Release({1, 1}, 16);
  EXPECT_EQ(shares.free(), 16u);
  EXPECT_EQ(shares.HeldBy({1, 1}), 0u);
}

// A pool whose only thread is blocked until RunAll().
class FairPoolTest : public ::testing::Test {
 protected:
  FairPoolTest() {
    pool_->Post({}, [this] {
      blocked_.Notify();
      released_.WaitForNotification();
    });
    blocked_.WaitForNotification();
  }

  bool Post(const ClientId& client, char name) {
    return pool_->Post(client, [this, name] { order_ += name; });
  }

  // Runs all posted tasks and returns their names in execution order.
  std::string RunAll() {
    released_.Notify();
    pool_.reset();
    return order_;
  }

 private:
  absl::Notification blocked_;
  absl::Notification released_;
  std::string order_;
  std::optional<FairPool> pool_{std::in_place, 1, 160};
};

TEST_F(FairPoolTest, RunsWorkOfOneClientInOrder) {
  for (const char name : {'a', 'b', 'c'}) ASSERT_TRUE(Post({1, 1}, name));
  EXPECT_EQ(RunAll(), "abc");
}

TEST_F(FairPoolTest, RoundRobinsAcrossPrincipals) {
  for (uint64_t connection = 0; connection < 4; ++connection) Post({1, connection}, 'a');
  for (int i = 0; i < 2; ++i) Post({2, 9}, 'b');
  EXPECT_EQ(RunAll(), "ababaa");
}

TEST_F(FairPoolTest, NewConnectionDoesNotWaitForEarlierBurst) {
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
