// Tests which differences between stores affect the hash.
#include <gtest/gtest.h>

#include <algorithm>
#include <functional>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/random.h"
#include "services/kv/mvcc/format.h"
#include "tests/unit/kv/support/random_requests.h"
#include "tests/unit/kv/support/store.h"

namespace synod::kv {
namespace {

bool NeverCancelled() {
  return false;
}

ReadResult<HashResponse> TryHash(Store& store, Revision revision = 0) {
  return store.machine().View()->Hash(revision, NeverCancelled);
}

uint32_t HashOf(Store& store, Revision revision = 0) {
  const ReadResult<HashResponse> result = TryHash(store, revision);
  SYNOD_CHECK(result.error == Error::kNone) << static_cast<int>(result.error);
  return result.response.hash;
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
  const HashResponse newest = TryHash(store).response;
  EXPECT_EQ(newest.revision, 6);
  EXPECT_EQ(newest.compact_revision, 3);
  EXPECT_EQ(TryHash(store, 4).response.revision, 4);
  EXPECT_EQ(TryHash(store, 2).error, Error::kCompacted);
  EXPECT_EQ(TryHash(store, 3).error, Error::kNone) << "the compact revision is readable";
  EXPECT_EQ(TryHash(store, 7).error, Error::kFutureRevision);
}

// Members compute their hashes at different times, so later revisions must not affect the result.
TEST(HashTest, IsUnaffectedByLaterRevisions) {
  Store early;
  WriteHistory(early);
  Store late;
  WriteHistory(late);
  for (int i = 0; i < 20; ++i) late.Put(absl::StrCat("key", i % 3), std::string(100, 'x'));
  late.Delete("a", "d");
  for (Revision revision = 1; revision <= 6; ++revision) {
    EXPECT_EQ(HashOf(late, revision), HashOf(early, revision)) << revision;
  }
  EXPECT_NE(HashOf(late), HashOf(early));
}

// A replica that applies the log with its own random batching, flushes and history cleanup.
class PacedReplica {
 public:
  PacedReplica(const std::vector<std::string>& log, uint64_t seed) : log_(log), random_(seed) {}

  bool done() const { return next_ == log_.size(); }

  void Step() {
    std::vector<SlotCommands> slots;
    for (uint64_t batch = random_.Between(1, 20); batch > 0 && !done(); --batch) {
      slots.push_back({Slot(next_ + 1), {log_[next_]}});
      ++next_;
    }
    const auto applied = store_.machine().Apply(slots);
    SYNOD_CHECK(applied.ok()) << applied.status();
    if (random_.Below(4) == 0) SYNOD_CHECK(store_.engine().Flush().ok());
    if (random_.Below(4) == 0) SYNOD_CHECK(store_.machine().DurableApplied().ok());
  }

  Store& store() { return store_; }

 private:
  const std::vector<std::string>& log_;
  Random random_;
  Store store_;
  size_t next_ = 0;
};

// A mismatch would make the corruption check report false positives.
TEST(HashTest, MatchesAcrossReplicasOfSameLog) {
  constexpr int kLogs = 20;
  constexpr int kCommands = 500;
  int compared = 0;
  for (uint64_t seed = 1; seed <= kLogs; ++seed) {
    Store reference;
    RandomRequests requests{Random(seed)};
    std::vector<std::string> log;
    for (int i = 0; i < kCommands; ++i) {
      const Request request = requests.Command(reference.revision());
      log.push_back(EncodeCommand(request));
      reference.Apply(request);
    }
    PacedReplica a(log, seed);
    PacedReplica b(log, seed + kLogs);
    Random random(seed);
    while (!a.done() || !b.done()) {
      PacedReplica& chosen = random.Below(2) == 0 ? a : b;
      (chosen.done() ? a.done() ? b : a : chosen).Step();
      const Revision revision = std::min(a.store().revision(), b.store().revision());
      const ReadResult<HashResponse> ours = TryHash(a.store(), revision);
      const ReadResult<HashResponse> theirs = TryHash(b.store(), revision);
      if (ours.error != Error::kNone || theirs.error != Error::kNone) continue;
      if (ours.response.compact_revision != theirs.response.compact_revision) continue;
      ASSERT_EQ(ours.response.hash, theirs.response.hash) << "seed " << seed << " at " << revision;
      ++compared;
    }
  }
  EXPECT_GT(compared, 10 * kLogs);
}

TEST(HashTest, DetectsEveryObservableDifference) {
  const auto hash = [](const std::function<void(Store&)>& fill) {
    Store store;
    fill(store);
    return HashOf(store);
  };
  const std::vector<std::function<void(Store&)>> different = {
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
  for (size_t i = 0; i < different.size(); ++i) {
    for (size_t j = 0; j < i; ++j) EXPECT_NE(hash(different[i]), hash(different[j])) << i << j;
  }
}

// Flips one bit in a historical version.
TEST(HashTest, DetectsCorruptedVersion) {
  Store store;
  WriteHistory(store);
  const uint32_t intact = HashOf(store);
  std::string bytes;
  const std::string key = HistoryKey({4, 0}, "a");  // Holds the replaced version.
  ASSERT_TRUE(*store.engine().Get(storage::Column::kHistory, key, &bytes));
  const size_t value = bytes.rfind('1');
  ASSERT_NE(value, std::string::npos);
  bytes[value] ^= 2;
  const auto batch = store.engine().NewBatch();
  batch->Put(storage::Column::kHistory, key, bytes);
  ASSERT_TRUE(store.engine().Write(*batch).ok());
  store.ApplyBytes({});  // Publishes a new view.
  EXPECT_NE(HashOf(store), intact);
}

TEST(HashTest, ReturnsCompactedAfterConcurrentCompaction) {
  Store store;
  WriteHistory(store);
  const auto view = store.machine().View();
  ASSERT_EQ(store.Compact(5), Error::kNone);
  EXPECT_EQ(view->Hash(0, NeverCancelled).error, Error::kNone)
      << "history has not been dropped yet";
  ASSERT_TRUE(store.engine().Flush().ok());
  ASSERT_TRUE(store.machine().DurableApplied().ok());
  EXPECT_EQ(view->Hash(0, NeverCancelled).error, Error::kCompacted);
  EXPECT_EQ(TryHash(store).error, Error::kNone);
}

TEST(HashTest, StopsWhenCancelled) {
  Store keys;
  for (int i = 0; i < 300; ++i) keys.Put(absl::StrCat("k", i), "v");
  Store history;
  for (int i = 0; i < 300; ++i) history.Put("k", absl::StrCat(i));
  for (Store* store : {&keys, &history}) {
    EXPECT_EQ(store->machine().View()->Hash(0, [] { return true; }).error, Error::kCancelled);
  }
}

}  // namespace
}  // namespace synod::kv
