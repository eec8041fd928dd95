#include <gtest/gtest.h>

#include <future>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "etcd/maintenance.grpc.pb.h"
#include "services/api/status/view_service.h"
#include "services/store/kv/mvcc/format.h"
#include "tests/support/await.h"
#include "tests/unit/api/support/served_kv.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;

class MaintenanceServiceTest : public ServedKvFixture {
 protected:
  pb::StatusResponse Status() {
    Context context;
    pb::StatusResponse response;
    const grpc::Status status = maintenance->Status(&context, pb::StatusRequest(), &response);
    EXPECT_TRUE(status.ok()) << status.error_message();
    return response;
  }

  grpc::Status Alarm(pb::AlarmRequest::AlarmAction action, uint64_t member, pb::AlarmType type,
                     pb::AlarmResponse* response) {
    Context context;
    pb::AlarmRequest request;
    request.set_action(action);
    request.set_memberid(member);
    request.set_alarm(type);
    return maintenance->Alarm(&context, request, response);
  }
  // Returns the alarms in the form "161:NOSPACE 162:CORRUPT", or the numeric gRPC status code and
  // message if the call fails. Member IDs are in decimal (161 is 0xa1).
  std::string Alarm(pb::AlarmRequest::AlarmAction action, uint64_t member, pb::AlarmType type) {
    pb::AlarmResponse response;
    if (const auto status = Alarm(action, member, type, &response); !status.ok()) {
      return Text(status);
    }
    EXPECT_EQ(response.header().member_id(), 0xa1u);
    EXPECT_EQ(response.header().revision(), harness.node.View()->revision());
    std::vector<std::string> alarms;
    for (const pb::AlarmMember& alarm : response.alarms()) {
      alarms.push_back(absl::StrCat(alarm.memberid(), ":", pb::AlarmType_Name(alarm.alarm())));
    }
    return absl::StrJoin(alarms, " ");
  }
  std::string RaiseAlarm(uint64_t member, pb::AlarmType type) {
    return Alarm(pb::AlarmRequest::ACTIVATE, member, type);
  }
  std::string DisarmAlarm(uint64_t member, pb::AlarmType type) {
    return Alarm(pb::AlarmRequest::DEACTIVATE, member, type);
  }
  std::string ListAlarms(pb::AlarmType type = pb::NONE) {
    return Alarm(pb::AlarmRequest::GET, 0, type);
  }

  std::unique_ptr<pb::Maintenance::Stub> maintenance = pb::Maintenance::NewStub(harness.channel);
};

TEST_F(MaintenanceServiceTest, StatusDescribesLocalMember) {
  harness.node.Apply(kv::PutRequest{.key = "a"});
  pb::StatusResponse response = Status();
  EXPECT_EQ(response.version(), "3.7.0");
  EXPECT_EQ(response.dbsize(), 4096);
  EXPECT_EQ(response.dbsizeinuse(), 1024);
  EXPECT_EQ(response.dbsizequota(), 8192);
  EXPECT_EQ(response.leader(), 0xa1u);
  EXPECT_EQ(response.raftindex(), 2u);
  EXPECT_EQ(response.raftappliedindex(), 1u);
  EXPECT_EQ(response.raftterm(), 7u);
  EXPECT_FALSE(response.islearner());
  EXPECT_EQ(response.errors_size(), 0);
  EXPECT_EQ(response.header().revision(), 2);

  // Status succeeds without a leader and reports the missing leader in `errors`.
  harness.node.SetLeader(NodeId());
  harness.node.FailWith(group::Failure::kNoLeader);
  response = Status();
  EXPECT_EQ(response.leader(), 0u);
  ASSERT_EQ(response.errors_size(), 1);
  EXPECT_EQ(response.errors(0), "etcdserver: no leader");
}

TEST_F(MaintenanceServiceTest, RaisesListsAndDisarmsAlarms) {
  ASSERT_TRUE(Put("a", "1").ok());
  EXPECT_EQ(ListAlarms(), "");
  EXPECT_EQ(RaiseAlarm(0xa1, pb::NOSPACE), "161:NOSPACE");
  EXPECT_EQ(RaiseAlarm(0xa1, pb::NOSPACE), "161:NOSPACE");
  EXPECT_EQ(RaiseAlarm(0xa2, pb::CORRUPT), "162:CORRUPT");
  EXPECT_EQ(RaiseAlarm(0xa2, pb::NONE), "");
  EXPECT_EQ(ListAlarms(), "161:NOSPACE 162:CORRUPT");
  EXPECT_EQ(ListAlarms(pb::CORRUPT), "162:CORRUPT");
  const pb::StatusResponse status = Status();
  ASSERT_EQ(status.errors_size(), 2);
  EXPECT_EQ(status.errors(0), "memberID:161 alarm:NOSPACE ");
  EXPECT_EQ(status.errors(1), "memberID:162 alarm:CORRUPT ");
  EXPECT_EQ(DisarmAlarm(0xa2, pb::NOSPACE), "");
  EXPECT_EQ(DisarmAlarm(0xa2, pb::CORRUPT), "162:CORRUPT");
  EXPECT_EQ(DisarmAlarm(0xa1, pb::NOSPACE), "161:NOSPACE");
  EXPECT_EQ(ListAlarms(), "");
  EXPECT_EQ(RaiseAlarm(0xa1, static_cast<pb::AlarmType>(7)),
            "3 etcdserver: unknown alarm action or type");
  EXPECT_EQ(Alarm(static_cast<pb::AlarmRequest::AlarmAction>(3), 0xa1, pb::NOSPACE),
            "3 etcdserver: unknown alarm action or type");
}

