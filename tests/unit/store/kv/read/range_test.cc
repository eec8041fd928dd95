// Tests all Range options, individually and in combination. The expected results are the same as in
// etcd.
#include "services/store/kv/read/range.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "services/store/kv/command/command.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::kv {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

std::vector<std::string> Keys(const RangeResponse& response) {
  std::vector<std::string> keys;
  for (const KeyValue& kv : response.kvs) keys.push_back(kv.key);
  return keys;
}

class RangeTest : public ::testing::Test {
 protected:
  // key  create  mod  version  value
  //  a      2     7      2      3
  //  b      3     3      1      2
  //  c      4     8      3      1
  //  d      5     5      1      4     deleted at 9
  RangeTest() {
    store_.Put("a", "0");
    store_.Put("b", "2");
    store_.Put("c", "0");
    store_.Put("d", "4");
    store_.Put("c", "0");
    store_.Put("a", "3");
    store_.Put("c", "1");
    store_.Delete("d");
  }

  RangeRequest AllKeysRequest() const { return {.key = NulKey(), .range_end = NulKey()}; }

  Store store_;
};

TEST_F(RangeTest, InterpretsRangeEndLikeEtcd) {
  const auto keys = [&](const std::string& key, const std::string& range_end) {
    return Keys(store_.Range({.key = key, .range_end = range_end}));
  };
  EXPECT_THAT(keys("b", ""), ElementsAre("b"));
  EXPECT_THAT(keys("d", ""), IsEmpty());
  EXPECT_THAT(keys("a", "c"), ElementsAre("a", "b"));
  EXPECT_THAT(keys("b", NulKey()), ElementsAre("b", "c"));
  EXPECT_THAT(keys(NulKey(), NulKey()), ElementsAre("a", "b", "c"));
  EXPECT_THAT(keys("a", "a"), IsEmpty());
  EXPECT_THAT(keys("c", "a"), IsEmpty());
}

TEST_F(RangeTest, LimitDoesNotAffectCount) {
  RangeRequest range = AllKeysRequest();
  range.limit = 2;
  const RangeResponse limited_response = store_.Range(range);
  EXPECT_THAT(Keys(limited_response), ElementsAre("a", "b"));
  EXPECT_TRUE(limited_response.more);
  EXPECT_EQ(limited_response.count, 3);
  for (const int64_t limit : {int64_t{3}, int64_t{4}, int64_t{0}, int64_t{-1}, INT64_MAX}) {
    range.limit = limit;
    const RangeResponse all = store_.Range(range);
    EXPECT_EQ(all.kvs.size(), 3u) << limit;
    EXPECT_FALSE(all.more) << limit;
    EXPECT_EQ(all.count, 3) << limit;
  }
}

TEST_F(RangeTest, CountOnlyOmitsKeyValues) {
  RangeRequest range = AllKeysRequest();
  range.count_only = true;
  range.limit = 1;
  const RangeResponse response = store_.Range(range);
  EXPECT_THAT(response.kvs, IsEmpty());
  EXPECT_FALSE(response.more);
  EXPECT_EQ(response.count, 3);
}

TEST_F(RangeTest, KeysOnlyKeepsMetadata) {
  const RangeResponse response = store_.Range({.key = "a", .keys_only = true});
  EXPECT_THAT(response.kvs,
              ElementsAre(KeyValue{
                  .key = "a", .value = "", .create_revision = 2, .mod_revision = 7, .version = 2}));
}

TEST_F(RangeTest, KeysOnlyCanStillSortByValue) {
  RangeRequest range = AllKeysRequest();
  range.keys_only = true;
  range.sort_target = SortTarget::kValue;
  range.sort_order = SortOrder::kAscend;
  const RangeResponse response = store_.Range(range);
  EXPECT_THAT(Keys(response), ElementsAre("c", "b", "a"));
  EXPECT_EQ(response.kvs[0].value, "");
}

TEST_F(RangeTest, SupportsEverySortTarget) {
  const auto keys = [&](SortTarget target, SortOrder order) {
    RangeRequest range = AllKeysRequest();
    range.sort_target = target;
    range.sort_order = order;
    return Keys(store_.Range(range));
  };
  using T = SortTarget;
  EXPECT_THAT(keys(T::kKey, SortOrder::kDescend), ElementsAre("c", "b", "a"));
  EXPECT_THAT(keys(T::kKey, SortOrder::kAscend), ElementsAre("a", "b", "c"));
  EXPECT_THAT(keys(T::kVersion, SortOrder::kAscend), ElementsAre("b", "a", "c"));
  EXPECT_THAT(keys(T::kVersion, SortOrder::kDescend), ElementsAre("c", "a", "b"));
  EXPECT_THAT(keys(T::kCreate, SortOrder::kDescend), ElementsAre("c", "b", "a"));
  EXPECT_THAT(keys(T::kMod, SortOrder::kAscend), ElementsAre("b", "a", "c"));
  EXPECT_THAT(keys(T::kMod, SortOrder::kDescend), ElementsAre("c", "a", "b"));
  EXPECT_THAT(keys(T::kValue, SortOrder::kDescend), ElementsAre("a", "b", "c"));
  // SortOrder::kNone means ascending when the sort target is not the key.
  EXPECT_THAT(keys(T::kMod, SortOrder::kNone), ElementsAre("b", "a", "c"));
}

