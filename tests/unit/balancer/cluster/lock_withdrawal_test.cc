// Tests that the proxy withdraws the key of a Lock call that ends without success, and that the
// withdrawal spares a key that another call with the same lease may be using.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <functional>
#include <initializer_list>
#include <memory>
#include <string>

#include "absl/strings/escaping.h"
#include "balancer/cluster/requests/queued_key.h"
#include "common/etcd/metadata.h"
#include "common/etcd/queue_entry.h"
#include "common/grpc/message_reader.h"
#include "synod/cluster/v1/cluster.pb.h"
#include "tests/support/proto_text.h"
#include "tests/unit/balancer/proxy/proxy_fixture.h"

namespace synod::balancer {
namespace {

mvccpb::KeyValue QueueEntry(int64_t create_revision, int64_t mod_revision, int64_t version) {
  mvccpb::KeyValue entry;
  entry.set_key("a/b/7");
  entry.set_create_revision(create_revision);
  entry.set_mod_revision(mod_revision);
  entry.set_version(version);
  return entry;
}

bool DeletesKeyEvenIfFirst(std::initializer_list<mvccpb::KeyValue> writes) {
  QueuedKey key;
  for (const mvccpb::KeyValue& entry : writes) key.OnWritten(entry);
  return key.BuildWithdrawal().success(0).has_request_delete_range();
}

TEST(QueuedKeyTest, DeletesFirstKeyOnlyIfNoOtherCallHasWrittenIt) {
  EXPECT_TRUE(DeletesKeyEvenIfFirst({QueueEntry(5, 5, 1)}));
  EXPECT_TRUE(DeletesKeyEvenIfFirst({QueueEntry(5, 5, 1), QueueEntry(5, 8, 2)}));
  EXPECT_TRUE(DeletesKeyEvenIfFirst({QueueEntry(5, 6, 2), QueueEntry(9, 9, 1)}));
  // Another call has created the key, overwritten it between two attempts, or created it again.
  EXPECT_FALSE(DeletesKeyEvenIfFirst({QueueEntry(5, 6, 2)}));
  EXPECT_FALSE(DeletesKeyEvenIfFirst({QueueEntry(5, 6, 2), QueueEntry(5, 8, 3)}));
  EXPECT_FALSE(DeletesKeyEvenIfFirst({QueueEntry(5, 5, 1), QueueEntry(5, 8, 3)}));
  EXPECT_FALSE(DeletesKeyEvenIfFirst({QueueEntry(5, 5, 1), QueueEntry(7, 8, 2)}));
}

TEST(QueuedKeyTest, DeletesSharedKeyOnlyIfItIsUnchangedAndNotFirst) {
  QueuedKey key;
  key.OnWritten(QueueEntry(5, 6, 2));
  EXPECT_EQ(ProtoText(key.BuildWithdrawal()),
            R"(compare { target: MOD key: "a/b/7" mod_revision: 6 } success { request_txn { )"
            R"(compare { result: GREATER target: CREATE key: "a/b/" create_revision: 4 )"
            R"(range_end: "a/b0" } failure { request_delete_range { key: "a/b/7" } } } })");
}

class LockWithdrawalTest : public ::testing::Test {
 protected:
  static constexpr char kTxnPath[] = "/etcdserverpb.KV/Txn";

  // Starts a Lock call, whose first attempt reports that it has created the key.
  void SetUp() override {
    proxy_.SetCluster("cluster", {listener_.address()});
    client_ = SyncWithProxy(proxy_);
    call_ = client_->Request(GrpcRequest("/v3lockpb.Lock/Lock"), std::string(5, '\0'));
    client_->Step(0);
    unary_backend_ = listener_.Accept();
    ASSERT_NE(unary_backend_, nullptr);
    ASSERT_TRUE(
        test::RunUntil({unary_backend_.get()}, [&] { return unary_backend_->stream(1).ended; }));
    cluster::v1::OpenSessionResponse session;
    session.set_id(1);
    RespondToAll(*unary_backend_, GrpcFrame(session));
    unary_backend_->Step(0);
    AcceptAttempt(QueueEntry(5, 5, 1));
  }

