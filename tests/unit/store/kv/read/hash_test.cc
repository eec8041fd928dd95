// Tests when two stores have the same hash and when their hashes differ.
#include <gtest/gtest.h>

#include <algorithm>
#include <functional>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/random.h"
#include "services/store/kv/model/value_compression.h"
#include "services/store/kv/mvcc/format.h"
#include "services/store/kv/repair_reads.h"
#include "tests/unit/store/kv/support/random_requests.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::kv {
namespace {

bool NeverCanceled() {
  return false;
}

ReadResult<HashResponse> TryHash(Store& store, Revision revision = 0) {
  return HashStore(*store.machine().View(), revision, {NeverCanceled});
}

uint32_t HashOf(Store& store, Revision revision = 0) {
  const ReadResult<HashResponse> result = TryHash(store, revision);
  SYNOD_CHECK(result.error_or(Error::kNone) == Error::kNone)
      << static_cast<int>(result.error_or(Error::kNone));
  return result.value().hash;
}

// Writes revisions 2 to 6.
void WriteHistory(Store& store) {
  store.Put("a", "1");
  store.Put("b", "1");
  store.Put("a", "2");
  store.Delete("b");
  store.Put("c", "1");
}

TEST(HashTest, ReportsRevisionAndCompactRevision) {
  Store store;
  WriteHistory(store);
  ASSERT_EQ(store.Compact(3), Error::kNone);
  const HashResponse latest_hash = TryHash(store).value();
  EXPECT_EQ(latest_hash.revision, 6);
  EXPECT_EQ(latest_hash.compact_revision, 3);
  EXPECT_EQ(TryHash(store, 4).value().revision, 4);
  EXPECT_EQ(TryHash(store, 2).error_or(Error::kNone), Error::kCompacted);
  EXPECT_EQ(TryHash(store, 3).error_or(Error::kNone), Error::kNone)
      << "the compaction revision is readable";
  EXPECT_EQ(TryHash(store, 7).error_or(Error::kNone), Error::kFutureRevision);
}

// Members compute their hashes at different times, so later revisions must not affect the result.
TEST(HashTest, IgnoresLaterRevisions) {
  Store short_history;
  WriteHistory(short_history);
  Store long_history;
  WriteHistory(long_history);
  for (int i = 0; i < 20; ++i) long_history.Put(absl::StrCat("key", i % 3), std::string(100, 'x'));
  long_history.Delete("a", "d");
  for (Revision revision = 1; revision <= 6; ++revision) {
    EXPECT_EQ(HashOf(long_history, revision), HashOf(short_history, revision)) << revision;
  }
  EXPECT_NE(HashOf(long_history), HashOf(short_history));
}

// A replica that applies the log in batches of random size. At random times, it flushes its engine
// or drops compacted history (a side effect of DurableAppliedSlot()).
class RandomlyPacedReplica {
 public:
  RandomlyPacedReplica(const std::vector<std::string>& log, uint64_t seed)
      : log_(log), random_(seed) {}

  bool done() const { return next_index_ == log_.size(); }

  void Step() {
    std::vector<SlotCommands> slots;
    for (uint64_t slots_left = random_.Between(1, 20); slots_left > 0 && !done(); --slots_left) {
      slots.push_back({Slot(next_index_ + 1), {log_[next_index_]}});
      ++next_index_;
    }
    const auto results = store_.machine().Apply(slots);
    SYNOD_CHECK(results.ok()) << results.status();
    if (random_.Below(4) == 0) SYNOD_CHECK(store_.engine().Flush().ok());
    if (random_.Below(4) == 0) SYNOD_CHECK(store_.machine().DurableAppliedSlot().ok());
  }

  Store& store() { return store_; }

