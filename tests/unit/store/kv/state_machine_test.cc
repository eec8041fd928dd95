// Tests individual commands: which errors they return and how they affect revisions and versions.
#include "services/store/kv/state_machine.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "services/store/kv/mvcc/format.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::kv {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

TEST(StateMachineTest, EmptyStoreIsAtRevisionOneAndUncompacted) {
  Store store;
  EXPECT_EQ(store.revision(), 1);
  EXPECT_EQ(store.machine().View()->compact_revision(), -1);
  EXPECT_EQ(store.machine().applied(), Slot());
  EXPECT_EQ(store.Range({.key = "a", .range_end = NulKey()}).count, 0);
}

TEST(StateMachineTest, PutIncrementsVersionAndKeepsCreateRevision) {
  Store store;
  EXPECT_EQ(store.Put("a", "1").revision, 2);
  EXPECT_EQ(store.Put("a", "2").revision, 3);
  EXPECT_THAT(
      store.Get("a"),
      ElementsAre(KeyValue{
          .key = "a", .value = "2", .create_revision = 2, .mod_revision = 3, .version = 2}));
}

TEST(StateMachineTest, DeleteResetsVersionAndCreateRevision) {
  Store store;
  store.Put("a", "1");
  store.Put("a", "2");
  EXPECT_EQ(store.Delete("a").deleted, 1);
  EXPECT_THAT(store.Get("a"), IsEmpty());
  store.Put("a", "3");
  EXPECT_THAT(
      store.Get("a"),
      ElementsAre(KeyValue{
          .key = "a", .value = "3", .create_revision = 5, .mod_revision = 5, .version = 1}));
}

TEST(StateMachineTest, EmptyDeleteDoesNotAdvanceRevision) {
  Store store;
  store.Put("a", "1");
  const Result result = store.Apply(DeleteRangeRequest{.key = "b", .range_end = "c"});
  EXPECT_EQ(result.error, Error::kNone);
  EXPECT_EQ(result.revision, 2);
  EXPECT_EQ(store.revision(), 2);
  EXPECT_EQ(store.machine().applied(), Slot(2));
}

TEST(StateMachineTest, DeleteRangeUsesOneRevisionAndReturnsPrevKvs) {
  Store store;
  store.Put("a", "1");
  store.Put("b", "2");
  store.Put("c", "3");
  const Result result =
      store.Apply(DeleteRangeRequest{.key = "a", .range_end = "c", .prev_kv = true});
  EXPECT_EQ(result.revision, 5);
  const auto& response = std::get<DeleteRangeResponse>(result.response);
  EXPECT_EQ(response.deleted, 2);
  ASSERT_EQ(response.prev_kvs.size(), 2u);
  EXPECT_EQ(response.prev_kvs[0].value, "1");
  EXPECT_EQ(response.prev_kvs[1].value, "2");
  EXPECT_EQ(store.Range({.key = "a", .range_end = NulKey()}).count, 1);
}

TEST(StateMachineTest, PutReturnsPrevKvOnlyWhenRequested) {
  Store store;
  const auto put = [&](bool prev_kv) {
    return std::get<PutResponse>(
        store.Apply(PutRequest{.key = "a", .value = "v", .prev_kv = prev_kv}).response);
  };
  EXPECT_EQ(put(true).prev_kv, std::nullopt);
  EXPECT_EQ(put(false).prev_kv, std::nullopt);
  EXPECT_EQ(put(true).prev_kv->version, 2);
}

TEST(StateMachineTest, PutWithIgnoreValueKeepsValueAndRequiresExistingKey) {
  Store store;
  const PutRequest ignore_value_put{.key = "a", .ignore_value = true};
  EXPECT_EQ(store.Apply(ignore_value_put).error, Error::kKeyNotFound);
  EXPECT_EQ(store.revision(), 1);
  store.Put("a", "kept");
  EXPECT_EQ(store.Apply(ignore_value_put).revision, 3);
  EXPECT_EQ(store.Get("a")[0].value, "kept");
  store.Delete("a");
  EXPECT_EQ(store.Apply(ignore_value_put).error, Error::kKeyNotFound);
  EXPECT_EQ(store.Apply(PutRequest{.key = "a", .ignore_lease = true}).error, Error::kKeyNotFound);
}

