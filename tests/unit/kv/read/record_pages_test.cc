#include "services/kv/read/record_pages.h"

#include <gtest/gtest.h>

#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "common/base/random.h"
#include "services/kv/store_import.h"
#include "tests/unit/kv/support/change_list.h"
#include "tests/unit/kv/support/random_requests.h"
#include "tests/unit/kv/support/store.h"
#include "tests/unit/kv/support/text.h"

namespace synod::kv {
namespace {

using Views = std::vector<std::shared_ptr<const ReadView>>;

// Copies the state of `target` to `result`. Each page comes from a random source. Returns false if
// no source can continue.
bool MergeInto(Store& result, const ReadView& target, const Views& sources, Random& random) {
  RecordCursor cursor{target.applied(), target.revision(), target.compact_revision()};
  for (StoreImporter importer(&result.engine(), target.cluster_version()); !cursor.is_done();) {
    RecordPage page;
    const size_t first = random.Below(sources.size());
    for (size_t i = 0; page.next_key <= cursor.next_key; ++i) {
      if (i == sources.size()) return false;
      page = sources[(first + i) % sources.size()]->ReadRecords(cursor, random.Below(200));
    }
    EXPECT_EQ(importer.AddPage(page), absl::OkStatus());
    cursor.next_key = page.next_key;
  }
  result.Reopen();
  return true;
}

void ExpectSameChanges(const ReadView& actual, const ReadView& expected, Revision from) {
  ChangeList actual_list;
  ChangeList expected_list;
  const Error actual_error = actual.Changes({{from, 0}}, actual_list).error;
  const Error expected_error = expected.Changes({{from, 0}}, expected_list).error;
  // Whether a delete at the compaction revision is readable depends on the buckets.
  if (from == expected.compact_revision() &&
      (actual_error == Error::kCompacted || expected_error == Error::kCompacted)) {
    return ExpectSameChanges(actual, expected, from + 1);
  }
  EXPECT_EQ(actual_error, Error::kNone);
  EXPECT_EQ(actual_list.changes, expected_list.changes);
}

// The sources have different layouts, and are behind or ahead of the target.
TEST(RecordPagesTest, MergedStateBehavesLikeOriginal) {
  for (uint64_t seed = 1; seed <= 400 && !HasFailure(); ++seed) {
    SCOPED_TRACE(seed);
    Random random(seed);
    RandomRequests requests{Random(seed)};
    const ClusterVersion version = seed % 3 == 0 ? kInitialClusterVersion : kNewestClusterVersion;
    std::deque<Store> replicas;
    for (const uint32_t size : {0u, 2u, 500u}) {
      replicas.emplace_back(StateMachine::Options{.cache_bytes = 4096,
                                                  .max_bucket_keys = size + 2,
                                                  .large_value_threshold = size,
                                                  .small_value_threshold = size},
                            version);
    }
    std::vector<std::pair<Request, std::string>> log;
    Views views;
    while (log.size() < 150) {
      auto& [request, result] = log.emplace_back(requests.Command(replicas[0].revision()), "");
      for (Store& replica : replicas) result = Text(replica.Apply(request));
      Store& replica = replicas[random.Below(replicas.size())];
      if (random.Chance(0.2)) replica.SweepAll();
      views.push_back(replica.machine().View());
    }
    const size_t index = 20 + random.Below(100);
    const ReadView& target = *views[index];
    Views sources = {views[index]};
    while (sources.size() < 5) sources.push_back(views[index - 20 + random.Below(40)]);

    Store merged;
    ASSERT_TRUE(MergeInto(merged, target, sources, random));
    EXPECT_EQ(*merged.machine().Hash(), target.Hash(0, {[] { return false; }}).response.hash);
    ExpectSameChanges(*merged.machine().View(), target,
                      std::max<Revision>(target.compact_revision(), 1));
    for (size_t i = index + 1; i < log.size(); ++i) {
      ASSERT_EQ(Text(merged.Apply(log[i].first)), log[i].second);
      if (random.Chance(0.2)) merged.SweepAll();
    }
    EXPECT_EQ(merged.machine().Hash(), replicas[0].machine().Hash());
  }
}

TEST(RecordPagesTest, MergeNeedsOneGoodCopyOfEachRecord) {
  Store intact;
  Store replicas[2];
  for (Store* store : {&intact, &replicas[0], &replicas[1]}) {
    for (const char* key : {"a", "b", "c"}) store->Put(key, "old");
    store->Delete("a");  // The cursor must also pass dead keys.
    store->Compact(store->revision());
    store->Put("c", "new");
  }
  const auto damage = [](Store& store, storage::Column column, const std::string& key) {
    const auto batch = store.engine().NewBatch();
    batch->Put(column, key, "?");
    ASSERT_TRUE(store.engine().Write(*batch).ok() && store.engine().Flush().ok());
    store.Reopen();
  };
  const auto can_merge = [&] {
    Store merged;
    Random random(1);
    const Views views = {replicas[0].machine().View(), replicas[1].machine().View()};
    if (!MergeInto(merged, *views[0], views, random)) return false;
    EXPECT_EQ(merged.machine().Hash(), intact.machine().Hash());
    return true;
  };
  damage(replicas[0], storage::Column::kCurrent, "a");
  damage(replicas[0], storage::Column::kHistory, HistoryKey({6, 0}, "c"));
  damage(replicas[1], storage::Column::kCurrent, "b");
  damage(replicas[1], storage::Column::kCurrent, "c");
  EXPECT_TRUE(can_merge());
  damage(replicas[0], storage::Column::kCurrent, "b");
  EXPECT_FALSE(can_merge());
}

}  // namespace
}  // namespace synod::kv
