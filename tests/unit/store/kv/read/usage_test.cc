#include "services/store/kv/read/usage.h"

#include <gtest/gtest.h>

#include <map>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/random.h"
#include "tests/unit/store/kv/support/sharded_stores.h"

namespace synod::kv {
namespace {

// The keys, live bytes and history bytes of each child.
using UsageTable = std::map<std::string, std::array<int64_t, 3>>;

UsageTable MeasureUsage(const ReadView& view, UsageQuery query = {.spans = {{NulKey(), ""}}}) {
  query.bounds = {view.revision(), view.compact_revision()};
  UsageTable table;
  const auto never = [] { return false; };
  const Error error = view.ReadVersions({never}, [&](const Versions& versions) {
    return WalkUsage(versions, query, never, [&](const ChildUsage& child) {
      EXPECT_TRUE(table.empty() || table.rbegin()->first < child.name);
      table[child.name] = {child.keys, child.live_bytes, child.history_bytes};
      return true;
    });
  });
  EXPECT_EQ(error, Error::kNone);
  return table;
}

// The model is a list of all versions that were ever written.
class UsageModelTest : public ::testing::TestWithParam<uint64_t> {
 protected:
  struct ModelVersion {
    PutRequest put;
    Revision end = 0;  // Zero while the version is live.
  };

  std::string RandomText(uint64_t length) {
    std::string text;
    while (text.size() < length) text += "ab/\xff"[random_.Below(4)];
    return text;
  }

  void EndVersions(absl::FunctionRef<bool(const PutRequest&)> matches) {
    for (ModelVersion& version : model_) {
      if (version.end == 0 && matches(version.put)) version.end = store_.revision();
    }
  }

  void ChangeRandomly() {
    const std::string key = RandomText(1 + random_.Below(3));
    if (random_.Chance(0.85)) {
      const PutRequest put{.key = key,
                           .value = std::string(random_.Below(300), 'v'),
                           .lease = random_.Chance(0.3) ? 1 : 0};
      store_.Apply(LeaseGrantRequest{1, 60});
      ASSERT_EQ(store_.Apply(put).error, Error::kNone);
      EndVersions([&](const PutRequest& old) { return old.key == key; });
      model_.push_back({put});
    } else if (random_.Chance(0.6)) {
      const std::string end = RandomText(random_.Below(2));
      store_.Delete(key, end);
      EndVersions([&](const PutRequest& old) { return Contains({key, end}, old.key); });
    } else if (random_.Chance(0.5)) {
      store_.Apply(LeaseRevokeRequest{.id = 1});
      EndVersions([](const PutRequest& old) { return old.lease == 1; });
    } else {
      store_.Compact(std::max<Revision>(1, store_.revision() - random_.Below(40)));
      if (random_.Chance(0.5)) return;
      store_.machine().SetDefragmenting(true);
      store_.SweepAll();
      ASSERT_TRUE(store_.engine().Flush().ok() && store_.machine().DurableAppliedSlot().ok());
    }
  }

  void CheckRandomQuery() {
    const auto view = store_.machine().View();
    const std::string prefix = RandomText(random_.Below(2));
    const std::string delimiter = RandomText(1 + random_.Below(2));
    KeySet readable;
    for (int i = 0; i < 4; ++i) readable.Add(Span{RandomText(2), RandomText(random_.Below(4))});
    UsageTable expected;
    for (const auto& [put, end] : model_) {
      if (!put.key.starts_with(prefix) || !readable.Contains(put.key)) continue;
      if (end != 0 && end <= view->compact_revision()) continue;
      const size_t at = put.key.find(delimiter, prefix.size());
      auto& row = expected[put.key.substr(0, at == std::string::npos ? at : at + delimiter.size())];
      row[0] += end == 0;
      row[end == 0 ? 1 : 2] += std::ssize(put.key) + std::ssize(put.value);
    }
    EXPECT_EQ(MeasureUsage(*view, {.spans = readable.Within({prefix, etcd::PrefixEnd(prefix)}, 99),
                                   .prefix_bytes = prefix.size(),
                                   .delimiter = delimiter,
                                   .min_lookups = random_.Chance(0.3) ? 1000 : 2,
                                   .max_children_per_scan = 1 + random_.Below(8)}),
              expected);
  }

