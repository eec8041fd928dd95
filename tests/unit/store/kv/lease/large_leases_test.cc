// Tests leases with many keys. Such a lease is revoked in bulk, without writing a tombstone for
// each key. The tests measure the cost of permission checks and revocations. They also verify what
// readers see after a bulk revocation.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_format.h"
#include "common/base/random.h"
#include "services/store/kv/lease/leases.h"
#include "services/store/kv/lease_reads.h"
#include "tests/unit/store/kv/support/change_list.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::kv {
namespace {

using ::testing::IsEmpty;
using ::testing::SizeIs;

constexpr int kKeysPerLease = 2500;

std::string NumberedKey(int number) {
  return absl::StrFormat("k/%06d", number);
}

// Attaches the even-numbered keys to lease 1 and the odd-numbered keys to lease 2.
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
    store_.ApplyEncoded({puts.begin(), puts.end()});
  }

  LeaseRevokeResponse Revoke(const LeaseRevokeRequest& request) {
    return std::get<LeaseRevokeResponse>(store_.Apply(request).response);
  }
  int64_t CountKeys(Revision revision = 0) {
    return store_.Range({.key = "k/", .range_end = "k0", .revision = revision, .count_only = true})
        .count;
  }
  std::vector<std::string> KeysOfLease(int64_t lease) {
    return kv::KeysOfLease(*store_.machine().View(), lease, {[] { return false; }}).value();
  }

  // Adds the user "u" with write permission on `ranges`.
  void AddUserWithWriteAccess(const std::vector<Span>& ranges) {
    store_.Apply(AuthRequest{AddUser{"u", "hash"}});
    store_.Apply(AuthRequest{AddRole{"r"}});
    store_.Apply(AuthRequest{GrantRole{"u", "r"}});
    for (const Span& range : ranges) {
      store_.Apply(
          AuthRequest{GrantPermission{"r", {PermissionType::kWrite, range.lower, range.upper}}});
    }
  }
  // Returns whether the user "u" may renew the lease. Sets `seek_count_` to the number of lease
  // index seeks that the permission check performed.
  bool CanRenew(int64_t lease) {
    seek_count_ = 0;
    const auto count_seek = [this] { return ++seek_count_ < 0; };  // Never cancels the check.
    const auto view = store_.machine().View();
    const Principal user{"u", view->auth().revision()};
    return view->Authorize(user, RequiredAccessFor(RenewLeaseAction{lease}), count_seek) ==
           Error::kNone;
  }

  Store store_;
  int seek_count_ = 0;
};

TEST_F(LargeLeasesTest, AllowanceLimitsRevokedKeys) {
  const auto revoked_keys = [&](const LeaseRevokeRequest& request, uint32_t allowance) {
    return std::get<LeaseRevokeResponse>(store_.Apply(request, {.allowance = allowance}).response)
        .keys;
  };
  EXPECT_EQ(revoked_keys({.id = 1}, kKeysPerLease - 1), 0);
  EXPECT_EQ(revoked_keys({.id = 1}, kKeysPerLease), kKeysPerLease);
  EXPECT_EQ(revoked_keys({.id = 2, .allow_large = true}, 1024), 1024);
}

TEST_F(LargeLeasesTest, PermissionCheckSeeksOncePerForbiddenRange) {
  AddUserWithWriteAccess({{"k/", "k0"}});
  EXPECT_TRUE(CanRenew(1));
  EXPECT_EQ(seek_count_, 2);
  store_.Apply(PutRequest{.key = "k0", .lease = 1});
  EXPECT_FALSE(CanRenew(1));
  EXPECT_EQ(seek_count_, 2);
}

