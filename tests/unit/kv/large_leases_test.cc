// Leases with many keys: the cost of permission checks and revocations, and what readers see of a
// revocation that does not rewrite the keys.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_format.h"
#include "common/base/random.h"
#include "services/kv/leases.h"
#include "tests/unit/kv/support/change_list.h"
#include "tests/unit/kv/support/store.h"

namespace synod::kv {
namespace {

using ::testing::IsEmpty;
using ::testing::SizeIs;

constexpr int kKeysPerLease = 2500;

std::string NumberedKey(int number) {
  return absl::StrFormat("k/%06d", number);
}

// Even keys are attached to lease 1 and odd keys to lease 2.
class LargeLeasesTest : public ::testing::Test {
 protected:
  LargeLeasesTest() {
    store_.Apply(LeaseGrantRequest{1, 60});
    store_.Apply(LeaseGrantRequest{2, 60});
    std::vector<std::string> puts;
    for (int i = 0; i < 2 * kKeysPerLease; ++i) {
      puts.push_back(
          EncodeCommand(PutRequest{.key = NumberedKey(i), .value = "v", .lease = 1 + i % 2}));
    }
    store_.ApplyBytes({puts.begin(), puts.end()});
  }

  LeaseRevokeResponse Revoke(const LeaseRevokeRequest& request) {
    return std::get<LeaseRevokeResponse>(store_.Apply(request).response);
  }
  int64_t Count(Revision revision = 0) {
    return store_.Range({.key = "k/", .range_end = "k0", .revision = revision, .count_only = true})
        .count;
  }
  std::vector<std::string> KeysOf(int64_t lease) {
    return store_.machine().View()->KeysOfLease(lease, {[] { return false; }}).response;
  }

  // Adds the user "u" with write permission on `ranges`.
  void AddWriter(const std::vector<Span>& ranges) {
    store_.Apply(AuthRequest{AddUser{"u", "hash"}});
    store_.Apply(AuthRequest{AddRole{"r"}});
    store_.Apply(AuthRequest{GrantRole{"u", "r"}});
    for (const Span& range : ranges) {
      store_.Apply(
          AuthRequest{GrantPermission{"r", {PermissionType::kWrite, range.lower, range.upper}}});
    }
  }
  // Returns whether "u" may renew the lease, and counts the seeks in `seeks_`.
  bool MayRenew(int64_t lease) {
    seeks_ = 0;
    const auto count_seek = [this] { return ++seeks_ < 0; };
    const auto view = store_.machine().View();
    const Principal user{"u", view->auth().revision()};
    return view->Authorize(user, RequiredAccessFor(RenewLease{lease}), count_seek) == Error::kNone;
  }

