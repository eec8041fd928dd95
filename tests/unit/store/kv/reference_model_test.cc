// Runs random command sequences against both the store and the reference model, a simple in-memory
// implementation of the same operations. The two must return the same results for all commands and
// reads, regardless of cache size, bucket size, slot batching, flushes, crashes and replays.
#include "tests/support/model/reference_model.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/random.h"
#include "services/store/kv/alarms.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/lease_reads.h"
#include "services/store/kv/state_machine.h"
#include "tests/unit/store/kv/support/change_list.h"
#include "tests/unit/store/kv/support/deferred_reader.h"
#include "tests/unit/store/kv/support/random_requests.h"
#include "tests/unit/store/kv/support/store.h"
#include "tests/unit/store/kv/support/text.h"

namespace synod::kv {
namespace {

// The commands chosen so far and their expected results.
struct Log {
  std::vector<std::vector<std::string>> slots;  // slots[i]: the commands of slot i + 1
  std::vector<std::vector<std::string>> results;
};

// A replica that applies the log at its own pace.
class Replica {
 public:
  Replica(const StateMachine::Options& options, Random random) : store_(options), random_(random) {}

  // Applies the remaining slots in batches of random size. A batch may start with slots that have
  // already been applied.
  void CatchUp(const Log& log) {
    while (applied() < log.slots.size()) {
      const size_t begin = applied() - random_.Below(std::min<size_t>(applied(), 3) + 1);
      const size_t end = applied() + 1 + random_.Below(log.slots.size() - applied());
      std::vector<SlotCommands> slots;
      std::vector<std::string> expected;
      for (size_t i = begin; i < end; ++i) {
        slots.push_back({Slot(i + 1), {log.slots[i].begin(), log.slots[i].end()}});
        if (i >= applied()) {
          expected.insert(expected.end(), log.results[i].begin(), log.results[i].end());
        }
      }
      auto results = store_.machine().Apply(slots);
      ASSERT_TRUE(results.ok()) << results.status();
      ASSERT_EQ(results->size(), expected.size());
      for (size_t i = 0; i < expected.size(); ++i) {
        auto* const txn = std::get_if<TxnResponse>(&(*results)[i].response);
        if (txn != nullptr && !DeferredReader{*store_.machine().View()}(*txn)) continue;
        ASSERT_EQ(Text((*results)[i]), expected[i]);
      }
    }
  }

  void RunRandomMaintenance() {
    if (random_.Chance(0.2)) {
      ASSERT_TRUE(store_.engine().Flush().ok());
    }
    if (random_.Chance(0.2)) {
      ASSERT_TRUE(store_.machine().DurableAppliedSlot().ok());  // May drop compacted history.
    }
    if (random_.Chance(0.05)) store_.machine().SetDefragmenting(true);
    for (uint64_t steps = random_.Chance(0.5) ? random_.Below(30) : 0; steps > 0; --steps) {
      ASSERT_TRUE(store_.machine().Sweep().ok());  // Garbage-collects compacted data.
    }
    if (random_.Chance(0.05)) store_.Reopen();
  }

  StateMachine& machine() { return store_.machine(); }

 private:
  size_t applied() { return static_cast<size_t>(store_.machine().applied().value()); }

  Store store_;
  Random random_;
};

class ReferenceModelTest : public ::testing::TestWithParam<uint64_t> {
 protected:
  void AppendRandomSlot() {
    auto& commands = log_.slots.emplace_back();
    auto& results = log_.results.emplace_back();
    for (uint64_t i = random_.Below(4); i > 0; --i) {
      const Request request = requests_.Command(model_.revision());
      commands.push_back(EncodeCommand(request));
      results.push_back(Text(model_.Apply(request)));
    }
  }

  void CompareReads(const ReadView& view) {
    ASSERT_EQ(view.revision(), model_.revision());
    ASSERT_EQ(view.compact_revision(), model_.compact_revision());
    ASSERT_EQ(view.applied().value(), log_.slots.size());
    for (int i = 0; i < 6; ++i) {
      const RangeRequest range = requests_.Range(model_.revision());
      ASSERT_EQ(Text(view.Range(range)), Text(model_.Range(range)));
    }
    ASSERT_EQ(view.alarms().List(AlarmType::kNone), model_.AllAlarms().alarms);
    ASSERT_EQ(ListLeases(view, 0, 100).value(), model_.Leases());
    for (int64_t lease = 1; lease <= RandomRequests::kMaxLeaseId; ++lease) {
      ASSERT_EQ(KeysOfLease(view, lease, {[] { return false; }}).value(),
                model_.KeysOfLease(lease));
    }
    const TxnRequest txn = requests_.ReadOnlyTxn(model_.revision());
    ASSERT_EQ(Text(view.Txn(txn)), Text(model_.ReadOnlyTxn(txn)));
  }

