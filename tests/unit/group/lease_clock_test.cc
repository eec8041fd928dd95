#include "services/group/leader/lease_clock.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <limits>

namespace synod::group {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

constexpr absl::Duration kNow = absl::Hours(1);
constexpr int64_t kFirst = std::numeric_limits<int64_t>::min();

TEST(LeaseClockTest, LeasesEndInTheOrderOfTheirTimes) {
  LeaseClock clock;
  clock.Grant(1, 30, kNow);
  clock.Grant(2, 10, kNow);
  clock.Grant(3, 20, kNow);
  EXPECT_THAT(clock.TakeEnded(kNow + absl::Seconds(10) - absl::Nanoseconds(1), 9), IsEmpty());
  EXPECT_THAT(clock.TakeEnded(kNow + absl::Seconds(10), 9), ElementsAre(2));
  EXPECT_TRUE(clock.Find(2)->ending);
  EXPECT_THAT(clock.TakeEnded(kNow + absl::Seconds(10), 9), IsEmpty()) << "each once";
  EXPECT_THAT(clock.TakeEnded(kNow + absl::Hours(1), 1), ElementsAre(3)) << "no more than asked";
  EXPECT_THAT(clock.TakeEnded(kNow + absl::Hours(1), 1), ElementsAre(1));
}

TEST(LeaseClockTest, ARenewalGivesAllOfTheTtlAgain) {
  LeaseClock clock;
  clock.Grant(1, 10, kNow);
  clock.Renew(1, kNow + absl::Seconds(9));
  EXPECT_EQ(clock.Find(1)->end, kNow + absl::Seconds(19));
  EXPECT_THAT(clock.TakeEnded(kNow + absl::Seconds(18), 9), IsEmpty());
  EXPECT_THAT(clock.TakeEnded(kNow + absl::Seconds(19), 9), ElementsAre(1));
}

TEST(LeaseClockTest, AnEndThatFailedComesAgain) {
  LeaseClock clock;
  clock.Grant(1, 10, kNow);
  const absl::Duration end = kNow + absl::Seconds(10);
  EXPECT_THAT(clock.TakeEnded(end, 9), ElementsAre(1));
  clock.EndAgain(1, end + absl::Seconds(1));
  EXPECT_THAT(clock.TakeEnded(end, 9), IsEmpty());
  EXPECT_THAT(clock.TakeEnded(end + absl::Seconds(1), 9), ElementsAre(1));
  clock.Forget(1);
  clock.EndAgain(1, end);
  EXPECT_THAT(clock.TakeEnded(end, 9), IsEmpty()) << "it is gone";
}

TEST(LeaseClockTest, ALeaseTakenOverHasWhatItHadLeftAndMore) {
  LeaseClock clock;
  clock.TakeOver({.id = 1, .ttl = 60}, kNow, absl::Seconds(1));
  clock.TakeOver({.id = 2, .ttl = 60, .remaining = 25}, kNow, absl::Seconds(1));
  EXPECT_EQ(clock.Find(1)->end, kNow + absl::Seconds(61));
  EXPECT_EQ(clock.Find(2)->end, kNow + absl::Seconds(26));
  clock.Renew(1, kNow + absl::Seconds(30));
  clock.TakeOver({.id = 1, .ttl = 60}, kNow, absl::Seconds(1));
  EXPECT_EQ(clock.Find(1)->end, kNow + absl::Seconds(90)) << "known already";
}

TEST(LeaseClockTest, RestsAreToBeNotedWhenHalfOfTheTimeHasPassed) {
  LeaseClock clock;
  clock.Grant(1, 300, kNow);
  clock.Grant(2, 180, kNow);
  clock.Grant(3, 180, kNow);
  EXPECT_THAT(clock.TakeRests(kFirst, kNow).leases, IsEmpty()) << "nothing has passed";
  const auto rests = clock.TakeRests(kFirst, kNow + absl::Seconds(99.5));
  ASSERT_EQ(rests.leases.size(), 2u);
  EXPECT_EQ(rests.leases[0].id, 2);
  EXPECT_EQ(rests.leases[0].seconds, 81);
  EXPECT_FALSE(rests.next.has_value());
  EXPECT_EQ(clock.Find(2)->noted, LeaseClock::Noted::kChanging);
  EXPECT_THAT(clock.TakeRests(kFirst, kNow + absl::Seconds(120)).leases, IsEmpty());
  clock.Note(2, LeaseClock::Noted::kLess);
  EXPECT_THAT(clock.TakeRests(kFirst, kNow + absl::Seconds(110)).leases, IsEmpty()) << "too soon";
  EXPECT_EQ(clock.TakeRests(kFirst, kNow + absl::Seconds(120)).leases.size(), 1u);
}

TEST(LeaseClockTest, RestsComeInPages) {
  LeaseClock clock;
  for (int64_t id = 1; id <= 2500; ++id) clock.Grant(id, 3600, kNow);
  size_t noted = 0;
  int pages = 0;
  for (std::optional<int64_t> from = kFirst; from.has_value(); ++pages) {
    const auto rests = clock.TakeRests(*from, kNow + absl::Minutes(5));
    noted += rests.leases.size();
    from = rests.next;
  }
  EXPECT_EQ(noted, 2500u);
  EXPECT_EQ(pages, 3);
}

}  // namespace
}  // namespace synod::group