 private:
  const std::vector<std::string>& log_;
  Random random_;
  Store store_;
  size_t next_index_ = 0;
};

// If the hashes of healthy replicas differed, the corruption check would raise false alarms.
TEST(HashTest, MatchesAcrossReplicasThatApplySameLog) {
  constexpr int kLogCount = 20;
  constexpr int kCommandsPerLog = 500;
  int comparison_count = 0;
  for (uint64_t seed = 1; seed <= kLogCount; ++seed) {
    Store reference;
    RandomRequests requests{Random(seed)};
    std::vector<std::string> log;
    for (int i = 0; i < kCommandsPerLog; ++i) {
      const Request request = requests.Command(reference.revision());
      log.push_back(EncodeCommand(request));
      reference.Apply(request);
    }
    RandomlyPacedReplica a(log, seed);
    RandomlyPacedReplica b(log, seed + kLogCount);
    Random random(seed);
    while (!a.done() || !b.done()) {
      RandomlyPacedReplica& replica = random.Below(2) == 0 ? a : b;
      (replica.done() ? a.done() ? b : a : replica).Step();
      const Revision revision = std::min(a.store().revision(), b.store().revision());
      const ReadResult<HashResponse> hash_a = TryHash(a.store(), revision);
      const ReadResult<HashResponse> hash_b = TryHash(b.store(), revision);
      if (hash_a.error_or(Error::kNone) != Error::kNone ||
          hash_b.error_or(Error::kNone) != Error::kNone)
        continue;
      if (hash_a.value().compact_revision != hash_b.value().compact_revision) continue;
      ASSERT_EQ(hash_a.value().hash, hash_b.value().hash) << "seed " << seed << " at " << revision;
      ++comparison_count;
    }
  }
  EXPECT_GT(comparison_count, 10 * kLogCount);
}

TEST(HashTest, DetectsEveryObservableDifference) {
  const auto hash = [](const std::function<void(Store&)>& fill) {
    Store store;
    fill(store);
    return HashOf(store);
  };
  const std::vector<std::function<void(Store&)>> distinct_histories = {
      [](Store&) {},
      [](Store& store) { WriteHistory(store); },
      [](Store& store) { store.Put("a", "1"); },
      [](Store& store) { store.Put("a", "2"); },
      [](Store& store) { store.Put("b", "1"); },
      [](Store& store) {
        store.Put("a", "1");
        store.Put("a", "1");
      },
      [](Store& store) {
        store.Put("a", "2");
        store.Put("a", "1");
      },
      [](Store& store) {
        store.Put("a", "1");
        store.Delete("a");
        store.Put("a", "1");
      },
      [](Store& store) {
        store.Put("a", "1");
        store.Put("a", "1");
        store.Compact(2);
      },
      [](Store& store) {
        store.Apply(TxnRequest{.success = {PutRequest{.key = "a", .value = "1"},
                                           PutRequest{.key = "b", .value = "1"}}});
      },
      [](Store& store) {
        store.Apply(TxnRequest{.success = {PutRequest{.key = "b", .value = "1"},
                                           PutRequest{.key = "a", .value = "1"}}});
      },
  };
  for (size_t i = 0; i < distinct_histories.size(); ++i) {
    for (size_t j = 0; j < i; ++j)
      EXPECT_NE(hash(distinct_histories[i]), hash(distinct_histories[j])) << i << j;
  }
}

// Makes an old version of a key refer to the wrong value.
TEST(HashTest, DetectsCorruptedVersion) {
  Store store;
  WriteHistory(store);
  const uint32_t intact_hash = HashOf(store);
  std::string bytes;
  const std::string key = HistoryKey({4, 0}, "a");  // Holds the replaced version.
  ASSERT_TRUE(*store.engine().Get(storage::Column::kHistory, key, &bytes));
  HistoryRecord record;
  ASSERT_TRUE(DecodeHistory(bytes, &record));
  record.replaced->version.value_address = record.written->value_address;
  const auto batch = store.engine().NewBatch();
  batch->Put(storage::Column::kHistory, key, EncodeHistory(record));
  ASSERT_TRUE(store.engine().Write(*batch).ok());
  store.ApplyEncoded({});  // Publishes a new view.
  EXPECT_NE(HashOf(store), intact_hash);
}

TEST(HashTest, SurvivesConcurrentCompaction) {
  Store store;
  WriteHistory(store);
  const auto view = store.machine().View();
  ASSERT_EQ(store.Compact(5), Error::kNone);
  ASSERT_TRUE(store.engine().Flush().ok());
  ASSERT_TRUE(store.machine().DurableAppliedSlot().ok());
  EXPECT_EQ(HashStore(*view, 0, {NeverCanceled}).error_or(Error::kNone), Error::kNone);
  EXPECT_EQ(TryHash(store).error_or(Error::kNone), Error::kNone);
}

TEST(HashTest, ReadsSharedValueOnceAndMatchesCopiesOfIt) {
  const std::string value(100'000, 'v');
  Store shared;
  Store copied;
  for (Store* store : {&shared, &copied}) {
    store->Put("a", value);
    store->Put("filler", std::string(1 << 20, 'f'));
    store->Put("b", value);
  }
  for (int i = 0; i < 100; ++i) {
    shared.Apply(PutRequest{.key = i % 2 == 0 ? "a" : "b", .ignore_value = true});
    copied.Put(i % 2 == 0 ? "a" : "b", value);
  }
  int reads = 0;  // Every read of a value checks for cancellation.
  const auto hash = HashStore(*shared.machine().View(), 0, {[&] { return ++reads > 10; }});
  ASSERT_EQ(hash.error_or(Error::kNone), Error::kNone);
  EXPECT_EQ(hash.value().hash, *copied.machine().Hash());
}

TEST(HashTest, DoesNotDependOnThreadsOrCompression) {
  Store plain;
  Store compressed;
  for (int i = 0; i < 40; ++i) {
    Request put = PutRequest{.key = absl::StrCat("k", i % 30),
                             .value = absl::StrCat(i, std::string(500'000, 'v'))};
    plain.Apply(put);
    CompressValues(put);
    ASSERT_NE(std::get<PutRequest>(put).plain_size, 0);
    compressed.Apply(put);
  }
  const auto hash_on_threads = [&](IsCancelled is_canceled) {
    return HashStore(*compressed.machine().View(), 0, {is_canceled}, LostValues::kFail,
                     /*max_threads=*/4);
  };
  EXPECT_EQ(hash_on_threads(NeverCanceled).value().hash, HashOf(plain));
  // The walks are too short to check for cancellation, so a read of a value must notice it.
  EXPECT_EQ(hash_on_threads([] { return true; }).error_or(Error::kNone), Error::kCancelled);
}

TEST(HashTest, StopsWhenCanceled) {
  Store store_with_many_keys;
  for (int i = 0; i < 300; ++i) store_with_many_keys.Put(absl::StrCat("k", i), "v");
  Store store_with_many_versions;
  for (int i = 0; i < 300; ++i) store_with_many_versions.Put("k", absl::StrCat(i));
  for (Store* store : {&store_with_many_keys, &store_with_many_versions}) {
    EXPECT_EQ(HashStore(*store->machine().View(), 0, {[] { return true; }}).error_or(Error::kNone),
              Error::kCancelled);
  }
}

}  // namespace
}  // namespace synod::kv
