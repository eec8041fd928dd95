// Tests that active alarms block the right requests and that alarms survive a restart.
#include "services/store/kv/alarms.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "services/store/kv/mvcc/format.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::kv {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

constexpr Alarm kNoSpaceOnNode1{NodeId(1), AlarmType::kNoSpace};
constexpr Alarm kNoSpaceOnNode2{NodeId(2), AlarmType::kNoSpace};
constexpr Alarm kCorruptOnNode1{NodeId(1), AlarmType::kCorrupt};

AlarmRequest Activate(Alarm alarm) {
  return {.action = AlarmAction::kActivate, .alarm = alarm};
}
AlarmRequest Deactivate(Alarm alarm) {
  return {.action = AlarmAction::kDeactivate, .alarm = alarm};
}

std::vector<Alarm> ApplyAlarm(Store& store, const AlarmRequest& request) {
  const Result result = store.Apply(request);
  EXPECT_EQ(result.error, Error::kNone);
  EXPECT_EQ(result.revision, store.revision());
  return std::get<AlarmResponse>(result.response).alarms;
}

std::vector<Alarm> ListAlarms(Store& store, AlarmType type = AlarmType::kNone) {
  return store.machine().View()->alarms().List(type);
}

const PutRequest kPut{.key = "a", .value = "1"};

// Returns a transaction with `operation` in its success branch, nested `depth` levels deep.
TxnRequest WrapInTxn(Operation operation, int depth = 1) {
  TxnRequest txn;
  txn.success.push_back(depth == 1 ? std::move(operation)
                                   : WrapInTxn(std::move(operation), depth - 1));
  return txn;
}

TEST(AlarmsTest, ReturnsActivatedOrDeactivatedAlarm) {
  Store store;
  EXPECT_THAT(ApplyAlarm(store, Deactivate(kNoSpaceOnNode1)), IsEmpty());
  EXPECT_THAT(ApplyAlarm(store, Activate(kNoSpaceOnNode1)), ElementsAre(kNoSpaceOnNode1));
  EXPECT_THAT(ApplyAlarm(store, Activate(kNoSpaceOnNode1)), ElementsAre(kNoSpaceOnNode1))
      << "already active";
  EXPECT_THAT(ApplyAlarm(store, Activate({NodeId(1), AlarmType::kNone})), IsEmpty());
  EXPECT_THAT(ApplyAlarm(store, Deactivate({NodeId(1), AlarmType::kNone})), IsEmpty());
  EXPECT_THAT(ApplyAlarm(store, Deactivate(kNoSpaceOnNode2)), IsEmpty())
      << "alarm of another member";
  EXPECT_THAT(ApplyAlarm(store, Deactivate(kNoSpaceOnNode1)), ElementsAre(kNoSpaceOnNode1));
  EXPECT_THAT(ApplyAlarm(store, Deactivate(kNoSpaceOnNode1)), IsEmpty()) << "already deactivated";
  EXPECT_EQ(store.revision(), 1);
}

TEST(AlarmsTest, SortsAlarmsByMemberAndFiltersByType) {
  Store store;
  EXPECT_THAT(ListAlarms(store), IsEmpty());
  for (const Alarm alarm : {kNoSpaceOnNode2, kCorruptOnNode1, kNoSpaceOnNode1})
    store.Apply(Activate(alarm));
  EXPECT_THAT(ListAlarms(store), ElementsAre(kNoSpaceOnNode1, kCorruptOnNode1, kNoSpaceOnNode2));
  EXPECT_THAT(ListAlarms(store, AlarmType::kNoSpace),
              ElementsAre(kNoSpaceOnNode1, kNoSpaceOnNode2));
  EXPECT_THAT(ListAlarms(store, AlarmType::kCorrupt), ElementsAre(kCorruptOnNode1));
}

TEST(AlarmsTest, NoSpaceAlarmBlocksPutsButNotReadsOrDeletes) {
  Store store;
  store.Put("a", "0");
  store.Put("b", "0");
  store.Apply(Activate(kNoSpaceOnNode1));
  store.Apply(Activate(kNoSpaceOnNode2));

  TxnRequest put_in_failure_branch;
  put_in_failure_branch.failure.emplace_back(kPut);
  for (const Request& request : {Request(kPut), Request(WrapInTxn(kPut)),
                                 Request(WrapInTxn(kPut, 3)), Request(put_in_failure_branch)}) {
    const Result result = store.Apply(request);
    EXPECT_EQ(result.error, Error::kNoSpace) << request.index();
    EXPECT_EQ(result.revision, 3);
    EXPECT_EQ(store.machine().Precheck(request, {}), Error::kNoSpace);
  }
  EXPECT_EQ(store.Get("a")[0].value, "0");
  EXPECT_EQ(store.Delete("a").deleted, 1);
  EXPECT_EQ(store.Apply(WrapInTxn(DeleteRangeRequest{.key = "b"})).revision, 5);
  EXPECT_EQ(store.Apply(WrapInTxn(RangeRequest{.key = "b"})).error, Error::kNone);
  EXPECT_EQ(store.Compact(4), Error::kNone);
  EXPECT_EQ(store.machine().Precheck(DeleteRangeRequest{.key = "a"}, {}), Error::kNone);

  // Puts are rejected as long as any member has an active alarm.
  store.Apply(Deactivate(kNoSpaceOnNode1));
  EXPECT_EQ(store.Apply(kPut).error, Error::kNoSpace);
  store.Apply(Deactivate(kNoSpaceOnNode2));
  EXPECT_EQ(store.Apply(kPut).error, Error::kNone);
  EXPECT_EQ(store.machine().Precheck(kPut, {}), Error::kNone);
}