TEST_F(MaintenanceServiceTest, UnreadableRecordHidesNoAlarm) {
  ASSERT_EQ(RaiseAlarm(0xa2, pb::NOSPACE), "162:NOSPACE");
  const auto batch = harness.node.engine().NewBatch();
  batch->Put(storage::Column::kMeta, kv::kAlarmsKey, "damaged");
  ASSERT_TRUE(harness.node.engine().Write(*batch).ok());
  harness.node.Apply(kv::DeleteRangeRequest{.key = "a"});

  EXPECT_EQ(ListAlarms(), "162:NOSPACE");
  EXPECT_EQ(ActiveAlarms(*harness.node.View()), std::vector<std::string>{"NOSPACE"});
}

TEST_F(MaintenanceServiceTest, AlarmListIsLinearizable) {
  harness.node.FailWith(group::Failure::kNoLeader);
  EXPECT_EQ(ListAlarms(), "14 etcdserver: no leader");
}

TEST_F(MaintenanceServiceTest, NoSpaceAlarmRejectsWritesBeforeTheyAreProposed) {
  ASSERT_TRUE(Put("a", "1").ok());
  RaiseAlarm(0xa2, pb::NOSPACE);
  const Slot applied_slot = harness.node.Status().applied;
  EXPECT_EQ(Text(Put("a", "2")), "8 etcdserver: mvcc: database space exceeded");
  pb::TxnRequest txn;
  txn.add_failure()->mutable_request_put()->set_key("a");
  EXPECT_EQ(Text(Txn(txn)), "8 etcdserver: mvcc: database space exceeded");
  EXPECT_EQ(harness.node.Status().applied, applied_slot);
  EXPECT_EQ(Text(Range(PointReadRequest("a"))), "OK");

  // Without a quorum, the node cannot determine whether the alarm is still active.
  harness.node.FailWith(group::Failure::kNoLeader);
  EXPECT_EQ(Text(Put("a", "2")), "14 etcdserver: no leader");
}

TEST_F(MaintenanceServiceTest, LaggingMemberAcceptsWriteAfterAlarmIsDisarmed) {
  RaiseAlarm(0xa2, pb::NOSPACE);
  harness.node.ApplyOnNextSync(kv::AlarmRequest{.action = kv::AlarmAction::kDeactivate,
                                                .alarm = {NodeId(0xa2), kv::AlarmType::kNoSpace}});
  EXPECT_EQ(Text(Put("a", "1")), "OK");  // The node catches up before it rejects a write.
}

TEST_F(MaintenanceServiceTest, DefragmentReturnsBackendResult) {
  const auto defragment = [&] {
    Context context;
    pb::DefragmentResponse response;
    return Text(maintenance->Defragment(&context, pb::DefragmentRequest(), &response));
  };
  EXPECT_EQ(defragment(), "OK");
  harness.node.SetDefragmentStatus(absl::FailedPreconditionError("busy"));
  EXPECT_EQ(defragment(), "9 synod: busy");
  harness.node.FailWith(group::Failure::kNoLeader);  // Authorization requires a leader.
  EXPECT_EQ(defragment(), "14 etcdserver: no leader");
}

TEST_F(MaintenanceServiceTest, CancelingCallStopsDefragmentation) {
  harness.node.StallOnNextDefragment();
  Context context;
  pb::DefragmentRequest request;
  pb::DefragmentResponse response;
  std::promise<grpc::StatusCode> status_code;
  maintenance->async()->Defragment(&context, &request, &response, [&](grpc::Status status) {
    status_code.set_value(status.error_code());
  });
  ASSERT_TRUE(harness.node.AwaitStalledRequests(1));
  EXPECT_FALSE(harness.node.is_defragment_canceled());
  context.TryCancel();
  EXPECT_EQ(status_code.get_future().get(), grpc::StatusCode::CANCELLED);
  EXPECT_TRUE(
      testing::Await(absl::Seconds(20), [&] { return harness.node.is_defragment_canceled(); }));
  harness.node.Stall(false);
}