TEST_F(RangeTest, SortsBeforeApplyingLimit) {
  RangeRequest range = AllKeysRequest();
  range.limit = 1;
  range.sort_target = SortTarget::kMod;
  range.sort_order = SortOrder::kDescend;
  const RangeResponse response = store_.Range(range);
  EXPECT_THAT(Keys(response), ElementsAre("c"));
  EXPECT_TRUE(response.more);
  EXPECT_EQ(response.count, 3);
}

TEST_F(RangeTest, AppliesLimitBeforeSortingIfSortOrderIsUnset) {
  // As in etcd, limit + 1 keys are fetched in key order, sorted, and then truncated to the limit.
  RangeRequest range = AllKeysRequest();
  range.limit = 1;
  range.sort_target = SortTarget::kValue;
  const RangeResponse response = store_.Range(range);
  EXPECT_THAT(Keys(response), ElementsAre("b"));
  EXPECT_TRUE(response.more);
}

TEST_F(RangeTest, RevisionFiltersApplyBeforeLimitAndDoNotAffectCount) {
  struct Case {
    RangeRequest range;
    std::vector<std::string> keys;
    bool more;
  };
  const std::string nul_key = NulKey();
  const std::vector<Case> cases = {
      {{.key = nul_key, .range_end = nul_key, .min_mod_revision = 7}, {"a", "c"}, false},
      {{.key = nul_key, .range_end = nul_key, .max_mod_revision = 7}, {"a", "b"}, false},
      {{.key = nul_key, .range_end = nul_key, .min_create_revision = 3}, {"b", "c"}, false},
      {{.key = nul_key, .range_end = nul_key, .max_create_revision = 3}, {"a", "b"}, false},
      {{.key = nul_key, .range_end = nul_key, .min_mod_revision = 4, .max_create_revision = 3},
       {"a"},
       false},
      {{.key = nul_key, .range_end = nul_key, .limit = 1, .min_mod_revision = 7}, {"a"}, true},
      {{.key = nul_key, .range_end = nul_key, .limit = 2, .min_mod_revision = 7},
       {"a", "c"},
       false},
  };
  for (const Case& test_case : cases) {
    const RangeResponse response = store_.Range(test_case.range);
    EXPECT_EQ(Keys(response), test_case.keys);
    EXPECT_EQ(response.more, test_case.more);
    EXPECT_EQ(response.count, 3);
  }
}

TEST_F(RangeTest, EveryRevisionIsReadable) {
  const std::vector<std::string> states = {"",         "a0",       "a0b2",     "a0b2c0", "a0b2c0d4",
                                           "a0b2c0d4", "a3b2c0d4", "a3b2c1d4", "a3b2c1"};
  for (Revision revision = 1; revision <= 9; ++revision) {
    RangeRequest range = AllKeysRequest();
    range.revision = revision;
    const RangeResponse response = store_.Range(range);
    std::string state;
    for (const KeyValue& kv : response.kvs) state += kv.key + kv.value;
    EXPECT_EQ(state, states[static_cast<size_t>(revision - 1)]) << "at revision " << revision;
    EXPECT_EQ(response.count, static_cast<int64_t>(state.size() / 2));
  }
  EXPECT_EQ(store_.Get("c", 6)[0].version, 2);
  EXPECT_EQ(store_.Get("d", 8)[0].mod_revision, 5);
}

TEST_F(RangeTest, RejectsCompactedAndFutureRevisions) {
  RangeRequest range = AllKeysRequest();
  range.revision = 10;
  EXPECT_EQ(store_.TryRange(range).error_or(Error::kNone), Error::kFutureRevision);
  range.revision = -5;  // etcd treats this as the latest revision.
  EXPECT_EQ(store_.TryRange(range).value().count, 3);
  ASSERT_EQ(store_.Compact(5), Error::kNone);
  range.revision = 4;
  EXPECT_EQ(store_.TryRange(range).error_or(Error::kNone), Error::kCompacted);
  range.revision = 5;
  EXPECT_EQ(store_.TryRange(range).value().count, 4);
  range.revision = -5;
  EXPECT_EQ(store_.TryRange(range).value().count, 3);
}

// Wraps a Versions object (the interface for reading the MVCC store) and counts the history records
// that are read through it, and the values that would have to wait for the disk.
class CountingVersions final : public Versions {
 public:
  explicit CountingVersions(const Versions& base) : base_(base) {}