TEST_F(LargeLeasesTest, PermissionCheckNeverSearchesAllowedRanges) {
  std::vector<Span> ranges{{"k/", "k0"}};
  for (int i = 0; i < 100; ++i) {
    ranges.push_back({absl::StrFormat("r%03d/", i), absl::StrFormat("r%03d0", i)});
  }
  AddUserWithWriteAccess(ranges);
  store_.Apply(PutRequest{.key = "r050/a", .lease = 1});
  EXPECT_TRUE(CanRenew(1));
  EXPECT_EQ(seek_count_, 102);
  store_.Apply(PutRequest{.key = "r070", .lease = 1});
  EXPECT_FALSE(CanRenew(1));
}

TEST_F(LargeLeasesTest, PermissionCheckSkipsDeletedKeys) {
  AddUserWithWriteAccess({{"a", "b"}});
  EXPECT_FALSE(CanRenew(1));
  Revoke({.id = 1, .allow_large = true});
  store_.Apply(LeaseGrantRequest{1, 60});
  EXPECT_TRUE(CanRenew(1));
  EXPECT_EQ(seek_count_, 2) << "keys of an earlier lease with the same ID should be skipped";
  store_.Delete("k/", "k0");
  EXPECT_TRUE(CanRenew(2));
  EXPECT_LE(seek_count_, 3) << "keys in a deleted range should be skipped";
}

TEST_F(LargeLeasesTest, RevokeWithoutAllowLargeReturnsGrantIdAndDeletesNothing) {
  const Revision revision_before = store_.revision();
  const LeaseRevokeResponse response = Revoke({.id = 2});
  EXPECT_TRUE(response.more);
  EXPECT_EQ(response.grant_id, 2);
  EXPECT_EQ(store_.revision(), revision_before);
  EXPECT_THAT(KeysOfLease(2), SizeIs(kKeysPerLease));
}

TEST_F(LargeLeasesTest, RevocationWritesNoPerKeyRecords) {
  const size_t history_record_count = store_.CountRecords(storage::Column::kHistory);
  const Revision revision_before = store_.revision();
  EXPECT_EQ(Revoke({.id = 1, .allow_large = true}).keys, kKeysPerLease);
  EXPECT_LT(store_.CountRecords(storage::Column::kHistory), history_record_count + 10);

  ASSERT_TRUE(store_.engine().Flush().ok());
  store_.Reopen();
  EXPECT_EQ(store_.revision(), revision_before + 1);
  EXPECT_EQ(CountKeys(), kKeysPerLease);
  EXPECT_EQ(CountKeys(revision_before), 2 * kKeysPerLease);
  EXPECT_THAT(store_.Get(NumberedKey(1000)), IsEmpty());
  EXPECT_THAT(store_.Get(NumberedKey(1000), revision_before), SizeIs(1));
  EXPECT_THAT(store_.Get(NumberedKey(1001)), SizeIs(1));
  store_.Put(NumberedKey(1000), "again");
  EXPECT_EQ(store_.Get(NumberedKey(1000))[0].version, 1);
}

TEST_F(LargeLeasesTest, WatchersSeeEveryDeletedKeyOnce) {
  const Revision revision = store_.revision() + 1;
  const std::vector<KeyValue> kvs = store_.Range({.key = "k/", .range_end = "k0"}).kvs;
  std::vector<Change> expected;
  for (const KeyValue& kv : kvs) {
    if (kv.lease != 1) continue;
    const KeyValueView previous{kv.key,          kv.value,   kv.create_revision,
                                kv.mod_revision, kv.version, kv.lease};
    expected.push_back({true, {.key = kv.key, .mod_revision = revision}, previous});
  }
  const auto expect_changes = [&] {
    ChangeList list;
    for (ChangeCursor cursor{{revision, 0}, {}}; cursor.position.revision == revision;) {
      list.remaining_changes = 700;
      const auto end = store_.machine().View()->Changes(cursor, list);
      ASSERT_EQ(end.error_or(Error::kNone), Error::kNone);
      cursor = end.value();
    }
    ASSERT_THAT(list.changes, SizeIs(expected.size()));
    for (size_t i = 0; i < expected.size(); ++i) ASSERT_EQ(list.changes[i], Text(expected[i]));
  };
  Revoke({.id = 1, .allow_large = true});
  expect_changes();

  store_.Compact(revision);
  store_.SweepAll();  // Garbage-collects the compacted data.
  EXPECT_EQ(store_.CountRecords(storage::Column::kMeta, LeaseIndexKey(1, 1)), 0u);
  for (Change& change : expected) change.prev_kv.reset();
  expect_changes();
}

