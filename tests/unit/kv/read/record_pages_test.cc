#include "services/kv/read/record_pages.h"

#include <gtest/gtest.h>

#include <deque>
#include <filesystem>
#include <fstream>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/random.h"
#include "services/kv/store_import.h"
#include "services/kv/update_metadata.h"
#include "services/storage/engine/rocksdb_engine.h"
#include "tests/support/cluster_version.h"
#include "tests/support/process/temp_dir.h"
#include "tests/unit/kv/support/change_list.h"
#include "tests/unit/kv/support/random_requests.h"
#include "tests/unit/kv/support/store.h"
#include "tests/unit/kv/support/text.h"

namespace synod::kv {
namespace {

using Views = std::vector<std::shared_ptr<const ReadView>>;

// Copies the state of `target` to `result`. Each page comes from a random source. Returns false if
// no source can continue.
bool MergeInto(Store& result, const ReadView& target, const Views& sources, Random& random,
               Revision lost_revision = 0) {
  RecordCursor cursor = target.NewRecordCursor();
  if (lost_revision > 0) cursor.DropHistory(lost_revision);
  for (StoreImporter importer(&result.engine(), target.cluster_version()); !cursor.is_done();) {
    RecordPage page;
    const size_t first = random.Below(sources.size());
    for (size_t i = 0; page.next_key <= cursor.next_key; ++i) {
      if (i == sources.size()) return false;
      page = sources[(first + i) % sources.size()]->ReadRecords(cursor, random.Below(200));
    }
    EXPECT_EQ(importer.AddPage(cursor, page), absl::OkStatus());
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

TEST(RecordPagesTest, LostHistoryChangesNoWrite) {
  for (uint64_t seed = 1; seed <= 400 && !HasFailure(); ++seed) {
    SCOPED_TRACE(seed);
    Random random(seed);
    RandomRequests requests{Random(seed)};
    Store original({.max_bucket_keys = 4}, kNewestClusterVersion);
    for (int i = 0; i < 60; ++i) original.Apply(requests.Command(original.revision()));
    const auto view = original.machine().View();
    const Revision lost_revision = std::max<Revision>(
        {1, view->compact_revision(), view->revision() - static_cast<Revision>(random.Below(5))});
    Store merged;
    ASSERT_TRUE(MergeInto(merged, *view, {view}, random, lost_revision));
    EXPECT_EQ(merged.machine().View()->compact_revision(), lost_revision);
    ChangeList changes;
    EXPECT_EQ(merged.machine().View()->Changes({{lost_revision, 0}}, changes).error,
              Error::kCompacted);
    ExpectSameChanges(*merged.machine().View(), *view, lost_revision + 1);

    for (int i = 0; i < 60; ++i) {
      const Request request = requests.Command(original.revision());
      ASSERT_EQ(Text(merged.Apply(request)), Text(original.Apply(request)));
      if (random.Chance(0.2)) merged.SweepAll();
    }
    if (original.Compact(lost_revision) == Error::kCorrupt) continue;  // Blocked by an alarm.
    EXPECT_EQ(merged.machine().Hash(), original.machine().Hash());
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

TEST(RecordPagesTest, KeysOfUnreadableBucketComeFromAnotherReplica) {
  std::deque<Store> replicas;
  Views views;
  uint32_t hash = 0;
  for (const char* key : {"130", "170"}) {
    Store& store = replicas.emplace_back(
        StateMachine::Options{.max_bucket_keys = 4, .tolerates_lost_metadata = true});
    for (int i = 100; i < 200; ++i) store.Put(absl::StrCat(i), "value");
    store.Delete("120", "140");  // Only the buckets record this.
    store.Compact(store.Put("last", "").revision);
    hash = *store.machine().Hash();
    const auto batch = store.engine().NewBatch();
    batch->Put(storage::Column::kMeta, BucketKey(key), "?");
    ASSERT_TRUE(store.engine().Write(*batch).ok() && store.engine().Flush().ok());
    store.Reopen();
    views.push_back(store.machine().View());
  }
  Random random(1);
  Store incomplete, merged;
  EXPECT_FALSE(MergeInto(incomplete, *views[0], {views[0]}, random));
  ASSERT_TRUE(MergeInto(merged, *views[0], views, random));
  EXPECT_EQ(*merged.machine().Hash(), hash);
}

TEST(RecordPagesTest, OlderMetadataReplacesOnlyTablesThatPrecedeIt) {
  const testing::TempDir dir;
  // An automatic compaction would replace the first table.
  auto engine = storage::OpenRocksdbEngine({.dir = dir.path(), .is_salvaging = true}).value();
  auto machine = testing::OpenStateMachine(engine.get());
  const auto apply = [&](const Request& request) {
    ASSERT_TRUE(machine->Apply({{machine->applied().next(), {EncodeCommand(request, {})}}}).ok());
  };
  const auto read = [&] {
    return machine->View()->ReadRecords(machine->View()->NewRecordCursor(), /*max_bytes=*/1 << 20);
  };
  for (int64_t id = 2; id < 10'000; id += 2) apply(LeaseGrantRequest{.id = id, .ttl = 60});
  const RecordPage before_table = read();
  apply(LeaseRevokeRequest{.id = 5000});
  ASSERT_TRUE(engine->Flush().ok());
  ASSERT_EQ(engine->ListTables().size(), 1);
  std::filesystem::path table = dir.path() + engine->ListTables()[0];
  const RecordPage after_table = read();
  for (int64_t id = 10; id < 10'000; id += 100) {
    apply(LeaseRevokeRequest{.id = id});
    apply(LeaseGrantRequest{.id = id + 1, .ttl = 60});
  }
  const RecordPage expected = read();
  ASSERT_TRUE(engine->Flush().ok());
  machine.reset();
  engine.reset();
  const size_t size = std::filesystem::file_size(table);
  std::fstream(table).seekp(static_cast<std::streamoff>(size / 3)) << std::string(size / 3, '?');
  std::filesystem::remove(table.replace_extension(".parity"));

  engine = storage::OpenRocksdbEngine({.dir = dir.path(), .is_read_only = true}).value();
  const auto update = [&](const RecordPage& older, size_t max_bytes) {
    return UpdateMetadataPage(*engine->Snapshot(), {.applied = expected.applied}, older, max_bytes);
  };
  EXPECT_TRUE(update(after_table, 1 << 20).records == expected.records);
  EXPECT_EQ(update(after_table, 1 << 20).next_key, expected.next_key);
  EXPECT_LT(update(after_table, 100).next_key, expected.next_key);
  EXPECT_LT(update(before_table, 1 << 20).next_key, char{kMetaSection} + LeaseKey(5000));
}

}  // namespace
}  // namespace synod::kv