TEST_F(MaintenanceServiceTest, CorruptAlarmBlocksAllWrites) {
  ASSERT_TRUE(Put("a", "1").ok());
  RaiseAlarm(0xa2, pb::CORRUPT);
  EXPECT_EQ(Text(Put("a", "2")), "15 etcdserver: corrupt cluster");
  Context context;
  pb::CompactionRequest compact;
  compact.set_revision(2);
  pb::CompactionResponse unused;
  EXPECT_EQ(Text(kv->Compact(&context, compact, &unused)), "15 etcdserver: corrupt cluster");
  EXPECT_EQ(Text(Range(PointReadRequest("a"))), "OK");
}

TEST_F(MaintenanceServiceTest, HashKvUsesLocalStoreAtRequestedRevision) {
  const auto hash = [&](int64_t revision, pb::HashKVResponse& response) {
    Context context;
    pb::HashKVRequest request;
    request.set_revision(revision);
    return Text(maintenance->HashKV(&context, request, &response));
  };
  harness.node.FailWith(group::Failure::kNone);
  ASSERT_EQ(Text(Put("a", "1")), "OK");
  pb::HashKVResponse first_hash;
  ASSERT_EQ(hash(0, first_hash), "OK");
  EXPECT_EQ(first_hash.header().member_id(), 0xa1u);
  EXPECT_EQ(first_hash.header().revision(), 2);
  EXPECT_EQ(first_hash.hash_revision(), 2);
  EXPECT_EQ(first_hash.compact_revision(), -1);

  ASSERT_EQ(Text(Put("a", "2")), "OK");
  harness.node.FailWith(group::Failure::kNoLeader);  // HashKV works without a leader.
  pb::HashKVResponse second_hash;
  pb::HashKVResponse repeated_hash;
  ASSERT_EQ(hash(0, second_hash), "OK");
  EXPECT_NE(second_hash.hash(), first_hash.hash());
  ASSERT_EQ(hash(2, repeated_hash), "OK");
  EXPECT_EQ(repeated_hash.hash(), first_hash.hash());
  EXPECT_EQ(repeated_hash.header().revision(), 3);
  EXPECT_EQ(hash(4, repeated_hash), "11 etcdserver: mvcc: required revision is a future revision");
  harness.node.Apply(kv::CompactRequest{.revision = 3});
  EXPECT_EQ(hash(2, repeated_hash), "11 etcdserver: mvcc: required revision has been compacted");
}

TEST_F(MaintenanceServiceTest, HashEqualsHashKvAtLatestRevision) {
  ASSERT_EQ(Text(Put("a", "1")), "OK");
  Context hash_context;
  Context hash_kv_context;
  pb::HashResponse hash;
  pb::HashKVResponse hash_kv;
  ASSERT_EQ(Text(maintenance->Hash(&hash_context, pb::HashRequest(), &hash)), "OK");
  ASSERT_EQ(Text(maintenance->HashKV(&hash_kv_context, pb::HashKVRequest(), &hash_kv)), "OK");
  EXPECT_EQ(hash.hash(), hash_kv.hash());
  EXPECT_EQ(hash.header().revision(), 2);
}

// The responses match those of etcd 3.7.4, except that Synod rejects a valid ENABLE request.
TEST_F(MaintenanceServiceTest, DowngradeValidatesLikeEtcdButCannotBeEnabled) {
  const auto downgrade = [&](pb::DowngradeRequest::DowngradeAction action,
                             const std::string& version) {
    Context context;
    pb::DowngradeRequest request;
    request.set_action(action);
    request.set_version(version);
    pb::DowngradeResponse response;
    const grpc::Status status = maintenance->Downgrade(&context, request, &response);
    return status.ok() ? response.version() : Text(status);
  };
  const std::string bad_format_error = "3 etcdserver: wrong downgrade target version format";
  const std::string invalid_version_error = "3 etcdserver: invalid downgrade target version";
  for (const char* version : {"3.6", "3.6.0", "3.6.5"}) {
    EXPECT_EQ(downgrade(pb::DowngradeRequest::VALIDATE, version), "3.7") << version;
  }
  for (const char* version : {"3.5", "3.7", "3.7.0", "3.8"}) {
    EXPECT_EQ(downgrade(pb::DowngradeRequest::VALIDATE, version), invalid_version_error) << version;
  }
  for (const char* version : {"", "x", "3", "v3.6", "3.6.1.2"}) {
    EXPECT_EQ(downgrade(pb::DowngradeRequest::VALIDATE, version), bad_format_error) << version;
  }
  EXPECT_EQ(downgrade(pb::DowngradeRequest::CANCEL, ""), "3.7");
  EXPECT_EQ(downgrade(pb::DowngradeRequest::ENABLE, "3.5"), invalid_version_error);
  EXPECT_EQ(downgrade(pb::DowngradeRequest::ENABLE, "3.6").substr(0, 9), "9 synod: ");
  EXPECT_EQ(downgrade(static_cast<pb::DowngradeRequest::DowngradeAction>(7), "3.6"),
            "2 etcdserver: unknown method");
}

}  // namespace
}  // namespace synod::api
