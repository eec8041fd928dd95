// Tests counting and deleting large ranges. The store groups adjacent keys into buckets (see
// services/store/kv/mvcc/buckets.h), and a bulk delete removes a whole bucket at a time. The cost
// of a count or a delete must be proportional to the number of buckets rather than the number of
// keys. The results must be the same as if each key had been processed individually.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/dedup/response_codec.h"
#include "tests/unit/store/kv/support/store.h"
#include "tests/unit/store/kv/support/text.h"

namespace synod::kv {
namespace {

using storage::Column;
using ::testing::IsEmpty;

constexpr int kLargeRangeKeys = 20'000;
constexpr uint32_t kMaxKeysPerBucket = 64;
// Upper bound on the number of keys in the partially covered buckets at both ends of a range. These
// keys are processed individually.
constexpr int kMaxKeysInEdgeBuckets = 2 * kMaxKeysPerBucket;

std::string KeyOf(int i) {
  return absl::StrFormat("k/%05d", i);  // The range ["k/", "k0") covers all of these keys.
}

class LargeRangesTest : public ::testing::Test {
 protected:
  // Writes kLargeRangeKeys keys, plus one key before them and one key after them. All of them are
  // written at revision 2.
  LargeRangesTest() { Fill("old"); }

  void Fill(const std::string& value) {
    TxnRequest txn{.success = {PutRequest{.key = "a"}, PutRequest{.key = "z"}}};
    for (int i = 0; i < kLargeRangeKeys; ++i) {
      txn.success.emplace_back(PutRequest{.key = KeyOf(i), .value = value});
    }
    SYNOD_CHECK(store_.Apply(txn).error == Error::kNone);
  }

  RangeResponse ReadAll(Revision revision = 0) {
    return store_.Range({.key = "k/", .range_end = "k0", .revision = revision});
  }