TEST_F(LargeLeasesTest, RevokesInBatchesWhenLeaseExceedsLimits) {
  const std::atomic<Revision> dropped_revision{-1};
  Buckets buckets = *Buckets::Load(store_.engine());
  const EngineVersions stored_versions(store_.engine(), buckets, dropped_revision, {});
  WriteSet writes(store_.engine(), stored_versions, buckets, {.small_delete_bytes = 32768});
  Revision revision = store_.revision();
  const auto revoke = [&](const ClusterVersionRules& rules) {
    Mutation mutation(writes, {.revision = revision++});
    return **RevokeLease(writes, mutation, {.id = 1, .allow_large = true}, rules);
  };
  RequestBudget budget(/*max_response_bytes=*/0);
  const auto count_live_keys = [&] { return *CountLiveKeys(writes, {"k/", "k0"}, kNewest); };

  EXPECT_TRUE(revoke({.max_revoked_keys = 1111}).more);
  EXPECT_EQ(count_live_keys(), 2 * kKeysPerLease - 1111);
  EXPECT_EQ(revoke({.max_revoked_key_bytes = 10 * NumberedKey(0).size()}).keys, 10);
  // Between two batches, attach a key that sorts before the lease's remaining keys. The next batch
  // must delete it too.
  Mutation put(writes, {.revision = revision++});
  ASSERT_TRUE(put.Put({.key = NumberedKey(0), .lease = 1}, budget).ok());
  EXPECT_FALSE(revoke({}).more);
  EXPECT_EQ(count_live_keys(), kKeysPerLease);
  EXPECT_FALSE(FindLease(writes, 1)->has_value());
}

// `bulk_store` is configured to revoke every lease in bulk.
// `per_key_store` uses the defaults and writes a tombstone for each key. The two stores must return
// the same results.
TEST(BulkRevocationTest, MatchesPerKeyRevocation) {
  Store bulk_store({.max_bucket_keys = 8, .small_delete_bytes = 0});
  Store per_key_store;
  Random random(1);
  const auto random_key = [&] { return NumberedKey(static_cast<int>(random.Below(100))); };
  const auto random_lease = [&] { return static_cast<int64_t>(random.Between(1, 3)); };
  const auto random_request = [&]() -> Request {
    if (random.Chance(0.8)) return PutRequest{.key = random_key(), .lease = random_lease()};
    if (random.Chance(0.6)) return LeaseGrantRequest{random_lease(), 60};
    if (random.Chance(0.6)) return LeaseRevokeRequest{.id = random_lease(), .allow_large = true};
    if (random.Chance(0.5))
      return DeleteRangeRequest{.key = random_key(), .range_end = random_key()};
    return CompactRequest{per_key_store.revision() - 10};
  };
  for (int step = 0; step < 2000; ++step) {
    const Request request = random_request();
    ASSERT_EQ(Text(bulk_store.Apply(request)), Text(per_key_store.Apply(request)))
        << "step " << step;
    if (step % 20 != 0) continue;
    bulk_store.SweepAll();
    ASSERT_EQ(*bulk_store.machine().Hash(), *per_key_store.machine().Hash()) << "step " << step;
    const RangeRequest page{.key = random_key(),
                            .range_end = "k0",
                            .limit = 1,
                            .revision = per_key_store.revision() - 5};
    ASSERT_EQ(Text(bulk_store.TryRange(page)), Text(per_key_store.TryRange(page)))
        << "step " << step;
  }
}

}  // namespace
}  // namespace synod::kv