  void AcceptAttempt(const mvccpb::KeyValue& entry) {
    lock_backend_ = listener_.Accept();
    ASSERT_NE(lock_backend_, nullptr);
    ASSERT_TRUE(Run([&] { return lock_backend_->stream(1).ended; }));
    test::Headers headers = GrpcResponse();
    headers.emplace_back(etcd::kQueueEntryKey, absl::Base64Escape(entry.SerializeAsString()));
    lock_backend_->Respond(1, headers, /*end=*/false);
    ASSERT_TRUE(test::SyncWithServer(*lock_backend_));
  }

  bool Run(const std::function<bool()>& done) {
    return test::RunUntil({client_.get(), unary_backend_.get(), lock_backend_.get()}, done);
  }

  // Waits until the Lock call has ended, and returns the transaction that followed, if any.
  std::string AwaitWithdrawal() {
    EXPECT_TRUE(Run([&] { return proxy_->counters().calls.open == 0; }));
    EXPECT_TRUE(test::SyncWithServer(*unary_backend_));
    const test::RawStream& stream = unary_backend_->stream(3);
    if (!stream.has_headers) return "";
    EXPECT_EQ(stream.Header(":path"), kTxnPath);
    etcdserverpb::TxnRequest txn;
    EXPECT_TRUE(txn.ParseFromString(stream.data.substr(kGrpcPrefixBytes)));
    return ProtoText(txn);
  }

  test::RawListener listener_;
  TestProxy proxy_{{listener_.address()},
                   {.max_wait = absl::Seconds(15), .drain_timeout = absl::ZeroDuration()},
                   kClusterMode};
  std::unique_ptr<test::RawPeer> client_;
  // The proxy uses separate connections for unary calls and for long-lived calls.
  std::unique_ptr<test::RawPeer> unary_backend_;
  std::unique_ptr<test::RawPeer> lock_backend_;
  int32_t call_ = 0;
};

TEST_F(LockWithdrawalTest, WithdrawsMovedCallEvenIfItIsFirstInQueue) {
  lock_backend_->Close(/*abort=*/true);
  ASSERT_NO_FATAL_FAILURE(AcceptAttempt(QueueEntry(5, 8, 2)));
  EXPECT_EQ(lock_backend_->stream(1).Header(etcd::kAlreadyQueuedKey), "1");
  client_->Reset(call_, NGHTTP2_CANCEL);
  EXPECT_EQ(AwaitWithdrawal(), R"(compare { target: MOD key: "a/b/7" mod_revision: 8 } )"
                               R"(success { request_delete_range { key: "a/b/7" } })");
}

TEST_F(LockWithdrawalTest, WithdrawsCallThatIsCanceledBetweenAttempts) {
  lock_backend_->Close(/*abort=*/true);
  const auto unresponsive_backend = listener_.Accept();
  client_->Reset(call_, NGHTTP2_CANCEL);
  EXPECT_THAT(AwaitWithdrawal(), ::testing::HasSubstr("mod_revision: 5"));
}

TEST_F(LockWithdrawalTest, RejectedRetryIsUnavailableEvenIfItsErrorIsStored) {
  lock_backend_->Close(/*abort=*/true);
  lock_backend_ = listener_.Accept();
  ASSERT_NE(lock_backend_, nullptr);
  ASSERT_TRUE(Run([&] { return lock_backend_->stream(1).ended; }));
  lock_backend_->Respond(1,
                         {{":status", "200"},
                          {"grpc-status", "8"},
                          {"synod-outcome", "not-executed;reason=limit;fault=client;stored"}},
                         /*end=*/true);
  ASSERT_TRUE(Run([&] { return client_->stream(call_).ended; }));
  EXPECT_EQ(client_->stream(call_).Header("grpc-status"), "14");
  EXPECT_THAT(AwaitWithdrawal(), ::testing::HasSubstr("mod_revision: 5"));
}

TEST_F(LockWithdrawalTest, KeepsKeyOfGrantedCall) {
  lock_backend_->Send(1, std::string(5, '\0'), /*end=*/false);
  lock_backend_->SendTrailers(1, {{"grpc-status", "0"}});
  ASSERT_TRUE(Run([&] { return client_->stream(call_).ended; }));
  EXPECT_EQ(client_->stream(call_).Header(etcd::kQueueEntryKey), "");
  EXPECT_EQ(AwaitWithdrawal(), "");
}

}  // namespace
}  // namespace synod::balancer
