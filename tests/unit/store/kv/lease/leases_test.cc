// Tests how the state machine grants, revokes and checkpoints leases, and how it recovers them
// after a crash. Each lease has both a lease ID and a grant ID. The grant ID is a sequence number
// that distinguishes leases with the same lease ID. Expected leases are written as Lease{lease ID,
// TTL, remaining TTL, grant ID}.
#include "services/store/kv/lease/leases.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "services/store/kv/lease_reads.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::kv {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

const CommandHeader kFirstLeaderHeader{.ballot_round = 3, .ballot_node = NodeId(1)};
const CommandHeader kNextLeaderHeader{.ballot_round = 3, .ballot_node = NodeId(2)};

class LeasesTest : public ::testing::Test {
 protected:
  Error Grant(int64_t id, int64_t ttl = 60) {
    return store_.Apply(LeaseGrantRequest{id, ttl}).error;
  }
  Error Put(const std::string& key, int64_t lease) {
    return store_.Apply(PutRequest{.key = key, .value = "v", .lease = lease}).error;
  }
  Result Revoke(int64_t id) {
    return store_.Apply(LeaseRevokeRequest{.id = id, .allow_large = true});
  }

  // Applies `request` as an internal command proposed by `leader`.
  Result ApplyAsLeader(const CommandHeader& leader, const Request& request) {
    const std::string command = EncodeCommand(request, leader);
    return store_.ApplyEncoded({command})[0];
  }

  std::vector<Lease> Leases() { return ListLeases(*store_.machine().View(), 0, 100).value(); }
  std::vector<std::string> KeysOfLease(int64_t lease) {
    return kv::KeysOfLease(*store_.machine().View(), lease, {[] { return false; }}).value();
  }
  size_t CountIndexRecords(int64_t lease, int64_t grant_id = 1) {
    return store_.CountRecords(storage::Column::kMeta, LeaseIndexKey(lease, grant_id));
  }

  Store store_;
};

TEST_F(LeasesTest, RejectsDuplicateId) {
  EXPECT_EQ(Grant(7, 60), Error::kNone);
  EXPECT_EQ(Grant(7, 90), Error::kLeaseExists);
  EXPECT_EQ(Grant(-1), Error::kNone);
  EXPECT_EQ(Grant(INT64_MAX), Error::kNone);
  EXPECT_THAT(Leases(),
              ElementsAre(Lease{7, 60, 0, 1}, Lease{INT64_MAX, 60, 0, 3}, Lease{-1, 60, 0, 2}));
  EXPECT_THAT(ListLeases(*store_.machine().View(), 7, 1).value(),
              ElementsAre(Lease{INT64_MAX, 60, 0, 3}));
  EXPECT_EQ(store_.revision(), 1) << "grants do not advance the revision";
}

TEST_F(LeasesTest, RevokeDeletesAllKeysInOneRevision) {
  Grant(7);
  Grant(8);
  for (const char* key : {"c", "a", "b"}) EXPECT_EQ(Put(key, 7), Error::kNone);
  Put("other", 8);
  Put("free", 0);
  EXPECT_THAT(KeysOfLease(7), ElementsAre("a", "b", "c"));
  const Revision revision_before = store_.revision();

  const Result result = Revoke(7);
  EXPECT_EQ(result.error, Error::kNone);
  EXPECT_EQ(result.revision, revision_before + 1);
  EXPECT_THAT(store_.Get("a"), IsEmpty());
  EXPECT_EQ(store_.Get("a", revision_before).size(), 1u);
  EXPECT_EQ(store_.Range({.key = NulKey(), .range_end = NulKey()}).count, 2);
  EXPECT_THAT(Leases(), ElementsAre(Lease{8, 60, 0, 2}));
  EXPECT_EQ(CountIndexRecords(7), 0u);
  EXPECT_EQ(Put("a", 7), Error::kLeaseNotFound);
  EXPECT_EQ(Revoke(7).error, Error::kLeaseNotFound);
  Grant(9);
  EXPECT_EQ(Revoke(9).revision, revision_before + 1)
      << "revoking an empty lease does not advance the revision";
}