TEST(StateMachineTest, ReportsUnknownLeaseBeforeMissingKey) {
  Store store;
  // etcd makes the two checks in the same order.
  const PutRequest put{.key = "a", .lease = 7, .ignore_value = true};
  EXPECT_EQ(store.Apply(put).error, Error::kLeaseNotFound);
  EXPECT_EQ(store.revision(), 1);
}

TEST(StateMachineTest, UndecodableCommandFailsAndLeavesSlotUnapplied) {
  Store store;
  const std::string put = EncodeCommand(PutRequest{.key = "a", .value = "1"});
  const SlotCommands slot{Slot(1), {put, "nonsense"}};
  // The error must not be DataLoss, which would make the node discard its intact state.
  EXPECT_EQ(
      store.machine().Apply({&slot, 1}).status(),
      absl::FailedPreconditionError("cannot decode a command of 8 bytes in slot 1; if a newer "
                                    "release wrote it, upgrade this member"));
  EXPECT_EQ(store.machine().applied(), Slot());
  EXPECT_EQ(store.revision(), 1);
}

TEST(StateMachineTest, CommandsSeeEarlierWritesInSameSlot) {
  Store store;
  const std::string first_put = EncodeCommand(PutRequest{.key = "a", .value = "1"});
  const std::string second_put =
      EncodeCommand(PutRequest{.key = "a", .value = "2", .prev_kv = true});
  const std::string del = EncodeCommand(DeleteRangeRequest{.key = "a", .range_end = "z"});
  const auto results = store.ApplyEncoded({first_put, second_put, del, first_put});
  EXPECT_EQ(std::get<PutResponse>(results[1].response).prev_kv->value, "1");
  EXPECT_EQ(std::get<DeleteRangeResponse>(results[2].response).deleted, 1);
  EXPECT_EQ(results[3].revision, 5);
  EXPECT_EQ(store.Get("a")[0].version, 1);
  EXPECT_EQ(store.Get("a", 3)[0].value, "2");
}

TEST(StateMachineTest, SkipsReplayedSlots) {
  Store store;
  store.Put("a", "1");
  const std::string put = EncodeCommand(PutRequest{.key = "a", .value = "2"});
  const std::vector<SlotCommands> slots = {{Slot(1), {put}}, {Slot(2), {put}}, {Slot(3), {}}};
  const auto results = store.machine().Apply(slots);
  ASSERT_TRUE(results.ok());
  EXPECT_EQ(results->size(), 1u);
  EXPECT_EQ(store.machine().applied(), Slot(3));
  EXPECT_EQ(store.revision(), 3);
}

TEST(StateMachineTest, ViewIsImmutable) {
  Store store;
  store.Put("a", "1");
  const auto view = store.machine().View();
  store.Put("a", "2");
  store.Delete("a");
  EXPECT_EQ(view->revision(), 2);
  EXPECT_EQ(view->applied(), Slot(1));
  EXPECT_EQ(view->Range({.key = "a"}).value().kvs[0].value, "1");
  EXPECT_EQ(view->Range({.key = "a", .revision = 3}).error_or(Error::kNone),
            Error::kFutureRevision);
  EXPECT_EQ(store.machine().View()->applied(), Slot(3));
}