  // Compares the entire key space at every readable revision.
  void CompareAllRevisions(const ReadView& view) {
    for (Revision revision = std::max<Revision>(1, model_.compact_revision());
         revision <= model_.revision(); ++revision) {
      const RangeRequest all{.key = NulKey(), .range_end = NulKey(), .revision = revision};
      ASSERT_EQ(Text(view.Range(all)), Text(model_.Range(all))) << "at revision " << revision;
    }
  }

  // Compares all changes that a watch can request. The changes are read in pages of random size.
  void CompareChanges(const ReadView& view) {
    std::vector<std::string> expected;
    const Revision first_revision = std::max<Revision>(1, model_.compact_revision() + 1);
    for (Revision revision = first_revision; revision <= model_.revision(); ++revision) {
      for (const Change& change : model_.ChangesAt(revision)) expected.push_back(Text(change));
    }
    ChangeList list;
    ChangeCursor cursor{{first_revision, 0}, {}};
    while (cursor.position.revision <= model_.revision()) {
      list.remaining_changes = 1 + random_.Below(8);
      const auto result = view.Changes(cursor, list);
      ASSERT_EQ(result.error_or(Error::kNone), Error::kNone);
      cursor = result.value();
    }
    ASSERT_EQ(list.changes, expected);
  }

  // A view may outlive a compaction. Its reads must return the same results as before.
  void CompareOldView(const ReadView& view, const ReferenceModel& model) {
    for (Revision revision = std::max<Revision>(1, model.compact_revision());
         revision <= model.revision(); ++revision) {
      const RangeRequest all{.key = NulKey(), .range_end = NulKey(), .revision = revision};
      const auto result = view.Range(all);
      ASSERT_EQ(Text(result), Text(model.Range(all))) << "at revision " << revision;
    }
  }

  Random random_{GetParam()};
  RandomRequests requests_{random_.Fork()};
  ReferenceModel model_;
  Log log_;
};

// Tier: full
TEST_P(ReferenceModelTest, ResultsAndReadsMatchModel) {
  Replica replicas[] = {
      Replica({.cache_bytes = 0,
               .max_bucket_keys = 1,
               .small_delete_bytes = 0,
               .small_value_threshold = 0,
               .value_file_bytes = 64},
              random_.Fork()),
      Replica({.cache_bytes = 700,
               .max_bucket_keys = 4,
               .small_delete_bytes = 8,
               .small_value_threshold = 1,
               .value_file_bytes = 200},
              random_.Fork()),
      Replica({.cache_bytes = 1 << 20}, random_.Fork()),
  };
  std::shared_ptr<const ReadView> old_view = replicas[0].machine().View();
  ReferenceModel old_model = model_;
  for (int step = 0; step < 120; ++step) {
    for (uint64_t i = random_.Below(4); i > 0; --i) ASSERT_NO_FATAL_FAILURE(AppendRandomSlot());
    for (Replica& replica : replicas) {
      ASSERT_NO_FATAL_FAILURE(replica.RunRandomMaintenance());
      ASSERT_NO_FATAL_FAILURE(replica.CatchUp(log_)) << "step " << step;
      ASSERT_NO_FATAL_FAILURE(CompareReads(*replica.machine().View())) << "step " << step;
    }
    if (random_.Chance(0.1)) {
      ASSERT_NO_FATAL_FAILURE(CompareOldView(*old_view, old_model));
      old_view = replicas[step % 3].machine().View();
      old_model = model_;
      ASSERT_NO_FATAL_FAILURE(CompareChanges(*old_view));
    }
    const auto hash = replicas[0].machine().Hash();
    ASSERT_TRUE(hash.ok()) << hash.status();
    ASSERT_EQ(*hash, *replicas[1].machine().Hash()) << "step " << step;
    ASSERT_EQ(*hash, *replicas[2].machine().Hash()) << "step " << step;
  }
  for (Replica& replica : replicas) {
    ASSERT_NO_FATAL_FAILURE(CompareAllRevisions(*replica.machine().View()));
    ASSERT_NO_FATAL_FAILURE(CompareChanges(*replica.machine().View()));
  }
}

INSTANTIATE_TEST_SUITE_P(Seeds, ReferenceModelTest, ::testing::Range<uint64_t>(1, 61));

}  // namespace
}  // namespace synod::kv