  absl::StatusOr<bool> GetNewest(absl::string_view key, std::string* bytes) const override {
    return base_.GetNewest(key, bytes);
  }
  absl::Status WalkNewest(absl::string_view lower, absl::string_view upper,
                          BytesVisitor visit) const override {
    return base_.WalkNewest(lower, upper, visit);
  }
  absl::Status GetHistory(Position position, absl::string_view key,
                          std::string* bytes) const override {
    ++history_reads_;
    return base_.GetHistory(position, key, bytes);
  }
  absl::StatusOr<std::string> ReadValues(storage::ValueExtent extent) const override {
    disk_waits_ += cached_values_.emplace(extent.file, extent.offset).second;
    return base_.ReadValues(extent);
  }
  bool PrefetchValues(storage::ValueExtent extent) const override {
    return cached_values_.emplace(extent.file, extent.offset).second;
  }
  absl::Status WalkHistory(Position from, Position to, HistoryVisitor visit) const override {
    return base_.WalkHistory(from, to, visit);
  }
  absl::StatusOr<bool> GetMeta(absl::string_view key, std::string* bytes) const override {
    return base_.GetMeta(key, bytes);
  }
  absl::Status WalkMeta(absl::string_view lower, absl::string_view upper,
                        BytesVisitor visit) const override {
    return base_.WalkMeta(lower, upper, visit);
  }
  const Buckets& buckets() const override { return base_.buckets(); }
  HistoryCache* history_cache() const override { return base_.history_cache(); }

  int TakeHistoryReads() const { return std::exchange(history_reads_, 0); }
  int disk_waits() const { return disk_waits_; }
  size_t cached_value_count() const { return cached_values_.size(); }

 private:
  const Versions& base_;
  mutable int history_reads_ = 0;
  mutable int disk_waits_ = 0;
  mutable std::set<std::pair<uint64_t, uint32_t>> cached_values_;
};

TEST(RangeCostTest, ReadingOldVersionTakesLogarithmicNumberOfLookups) {
  constexpr Revision kVersionCount = 20000;
  Store store;
  const std::string put = EncodeCommand(PutRequest{.key = "hot", .value = "v"});
  for (Revision i = 0; i < kVersionCount; i += 100) {
    store.ApplyEncoded(std::vector<absl::string_view>(100, put));
  }
  const std::atomic<Revision> dropped_revision{-1};
  const Buckets buckets = *Buckets::Load(store.engine());
  const EngineVersions stored_versions(store.engine(), buckets, dropped_revision, {});
  const CountingVersions counting_versions(stored_versions);
  const Revision latest_revision = store.revision();
  RequestBudget budget(1 << 20);
  int max_history_reads = 0;
  for (Revision revision = 1; revision <= latest_revision; revision += 97) {
    const auto response = ExecuteRange(counting_versions, {.key = "hot", .revision = revision},
                                       latest_revision, budget);
    ASSERT_TRUE(response.ok());
    ASSERT_EQ(response->count, revision == 1 ? 0 : 1);
    ASSERT_EQ(revision == 1 ? revision : response->kvs[0].mod_revision, revision);
    max_history_reads = std::max(max_history_reads, counting_versions.TakeHistoryReads());
  }
  EXPECT_LE(max_history_reads, 45) << "versions: " << kVersionCount;
  ASSERT_TRUE(
      ExecuteRange(counting_versions, {.key = "a", .range_end = NulKey()}, latest_revision, budget)
          .ok());
  EXPECT_EQ(counting_versions.TakeHistoryReads(), 0);
}

TEST(RangeCostTest, HistoricalListLooksUpFewKeysIndividually) {
  constexpr int kKeys = 2000;
  Store store;
  for (int i = 0; i < 3 * kKeys; ++i) store.Put(absl::StrCat("k", i * 7 % kKeys), "v");
  const std::atomic<Revision> dropped_revision{-1};
  const Buckets buckets = *Buckets::Load(store.engine());
  HistoryCache cache;
  const EngineVersions stored(store.engine(), buckets, dropped_revision, {.history_cache = &cache});
  const CountingVersions versions(stored);
  int count = 0;
  const auto visit = [&](absl::string_view, const Version& version) {
    count += version.version == 1;
    return true;
  };
  ASSERT_TRUE(WalkLiveKeys(versions, {"k", "l"}, {ReadBoundAfter(1 + kKeys)}, visit).ok());
  EXPECT_EQ(count, kKeys);
  EXPECT_LT(versions.TakeHistoryReads(), kKeys / 2);
}

