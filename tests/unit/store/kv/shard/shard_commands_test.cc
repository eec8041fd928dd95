#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "services/store/kv/check_values.h"
#include "services/store/kv/lease_reads.h"
#include "services/store/kv/metadata_reads.h"
#include "services/store/kv/repair_reads.h"
#include "tests/unit/store/kv/support/sharded_stores.h"

namespace synod::kv {
namespace {

class ShardCommandsTest : public ShardedStoresTest {
 protected:
  static bool NeverCancel() { return false; }

  LeaseGrantId Grant(int64_t id) {
    return {id,
            std::get<LeaseGrantResponse>(root_.Apply(LeaseGrantRequest{id, 60}).response).grant_id};
  }

  static Error Put(ReplicatedStore& shard, const std::string& key, LeaseGrantId grant = {}) {
    return shard.Apply(PutRequest{key, "value", grant.lease}, {.lease_grants = {grant}}).error;
  }

  // Writes all keys in one revision.
  void Fill(const std::string& prefix, int count, int64_t lease = 0) {
    TxnRequest txn;
    for (int i = 0; i < count; ++i)
      txn.success.push_back(PutRequest{absl::StrCat(prefix, i), std::string(30, 'v'), lease});
    ASSERT_EQ(root_.Apply(txn).error, Error::kNone);
  }
};

TEST_F(ShardCommandsTest, RequiresInternalHeader) {
  const ShardRequest join{JoinCommand("s3").SerializeAsString()};
  EXPECT_EQ(Store().Apply(join).error, Error::kPermissionDenied);
  EXPECT_EQ(Text(s1_.Apply(ShardRequest{"\xff"}, {.member = NodeId(1)})), "not accepted at 1");
}

TEST_F(ShardCommandsTest, DestinationCompressesValuesOnlyFromVersion2) {
  const std::string value(100'000, 'v');
  const auto stored_size_after_move = [&](const std::string& key) {
    const Revision revision = root_.Apply(PutRequest{key, value}).revision;
    PurgeAndSettle(FinishMove(StartCopy(key, "s1")));
    EXPECT_TRUE(s1_.View()->Range({.key = key}).value().kvs.at(0).value == value);
    return ReadVersion(*s1_.View(), {key, {revision, 0}}, /*repair=*/false).value().size();
  };
  EXPECT_EQ(stored_size_after_move("a"), value.size());
  s1_.Apply(RaiseClusterVersionRequest{2});
  EXPECT_LT(stored_size_after_move("b"), 1000u);
}

TEST_F(ShardCommandsTest, OnlyEmptyClusterJoins) {
  const Request requests[] = {PutRequest{"a"}, LeaseGrantRequest{1, 60}, AuthRequest{AddUser{"u"}}};
  for (const Request& request : requests) {
    ReplicatedStore store;
    store.Apply(request);
    EXPECT_FALSE(store.Accepts(JoinCommand("s3")));
  }
  EXPECT_TRUE(s1_.Accepts(JoinCommand("s1")));
  EXPECT_FALSE(s1_.Accepts(JoinCommand("s3")));
  StartCopy("b", "s1");
  EXPECT_FALSE(s1_.Accepts(JoinCommand("s1")));
}

TEST_F(ShardCommandsTest, JoinRejectsInvalidNameOrMap) {
  ReplicatedStore store;
  EXPECT_FALSE(store.Accepts(JoinCommand("root")));
  RangeOf("a");
  RangeOf("ab");
  EXPECT_FALSE(store.Accepts(JoinCommand("s3")));
  map_.clear_ranges();
  map_.clear_shards();
  EXPECT_FALSE(store.Accepts(JoinCommand("s3")));
  EXPECT_EQ(store.View()->shard_state(), nullptr);
}

TEST_F(ShardCommandsTest, FrozenRevisionChangesOnlyWithNewFreeze) {
  PurgeAndSettle(FinishMove(StartCopy("b", "s1")));
  shardpb::Range& range = StartCopy("b", "s2");
  SetPhase(range, shardpb::Range::FROZEN);
  const Revision frozen = s1_.state().frozen_revision();
  Put(root_, "a");
  Publish();
  EXPECT_EQ(CopyPage(range).page().to().revision(), frozen);
  range.set_phase(shardpb::Range::COPYING);
  Commit();  // The other shards skip this version.
  SetPhase(range, shardpb::Range::FROZEN);
  EXPECT_EQ(s1_.state().frozen_revision(), frozen + 1);
  EXPECT_TRUE(shards_["s2"].state().copy().cursor().has_all_keys());
}

TEST_F(ShardCommandsTest, SessionStoresRejectionButRequestIdDoesNot) {
  const int64_t id = std::get<OpenSessionResponse>(root_.Apply(OpenSessionRequest{7}).response).id;
  const CommandHeader session{.session = SessionWrite{id, 7, 1, 1}};
  const PutRequest put{"b"};
  shardpb::Range& range = StartCopy("b", "s1");
  SetPhase(range, shardpb::Range::FROZEN);
  EXPECT_EQ(root_.Apply(put, session).placement->kind, Placement::Kind::kFrozen);
  EXPECT_EQ(root_.Apply(put, {.request_id = "1/x"}).error, Error::kWrongShard);
  SetPhase(range, shardpb::Range::COPYING);
  for (const Result& retry :
       {root_.Apply(put, session), *FindRetryResult(*root_.View(), {put, session}).value()}) {
    ASSERT_EQ(retry.error, Error::kWrongShard);
    EXPECT_TRUE(retry.is_duplicate && retry.placement->is_local());
  }
  EXPECT_EQ(root_.Apply(put, {.request_id = "1/x"}).error, Error::kNone);
}

TEST_F(ShardCommandsTest, RequestIdExecutesInOneShardOnly) {
  const PutRequest put{"b"};
  root_.Apply(put, {.request_id = "1/x"});
  PurgeAndSettle(FinishMove(StartCopy("b", "s1")));
  EXPECT_TRUE(root_.Apply(put, {.request_id = "1/x"}).is_duplicate);
  EXPECT_EQ(s1_.Apply(put, {.request_id = "1/x"}).error, Error::kRequestIdTooOld);
  Put(s1_, "b");
  const CommandHeader header{.request_id = absl::StrCat(s1_.revision(), "/y")};
  EXPECT_EQ(root_.Apply(put, header).error, Error::kWrongShard);
  EXPECT_EQ(s1_.Apply(put, header).error, Error::kNone);
  PurgeAndSettle(FinishMove(StartCopy("b", "root")));
  EXPECT_EQ(root_.Apply(put, header).error, Error::kRequestIdTooOld);
}

TEST_F(ShardCommandsTest, FullShardGivesUpRangeButImportsNothing) {
  Put(root_, "b");
  root_.Apply(AlarmRequest{.alarm = {NodeId(1), AlarmType::kNoSpace}});
  PurgeAndSettle(FinishMove(StartCopy("b", "s1")));
  EXPECT_EQ(Put(root_, "b"), Error::kWrongShard);
  EXPECT_EQ(root_.replicas[0]->machine().Precheck(PutRequest{"b"}, {}), Error::kNone);
  EXPECT_EQ(root_.replicas[0]->machine().Precheck(PutRequest{"a"}, {}), Error::kNoSpace);
  EXPECT_EQ(root_.Run(ImportCommand(Export(StartCopy("b", "root"), 1000))).error, Error::kNoSpace);
}

TEST_F(ShardCommandsTest, PurgeFreesValueLogWithoutCompaction) {
  Fill("b", 300);
  Store& replica = *s1_.replicas[0];
  for (const bool restarts : {false, true}) {
    shardpb::Range& range = StartCopy("b", "s1");
    CatchUp(range);
    replica.SweepAll();
    EXPECT_FALSE(replica.engine().ListValueFiles().empty());
    PurgeAndSettle(range);
    if (restarts) s1_.Restart();
    replica.SweepAll();
    EXPECT_TRUE(replica.engine().ListValueFiles().empty());
    EXPECT_EQ(replica.CountRecords(storage::Column::kCurrent), 0u);
    EXPECT_EQ(replica.CountRecords(storage::Column::kHistory), 0u);
  }
}

TEST_F(ShardCommandsTest, LargeRevisionSpansPages) {
  const shardpb::Range& range = StartCopy("b", "s1");
  CatchUp(range);
  Grant(1);
  const Request deletes[] = {DeleteRangeRequest{"a", "z"}, LeaseRevokeRequest{1, 0, true}};
  for (const Request& request : deletes) {
    Fill("b", 600, /*lease=*/1);
    EXPECT_GT(CatchUp(range), 30);
    EXPECT_EQ(s1_.Count("b"), 600);
    root_.Apply(request);
    EXPECT_GT(CatchUp(range), 30);
    EXPECT_EQ(s1_.Count("b"), 0);
  }
}

TEST_F(ShardCommandsTest, PageHoldsOnlyLastChangeOfKey) {
  const shardpb::Range& range = StartCopy("b", "s1");
  CatchUp(range);
  for (int i = 0; i < 100; ++i) Put(root_, "b");
  const shardpb::ExportResponse response = CopyPage(range);
  ASSERT_EQ(response.page().keys_size(), 1);
  EXPECT_EQ(response.page().keys(0).version(), 100);
}

TEST_F(ShardCommandsTest, PageScansBoundedPartOfOtherKeys) {
  const shardpb::Range& range = StartCopy("b", "s1");
  CatchUp(range);
  for (int i = 0; i < 70; ++i) Fill("a", 1000);
  EXPECT_EQ(CatchUp(range), 2);
}

TEST_F(ShardCommandsTest, KeysAdvanceWhileChangesFillPages) {
  Fill("b", 50);
  const shardpb::Range& range = StartCopy("b", "s1");
  for (int pages = 0; !CopyPage(range).page().to().has_all_keys(); ++pages) {
    ASSERT_LT(pages, 20);
    Fill("b", 50);
  }
  CatchUp(range);
  EXPECT_EQ(s1_.Count("b"), 50);
}

TEST_F(ShardCommandsTest, DeleteReachesKeysThatAreCopiedInSamePage) {
  Fill("b", 30);
  const shardpb::Range& range = StartCopy("b", "s1");
  ASSERT_LT(CopyPage(range).page().keys_size(), 20);
  // A page examines 65,536 changes, so the next one ends after 20 of the deleted keys.
  for (int i = 0; i < 65; ++i) Fill("a", 1000);
  Fill("a", 516);
  root_.Apply(DeleteRangeRequest{"b", "c"});
  root_.view_count = 0;  // Selects the replica that deletes keys individually.
  CopyPage(range, /*max_bytes=*/1 << 20);
  CatchUp(range);
  EXPECT_EQ(s1_.Count("b"), 0);
}

TEST_F(ShardCommandsTest, BulkDeleteDoesNotHideOlderImports) {
  const LeaseGrantId grant = Grant(1);
  Put(root_, "b", grant);
  Put(root_, "d", grant);
  FinishMove(StartCopy("b", "s1"));
  s1_.Run(EndLeaseCommand(grant));
  FinishMove(StartCopy("d", "s1"));
  EXPECT_EQ(s1_.Count("d"), 1);
}

TEST_F(ShardCommandsTest, UnsweptBulkDeleteDoesNotHideReturningKeys) {
  const LeaseGrantId grant = Grant(1);
  Put(root_, "b1", grant);
  Put(root_, "b2", grant);
  root_.Apply(DeleteRangeRequest{"b2"});
  Put(root_, "b3");
  Put(root_, "b4");
  root_.Apply(DeleteRangeRequest{"b3", "c"});
  PurgeAndSettle(FinishMove(StartCopy("b", "s1")));
  Put(s1_, "b3");
  FinishMove(StartCopy("b", "root"));
  EXPECT_EQ(root_.Count("b"), 2);
  root_.replicas[0]->SweepAll();
  EXPECT_EQ(root_.Count("b"), 2);
}

TEST_F(ShardCommandsTest, EndLeaseDistinguishesGrantsOfOneLease) {
  FinishMove(StartCopy("b", "s1"));
  EXPECT_EQ(Put(s1_, "b", {-1, 0}), Error::kLeaseNotFound);
  for (const char* key : {"b1", "b2", "b3"}) Put(s1_, key, {-1, 1});
  Put(s1_, "b2", {-1, 2});
  shardpb::ListGrantsRequest request;
  *request.mutable_after() = ListGrants(*s1_.View(), request, 1).value().next();
  const shardpb::ListGrantsResponse last = ListGrants(*s1_.View(), request, 2).value();
  ASSERT_EQ(last.grants_size(), 1);
  EXPECT_EQ(last.grants(0).grant_id(), 2);
  EXPECT_FALSE(last.has_next());
  for (const int remaining : {2, 1, 1}) {
    s1_.Run(EndLeaseCommand({-1, 1}), /*allowance=*/1);
    s1_.Restart();
    EXPECT_EQ(s1_.Count("b"), remaining);
  }
}

TEST_F(ShardCommandsTest, RevocationLeavesFrozenKeysToAudit) {
  const LeaseGrantId grant = Grant(1);
  for (const char* key : {"a", "b", "c"}) Put(root_, key, grant);
  shardpb::Range& range = StartCopy("b", "s1");
  SetPhase(range, shardpb::Range::FROZEN);
  EXPECT_FALSE(HasGrantEnded(*root_.View(), grant).value());
  root_.Apply(LeaseRevokeRequest{1});
  EXPECT_TRUE(HasGrantEnded(*root_.View(), grant).value());
  EXPECT_FALSE(HasGrantEnded(*root_.View(), {1, grant.grant_id + 1}).value());
  EXPECT_EQ(root_.Count("b"), 1);
  EXPECT_EQ(root_.Count("c"), 0);
  EXPECT_EQ(ListGrants(*root_.View(), {}, 9).value().grants_size(), 1);
  CatchUp(range);
  HandOver(range);
  EXPECT_EQ(ListGrants(*root_.View(), {}, 9).value().grants_size(), 0);
  s1_.Run(EndLeaseCommand(grant));
  EXPECT_EQ(s1_.Count("b"), 0);
}

TEST_F(ShardCommandsTest, PartialRevocationFindsKeysThatReturnLater) {
  const LeaseGrantId grant = Grant(1);
  for (const char* key : {"b", "c", "d"}) Put(root_, key, grant);
  PurgeAndSettle(FinishMove(StartCopy("b", "s1")));
  shardpb::Range& range = StartCopy("b", "root");
  CatchUp(range);
  root_.Apply(LeaseRevokeRequest{1, 0, true}, {.allowance = 1});
  FinishMove(range);
  EXPECT_EQ(KeysOfLease(*root_.View(), 1, {NeverCancel}).value(),
            (std::vector<std::string>{"b", "d"}));
}

TEST_F(ShardCommandsTest, IgnoresComparisonsEvaluatedBeforeHandOver) {
  Put(root_, "b");
  shardpb::Range& range = StartCopy("b", "s1");
  SetPhase(range, shardpb::Range::FROZEN);
  Put(root_, "a");
  SyncAll();  // The destination is above the final revision, but has no keys yet.
  const TxnRequest has_value{
      .compare = {{.target = CompareTarget::kValue, .key = "b", .value = "x"}}};
  const auto checks =
      CheckValues(*s1_.View(), FindValueDependencies(has_value), {NeverCancel}).value();
  CatchUp(range);
  HandOver(range);
  const Result result = s1_.Apply(has_value, {.value_checks = checks});
  EXPECT_FALSE(std::get<TxnResponse>(result.response).succeeded);
}

TEST_F(ShardCommandsTest, ImportedVersionCanRepairPeerButHasNoHistory) {
  Put(root_, "b");
  Put(root_, "b");
  shardpb::Range& range = StartCopy("b", "s1");
  CatchUp(range);
  for (const bool is_owner : {false, true}) {
    if (is_owner) FinishMove(range);
    EXPECT_EQ(ReadVersion(*s1_.View(), {"b", {3, 0}}, /*repair=*/false).value_or(""), "value");
    EXPECT_TRUE(
        absl::IsNotFound(ReadVersion(*s1_.View(), {"b", {2, 0}}, /*repair=*/false).status()));
    EXPECT_EQ(s1_.View()->Range({.key = "b", .revision = 2}).error_or(Error::kNone),
              Error::kCompacted);
  }
}

TEST_F(ShardCommandsTest, DiscardedRangeReturnsEmpty) {
  Fill("b", 20);
  root_.Apply(DeleteRangeRequest{"b1", "b5"});
  shardpb::Range& range = FinishMove(StartCopy("b", "s1"));
  range.set_owner("root");
  range.clear_other();
  SetPhase(range, shardpb::Range::DISCARDING);
  const uint32_t hash = root_.replicas[1]->machine().Hash().value();
  while (PurgeStep(root_, range).has_purge())
    EXPECT_EQ(root_.replicas[0]->machine().Hash().value(), hash);
  EXPECT_EQ(Put(root_, "b"), Error::kWrongShard);
  shardpb::Command bump;
  bump.mutable_sync()->set_revision(1000);
  bump.mutable_sync()->set_compact_revision(1000);
  EXPECT_TRUE(root_.Accepts(bump));
  Settle(range);
  EXPECT_EQ(root_.View()->compact_revision(), 1000);
  EXPECT_EQ(Put(root_, "b"), Error::kNone);
  EXPECT_EQ(root_.Count("b"), 1);
}

TEST_F(ShardCommandsTest, SyncInstallsUsersAndDropsEntriesOfDeletedOnes) {
  FinishMove(StartCopy("b", "s1"));
  const CommandHeader header{.request_id = absl::StrCat(s1_.revision(), "/x"),
                             .principal = {"u", 99}};
  const auto is_duplicate_after = [&](const AuthChange& change) {
    root_.Apply(AuthRequest{change});
    SyncAll();
    return s1_.Apply(PutRequest{"b"}, header).is_duplicate;
  };
  EXPECT_FALSE(is_duplicate_after(AddUser{"u"}));
  s1_.Apply(ExtendLoginRequest{"u", 10, 20, 1});
  const shardpb::Command stale_sync = SyncCommand();
  EXPECT_TRUE(is_duplicate_after(ChangePassword{"u", "hash"}));
  EXPECT_FALSE(is_duplicate_after(DeleteUser{"u"}));
  EXPECT_EQ(FindLoginExpiry(*s1_.View(), "u", 10).value(), 10);
  s1_.Run(stale_sync);
  s1_.Restart();
  EXPECT_EQ(s1_.View()->auth().Encode(), root_.View()->auth().Encode());
}

TEST_F(ShardCommandsTest, LeasePermissionsCoverOnlyOwnRanges) {
  const LeaseGrantId grant = Grant(1);
  Put(root_, "b9", grant);
  FinishMove(StartCopy("b", "s1"));
  const AuthChange changes[] = {
      AddUser{"root"},     GrantRole{"root", "root"},
      AddUser{"u"},        AddRole{"r"},
      GrantRole{"u", "r"}, GrantPermission{"r", {PermissionType::kWrite, "a", "b5"}},
      EnableAuth{"key"}};
  for (const AuthChange& change : changes) root_.Apply(AuthRequest{change});
  SyncAll();
  const CommandHeader header{.principal = {"u", 99}, .lease_grants = {grant}};
  EXPECT_EQ(root_.Apply(PutRequest{"a", "", 1}, header).error, Error::kNone);
  EXPECT_EQ(s1_.Apply(PutRequest{"b", "", 1}, header).error, Error::kPermissionDenied);
}

}  // namespace
}  // namespace synod::kv