TEST(AlarmsTest, CorruptAlarmRejectsAllWrites) {
  Store store;
  store.Put("a", "0");
  store.Apply(Activate(kNoSpaceOnNode1));
  store.Apply(Activate(kCorruptOnNode1));
  for (const Request& request :
       {Request(kPut), Request(DeleteRangeRequest{.key = "a"}), Request(WrapInTxn(kPut)),
        Request(WrapInTxn(DeleteRangeRequest{.key = "a"})),
        Request(CompactRequest{.revision = 2})}) {
    EXPECT_EQ(store.Apply(request).error, Error::kCorrupt) << request.index();
    EXPECT_EQ(store.machine().Precheck(request, {}), Error::kCorrupt);
  }
  EXPECT_EQ(store.Get("a")[0].value, "0");
  EXPECT_THAT(ApplyAlarm(store, Deactivate(kCorruptOnNode1)), ElementsAre(kCorruptOnNode1));
  EXPECT_EQ(store.Apply(kPut).error, Error::kNoSpace);
}

TEST(AlarmsTest, AlarmAffectsLaterCommandsInSameSlot) {
  Store store;
  const std::string put = EncodeCommand(kPut);
  const std::string activate = EncodeCommand(Activate(kNoSpaceOnNode1));
  const std::string deactivate = EncodeCommand(Deactivate(kNoSpaceOnNode1));
  const auto results = store.ApplyEncoded({put, activate, put, deactivate, put});
  EXPECT_EQ(results[0].error, Error::kNone);
  EXPECT_EQ(results[2].error, Error::kNoSpace);
  EXPECT_EQ(results[4].error, Error::kNone);
  EXPECT_EQ(store.revision(), 3);
}

TEST(AlarmsTest, RestartRestoresAlarmsAsOfLastFlush) {
  Store store;
  store.Put("a", "0");
  store.Apply(Activate(kNoSpaceOnNode2));
  ASSERT_TRUE(store.engine().Flush().ok());
  store.Apply(Deactivate(kNoSpaceOnNode2));
  store.Apply(Activate(kCorruptOnNode1));
  store.Reopen();  // Discards all writes since the last flush.
  EXPECT_THAT(ListAlarms(store), ElementsAre(kNoSpaceOnNode2));
  EXPECT_EQ(store.machine().Precheck(kPut, {}), Error::kNoSpace);
  EXPECT_EQ(store.Apply(kPut).error, Error::kNoSpace);
}

TEST(AlarmsTest, AlarmDoesNotAffectHashOrOlderViews) {
  Store store;
  store.Put("a", "0");
  const auto hash = store.machine().Hash();
  const auto view = store.machine().View();
  store.Apply(Activate(kNoSpaceOnNode1));
  EXPECT_EQ(*store.machine().Hash(), *hash);
  EXPECT_THAT(view->alarms().List(AlarmType::kNone), IsEmpty());
}

TEST(AlarmsTest, LimitsNumberOfAlarms) {
  Store store;
  for (uint64_t member = 1; member <= kNewestRules.max_alarms; ++member) {
    store.Apply(Activate({NodeId(member), AlarmType::kCorrupt}));
  }
  EXPECT_THAT(ApplyAlarm(store, Activate({NodeId(9999), AlarmType::kCorrupt})), IsEmpty());
  EXPECT_THAT(ApplyAlarm(store, Activate(kCorruptOnNode1)), ElementsAre(kCorruptOnNode1))
      << "already active";
  EXPECT_EQ(ListAlarms(store).size(), kNewestRules.max_alarms);
  store.Apply(Deactivate(kCorruptOnNode1));
  EXPECT_THAT(ApplyAlarm(store, Activate({NodeId(9999), AlarmType::kCorrupt})),
              ElementsAre(Alarm{NodeId(9999), AlarmType::kCorrupt}));
  store.Apply(Activate(kCorruptOnNode1), {.allowance = 2000});
  ASSERT_TRUE(store.engine().Flush().ok());
  store.Reopen();
  EXPECT_EQ(ListAlarms(store).size(), kNewestRules.max_alarms + 1);
}

TEST(AlarmsTest, LoadReturnsDataLossForCorruptRecord) {
  const Alarms no_alarms;
  Alarms one_alarm;
  one_alarm.Activate(kNoSpaceOnNode1, /*max_alarms=*/1);
  const auto load = [](const std::string& bytes) {
    const auto engine = storage::OpenMemoryEngine(std::make_shared<storage::MemoryDisk>()).value();
    const auto batch = engine->NewBatch();
    batch->Put(storage::Column::kMeta, kAlarmsKey, bytes);
    SYNOD_CHECK(engine->Write(*batch).ok());
    return Alarms::Load(*engine);
  };
  const std::string bytes = one_alarm.Encode();
  ASSERT_TRUE(load(bytes).ok());
  EXPECT_THAT(load(bytes)->List(AlarmType::kNone), ElementsAre(kNoSpaceOnNode1));
  EXPECT_THAT(load(no_alarms.Encode())->List(AlarmType::kNone), IsEmpty());
  const std::string member = bytes.substr(0, 8);
  for (const std::string& corrupt_record : {bytes.substr(1), bytes + "x", bytes + bytes,
                                            member + std::string(1, '\0'), member + '\x03'}) {
    EXPECT_EQ(load(corrupt_record).status().code(), absl::StatusCode::kDataLoss)
        << corrupt_record.size();
  }
}

}  // namespace
}  // namespace synod::kv
