#include <string>
#include <utility>
#include <vector>

#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "services/store/kv/lease_reads.h"
#include "services/store/kv/store_import.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::kv {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

class StandbyTest : public ::testing::Test {
 protected:
  static constexpr int64_t kEtcd = 0x77;

  // The standby starts at revision 5, with the key "a".
  StandbyTest() {
    StoreImporter importer(&store_.engine());
    SYNOD_CHECK(importer.Put({"a", "1", 2, 5, 3}, 0).ok());
    importer.MakeStandby(/*auth_revision=*/1);
    SYNOD_CHECK(importer.Finish({5, Slot(1), ""}).ok());
    store_.Reopen();
  }

  // Bases `request` on the current state.
  StandbyRequest Current(StandbyRequest request) {
    request.epoch = state_.epoch;
    request.revision = store_.revision();
    request.staged_changes = state_.staged_changes;
    request.etcd_cluster_id = kEtcd;
    return request;
  }
  StandbyResponse Send(const StandbyRequest& request) {
    const Result result = store_.Apply(request);
    SYNOD_CHECK(result.error == Error::kNone);
    state_ = std::get<StandbyResponse>(result.response).state;
    return std::get<StandbyResponse>(result.response);
  }
  StandbyResponse Mirror(std::vector<MirroredChange> changes, bool is_partial = false) {
    return Send(Current({.changes = std::move(changes), .is_partial = is_partial}));
  }
  bool Step(StandbyStep step) { return Send(Current({.step = step})).is_applied; }

  static MirroredChange Creation(std::string key, Revision revision, int64_t lease = 0) {
    return {{.key = std::move(key), .value = "new", .lease = lease}, revision, revision, 1};
  }
  static MirroredChange Deletion(std::string key, Revision revision) {
    return {.put = {.key = std::move(key)}, .mod_revision = revision};
  }
  int64_t TtlOf(int64_t lease) {
    return FindLease(*store_.machine().View(), lease).value().value_or(Lease()).ttl;
  }
  void Restart() {
    SYNOD_CHECK(store_.engine().Flush().ok());
    store_.Reopen();
  }

  Store store_;
  StandbyState state_;
};

TEST_F(StandbyTest, AppliesEachRevisionOnce) {
  const StandbyRequest request =
      Current({.changes = {{{"a", "2"}, 2, 6, 4}, Creation("b", 6), Deletion("a", 7)}});
  EXPECT_TRUE(Send(request).is_applied);
  EXPECT_FALSE(Send(request).is_applied);
  EXPECT_EQ(store_.revision(), 7);
  EXPECT_THAT(store_.Get("a", 6), ElementsAre(KeyValue{"a", "2", 2, 6, 4}));
  EXPECT_THAT(store_.Get("a"), IsEmpty());
  EXPECT_THAT(store_.Get("b"), ElementsAre(KeyValue{"b", "new", 6, 6, 1}));
}

TEST_F(StandbyTest, RevisionInPartsAppearsAtOnceEvenAcrossRestart) {
  const StandbyRequest first = Current({.changes = {Creation("b", 6)}, .is_partial = true});
  EXPECT_TRUE(Send(first).is_applied);
  EXPECT_FALSE(Send(first).is_applied);
  Restart();
  Mirror({Deletion("a", 6), Creation("c", 6)}, /*is_partial=*/true);
  EXPECT_EQ(store_.revision(), 5);
  EXPECT_THAT(store_.Get("b"), IsEmpty());

  Mirror({Creation("a", 6), Creation("d", 7)});
  EXPECT_EQ(store_.Range({.key = "a", .range_end = "z", .max_mod_revision = 6}).kvs.size(), 3U);
  EXPECT_THAT(store_.Get("a"), ElementsAre(KeyValue{"a", "new", 6, 6, 1}));
  EXPECT_EQ(store_.revision(), 7);
  EXPECT_EQ(store_.CountRecords(storage::Column::kMeta, "kv.staged."), 0U);
}