TEST(RangeCostTest, ListOfUncachedValuesRarelyWaitsForTheDisk) {
  constexpr int kKeys = 1000;
  constexpr int kLimit = 600;
  Store store;
  for (int i = kKeys; i > 0; --i) store.Put(absl::StrCat("k", kKeys + i), std::string(4096, 'v'));
  const std::atomic<Revision> dropped_revision{-1};
  const Buckets buckets = *Buckets::Load(store.engine());
  const EngineVersions stored(store.engine(), buckets, dropped_revision, {});
  const CountingVersions versions(stored);
  RangeCursor cursor{.request = {.key = "k",
                                 .range_end = "l",
                                 .limit = kLimit,
                                 .revision = store.revision(),
                                 .skip_count = true}};
  int count = 0;
  const auto count_half = [&](const KeyValueView&) { return ++count != kLimit / 2; };
  const auto ignore_size = [](const KeyValueView&, size_t) {};
  RequestBudget budget(1 << 20);
  ASSERT_TRUE(
      BeginRange(versions, store.revision(), budget, {count_half, ignore_size}, cursor).ok());
  ASSERT_TRUE(ContinueRange(versions, store.revision(), count_half, cursor).ok());
  EXPECT_EQ(count, kLimit);
  EXPECT_LT(versions.disk_waits(), kLimit / 20);
  EXPECT_EQ(versions.cached_value_count(), kLimit);
}

// Tests that a read checks for cancellation periodically. The interval between checks is measured
// in scanned keys.
class CancelledReadTest : public ::testing::Test {
 protected:
  static constexpr int kKeyCount = 5000;

  CancelledReadTest() {
    std::vector<std::string> puts;
    for (int i = 0; i < kKeyCount; ++i) {
      puts.push_back(EncodeCommand(PutRequest{.key = absl::StrCat("k", i), .value = "v"}));
    }
    store_.ApplyEncoded({puts.begin(), puts.end()});
    store_.ApplyEncoded({puts.begin(), puts.end()});
  }

  // Returns a callback that reports cancellation on its n-th call, counting from 1.
  auto CancelOnCheck(int n) {
    return [this, n] { return ++check_count_ == n; };
  }

  Store store_;
  int check_count_ = 0;
};

TEST_F(CancelledReadTest, ChecksPeriodicallyAndStopsImmediately) {
  const auto view = store_.machine().View();
  RangeRequest request{.key = "k", .range_end = "l"};
  EXPECT_EQ(view->Range(request, {CancelOnCheck(2)}).error_or(Error::kNone), Error::kCancelled);
  EXPECT_EQ(check_count_, 2);

  check_count_ = 0;
  request.limit = 1;
  request.revision = 1 + kKeyCount;  // Forces a history lookup for every key.
  EXPECT_EQ(view->Range(request, {CancelOnCheck(3)}).error_or(Error::kNone), Error::kCancelled);
  EXPECT_EQ(check_count_, 3);

  check_count_ = 0;
  const auto completed_read = view->Range(request, {CancelOnCheck(kKeyCount)});
  EXPECT_EQ(completed_read.error_or(Error::kNone), Error::kNone);
  EXPECT_EQ(completed_read.value().count, kKeyCount);
  EXPECT_GE(check_count_, kKeyCount / 500);
}

TEST_F(CancelledReadTest, HistoricalPagesDoNotRescanRemainingKeys) {
  store_.Delete("k2", "k3");
  store_.Put("k25", "recreated");
  RangeRequest page{.key = "k", .range_end = "l", .limit = 100, .revision = 1 + kKeyCount};
  page.keys_only = true;
  for (int remaining = kKeyCount; remaining > 0; remaining -= 100) {
    store_.Put(absl::StrCat("k", remaining, "-new"), "v");
    const auto result = store_.machine().View()->Range(page, {CancelOnCheck(0)});
    ASSERT_EQ(result.value().count, remaining);
    page.key = result.value().kvs.back().key + NulKey();
  }
  EXPECT_LT(check_count_, 150);
  EXPECT_EQ(store_.Range({.key = "k", .range_end = "l", .limit = 1, .revision = 11}).count, 10);
}

TEST_F(CancelledReadTest, CountsScannedKeysAcrossAllRangesOfTxn) {
  const auto view = store_.machine().View();
  TxnRequest txn;
  const Operation range = RangeRequest{.key = "k1", .range_end = "k11"};
  txn.success.assign(50, range);
  EXPECT_EQ(view->Txn(txn, {CancelOnCheck(2)}).error_or(Error::kNone), Error::kCancelled);

  check_count_ = 0;
  const TxnRequest compares{
      .compare = {{.target = CompareTarget::kVersion, .key = "k", .range_end = "l", .number = 2}}};
  EXPECT_EQ(view->Txn(compares, {CancelOnCheck(1)}).error_or(Error::kNone), Error::kCancelled);
  EXPECT_TRUE(view->Txn(compares).value().succeeded);
}

}  // namespace
}  // namespace synod::kv
