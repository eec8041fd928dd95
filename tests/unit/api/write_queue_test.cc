#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <vector>

#include "services/api/core/write_scheduler.h"
#include "services/kv/command/apply_cost.h"

namespace synod::api {
namespace {

using ::testing::AllOf;
using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::IsEmpty;
using ::testing::SizeIs;
using ::testing::UnorderedElementsAre;

class WriteQueueTest : public ::testing::Test {
 protected:
  bool Add(uint64_t principal, int64_t cost = kv::kMaxApplyCost) {
    return Add(ClientId{principal}, cost);
  }
  bool Add(const ClientId& client, int64_t cost = kv::kMaxApplyCost) {
    return queue_.Add({.charge = {client, cost}, .deadline = now_ + kTimeout}, now_);
  }
  void Finish(uint64_t principal, absl::Duration apply_time = absl::Milliseconds(1),
              int64_t cost = kv::kMaxApplyCost) {
    queue_.Finish({ClientId{principal}, cost}, apply_time, now_);
  }
  // Starts the writes that are ready and returns their principals (the users who sent them).
  std::vector<uint64_t> StartReadyWrites() {
    std::vector<uint64_t> principals;
    queue_.Poll(now_);
    for (const auto& write : queue_.TakeReady(now_)) {
      principals.push_back(write.charge.client.principal);
    }
    return principals;
  }

  static constexpr absl::Duration kTimeout = absl::Seconds(7);

  WriteQueue queue_{100};  // Holds at most 100 waiting writes.
  MonotonicTime now_ = MonotonicTime::FromOrigin(absl::Hours(1));
};

TEST_F(WriteQueueTest, LimitsInFlightCostPerClient) {
  for (int i = 0; i < 10; ++i) {
    Add(1);
    Add(2, kv::kMaxApplyCost / 3);
  }
  EXPECT_THAT(StartReadyWrites(), UnorderedElementsAre(1, 2, 2, 2));
  EXPECT_THAT(StartReadyWrites(), IsEmpty());
  Add(3);
  EXPECT_THAT(StartReadyWrites(), ElementsAre(3));
  Finish(1);
  EXPECT_THAT(StartReadyWrites(), ElementsAre(1));
}

TEST_F(WriteQueueTest, ServesClientsRoundRobinWhenTotalCostLimitIsReached) {
  for (uint64_t principal = 1; principal <= 4; ++principal) {
    Add(principal);
    Add(principal);
  }
  EXPECT_THAT(StartReadyWrites(), UnorderedElementsAre(1, 2, 3, 4));
  Add(5);
  Add(6);
  EXPECT_THAT(StartReadyWrites(), IsEmpty());
  for (uint64_t principal = 1; principal <= 3; ++principal) Finish(principal);
  EXPECT_THAT(StartReadyWrites(), AllOf(SizeIs(3), Contains(5), Contains(6)));
}

TEST_F(WriteQueueTest, UserCannotStartMoreWritesByForgingClientIds) {
  const auto forged_client = [](uint64_t fake_id) { return ClientId{1, 1, fake_id, fake_id}; };
  for (uint64_t fake_id = 1; fake_id <= 4; ++fake_id) Add(forged_client(fake_id));
  EXPECT_THAT(StartReadyWrites(), SizeIs(4));
  for (uint64_t fake_id = 5; fake_id <= 40; ++fake_id) {
    Add(forged_client(fake_id));
    if (fake_id == 20) Add(2);
  }
  for (uint64_t fake_id = 1; fake_id <= 2; ++fake_id) {
    queue_.Finish({forged_client(fake_id), kv::kMaxApplyCost}, absl::ZeroDuration(), now_);
  }
  EXPECT_THAT(StartReadyWrites(), UnorderedElementsAre(1, 2));
}

TEST_F(WriteQueueTest, CheapWritesDoNotStarveExpensiveWrite) {
  for (uint64_t principal = 1; principal <= 3; ++principal) Add(principal);
  Add(4, 100);
  EXPECT_THAT(StartReadyWrites(), SizeIs(4));
  Add(5);
  EXPECT_THAT(StartReadyWrites(), IsEmpty());
  Add(4, 100);
  EXPECT_THAT(StartReadyWrites(), IsEmpty());
  Finish(4, absl::ZeroDuration(), 100);
  EXPECT_THAT(StartReadyWrites(), ElementsAre(5));
}

TEST_F(WriteQueueTest, PausesOnlyTheClientWhoseWriteWasSlowToApply) {
  Add(1);
  StartReadyWrites();
  Finish(1, absl::Milliseconds(110));  // 100 ms longer than expected, so the pause is 300 ms.
  Add(1);
  Add(2);
  now_ += absl::Milliseconds(299);
  EXPECT_THAT(StartReadyWrites(), ElementsAre(2));
  now_ += absl::Milliseconds(1);
  EXPECT_THAT(StartReadyWrites(), ElementsAre(1));
}

TEST_F(WriteQueueTest, ExpiresWaitingWritesAndRemovesIdleClients) {
  for (int i = 0; i < 3; ++i) Add(1);
  StartReadyWrites();
  EXPECT_THAT(queue_.Poll(now_), IsEmpty());
  now_ += kTimeout;
  EXPECT_THAT(queue_.Poll(now_), SizeIs(2));
  Finish(1, absl::Hours(1));  // Pauses the client, but the length of a pause is capped.
  EXPECT_FALSE(queue_.empty());
  queue_.Poll(now_ + absl::Seconds(3));
  EXPECT_TRUE(queue_.empty());
}

TEST_F(WriteQueueTest, OneClientCannotFillQueue) {
  int added_count = 0;
  while (Add(1)) ++added_count;
  EXPECT_LT(added_count, 100);
  EXPECT_TRUE(Add(2));
}

}  // namespace
}  // namespace synod::api