  Store store_;
  int seeks_ = 0;
};

TEST_F(LargeLeasesTest, PermissionCheckSeeksOncePerGap) {
  AddWriter({{"k/", "k0"}});
  EXPECT_TRUE(MayRenew(1));
  EXPECT_EQ(seeks_, 2);
  store_.Apply(PutRequest{.key = "k0", .lease = 1});
  EXPECT_FALSE(MayRenew(1));
  EXPECT_EQ(seeks_, 2);
}

TEST_F(LargeLeasesTest, PermissionCheckNeverSearchesAllowedRanges) {
  std::vector<Span> ranges{{"k/", "k0"}};
  for (int i = 0; i < 100; ++i) {
    ranges.push_back({absl::StrFormat("r%03d/", i), absl::StrFormat("r%03d0", i)});
  }
  AddWriter(ranges);
  store_.Apply(PutRequest{.key = "r050/a", .lease = 1});
  EXPECT_TRUE(MayRenew(1));
  EXPECT_EQ(seeks_, 102);
  store_.Apply(PutRequest{.key = "r070", .lease = 1});
  EXPECT_FALSE(MayRenew(1));
}

TEST_F(LargeLeasesTest, PermissionCheckSkipsDeletedKeys) {
  AddWriter({{"a", "b"}});
  EXPECT_FALSE(MayRenew(1));
  Revoke({.id = 1, .large = true});
  store_.Apply(LeaseGrantRequest{1, 60});
  EXPECT_TRUE(MayRenew(1));
  EXPECT_EQ(seeks_, 2) << "the keys of an earlier grant";
  store_.Delete("k/", "k0");
  EXPECT_TRUE(MayRenew(2));
  EXPECT_LE(seeks_, 3) << "the keys of a deleted range";
}

TEST_F(LargeLeasesTest, PlainRevocationOnlyReportsGrant) {
  const Revision before = store_.revision();
  const LeaseRevokeResponse response = Revoke({.id = 2});
  EXPECT_TRUE(response.more);
  EXPECT_EQ(response.grant, 2);
  EXPECT_EQ(store_.revision(), before);
  EXPECT_THAT(KeysOf(2), SizeIs(kKeysPerLease));
}

TEST_F(LargeLeasesTest, RevocationWritesNoRecordPerKey) {
  const size_t history = store_.RecordsIn(storage::Column::kHistory);
  const Revision before = store_.revision();
  EXPECT_EQ(Revoke({.id = 1, .large = true}).keys, kKeysPerLease);
  EXPECT_LT(store_.RecordsIn(storage::Column::kHistory), history + 10);

  ASSERT_TRUE(store_.engine().Flush().ok());
  store_.Reopen();
  EXPECT_EQ(store_.revision(), before + 1);
  EXPECT_EQ(Count(), kKeysPerLease);
  EXPECT_EQ(Count(before), 2 * kKeysPerLease);
  EXPECT_THAT(store_.Get(NumberedKey(1000)), IsEmpty());
  EXPECT_THAT(store_.Get(NumberedKey(1000), before), SizeIs(1));
  EXPECT_THAT(store_.Get(NumberedKey(1001)), SizeIs(1));
  store_.Put(NumberedKey(1000), "again");
  EXPECT_EQ(store_.Get(NumberedKey(1000))[0].version, 1);
}

TEST_F(LargeLeasesTest, WatchersSeeEveryDeletedKeyOnce) {
  const Revision revision = store_.revision() + 1;
  std::vector<Change> expected;
  for (const KeyValue& kv : store_.Range({.key = "k/", .range_end = "k0"}).kvs) {
    if (kv.lease == 1) expected.push_back({true, {.key = kv.key, .mod_revision = revision}, kv});
  }
  const auto expect_changes = [&] {
    ChangeList list;
    for (ChangeCursor cursor{{revision, 0}, {}}; cursor.position.revision == revision;) {
      list.remaining = 700;
      const auto end = store_.machine().View()->Changes(cursor, list);
      ASSERT_EQ(end.error, Error::kNone);
      cursor = end.response;
    }
    ASSERT_THAT(list.changes, SizeIs(expected.size()));
    for (size_t i = 0; i < expected.size(); ++i) ASSERT_EQ(list.changes[i], Text(expected[i]));
  };
  Revoke({.id = 1, .large = true});
  expect_changes();

  store_.Compact(revision);
  store_.SweepAll();
  EXPECT_EQ(store_.RecordsIn(storage::Column::kMeta, AttachedKey(1, 1)), 0u);
  for (Change& change : expected) change.previous.reset();
  expect_changes();
}

TEST_F(LargeLeasesTest, LeaseAboveLimitsIsRevokedInBatches) {
  const std::atomic<Revision> dropped{-1};
  Buckets buckets = *Buckets::Load(store_.engine());
  const EngineVersions stored(store_.engine(), buckets, dropped, {});
  WriteSet writes(store_.engine(), stored, buckets, 4096);
  Revision revision = store_.revision();
  const auto revoke = [&](RevocationLimits limits) {
    Mutation mutation(writes, {.revision = revision++});
    return **RevokeLease(writes, mutation, {.id = 1, .large = true}, limits);
  };
  RequestBudget budget(kMaxResultBytes);
  const auto count = [&] { return *CountLive(writes, {"k/", "k0"}, kNewest, budget); };

  EXPECT_TRUE(revoke({.keys = 1111}).more);
  EXPECT_EQ(count(), 2 * kKeysPerLease - 1111);
  EXPECT_EQ(revoke({.key_bytes = 10 * NumberedKey(0).size()}).keys, 10);
  // A key that is attached between two batches may sort before the remaining keys.
  Mutation put(writes, {.revision = revision++});
  ASSERT_TRUE(put.Put({.key = NumberedKey(0), .lease = 1}, budget).ok());
  EXPECT_FALSE(revoke({}).more);
  EXPECT_EQ(count(), kKeysPerLease);
  EXPECT_FALSE(FindLease(writes, 1)->has_value());
}

// Small buckets and a `large_value` of zero make one replica delete every lease in bulk, while the
// other one writes tombstones.
TEST(BulkRevocationTest, MatchesPerKeyRevocation) {
  Store bulk({.bucket_keys = 8, .large_value = 0});
  Store plain;
  Random random(1);
  const auto key = [&] { return NumberedKey(static_cast<int>(random.Below(100))); };
  const auto lease = [&] { return static_cast<int64_t>(random.Between(1, 3)); };
  const auto random_request = [&]() -> Request {
    if (random.Chance(0.8)) return PutRequest{.key = key(), .lease = lease()};
    if (random.Chance(0.6)) return LeaseGrantRequest{lease(), 60};
    if (random.Chance(0.6)) return LeaseRevokeRequest{.id = lease(), .large = true};
    if (random.Chance(0.5)) return DeleteRangeRequest{.key = key(), .range_end = key()};
    return CompactRequest{plain.revision() - 10};
  };
  for (int step = 0; step < 2000; ++step) {
    const Request request = random_request();
    ASSERT_EQ(Text(bulk.Apply(request)), Text(plain.Apply(request))) << "step " << step;
    if (step % 20 != 0) continue;
    bulk.SweepAll();
    ASSERT_EQ(*bulk.machine().Hash(), *plain.machine().Hash()) << "step " << step;
    const RangeRequest page{
        .key = key(), .range_end = "k0", .limit = 1, .revision = plain.revision() - 5};
    ASSERT_EQ(Text(bulk.TryRange(page)), Text(plain.TryRange(page))) << "step " << step;
  }
}

}  // namespace
}  // namespace synod::kv