TEST(StateMachineTest, LargeSlotsAreWrittenInSeparateBatches) {
  Store store;
  const std::string put = EncodeCommand(PutRequest{.key = "a", .value = std::string(9 << 20, 'v')});
  const std::string get =
      EncodeCommand(TxnRequest{.success = {RangeRequest{.key = "a", .keys_only = true}}});
  const SlotCommands slots[] = {{Slot(1), {put}}, {Slot(2), {get}}};
  Slot visible_slot;
  const auto results = store.machine().Apply(slots, [&](size_t result_index, size_t) {
    EXPECT_EQ(result_index, 1u);
    visible_slot = store.machine().View()->applied();
    return true;
  });
  EXPECT_EQ(results->size(), 2u);
  EXPECT_EQ(visible_slot, Slot(1)) << "slot 1 must be visible while slot 2 is being applied";
}

TEST(StateMachineTest, RecoversToLastFlushedSlotAfterCrash) {
  Store store;
  store.Put("a", "1");
  EXPECT_EQ(*store.machine().DurableAppliedSlot(), Slot());
  ASSERT_TRUE(store.engine().Flush().ok());
  store.Put("a", "2");
  EXPECT_EQ(*store.machine().DurableAppliedSlot(), Slot(1));
  store.Reopen();
  EXPECT_EQ(store.machine().applied(), Slot(1));
  EXPECT_EQ(store.Get("a")[0].value, "1");
}

TEST(StateMachineTest, PersistsConfigurationsAtomicallyWithSlot) {
  Store store;
  EXPECT_EQ(store.machine().configurations(), "");
  const std::vector<SlotCommands> first_slots = {{Slot(1), {}, "one"}, {Slot(2), {}}};
  ASSERT_TRUE(store.machine().Apply(first_slots).ok());
  EXPECT_EQ(store.machine().configurations(), "one");
  ASSERT_TRUE(store.engine().Flush().ok());
  // A configuration is the cluster membership, stored as opaque bytes. The last configuration in an
  // Apply() call wins. Replayed slots are ignored.
  const std::vector<SlotCommands> later_slots = {
      {Slot(2), {}, "old"}, {Slot(3), {}, "two"}, {Slot(4), {}, "three"}, {Slot(5), {}}};
  ASSERT_TRUE(store.machine().Apply(later_slots).ok());
  EXPECT_EQ(store.machine().configurations(), "three");
  store.Reopen();
  EXPECT_EQ(store.machine().applied(), Slot(2));
  EXPECT_EQ(store.machine().configurations(), "one");
}

TEST(StateMachineTest, OpenRejectsUnsupportedFormatVersion) {
  Store store;
  auto batch = store.engine().NewBatch();
  batch->Put(storage::Column::kMeta, kFormatKey, std::string("\1\0\0\0", 4));
  ASSERT_TRUE(store.engine().Write(*batch).ok());
  EXPECT_EQ(StateMachine::Open(&store.engine()).status(),
            absl::FailedPreconditionError("state: unsupported format version 1 (expected 13); "
                                          "use the older release that wrote it"));
}

TEST(StateMachineTest, OpenRejectsStateWithMissingHistory) {
  Store store;
  store.Put("a", "1");
  store.Put("a", "2");
  auto batch = store.engine().NewBatch();
  batch->Delete(storage::Column::kHistory, HistoryKey({3, 0}, "a"));
  ASSERT_TRUE(store.engine().Write(*batch).ok());
  EXPECT_EQ(StateMachine::Open(&store.engine()).status().code(), absl::StatusCode::kDataLoss);
}

TEST(StateMachineTest, OpenRejectsMissingOrCorruptMetadata) {
  for (const char* key : {kFormatKey, kStateKey}) {
    for (const bool remove : {true, false}) {
      Store store;
      auto batch = store.engine().NewBatch();
      if (remove) {
        batch->Delete(storage::Column::kMeta, key);
      } else {
        batch->Put(storage::Column::kMeta, key, "x");
      }
      ASSERT_TRUE(store.engine().Write(*batch).ok());
      EXPECT_EQ(StateMachine::Open(&store.engine()).status().code(), absl::StatusCode::kDataLoss);
    }
  }
}

}  // namespace
}  // namespace synod::kv
