// Tests the v3lockpb.Lock service through a gRPC client. The fixture extends CandidatesTest, in
// which a candidate is a client that competes for a lock or in an election. Errors are compared as
// strings of the form "CODE message", where CODE is the numeric gRPC status code.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "absl/strings/substitute.h"
#include "common/base/check.h"
#include "etcd/kv.grpc.pb.h"
#include "etcd/lock.grpc.pb.h"
#include "google/protobuf/text_format.h"
#include "services/api/locks/candidates.h"
#include "services/store/kv/lease_reads.h"
#include "tests/unit/api/support/candidates_fixture.h"

namespace synod::api {
namespace {

using ::testing::StartsWith;

class LockServiceTest : public CandidatesTest {
 protected:
  using PendingLock = AsyncCall<v3lockpb::LockResponse>;

  LockServiceTest() { harness.node.Apply(kv::RaiseClusterVersionRequest{2}); }

  std::unique_ptr<PendingLock> Lock(int64_t lease) {
    return std::make_unique<PendingLock>([this, lease](auto* context, auto* response) {
      v3lockpb::LockRequest request;
      request.set_name("l");
      request.set_lease(lease);
      return lock->Lock(context, request, response);
    });
  }
  std::string Unlock(const std::string& key) {
    Context context;
    v3lockpb::UnlockRequest request;
    request.set_key(key);
    v3lockpb::UnlockResponse response;
    return Text(lock->Unlock(&context, request, &response));
  }
  // Sends the transaction with which etcd's client library joins a queue.
  etcdserverpb::TxnResponse CreateOrRead(const std::string& key, int64_t lease) {
    etcdserverpb::TxnRequest request;
    SYNOD_CHECK(google::protobuf::TextFormat::ParseFromString(
        absl::Substitute("compare { target: CREATE key: '$0' create_revision: 0 } "
                         "success { request_put { key: '$0' lease: $1 } } "
                         "failure { request_range { key: '$0' } }",
                         key, lease),
        &request));
    Context context;
    etcdserverpb::TxnResponse response;
    EXPECT_EQ(Text(etcdserverpb::KV::NewStub(harness.channel)->Txn(&context, request, &response)),
              "OK");
    return response;
  }