// Revokes a lease with a very large number of keys (see etcd#9294).
TEST_F(LeasesTest, RevokeDeletesHundredThousandKeysInOneRevision) {
  constexpr int kLeasedKeyCount = 100'000;
  Grant(7);
  store_.Put("free", "v");
  for (int batch_start = 0; batch_start < kLeasedKeyCount; batch_start += 1000) {
    std::vector<std::string> puts;
    for (int i = batch_start; i < batch_start + 1000; ++i) {
      puts.push_back(EncodeCommand(PutRequest{.key = absl::StrCat("k", i), .lease = 7}));
    }
    store_.ApplyEncoded({puts.begin(), puts.end()});
  }
  const Revision revision_before = store_.revision();
  const Result result = Revoke(7);
  EXPECT_EQ(result.revision, revision_before + 1);
  EXPECT_EQ(std::get<LeaseRevokeResponse>(result.response).keys, kLeasedKeyCount);
  EXPECT_EQ(store_.Range({.key = NulKey(), .range_end = NulKey()}).count, 1);
}

TEST_F(LeasesTest, RevokeKeepsUnleasedKeyBetweenLeasedKeys) {
  Grant(7);
  for (int i = 0; i < 2000; ++i) Put(absl::StrCat("k", i), i == 500 ? 0 : 7);
  EXPECT_EQ(std::get<LeaseRevokeResponse>(Revoke(7).response).keys, 1999);
  EXPECT_EQ(store_.Range({.key = NulKey(), .range_end = NulKey()}).count, 1);
}

TEST_F(LeasesTest, KeyIsAttachedOnlyToLeaseOfItsLatestPut) {
  Grant(7);
  Grant(8);
  for (const char* key : {"moved", "freed", "deleted", "kept"}) Put(key, 7);
  Put("moved", 8);
  Put("freed", 0);
  store_.Delete("deleted");
  store_.Apply(PutRequest{.key = "kept", .value = "new", .ignore_lease = true});
  EXPECT_THAT(KeysOfLease(7), ElementsAre("kept"));
  Revoke(7);
  EXPECT_THAT(store_.Get("kept"), IsEmpty());
  EXPECT_EQ(store_.Range({.key = NulKey(), .range_end = NulKey()}).count, 2);
  EXPECT_EQ(store_.Get("moved")[0].lease, 8);
}

// A delete of a large range (a bulk delete) does not visit individual keys, so it leaves stale
// entries in the lease index. A new lease with the same ID must not inherit these entries.
TEST_F(LeasesTest, BulkDeletedKeysAreDetached) {
  Grant(7);
  for (int i = 0; i < 3000; ++i) Put(absl::StrCat("k", i), 7);
  store_.Delete("k", "l");
  EXPECT_THAT(KeysOfLease(7), IsEmpty());
  const Revision revision_before = store_.revision();
  EXPECT_EQ(Revoke(7).revision, revision_before);
  Grant(7);
  EXPECT_EQ(CountIndexRecords(7, /*grant_id=*/2), 0u);
  store_.Put("k1", "free");
  Put("k2", 7);
  EXPECT_THAT(KeysOfLease(7), ElementsAre("k2"));
  Revoke(7);
  EXPECT_EQ(store_.Range({.key = NulKey(), .range_end = NulKey()}).count, 1);
}

TEST_F(LeasesTest, GarbageCollectionRemovesIndexRecordsOfBulkDeletedKeys) {
  Grant(7);
  for (int i = 0; i < 3000; ++i) Put(absl::StrCat("k", i), 7);
  store_.Delete("k", "l");
  store_.Compact(store_.revision());
  store_.SweepAll();  // Garbage-collects the compacted data.
  EXPECT_EQ(CountIndexRecords(7), 0u);
}

TEST_F(LeasesTest, RestartRestoresLeasesAsOfLastFlush) {
  Grant(7);
  Put("a", 7);
  ASSERT_TRUE(store_.engine().Flush().ok());
  Put("b", 7);
  Revoke(7);
  store_.Reopen();  // Discards all writes since the last flush.
  EXPECT_THAT(Leases(), ElementsAre(Lease{7, 60, 0, 1}));
  EXPECT_THAT(KeysOfLease(7), ElementsAre("a"));
  EXPECT_EQ(Revoke(7).error, Error::kNone);
  EXPECT_THAT(store_.Get("a"), IsEmpty());
}

