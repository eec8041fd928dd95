#include "services/replication/cluster/lease/lease_expiry_queue.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <limits>

namespace synod::cluster {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;
using ::testing::SizeIs;

constexpr MonotonicTime kNow = MonotonicTime::FromOrigin(absl::Hours(1));
constexpr int64_t kLowestLeaseId = std::numeric_limits<int64_t>::min();

GrantRef MakeGrantRef(int64_t id) {  // A GrantRef identifies one grant of a lease ID.
  return {.id = id, .grant_id = id};
}

TEST(LeaseExpiryQueueTest, ExpiresLeasesInDeadlineOrder) {
  LeaseExpiryQueue queue;
  queue.Grant(MakeGrantRef(1), 30, kNow);
  queue.Grant(MakeGrantRef(2), 10, kNow);
  queue.Grant(MakeGrantRef(3), 20, kNow);
  EXPECT_THAT(queue.TakeExpired(kNow + absl::Seconds(10) - absl::Nanoseconds(1), 9), IsEmpty());
  EXPECT_THAT(queue.TakeExpired(kNow + absl::Seconds(10), 9), ElementsAre(MakeGrantRef(2)));
  EXPECT_TRUE(queue.Find(2)->revoking);
  EXPECT_THAT(queue.TakeExpired(kNow + absl::Seconds(10), 9), IsEmpty())
      << "each lease must be returned only once";
  EXPECT_THAT(queue.TakeExpired(kNow + absl::Hours(1), 1), ElementsAre(MakeGrantRef(3)))
      << "TakeExpired() must respect its limit argument";
  EXPECT_THAT(queue.TakeExpired(kNow + absl::Hours(1), 1), ElementsAre(MakeGrantRef(1)));
}

TEST(LeaseExpiryQueueTest, RenewRestoresFullTtl) {
  LeaseExpiryQueue queue;
  queue.Grant(MakeGrantRef(1), 10, kNow);
  queue.Renew(1, kNow + absl::Seconds(9));
  EXPECT_EQ(queue.Find(1)->expiry, kNow + absl::Seconds(19));
  EXPECT_THAT(queue.TakeExpired(kNow + absl::Seconds(18), 9), IsEmpty());
  EXPECT_THAT(queue.TakeExpired(kNow + absl::Seconds(19), 9), ElementsAre(MakeGrantRef(1)));
}

TEST(LeaseExpiryQueueTest, RetryExpiryRequeuesLease) {
  LeaseExpiryQueue queue;
  queue.Grant(MakeGrantRef(1), 10, kNow);
  const MonotonicTime expiry = kNow + absl::Seconds(10);
  EXPECT_THAT(queue.TakeExpired(expiry, 9), ElementsAre(MakeGrantRef(1)));
  queue.RetryExpiry(MakeGrantRef(1), expiry + absl::Seconds(1));
  EXPECT_THAT(queue.TakeExpired(expiry, 9), IsEmpty());
  EXPECT_THAT(queue.TakeExpired(expiry + absl::Seconds(1), 9), ElementsAre(MakeGrantRef(1)));
  queue.Remove(MakeGrantRef(1));
  queue.RetryExpiry(MakeGrantRef(1), expiry);
  EXPECT_THAT(queue.TakeExpired(expiry, 9), IsEmpty()) << "the lease was removed";
}

TEST(LeaseExpiryQueueTest, TakeOverExtendsRemainingTtl) {
  LeaseExpiryQueue queue;
  queue.TakeOver({.id = 1, .ttl = 60, .grant_id = 1}, kNow, absl::Seconds(1));
  queue.TakeOver({.id = 2, .ttl = 60, .remaining_ttl = 25, .grant_id = 2}, kNow, absl::Seconds(1));
  EXPECT_EQ(queue.Find(1)->expiry, kNow + absl::Seconds(61));
  EXPECT_EQ(queue.Find(2)->expiry, kNow + absl::Seconds(26));
  queue.Renew(1, kNow + absl::Seconds(30));
  queue.TakeOver({.id = 1, .ttl = 60, .grant_id = 1}, kNow, absl::Seconds(1));
  EXPECT_EQ(queue.Find(1)->expiry, kNow + absl::Seconds(90))
      << "TakeOver() must ignore a lease that is already tracked";
}

TEST(LeaseExpiryQueueTest, IgnoresUpdatesForEarlierGrantOfSameLeaseId) {
  LeaseExpiryQueue queue;
  queue.Grant({.id = 1, .grant_id = 1}, 10, kNow);
  queue.Grant({.id = 1, .grant_id = 2}, 60, kNow);
  queue.SetCheckpointState({.id = 1, .grant_id = 1}, LeaseExpiryQueue::CheckpointState::kStored);
  queue.Remove({.id = 1, .grant_id = 1});
  EXPECT_EQ(queue.Find(1)->checkpoint_state, LeaseExpiryQueue::CheckpointState::kNone);
  EXPECT_THAT(queue.TakeExpired(kNow + absl::Seconds(59), 9), IsEmpty());
  EXPECT_THAT(queue.TakeExpired(kNow + absl::Seconds(60), 9), ElementsAre(GrantRef{1, 2}));
}

TEST(LeaseExpiryQueueTest, CheckpointsUnrenewedLeaseOnce) {
  LeaseExpiryQueue queue;
  const auto checkpoints_due_after = [&](int seconds) {
    std::vector<GrantRef> refs;
    for (const auto& due_lease :
         queue.TakeDueCheckpoints(kLowestLeaseId, kNow + absl::Seconds(seconds)).due_leases) {
      refs.push_back(due_lease.ref);
      queue.SetCheckpointState(due_lease.ref, LeaseExpiryQueue::CheckpointState::kStored);
    }
    return refs;
  };
  queue.TakeOver({.id = 1, .ttl = 300, .grant_id = 1}, kNow, absl::Seconds(1));
  queue.Grant(MakeGrantRef(2), 300, kNow);
  queue.Grant(MakeGrantRef(3), 300, kNow);
  queue.Renew(3, kNow);
  EXPECT_THAT(checkpoints_due_after(0), ElementsAre(MakeGrantRef(1)));
  EXPECT_THAT(checkpoints_due_after(2), ElementsAre(MakeGrantRef(2)));
  EXPECT_THAT(checkpoints_due_after(149), IsEmpty());
  EXPECT_THAT(checkpoints_due_after(150), ElementsAre(MakeGrantRef(3)));
  EXPECT_THAT(checkpoints_due_after(299), IsEmpty());
  EXPECT_EQ(queue.TakeDueCheckpoints(kLowestLeaseId, kNow).earliest_expiry,
            kNow + absl::Seconds(300));
}

TEST(LeaseExpiryQueueTest, PaginatesCheckpoints) {
  LeaseExpiryQueue queue;
  for (int64_t id = 1; id <= 2500; ++id) queue.Grant(MakeGrantRef(id), 3600, kNow);
  std::optional<int64_t> start_id = kLowestLeaseId;
  for (const size_t size : {1000, 1000, 500}) {
    ASSERT_TRUE(start_id.has_value());
    const auto page = queue.TakeDueCheckpoints(*start_id, kNow + absl::Minutes(5));
    EXPECT_THAT(page.due_leases, SizeIs(size));
    start_id = page.next_page_first_id;
  }
  EXPECT_FALSE(start_id.has_value());
}

}  // namespace
}  // namespace synod::cluster