  std::unique_ptr<v3lockpb::Lock::Stub> lock = v3lockpb::Lock::NewStub(harness.channel);
};

TEST_F(LockServiceTest, CreatesKeyAttachedToLease) {
  const auto holder = Lock(2);
  ASSERT_EQ(holder->Wait(), "OK");
  EXPECT_EQ(holder->response().key(), "l/2");
  EXPECT_EQ(holder->response().header().revision(), 2);
  const kv::RangeResponse key = harness.node.View()->Range({.key = "l/2"}).value();
  ASSERT_EQ(key.count, 1);
  EXPECT_EQ(key.kvs[0].lease, 2);
  EXPECT_EQ(key.kvs[0].value, "");
  EXPECT_EQ(Unlock("l/2"), "OK");
  EXPECT_FALSE(HasKey("l/2"));
}

TEST_F(LockServiceTest, IsReentrantWithinSession) {
  EXPECT_EQ(Lock(1)->Wait(), "OK");
  const auto second_call = Lock(1);
  EXPECT_EQ(second_call->Wait(), "OK");
  EXPECT_EQ(second_call->response().key(), "l/1");
  // The second call rewrites the key. As a result, an earlier call that is still running will not
  // delete the key if it fails.
  EXPECT_EQ(second_call->response().header().revision(), 3);
}

TEST_F(LockServiceTest, GrantsDefaultLeaseWhenNoneIsGiven) {
  const auto holder = Lock(0);
  ASSERT_EQ(holder->Wait(), "OK");
  EXPECT_THAT(holder->response().key(), StartsWith("l/"));
  const auto key = harness.node.View()->Range({.key = holder->response().key()}).value();
  ASSERT_EQ(key.count, 1);
  const auto lease = kv::FindLease(*harness.node.View(), key.kvs[0].lease).value();
  ASSERT_TRUE(lease.has_value());
  EXPECT_EQ(lease->ttl, 60);
}

TEST_F(LockServiceTest, GrantsLockToWaitersInFifoOrder) {
  ASSERT_EQ(Lock(2)->Wait(), "OK");
  const auto first_waiter = Lock(3);
  ASSERT_TRUE(AwaitKey("l/3"));
  const auto second_waiter = Lock(1);
  ASSERT_TRUE(AwaitKey("l/1"));
  EXPECT_EQ(Unlock("l/2"), "OK");
  EXPECT_EQ(first_waiter->Wait(), "OK");
  EXPECT_EQ(first_waiter->response().header().revision(), 5)
      << "expected the revision at which the previous holder released the lock";
  EXPECT_FALSE(second_waiter->is_done());
  Revoke(3);
  EXPECT_EQ(second_waiter->Wait(), "OK");
}

// etcd's client library implements locks by writing the lock keys directly, without the Lock
// service.
TEST_F(LockServiceTest, RespectsLockKeysWrittenDirectly) {
  harness.node.Apply(kv::PutRequest{.key = "l/abc", .lease = 1});
  const auto waiter = Lock(2);
  ASSERT_TRUE(AwaitKey("l/2"));
  harness.node.Apply(kv::PutRequest{.key = "l/abc", .value = "still here", .lease = 1});
  harness.node.Apply(kv::PutRequest{.key = "la", .value = "another lock"});
  EXPECT_FALSE(waiter->is_done());
  Delete("l/abc");
  EXPECT_EQ(waiter->Wait(), "OK");
}

TEST_F(LockServiceTest, WaiterWithRevokedLeaseCannotAcquireLock) {
  ASSERT_EQ(Lock(1)->Wait(), "OK");
  const auto waiter = Lock(2);
  ASSERT_TRUE(AwaitKey("l/2"));
  Revoke(2);
  EXPECT_EQ(waiter->Wait(), "2 mutex: session is expired")
      << "the waiter must fail while the lock is still held";
  EXPECT_TRUE(HasKey("l/1"));
  EXPECT_EQ(Lock(2)->Wait(), "2 etcdserver: requested lease not found");
}

TEST_F(LockServiceTest, UnlockOfMissingKeySucceeds) {
  EXPECT_EQ(Unlock("l/1"), "OK");
  EXPECT_EQ(Unlock(""), "2 etcdserver: key is not provided");
}

TEST_F(LockServiceTest, CanceledWaiterDoesNotBlockOtherWaiters) {
  ASSERT_EQ(Lock(1)->Wait(), "OK");
  const auto canceled_waiter = Lock(2);
  ASSERT_TRUE(AwaitKey("l/2"));
  const auto remaining_waiter = Lock(3);
  ASSERT_TRUE(AwaitKey("l/3"));
  canceled_waiter->Cancel();
  EXPECT_TRUE(AwaitKey("l/2", false));
  Delete("l/1");
  EXPECT_EQ(remaining_waiter->Wait(), "OK");
}

// Simulates a Lock request that is delayed on a paused node. By the time the request is applied,
// the client has retried and acquired the lock. The delayed request then times out, but it must not
// delete the lock key.
TEST_F(LockServiceTest, FailureOfDelayedRequestDoesNotReleaseLock) {
  ASSERT_EQ(Lock(1)->Wait(), "OK");
  harness.node.HoldRanges(true);  // Blocks range reads.
  const auto delayed_request = Lock(1);
  ASSERT_TRUE(harness.node.AwaitHeldRanges(1));
  harness.node.Advance(absl::Minutes(2));
  EXPECT_THAT(delayed_request->Wait(), StartsWith("14 "));
  harness.node.HoldRanges(false);
  EXPECT_TRUE(HasKey("l/1"));
}

TEST_F(LockServiceTest, KeyThatIsWrittenAfterCallHasFailedIsDeleted) {
  ASSERT_EQ(Lock(1)->Wait(), "OK");
  harness.node.FailWith(group::Failure::kTimeout);
  EXPECT_THAT(Lock(2)->Wait(), StartsWith("14 "));
  harness.node.FailWith(group::Failure::kNone);
  const kv::Revision before = harness.node.View()->revision();
  harness.node.ApplyLate();
  EXPECT_TRUE(AwaitKey("l/2", false));
  EXPECT_EQ(harness.node.View()->revision(), before + 2) << "the key was written and deleted";
}

TEST_F(LockServiceTest, LateWriteLeavesKeyOfOtherCallWithSameLease) {
  ASSERT_EQ(Lock(1)->Wait(), "OK");
  harness.node.FailWith(group::Failure::kTimeout);
  EXPECT_THAT(Lock(2)->Wait(), StartsWith("14 "));
  harness.node.FailWith(group::Failure::kNone);
  harness.node.Apply(kv::PutRequest{.key = "l/2", .lease = 2});
  harness.node.ApplyLate();
  ASSERT_EQ(Lock(1)->Wait(), "OK");  // Follows any write that the late result has caused.
  EXPECT_TRUE(HasKey("l/2"));
}

TEST_F(LockServiceTest, DelayedWithdrawalLeavesKeyThatClientLibraryHasAdopted) {
  const kv::Revision revision =
      harness.node.Apply(kv::PutRequest{.key = "l/2", .value = "v", .lease = 2});
  const etcdserverpb::TxnResponse adoption = CreateOrRead("l/2", 2);
  EXPECT_FALSE(adoption.succeeded());
  ASSERT_EQ(adoption.responses_size(), 1);
  EXPECT_EQ(adoption.responses(0).response_range().kvs(0).create_revision(), revision);

  harness.node.Apply(
      TxnToWithdraw({.key = "l/2", .create_revision = revision, .mod_revision = revision}));
  const kv::RangeResponse key = harness.node.View()->Range({.key = "l/2"}).value();
  ASSERT_EQ(key.count, 1);
  EXPECT_EQ(key.kvs[0].create_revision, revision);
  EXPECT_EQ(key.kvs[0].value, "v");
  EXPECT_EQ(key.kvs[0].lease, 2);
}

TEST_F(LockServiceTest, CanceledCallLeavesKeyThatClientLibraryHasCreatedMeanwhile) {
  ASSERT_EQ(Lock(1)->Wait(), "OK");
  harness.node.Stall(true);
  const auto canceled = Lock(2);
  ASSERT_TRUE(harness.node.AwaitStalledRequests(1));
  canceled->Cancel();
  canceled->Wait();
  // This call shares the connection, so the server has now seen the cancellation.
  ASSERT_EQ(Unlock(""), "2 etcdserver: key is not provided");
  const kv::Revision created = harness.node.Apply(kv::PutRequest{.key = "l/2", .lease = 2});
  harness.node.Stall(false);

  // A withdrawal would take fewer steps than these calls.
  for (int i = 0; i < 3; ++i) ASSERT_EQ(Lock(1)->Wait(), "OK");
  const kv::RangeResponse key = harness.node.View()->Range({.key = "l/2"}).value();
  ASSERT_EQ(key.count, 1);
  EXPECT_EQ(key.kvs[0].create_revision, created);
  EXPECT_EQ(key.kvs[0].version, 2);
}

TEST_F(LockServiceTest, ReadOfKeyThatIsNotNamedAfterItsLeaseWritesNothing) {
  for (const std::string key : {"l/3", "l2", "2", "l/2/x"}) {
    const kv::Revision created = CreateOrRead(key, 2).header().revision();
    EXPECT_EQ(CreateOrRead(key, 2).header().revision(), created) << key;
  }
}

TEST_F(LockServiceTest, KeyOfCanceledWaiterIsDeletedOnceClusterRecovers) {
  ASSERT_EQ(Lock(1)->Wait(), "OK");
  const auto canceled_waiter = Lock(2);
  ASSERT_TRUE(AwaitKey("l/2"));
  harness.node.FailWith(group::Failure::kTimeoutLeaderFailed);
  canceled_waiter->Cancel();
  for (int attempt = 0; attempt < 2; ++attempt) {  // Waits for two attempts to delete the key.
    const MonotonicTime previous_deadline = harness.node.max_deadline();
    ASSERT_TRUE(testing::Await(absl::Seconds(20),
                               [&] { return harness.node.max_deadline() > previous_deadline; }));
  }
  harness.node.FailWith(group::Failure::kNone);
  EXPECT_TRUE(AwaitKey("l/2", false));
}

TEST_F(LockServiceTest, PendingLockFailsWhenNodeIsIsolated) {
  ASSERT_EQ(Lock(1)->Wait(), "OK");
  const auto waiter = Lock(2);
  ASSERT_TRUE(AwaitKey("l/2"));
  harness.node.SetLeader(NodeId());
  harness.node.Advance(absl::Seconds(4));
  EXPECT_EQ(waiter->Wait(), "14 etcdserver: no leader");
}

TEST_F(LockServiceTest, PendingLockFailsOnShutdown) {
  ASSERT_EQ(Lock(1)->Wait(), "OK");
  const auto waiter = Lock(2);
  ASSERT_TRUE(AwaitKey("l/2"));
  harness.server->Shutdown(absl::Hours(1));
  EXPECT_EQ(waiter->Wait(), "14 etcdserver: server stopped");
  EXPECT_FALSE(HasKey("l/2"));
}

}  // namespace
}  // namespace synod::api