  Random random_{GetParam()};
  // With a threshold of 0, keys are deleted in bulk.
  Store store_{{.cache_bytes = 4096,
                .max_bucket_keys = 6,
                .small_delete_bytes = GetParam() % 3 * 800,
                .value_file_bytes = 4096}};
  std::vector<ModelVersion> model_;
};

TEST_P(UsageModelTest, MatchesModel) {
  for (int step = 0; step < 600 && !HasFailure(); ++step) {
    ChangeRandomly();
    CheckRandomQuery();
  }
}

INSTANTIATE_TEST_SUITE_P(Seeds, UsageModelTest, ::testing::Range<uint64_t>(1, 7));

TEST(UsageTest, GroupsKeysWithLongNames) {
  Store store;
  const std::string name(kMaxChildNameBytes, 'k');
  store.Put(name + "a/", "");
  store.Put(name + "b/", "");
  EXPECT_EQ(MeasureUsage(*store.machine().View()), (UsageTable{{name, {2, 2052, 0}}}));
}

TEST(UsageTest, DoesNotScanLongHistoryForSmallPrefix) {
  Store store;
  for (int i = 0; i < 3000; ++i) store.Put(i % 1000 == 0 ? "a" : "b", "");
  // A read checks for cancellation every few hundred records.
  const auto view = store.machine().View();
  const auto walk = [&](const Span& span) {
    return view->ReadVersions({[] { return true; }}, [&](const Versions& versions) {
      return WalkUsage(
          versions, {.spans = {span}, .bounds = {view->revision()}}, [] { return false; },
          [](const ChildUsage&) { return true; });
    });
  };
  EXPECT_EQ(walk({"a", "b"}), Error::kNone);
  EXPECT_EQ(walk({"b", "c"}), Error::kCancelled);
}

TEST(UsageTest, ScansHistoryInsteadOfLookingUpManyVersions) {
  Store store;
  for (int i = 0; i < 320; ++i) store.Put("a", "");
  const auto view = store.machine().View();
  int checks = 0;  // One per span and one per lookup.
  const auto count_check = [&] {
    ++checks;
    return false;
  };
  const Error error = view->ReadVersions({[] { return false; }}, [&](const Versions& versions) {
    return WalkUsage(versions,
                     {.spans = {{NulKey(), ""}}, .bounds = {view->revision()}, .min_lookups = 0},
                     count_check, [](const ChildUsage&) { return true; });
  });
  EXPECT_EQ(error, Error::kNone);
  EXPECT_EQ(checks, 1 + 10) << "ten lookups cost as much as a scan of 320 records";
}

TEST(UsageTest, DoesNotReadHistoryOfKeysThatWereWrittenOnce) {
  Store store;
  for (int i = 0; i < 100; ++i) store.Put(absl::StrCat(i), "");
  const auto view = store.machine().View();
  int checks = 0;  // One per span and one per lookup.
  const Error error = view->ReadVersions({[] { return false; }}, [&](const Versions& versions) {
    return WalkUsage(
        versions, {.spans = {{NulKey(), ""}}, .bounds = {view->revision()}},
        [&] { return ++checks > 1; }, [](const ChildUsage&) { return true; });
  });
  EXPECT_EQ(error, Error::kNone);
}

TEST(UsageTest, CountsVersionsFromBeforeABulkDeleteOfRecreatedKeys) {
  for (const bool compacts : {false, true}) {
    Store store({.max_bucket_keys = 6, .small_delete_bytes = 0});
    const auto put_keys = [&] {
      for (int i = 10; i < 60; ++i) store.Put(absl::StrCat("a/", i), "");
    };
    put_keys();
    if (compacts) store.Compact(store.revision());
    store.Delete("a", "b");
    put_keys();
    EXPECT_EQ(MeasureUsage(*store.machine().View()), (UsageTable{{"a/", {50, 200, 200}}}));
  }
}

using ShardUsageTest = ShardedStoresTest;

TEST_F(ShardUsageTest, CountsEachVersionOnceInEveryPhaseOfAMove) {
  const auto expect = [&](const UsageTable& in_root, const UsageTable& in_s1) {
    SCOPED_TRACE(absl::StrCat("map version ", map_.version()));
    for (const int64_t lookups : {0, 1000}) {
      const UsageQuery query{.spans = {{NulKey(), ""}}, .min_lookups = lookups};
      EXPECT_EQ(MeasureUsage(*root_.View(), query), in_root);
      EXPECT_EQ(MeasureUsage(*s1_.View(), query), in_s1);
    }
  };
  for (const char* key : {"a/1", "a/1", "a/2"}) root_.Apply(PutRequest{.key = key, .value = "v"});
  shardpb::Range& range = StartCopy("a/", "s1");
  CatchUp(range);
  expect({{"a/", {2, 8, 4}}}, {});
  SetPhase(range, shardpb::Range::FROZEN);
  CatchUp(range);
  expect({{"a/", {2, 8, 4}}}, {});
  HandOver(range);
  expect({{"a/", {0, 0, 4}}}, {{"a/", {2, 8, 0}}});
  s1_.Apply(PutRequest{.key = "a/1", .value = "vv"});
  expect({{"a/", {0, 0, 4}}}, {{"a/", {2, 9, 4}}});
  SyncAll();
  root_.Apply(CompactRequest{root_.revision()});
  SetPhase(range, shardpb::Range::PURGING);
  expect({}, {{"a/", {2, 9, 0}}});
  PurgeAndSettle(range);
  FinishMove(StartCopy("a/", "root"));
  expect({{"a/", {2, 9, 0}}}, {});
}

}  // namespace
}  // namespace synod::kv
