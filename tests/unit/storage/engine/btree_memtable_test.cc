// Runs the same random operations on the B-tree memtable and on RocksDB's skip list.
#include "services/storage/engine/btree_memtable.h"

#include <gtest/gtest.h>
#include <rocksdb/db.h>

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/base/check.h"
#include "common/base/random.h"
#include "services/storage/engine/rocksdb_compat.h"
#include "tests/support/process/temp_dir.h"

namespace synod::storage {
namespace {

std::unique_ptr<rocksdb::DB> OpenWithMemtable(
    const std::string& dir, std::shared_ptr<rocksdb::MemTableRepFactory> factory) {
  rocksdb::Options options;
  options.create_if_missing = true;
  options.allow_concurrent_memtable_write = false;
  options.memtable_factory = std::move(factory);
  std::unique_ptr<rocksdb::DB> db;
  SYNOD_CHECK(OpenDatabase(db, options, dir).ok());
  return db;
}

// Returns the result of every read. Iterators and snapshots stay open during later writes.
std::vector<std::string> RunRandomOperations(std::shared_ptr<rocksdb::MemTableRepFactory> factory) {
  const testing::TempDir dir;
  const std::unique_ptr<rocksdb::DB> db = OpenWithMemtable(dir.path(), std::move(factory));
  rocksdb::ReadOptions at_snapshot;
  std::unique_ptr<rocksdb::Iterator> it;
  Random random(1);
  const auto random_key = [&] {
    const uint64_t number = random.Below(random.Chance(0.5) ? 4 : 200);
    return std::string(number % 5 * 9, 'k') + std::to_string(number);
  };
  std::vector<std::string> results;
  for (int i = 0; i < 20'000; ++i) {
    if (i % 500 == 0) db->ReleaseSnapshot(std::exchange(at_snapshot.snapshot, db->GetSnapshot()));
    if (i % 70 == 0) {
      it = NewSkippingIterator(*db, random.Chance(0.7) ? at_snapshot : rocksdb::ReadOptions(),
                               db->DefaultColumnFamily());
    }
    if (i % 5000 == 4999) SYNOD_CHECK(db->Flush({}).ok());
    const std::string key = random_key();
    SYNOD_CHECK(
        (random.Chance(0.2) ? db->Delete({}, key) : db->Put({}, key, std::to_string(i))).ok());
    if (!db->Get(at_snapshot, random_key(), &results.emplace_back()).ok()) results.back() = "none";

    if (it->Valid() && random.Chance(0.9)) {
      random.Chance(0.8) ? it->Next() : it->Prev();
    } else if (random.Chance(0.8)) {
      random.Chance(0.5) ? it->Seek(random_key()) : it->SeekForPrev(random_key());
    } else {
      random.Chance(0.5) ? it->SeekToFirst() : it->SeekToLast();
    }
    results.push_back(it->Valid() ? it->key().ToString() + "=" + it->value().ToString() : "end");
  }
  db->ReleaseSnapshot(at_snapshot.snapshot);
  return results;
}

TEST(BtreeMemtableTest, BehavesLikeSkipList) {
  EXPECT_EQ(RunRandomOperations(NewBtreeMemtableFactory([](uint64_t) {})),
            RunRandomOperations(std::make_shared<rocksdb::SkipListFactory>()));
}

TEST(BtreeMemtableTest, ScanDoesNotVisitOverwrittenEntries) {
  const testing::TempDir dir;
  uint64_t visited_entries = 0;
  const std::unique_ptr<rocksdb::DB> db = OpenWithMemtable(
      dir.path(), NewBtreeMemtableFactory([&](uint64_t count) { visited_entries += count; }));
  for (int i = 0; i < 20'000; ++i) ASSERT_TRUE(db->Put({}, std::to_string(i % 2000), "v").ok());
  const auto count_keys = [](std::unique_ptr<rocksdb::Iterator> it) {
    int count = 0;
    for (it->SeekToFirst(); it->Valid(); it->Next()) ++count;
    return count;
  };
  EXPECT_EQ(count_keys(NewSkippingIterator(*db, {}, db->DefaultColumnFamily())), 2000);
  EXPECT_EQ(visited_entries, 0u);
  EXPECT_EQ(count_keys(std::unique_ptr<rocksdb::Iterator>(db->NewIterator({}))), 2000);
  EXPECT_GT(visited_entries, 0u);
}

}  // namespace
}  // namespace synod::storage