TEST_F(LeasesTest, RejectsCommandsFromPreviousLeader) {
  Grant(7);
  Grant(8);
  EXPECT_EQ(ApplyAsLeader(kFirstLeaderHeader, LeaseRevokeRequest{7}).error, Error::kLeaderChanged)
      << "a leader cannot revoke leases until its first checkpoint has been applied";
  EXPECT_EQ(ApplyAsLeader(kFirstLeaderHeader, LeaseCheckpointRequest()).error, Error::kNone);
  EXPECT_EQ(ApplyAsLeader(kFirstLeaderHeader, LeaseRevokeRequest{7}).error, Error::kNone);

  // Delayed commands from the previous leader must be rejected, because a client may have renewed
  // the lease with the new leader.
  EXPECT_EQ(ApplyAsLeader(kNextLeaderHeader, LeaseCheckpointRequest()).error, Error::kNone);
  EXPECT_EQ(ApplyAsLeader(kFirstLeaderHeader, LeaseRevokeRequest{8}).error, Error::kLeaderChanged);
  EXPECT_EQ(ApplyAsLeader(kFirstLeaderHeader, LeaseCheckpointRequest{{{8, 2, 5000}}}).error,
            Error::kLeaderChanged);
  EXPECT_THAT(Leases(), ElementsAre(Lease{8, 60, 0, 2}));
  EXPECT_EQ(Revoke(8).error, Error::kNone)
      << "a leader change must not affect revocations requested by clients";
}

TEST_F(LeasesTest, CheckpointedTtlDecreasesAsLeaseClockAdvances) {
  Grant(7);
  Grant(8);
  ApplyAsLeader(kFirstLeaderHeader, LeaseCheckpointRequest{{{7, 1, 25'000}, {9, 3, 5'000}}});
  EXPECT_THAT(Leases(), ElementsAre(Lease{7, 60, 25, 1}, Lease{8, 60, 0, 2}));
  ApplyAsLeader(kFirstLeaderHeader, LeaseCheckpointRequest{.time_ms = 10'900});
  EXPECT_EQ(Leases()[0].remaining_ttl, 15) << "the remaining TTL should be rounded up";
  const Result takeover_result = ApplyAsLeader(kNextLeaderHeader, LeaseCheckpointRequest());
  EXPECT_EQ(std::get<LeaseCheckpointResponse>(takeover_result.response).time_ms, 10'900);
  ApplyAsLeader(kNextLeaderHeader, LeaseCheckpointRequest{.time_ms = 99'000});
  EXPECT_EQ(Leases()[0].remaining_ttl, 1)
      << "an expired lease should report 1, because 0 stands for the full TTL";
  ApplyAsLeader(kNextLeaderHeader, LeaseCheckpointRequest{{{7, 1, 0}}});
  EXPECT_THAT(Leases(), ElementsAre(Lease{7, 60, 0, 1}, Lease{8, 60, 0, 2}));
}

TEST_F(LeasesTest, CommandsForRevokedLeaseDoNotAffectNewLeaseWithSameId) {
  ApplyAsLeader(kFirstLeaderHeader, LeaseCheckpointRequest());
  Grant(500, 2);
  Revoke(500);
  Grant(500, 600);
  Put("a", 500);
  ApplyAsLeader(kFirstLeaderHeader,
                LeaseCheckpointRequest{{{.id = 500, .grant_id = 1, .time_ms = 1000}}});
  EXPECT_EQ(ApplyAsLeader(kFirstLeaderHeader, LeaseRevokeRequest{.id = 500, .grant_id = 1}).error,
            Error::kNone);
  EXPECT_THAT(Leases(), ElementsAre(Lease{500, 600, 0, 2}));
  EXPECT_THAT(KeysOfLease(500), ElementsAre("a"));
}

TEST_F(LeasesTest, GrantFailsWhileNoSpaceAlarmIsActive) {
  Grant(7);
  Put("a", 7);
  store_.Apply(
      AlarmRequest{.action = AlarmAction::kActivate, .alarm = {NodeId(1), AlarmType::kNoSpace}});
  EXPECT_EQ(Grant(8), Error::kNoSpace);
  EXPECT_EQ(Revoke(7).error, Error::kNone);
}

}  // namespace
}  // namespace synod::kv
