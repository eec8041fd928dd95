#include "services/group/leader/lease_clock.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <limits>

namespace synod::group {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;
using ::testing::SizeIs;

constexpr absl::Duration kNow = absl::Hours(1);
constexpr int64_t kLowestLeaseId = std::numeric_limits<int64_t>::min();

GrantRef Ref(int64_t id) {
  return {.id = id, .grant = id};
}

TEST(LeaseClockTest, LeasesEndInTheOrderOfTheirTimes) {
  LeaseClock clock;
  clock.Grant(Ref(1), 30, kNow);
  clock.Grant(Ref(2), 10, kNow);
  clock.Grant(Ref(3), 20, kNow);
  EXPECT_THAT(clock.TakeEnded(kNow + absl::Seconds(10) - absl::Nanoseconds(1), 9), IsEmpty());
  EXPECT_THAT(clock.TakeEnded(kNow + absl::Seconds(10), 9), ElementsAre(Ref(2)));
  EXPECT_TRUE(clock.Find(2)->ending);
  EXPECT_THAT(clock.TakeEnded(kNow + absl::Seconds(10), 9), IsEmpty()) << "each once";
  EXPECT_THAT(clock.TakeEnded(kNow + absl::Hours(1), 1), ElementsAre(Ref(3)))
      << "no more than asked";
  EXPECT_THAT(clock.TakeEnded(kNow + absl::Hours(1), 1), ElementsAre(Ref(1)));
}

TEST(LeaseClockTest, ARenewalGivesAllOfTheTtlAgain) {
  LeaseClock clock;
  clock.Grant(Ref(1), 10, kNow);
  clock.Renew(1, kNow + absl::Seconds(9));
  EXPECT_EQ(clock.Find(1)->end, kNow + absl::Seconds(19));
  EXPECT_THAT(clock.TakeEnded(kNow + absl::Seconds(18), 9), IsEmpty());
  EXPECT_THAT(clock.TakeEnded(kNow + absl::Seconds(19), 9), ElementsAre(Ref(1)));
}

TEST(LeaseClockTest, AnEndThatFailedComesAgain) {
  LeaseClock clock;
  clock.Grant(Ref(1), 10, kNow);
  const absl::Duration end = kNow + absl::Seconds(10);
  EXPECT_THAT(clock.TakeEnded(end, 9), ElementsAre(Ref(1)));
  clock.EndAgain(Ref(1), end + absl::Seconds(1));
  EXPECT_THAT(clock.TakeEnded(end, 9), IsEmpty());
  EXPECT_THAT(clock.TakeEnded(end + absl::Seconds(1), 9), ElementsAre(Ref(1)));
  clock.Forget(Ref(1));
  clock.EndAgain(Ref(1), end);
  EXPECT_THAT(clock.TakeEnded(end, 9), IsEmpty()) << "it is gone";
}

TEST(LeaseClockTest, ALeaseTakenOverHasWhatItHadLeftAndMore) {
  LeaseClock clock;
  clock.TakeOver({.id = 1, .ttl = 60, .grant = 1}, kNow, absl::Seconds(1));
  clock.TakeOver({.id = 2, .ttl = 60, .remaining = 25, .grant = 2}, kNow, absl::Seconds(1));
  EXPECT_EQ(clock.Find(1)->end, kNow + absl::Seconds(61));
  EXPECT_EQ(clock.Find(2)->end, kNow + absl::Seconds(26));
  clock.Renew(1, kNow + absl::Seconds(30));
  clock.TakeOver({.id = 1, .ttl = 60, .grant = 1}, kNow, absl::Seconds(1));
  EXPECT_EQ(clock.Find(1)->end, kNow + absl::Seconds(90)) << "known already";
}

TEST(LeaseClockTest, IgnoresReferencesToAnEndedGrant) {
  LeaseClock clock;
  clock.Grant({.id = 1, .grant = 1}, 10, kNow);
  clock.Grant({.id = 1, .grant = 2}, 60, kNow);
  clock.Note({.id = 1, .grant = 1}, LeaseClock::Noted::kLess);
  clock.Forget({.id = 1, .grant = 1});
  EXPECT_EQ(clock.Find(1)->noted, LeaseClock::Noted::kWhole);
  EXPECT_THAT(clock.TakeEnded(kNow + absl::Seconds(59), 9), IsEmpty());
  EXPECT_THAT(clock.TakeEnded(kNow + absl::Seconds(60), 9), ElementsAre(GrantRef{1, 2}));
}

TEST(LeaseClockTest, CheckpointIsDueOnceWhenALeaseIsNotRenewed) {
  LeaseClock clock;
  const auto due_after = [&](int seconds) {
    std::vector<GrantRef> refs;
    for (const auto& due :
         clock.TakeCheckpoints(kLowestLeaseId, kNow + absl::Seconds(seconds)).due) {
      refs.push_back(due.ref);
      clock.Note(due.ref, LeaseClock::Noted::kLess);
    }
    return refs;
  };
  clock.TakeOver({.id = 1, .ttl = 300, .grant = 1}, kNow, absl::Seconds(1));
  clock.Grant(Ref(2), 300, kNow);
  clock.Grant(Ref(3), 300, kNow);
  clock.Renew(3, kNow);
  EXPECT_THAT(due_after(0), ElementsAre(Ref(1)));
  EXPECT_THAT(due_after(2), ElementsAre(Ref(2)));
  EXPECT_THAT(due_after(149), IsEmpty());
  EXPECT_THAT(due_after(150), ElementsAre(Ref(3)));
  EXPECT_THAT(due_after(299), IsEmpty());
  EXPECT_EQ(clock.TakeCheckpoints(kLowestLeaseId, kNow).earliest_end, kNow + absl::Seconds(300));
}

TEST(LeaseClockTest, CheckpointsComeInPages) {
  LeaseClock clock;
  for (int64_t id = 1; id <= 2500; ++id) clock.Grant(Ref(id), 3600, kNow);
  std::optional<int64_t> from = kLowestLeaseId;
  for (const size_t size : {1000, 1000, 500}) {
    ASSERT_TRUE(from.has_value());
    const auto page = clock.TakeCheckpoints(*from, kNow + absl::Minutes(5));
    EXPECT_THAT(page.due, SizeIs(size));
    from = page.next;
  }
  EXPECT_FALSE(from.has_value());
}

}  // namespace
}  // namespace synod::group
