#include "balancer/cluster/stages/session_pool.h"

#include <cstddef>
#include <cstdint>
#include <deque>
#include <limits>
#include <optional>
#include <set>
#include <vector>

#include "common/etcd/session_write.h"
#include "gtest/gtest.h"

namespace synod::balancer {
namespace {

TEST(SessionWriteTest, FormatsFieldsInHexadecimal) {
  EXPECT_EQ(etcd::FormatSessionWrite({1, 255, 256, 0}), "1/ff/100/0");
}

TEST(SessionWriteTest, ParsesWhatItFormats) {
  constexpr int64_t kHighest = std::numeric_limits<int64_t>::max();
  for (const etcd::SessionWrite& write :
       {etcd::SessionWrite{}, {1, -1, 3, 2}, {kHighest, -kHighest - 1, kHighest, kHighest}}) {
    EXPECT_EQ(etcd::ParseSessionWrite(etcd::FormatSessionWrite(write)), write);
  }
}

TEST(SessionWriteTest, RejectsMalformedText) {
  for (const char* text :
       {"", "1/2/3", "1/2/3/", "1/2/3/4/", "1/2/3/4/5", "/2/3/4", "1//3/4", "1/2/3/g", "1/2/-3/4",
        "0x1/2/3/4", " 1/2/3/4", "1,2,3,4", "1/10000000000000000/3/4"}) {
    EXPECT_FALSE(etcd::ParseSessionWrite(text).has_value()) << text;
  }
}

class SessionPoolTest : public ::testing::Test {
 protected:
  SessionPoolTest() { pool_.AddSession(/*id=*/1, /*secret=*/11); }

  SessionPool pool_;
};

TEST_F(SessionPoolTest, ReusesSlotWithHigherSequenceNumber) {
  const etcd::SessionWrite first = pool_.Acquire().value().Id();
  const etcd::SessionWrite second = pool_.Acquire().value().Id();
  EXPECT_EQ(first.session, 1);
  EXPECT_EQ(first.secret, 11);
  EXPECT_EQ(second.slot(), first.slot());
  EXPECT_GT(second.sequence, first.sequence);
  EXPECT_EQ(second.first_incomplete_sequence, second.sequence);
}

TEST_F(SessionPoolTest, StuckWriteKeepsItsIdAndDoesNotBlockLaterWrites) {
  std::optional<SessionPool::Slot> stuck = pool_.Acquire();
  const etcd::SessionWrite stuck_id = stuck.value().Id();
  for (size_t i = 0; i < 2 * etcd::kSessionSlots; ++i) {
    const etcd::SessionWrite id = pool_.Acquire().value().Id();
    ASSERT_NE(id.slot(), stuck_id.slot());
    ASSERT_EQ(id.first_incomplete_sequence, stuck_id.sequence);
  }
  EXPECT_EQ(stuck->Id(), stuck_id);
  const SessionPool::Slot later = pool_.Acquire().value();
  stuck.reset();
  EXPECT_EQ(later.Id().first_incomplete_sequence, later.Id().sequence);
}

TEST_F(SessionPoolTest, NeedsAnotherSessionWhenAllSlotsAreInUse) {
  std::vector<SessionPool::Slot> slots;
  std::set<size_t> indexes;
  for (size_t i = 0; i < etcd::kSessionSlots; ++i) {
    slots.push_back(pool_.Acquire().value());
    indexes.insert(slots.back().Id().slot());
  }
  EXPECT_EQ(indexes.size(), etcd::kSessionSlots);
  EXPECT_FALSE(pool_.Acquire().has_value());
  pool_.AddSession(/*id=*/2, /*secret=*/22);
  EXPECT_EQ(pool_.Acquire().value().Id().session, 2);
  slots.pop_back();
  EXPECT_EQ(pool_.Acquire().value().Id().session, 1);
}

TEST_F(SessionPoolTest, SupersedeKeepsSlotAndRaisesSequenceNumber) {
  SessionPool::Slot slot = pool_.Acquire().value();
  const etcd::SessionWrite before = slot.Id();
  slot.Supersede();
  EXPECT_EQ(slot.Id().slot(), before.slot());
  EXPECT_GT(slot.Id().sequence, before.sequence);
}

TEST_F(SessionPoolTest, ExpiryDiscardsAllSessionsButOnlyOnce) {
  pool_.AddSession(/*id=*/2, /*secret=*/22);
  SessionPool::Slot first = pool_.Acquire().value();
  SessionPool::Slot second = pool_.Acquire().value();
  first.MarkExpired();
  EXPECT_FALSE(pool_.Acquire().has_value());
  pool_.AddSession(/*id=*/3, /*secret=*/33);
  EXPECT_EQ(second.Id().session, 1);
  second.MarkExpired();
  EXPECT_EQ(pool_.Acquire().value().Id().session, 3);
}

TEST_F(SessionPoolTest, SlotOutlivesPool) {
  const SessionPool::Slot slot = pool_.Acquire().value();
  pool_ = SessionPool();
  EXPECT_EQ(slot.Id().session, 1);
}

TEST_F(SessionPoolTest, LimitsNumberOfSessions) {
  for (size_t count = 1; count < SessionPool::kMaxSessions; ++count) {
    ASSERT_TRUE(pool_.can_add_session());
    pool_.AddSession(static_cast<int64_t>(count + 1), /*secret=*/0);
  }
  EXPECT_FALSE(pool_.can_add_session());
}

TEST_F(SessionPoolTest, FirstIncompleteSequenceFollowsOldestWriteInBusySession) {
  std::deque<SessionPool::Slot> slots;
  for (int i = 0; i < 2000; ++i) {
    if (slots.size() == 200) slots.pop_front();
    const int64_t first_incomplete =
        slots.emplace_back(*pool_.Acquire()).Id().first_incomplete_sequence;
    const int64_t oldest = slots.front().Id().sequence;
    ASSERT_LE(first_incomplete, oldest);
    ASSERT_GE(first_incomplete, oldest - 16 * int64_t{etcd::kSessionSlots});
  }
}

}  // namespace
}  // namespace synod::balancer