  Store store_{{.max_bucket_keys = kMaxKeysPerBucket}};
};

// The store checks for cancellation after every 256 records that it reads, so the number of checks
// indicates how many records were scanned.
// Tier: full
TEST_F(LargeRangesTest, PagedAndCountOnlyReadsScanFewKeys) {
  const auto view = store_.machine().View();
  int cancellation_checks = 0;
  const auto cancel_after_two_checks = [&] { return ++cancellation_checks > 2; };
  const RangeRequest page{.key = KeyOf(100), .range_end = "k0", .limit = 100};
  const auto result = view->Range(page, {cancel_after_two_checks});
  ASSERT_EQ(result.error_or(Error::kNone), Error::kNone);
  EXPECT_EQ(result.value().count, kLargeRangeKeys - 100);
  EXPECT_EQ(result.value().kvs.size(), 100u);
  EXPECT_TRUE(result.value().more);
  cancellation_checks = 0;
  const RangeRequest count{
      .key = KeyOf(1), .range_end = KeyOf(kLargeRangeKeys - 1), .count_only = true};
  EXPECT_EQ(view->Range(count, {cancel_after_two_checks}).value().count, kLargeRangeKeys - 2);
}

// A client that lists a range page by page reads every page at the revision of the first page,
// while other clients continue to write.
// Tier: full
TEST_F(LargeRangesTest, PagedReadAtRecentRevisionScansFewKeys) {
  store_.Delete(KeyOf(1));
  store_.Put(KeyOf(2), "new");
  store_.Put("k/new", "new");
  store_.Delete(KeyOf(500), KeyOf(700));
  int cancellation_checks = 0;
  const RangeRequest page{.key = KeyOf(3), .range_end = "k0", .limit = 10, .revision = 2};
  const auto result =
      store_.machine().View()->Range(page, {[&] { return ++cancellation_checks > 5; }});
  ASSERT_EQ(result.error_or(Error::kNone), Error::kNone);
  EXPECT_EQ(result.value().count, kLargeRangeKeys - 3);
}

// Tier: full
TEST_F(LargeRangesTest, DeleteUsesOneRevisionAndWritesFewRecords) {
  const size_t history_records_before = store_.CountRecords(Column::kHistory);
  EXPECT_EQ(store_.Delete(KeyOf(1), KeyOf(kLargeRangeKeys - 1)).deleted, kLargeRangeKeys - 2);
  EXPECT_EQ(store_.revision(), 3);
  EXPECT_LE(store_.CountRecords(Column::kHistory) - history_records_before,
            kMaxKeysInEdgeBuckets + 1);
  EXPECT_EQ(ReadAll().count, 2);
  EXPECT_EQ(ReadAll(2).count, kLargeRangeKeys);
  EXPECT_EQ(ReadAll(2).kvs[77].value, "old");
  EXPECT_EQ(store_.Delete(KeyOf(1), KeyOf(kLargeRangeKeys - 1)).deleted, 0);
  EXPECT_EQ(store_.revision(), 3);
}

// Tier: full
TEST_F(LargeRangesTest, RecreatingKeyLeavesOtherKeysDeleted) {
  store_.Delete("k/", "k0");
  store_.Put(KeyOf(500), "new");  // Revision 4. Text() prints key=value@mod/create/version/lease.
  EXPECT_EQ(Text(store_.Get(KeyOf(500))[0]), KeyOf(500) + "=new@4/c4/v1/l0");
  EXPECT_THAT(store_.Get(KeyOf(500), 3), IsEmpty());
  EXPECT_EQ(Text(store_.Get(KeyOf(500), 2)[0]), KeyOf(500) + "=old@2/c2/v1/l0");
  EXPECT_EQ(ReadAll().count, 1);
  EXPECT_EQ(store_.Apply(PutRequest{.key = KeyOf(501), .ignore_value = true}).error,
            Error::kKeyNotFound);
}

// Deletes and refills a range repeatedly without a compaction.
// Tier: full
TEST_F(LargeRangesTest, EveryRevisionIsReadableAfterRepeatedDeletes) {
  for (int round = 0; round < 4; ++round) {
    EXPECT_EQ(store_.Delete("k/", "k0").deleted, round == 0 ? kLargeRangeKeys : round);
    for (int i = 0; i <= round; ++i) store_.Put(KeyOf(100 * i), absl::StrCat(round));
  }
  // Revision 2 fills the range. Revisions 3, 5, 8 and 12 delete it, and all other revisions are
  // puts.
  const int counts[] = {0, kLargeRangeKeys, 0, 1, 0, 1, 2, 0, 1, 2, 3, 0, 1, 2, 3, 4};
  for (Revision revision = 1; revision <= store_.revision(); ++revision) {
    EXPECT_EQ(ReadAll(revision).count, counts[revision - 1]) << "at revision " << revision;
  }
}

// Tier: full
TEST_F(LargeRangesTest, TxnSeesOwnBulkDelete) {
  const TxnRequest txn{
      .success = {DeleteRangeRequest{.key = "k/", .range_end = NulKey()},
                  PutRequest{.key = KeyOf(7), .value = "new"},
                  RangeRequest{.key = "a", .range_end = NulKey()},
                  RangeRequest{.key = "k/", .range_end = "k0", .revision = 2, .count_only = true}}};
  const Result result = store_.Apply(txn);
  EXPECT_EQ(result.revision, 3);
  const auto& responses = std::get<TxnResponse>(result.response).responses;
  EXPECT_EQ(std::get<DeleteRangeResponse>(responses[0]).deleted,
            kLargeRangeKeys + 1);  // Includes "z".
  EXPECT_EQ(std::get<RangeResponse>(responses[2]).count, 2);
  EXPECT_EQ(store_.Range(*std::get<RangeResponse>(responses[3]).deferred).count, kLargeRangeKeys);
}

// Tier: full
TEST_F(LargeRangesTest, KeyLimitIncludesValuesReadByFailedCompares) {
  store_.Put("large", std::string(2'800'000, 'x'));
  const TxnRequest failing_txn{.compare = {{.target = CompareTarget::kValue, .key = "large"}}};
  TxnRequest txn{.success = {PutRequest{.key = "a"}}};
  txn.success.insert(txn.success.end(), 120, failing_txn);
  EXPECT_EQ(store_.Apply(txn).error, Error::kAllowanceExceeded);
}

// Without a limit on scanned keys, a 130-byte command could block all writes for minutes. The stall
// would occur on every replica, and again whenever the log is replayed.
// Tier: full
TEST_F(LargeRangesTest, LimitsKeysScannedPerCommand) {
  const RangeRequest range_without_matches{
      .key = "k/", .range_end = "k0", .min_mod_revision = 1'000'000};
  EXPECT_TRUE(store_.Apply(TxnRequest{.success = {range_without_matches}}).has_deferred_reads);
  const Compare passing_compare{.result = CompareResult::kGreater, .key = "k/", .range_end = "k0"};
  TxnRequest txn{.compare = {128, passing_compare}, .success = {PutRequest{.key = "a"}}};
  EXPECT_EQ(store_.Apply(txn).error, Error::kNone) << "the comparisons share one scan";
  for (size_t i = 0; i < 20; ++i) txn.compare[i].range_end += std::to_string(i);
  EXPECT_EQ(store_.Apply(txn).error, Error::kNone);
  const Revision revision_before = store_.revision();
  for (size_t i = 20; i < 27; ++i) txn.compare[i].range_end += std::to_string(i);
  EXPECT_EQ(store_.Apply(txn).error, Error::kAllowanceExceeded);
  EXPECT_EQ(store_.revision(), revision_before);
  EXPECT_EQ(store_.machine().View()->Txn({.compare = txn.compare}).error_or(Error::kNone),
            Error::kNone)
      << "read-only transactions have no key limit";
}

// Tier: full
TEST_F(LargeRangesTest, CompactionFreesKeysAndBuckets) {
  store_.Delete("k/", "k0");
  store_.Put(KeyOf(5), "new");
  EXPECT_GT(store_.CountRecords(Column::kMeta, "kv.bucket."), kLargeRangeKeys / kMaxKeysPerBucket);
  ASSERT_EQ(store_.Compact(3), Error::kNone);
  const uint32_t hash = *store_.machine().Hash();
  store_.SweepAll();
  EXPECT_EQ(store_.CountRecords(Column::kCurrent), 3u);
  EXPECT_LE(store_.CountRecords(Column::kMeta, "kv.bucket."), 12u);
  EXPECT_EQ(*store_.machine().Hash(), hash);
  ASSERT_TRUE(store_.engine().Flush().ok());
  store_.Reopen();
  EXPECT_EQ(*store_.machine().Hash(), hash);
  EXPECT_EQ(ReadAll().count, 1);
}

// Tier: full
TEST_F(LargeRangesTest, ReadOfQueueStartsNearItsHead) {
  const auto first_read_key = [&] {
    Span queue{"k/01", "k0"};
    EXPECT_TRUE(store_.machine().View()->versions().buckets().SkipDeadBuckets(queue));
    return queue.lower;
  };
  constexpr int kHead = 1500;
  for (int i = 500; i < kHead; ++i) {
    store_.Delete(KeyOf(i));
    ASSERT_GE(first_read_key(), KeyOf(i - kMaxKeysPerBucket / 4));
  }
  ASSERT_EQ(store_.Compact(store_.revision()), Error::kNone);
  store_.SweepAll();
  EXPECT_GE(first_read_key(), KeyOf(kHead - kMaxKeysPerBucket / 4)) << "tombstones are skipped";

  const size_t bucket_count = store_.CountRecords(Column::kMeta, "kv.bucket.");
  store_.Put("z", "");
  ASSERT_EQ(store_.Compact(store_.revision()), Error::kNone);
  store_.SweepAll();
  store_.Put("z", "");
  EXPECT_LT(store_.CountRecords(Column::kMeta, "kv.bucket."), bucket_count);
}

// Tier: full
TEST_F(LargeRangesTest, BulkDeleteSurvivesRestart) {
  ASSERT_TRUE(store_.engine().Flush().ok());
  store_.Delete("k/", "k0");
  store_.Reopen();  // Discards the unflushed delete.
  EXPECT_EQ(ReadAll().count, kLargeRangeKeys);
  store_.Delete("k/", "k0");
  ASSERT_TRUE(store_.engine().Flush().ok());
  store_.Reopen();
  EXPECT_EQ(ReadAll().count, 0);
  EXPECT_EQ(ReadAll(2).count, kLargeRangeKeys);
}

// Runs a transaction with many range deletes, each smaller than a bucket. The transaction must not
// copy all deleted versions into the history.
TEST(ManyDeletesTest, SwitchesToBulkDeletes) {
  constexpr int kRangeCount = 120;
  constexpr int kKeysPerRange = 50;
  const std::string value(4000, 'v');
  Store store({.small_delete_bytes = 128});  // A batch copies at most 16 KiB.
  for (int i = 0; i < kRangeCount * kKeysPerRange; ++i) store.Put(KeyOf(i), value);
  const Revision revision_before = store.revision();
  TxnRequest deletes;
  for (int i = 0; i < kRangeCount * kKeysPerRange; i += kKeysPerRange) {
    deletes.success.emplace_back(
        DeleteRangeRequest{.key = KeyOf(i + 1), .range_end = KeyOf(i + kKeysPerRange)});
  }
  RangeRequest all{.key = "k/", .range_end = "k0", .revision = revision_before};
  ASSERT_EQ(store.Apply(deletes).error, Error::kNone);
  const size_t records = store.CountRecords(Column::kHistory) - kRangeCount * kKeysPerRange;
  EXPECT_LT(records, 1300u);
  ASSERT_TRUE(store.engine().Flush().ok());
  store.Reopen();
  EXPECT_EQ(std::ssize(store.Range(all).kvs), kRangeCount * kKeysPerRange);
  all.revision = 0;
  EXPECT_EQ(std::ssize(store.Range(all).kvs), kRangeCount);
}

// A read is deferred if it scans too many keys. The count of scanned keys must not depend on a
// replica's storage layout, or replicas would store different responses for retries.
// Tier: full
TEST(KeyBudgetTest, ReplicasDeferAtSameThreshold) {
  constexpr int kInitialKeyCount = 3000;
  Store replicas[] = {Store({.max_bucket_keys = 64}),
                      Store({.cache_bytes = 0, .max_bucket_keys = 1000, .small_delete_bytes = 0})};
  const auto apply = [&](const Request& request) {
    const Result first = replicas[0].Apply(request);
    const Result second = replicas[1].Apply(request);
    SYNOD_CHECK(first.error == second.error) << "at revision " << first.revision;
    return first;
  };
  const auto fill = [&](int from, int to) {
    TxnRequest txn;
    for (int i = from; i < to; ++i) {
      txn.success.emplace_back(PutRequest{.key = KeyOf(i), .value = std::string(i % 9, 'x')});
    }
    SYNOD_CHECK(apply(txn).error == Error::kNone);
  };
  fill(0, kInitialKeyCount);
  apply(DeleteRangeRequest{.key = KeyOf(100), .range_end = KeyOf(900)});
  apply(CompactRequest{.revision = replicas[0].revision()});
  replicas[1].SweepAll();
  const Revision old_revision = replicas[0].revision();
  fill(500, 700);
  apply(DeleteRangeRequest{.key = KeyOf(650), .range_end = KeyOf(1501)});
  fill(kInitialKeyCount, 2 * kInitialKeyCount);
  for (int i = 0; i < 50; ++i) apply(DeleteRangeRequest{.key = KeyOf(kInitialKeyCount + 7 * i)});

  const RangeRequest all{.key = "k/", .range_end = "k0", .limit = 1};
  RangeRequest filtered_range = all;
  filtered_range.min_create_revision = 1'000'000;
  RangeRequest historical_range = all;
  historical_range.revision = old_revision;
  RangeRequest historical_count = historical_range;
  historical_count.count_only = true;
  for (RangeRequest range : {filtered_range, historical_range, historical_count}) {
    for (int end = 1; end < kInitialKeyCount; end += 7) {
      range.range_end = KeyOf(end);
      const TxnRequest txn{.success = {range}};
      ASSERT_EQ(EncodeResponse(replicas[0].Apply(txn).response),
                EncodeResponse(replicas[1].Apply(txn).response));
    }
  }
  EXPECT_EQ(*replicas[0].machine().Hash(), *replicas[1].machine().Hash());
}

}  // namespace
}  // namespace synod::kv