TEST_F(StandbyTest, RevisionThatDoesNotFitHasNoEffect) {
  const MirroredChange misfits[] = {Creation("a", 6),
                                    Deletion("x", 6),
                                    {{"a", "2"}, 2, 6, 5},
                                    {{"a", "2"}, 3, 6, 4},
                                    {{"x", "2"}, 2, 6, 2}};
  for (const MirroredChange& misfit : misfits)
    EXPECT_EQ(Mirror({Creation("b", 6), misfit}).diverged_key, misfit.put.key);
  EXPECT_EQ(Mirror({Creation("b", 7)}).diverged_key, "b");
  EXPECT_EQ(store_.revision(), 5);
  EXPECT_THAT(store_.Get("b"), IsEmpty());
}

TEST_F(StandbyTest, LeaseEndsOnlyAfterItsKeys) {
  Mirror({Creation("b", 6, /*lease=*/9)});
  Send(Current({.leases = {{9, 60}, {10, 30}}}));
  EXPECT_EQ(TtlOf(9), 60);
  EXPECT_EQ(TtlOf(10), 30);

  Send(Current({.leases = {{9, 0}, {10, 0}}}));
  EXPECT_EQ(TtlOf(9), 60);
  EXPECT_EQ(TtlOf(10), 0);
  Send(Current({.changes = {Deletion("b", 7)}, .leases = {{9, 0}}}));
  EXPECT_EQ(TtlOf(9), 0);
  EXPECT_EQ(store_.revision(), 7);
}

TEST_F(StandbyTest, AcceptsWritesOnlyAfterCommit) {
  const Request writes[] = {
      PutRequest{"k"},       DeleteRangeRequest{"a"},   TxnRequest(),  LeaseGrantRequest{1, 60},
      LeaseRevokeRequest{1}, AuthRequest{AddRole{"r"}}, ShardRequest()};
  EXPECT_FALSE(Step(StandbyStep::kCommitSwitch));
  ASSERT_TRUE(Step(StandbyStep::kBeginSwitch));
  Restart();
  for (const Request& write : writes) EXPECT_EQ(store_.Apply(write).error, Error::kStandby);

  ASSERT_TRUE(Step(StandbyStep::kCommitSwitch));
  EXPECT_EQ(store_.Put("k", "1").revision, 6);
  Restart();
  EXPECT_EQ(store_.Put("k", "2").revision, 7);
  EXPECT_FALSE(Step(StandbyStep::kAbortSwitch));
  EXPECT_FALSE(Mirror({Creation("b", 8)}).is_applied);
}

TEST_F(StandbyTest, LateRequestsOfAnEarlierEpochHaveNoEffect) {
  const StandbyRequest lease_update = Current({.leases = {{9, 60}}});
  Step(StandbyStep::kBeginSwitch);
  EXPECT_FALSE(Send(lease_update).is_applied);

  const StandbyRequest commit = Current({.step = StandbyStep::kCommitSwitch});
  const StandbyRequest abort = Current({.step = StandbyStep::kAbortSwitch});
  EXPECT_TRUE(Send(abort).is_applied);
  EXPECT_FALSE(Send(commit).is_applied);
  Step(StandbyStep::kBeginSwitch);
  EXPECT_FALSE(Send(commit).is_applied);
  EXPECT_FALSE(Send(abort).is_applied);
}

TEST_F(StandbyTest, FollowsOnlyOneCluster) {
  Mirror({});
  StandbyRequest request = Current({.changes = {Creation("b", 6)}});
  ++request.etcd_cluster_id;
  EXPECT_FALSE(Send(request).is_applied);
}

TEST_F(StandbyTest, SessionRemembersRejection) {
  const CommandHeader header{.request_id = "5/x"};
  EXPECT_EQ(store_.Apply(PutRequest{"k"}, header).error, Error::kStandby);
  Restart();
  EXPECT_EQ(store_.Apply(PutRequest{"k"}, header).error, Error::kStandby);
}

TEST(OrdinaryStoreTest, IgnoresStandbyRequests) {
  Store store;
  const Result result = store.Apply(StandbyRequest{.step = StandbyStep::kBeginSwitch});
  EXPECT_FALSE(std::get<StandbyResponse>(result.response).is_applied);
  EXPECT_EQ(store.Put("k", "1").error, Error::kNone);
}

}  // namespace
}  // namespace synod::kv
