// Each user or anonymous client may use only a share of each server-wide resource limit. These
// tests check that other clients are still served after one client has used up its share.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <string>
#include <utility>
#include <vector>

#include "etcd/auth.pb.h"
#include "etcd/kv.pb.h"
#include "etcd/lock.pb.h"
#include "etcd/watch.pb.h"
#include "tests/unit/api/support/auth_fixture.h"

namespace synod::api {
namespace {

using etcd::Method;
using ::testing::HasSubstr;

class FairLimitsTest : public AuthFixture {
 protected:
  // Creates a watcher on a new stream. Returns an empty string on success, and otherwise the reason
  // for the rejection.
  static std::string CreateWatcher(RawClient& client, std::string key) {
    etcdserverpb::WatchRequest request;
    request.mutable_create_request()->set_key(std::move(key));
    const int32_t id = client.Start(Method::kWatch, GrpcFrame(request), /*end=*/false);
    const auto responses = client.AwaitMessages<etcdserverpb::WatchResponse>(id, 1);
    return responses.empty() ? client.AwaitStatus(id) : responses[0].cancel_reason();
  }

  static int32_t StartLogin(RawClient& client, const std::string& user,
                            const std::string& password) {
    etcdserverpb::AuthenticateRequest request;
    request.set_name(user);
    request.set_password(password);
    return client.Start(Method::kAuthenticate, GrpcFrame(request));
  }

  // Starts a backup. Returns "started" once the response headers arrive, or the status if the call
  // has already ended. A started backup stalls unless the client has auto_window_update enabled.
  static std::string StartBackup(RawClient& client) {
    const int32_t id = client.Start(Method::kSnapshot, WithGrpcPrefix(""));
    client.peer().IncreaseConnectionWindow(1 << 20);
    client.Await([&] { return client.stream(id).has_headers; });
    return client.stream(id).ended ? client.AwaitStatus(id) : "started";
  }

  RawClient& NewClient(const std::string& user, test::RawOptions raw_options = {}) {
    return clients_.emplace_back(Connect(user, std::move(raw_options)));
  }

  std::deque<RawClient> clients_;
};

TEST_F(FairLimitsTest, OneUserCannotExhaustWatcherMemory) {
  node_.Apply(kv::LeaseGrantRequest{1, 60});
  node_.Apply(kv::PutRequest{.key = "lock/0"});
  ServeWithAuth();
  for (size_t key_bytes = 2'000'000; key_bytes > 0; key_bytes /= 8) {
    std::string reason;
    while (reason.empty()) reason = CreateWatcher(NewClient("u"), std::string(key_bytes, 'k'));
    ASSERT_THAT(reason, HasSubstr("watcher memory"));
  }
  RawClient& root = NewClient("root");
  EXPECT_EQ(CreateWatcher(root, std::string(100'000, 'k')), "");

  v3lockpb::LockRequest lock;
  lock.set_name("lock");
  lock.set_lease(1);
  const int32_t lock_stream_id = root.Start(Method::kLock, GrpcFrame(lock));
  ASSERT_TRUE(root.Await([&] { return node_.View()->Range({.key = "lock/1"}).value().count > 0; }));
  ASSERT_EQ(CreateWatcher(root, "k"), "");  // Gives the Lock call time to start its watch.
  node_.Apply(kv::DeleteRangeRequest{.key = "lock/0"});
  EXPECT_EQ(root.AwaitStatus(lock_stream_id), "OK");
}

TEST_F(FairLimitsTest, FailedLoginsDoNotDelayAnotherClient) {
  ApplyAuthChange(kv::ChangePassword{"root", *HashPassword("pass", 8)});
  options_.request_timeout = absl::Minutes(5);
  ServeWithAuth();
  for (const int num_connections : {1, 100}) {
    std::vector<std::pair<RawClient*, int32_t>> attempts;
    for (int i = 0; i < num_connections; ++i) {
      RawClient& attacker = NewClient("");
      for (int j = 0; j < 400 / num_connections; ++j) {
        attempts.emplace_back(&attacker, StartLogin(attacker, "root", "wrong"));
      }
      attacker.peer().Step(0);
    }
    attempts.back().first->AwaitStatus(StartLogin(*attempts.back().first, "u", "wrong"));
    RawClient& root = NewClient("");
    EXPECT_EQ(root.AwaitStatus(StartLogin(root, "root", "pass")), "OK");
    const auto num_pending_attempts = std::ranges::count_if(attempts, [](const auto& attempt) {
      attempt.first->peer().Step(0);
      return !attempt.first->stream(attempt.second).ended;
    });
    EXPECT_GT(num_pending_attempts, 100) << num_connections << " connections";
    clients_.clear();
  }
}

TEST_F(FairLimitsTest, BackupLimitIsSharedFairlyAmongAuthorizedUsers) {
  node_.Apply(kv::PutRequest{.key = "large", .value = std::string(1'000'000, 'v')});
  ServeWithAuth();
  for (const char* user : {"", "u"}) {
    RawClient& unauthorized_client = NewClient(user);
    for (int i = 0; i < 4; ++i) unauthorized_client.Start(Method::kSnapshot, "", /*end=*/false);
    ASSERT_TRUE(test::SyncWithServer(unauthorized_client.peer()));
  }
  const test::RawOptions slow_reader_options{.auto_window_update = false};
  for (int i = 0; i < 3; ++i)
    EXPECT_EQ(StartBackup(NewClient("admin", slow_reader_options)), "started");
  RawClient& waiting_client = NewClient("admin", slow_reader_options);
  waiting_client.Start(Method::kSnapshot, WithGrpcPrefix(""));
  ASSERT_TRUE(test::SyncWithServer(waiting_client.peer()));
  EXPECT_EQ(StartBackup(NewClient("root", slow_reader_options)), "started");
}

TEST_F(FairLimitsTest, OneUserCannotExhaustLongLivedCallLimit) {
  options_.max_long_lived_calls = 32;
  ServeWithAuth();
  for (int i = 0; i < 30; ++i) ASSERT_EQ(CreateWatcher(NewClient("u"), "k"), "");
  EXPECT_EQ(CreateWatcher(NewClient("u"), "k"), "8 etcdserver: too many requests");
  EXPECT_EQ(CreateWatcher(NewClient("root"), "k"), "");
}

TEST_F(FairLimitsTest, AnonymousStreamsDoNotReduceShareOfAuthenticatedUser) {
  options_.max_long_lived_calls = 32;
  ServeWithAuth();
  for (int i = 0; i < 32; ++i) ASSERT_NE(CreateWatcher(NewClient(""), "k"), "");
  for (int i = 0; i < 30; ++i) ASSERT_EQ(CreateWatcher(NewClient("u"), "k"), "");
}

TEST_F(FairLimitsTest, ForgedClientNamesDoNotRaiseCallLimit) {
  options_.max_long_lived_calls = 32;
  Serve();
  RawClient& forger = NewClient("");
  for (int i = 0; i < 32; ++i) {
    forger.Start(Method::kWatch, "", /*end=*/false, {{"synod-client", absl::StrCat(i, "/", i)}});
  }
  ASSERT_TRUE(test::SyncWithServer(forger.peer()));
  EXPECT_EQ(CreateWatcher(NewClient(""), "k"), "");
}

TEST_F(FairLimitsTest, OneUserCannotExhaustRequestMemory) {
  ServeWithAuth();
  // Decoding this request takes 7 MiB, so the user takes all the decoding turns that it can.
  etcdserverpb::TxnRequest txn;
  for (int i = 0; i < 40'000; ++i) txn.add_compare();
  const auto send_unfinished = [&](Method method, const std::string& frame, int count) {
    RawClient& client = NewClient("u");
    int32_t id = 0;
    for (int i = 0; i < count; ++i) id = client.Start(method, frame, /*end=*/false);
    EXPECT_TRUE(client.Await(
        [&] { return client.peer().bytes_unsent(id) == 0 || client.stream(id).ended; }));
    EXPECT_TRUE(test::SyncWithServer(client.peer()));
    return !client.stream(id).ended;
  };
  for (int i = 0; i < 20; ++i) ASSERT_TRUE(send_unfinished(Method::kTxn, GrpcFrame(txn), 1));
  RawClient& root = NewClient("root");
  EXPECT_EQ(root.AwaitStatus(root.Start(Method::kTxn, GrpcFrame(txn))),
            "3 etcdserver: too many operations in txn request");

  // Small requests need no turn, so they use up the rest of the user's share.
  etcdserverpb::PutRequest put;
  put.set_key("k");
  put.set_value(std::string(16'000, 'v'));
  while (send_unfinished(Method::kPut, GrpcFrame(put), 500)) continue;
  put.set_value(std::string(1'000'000, 'v'));
  EXPECT_EQ(root.AwaitStatus(root.Start(Method::kPut, GrpcFrame(put))), "OK");
}

}  // namespace
}  // namespace synod::api
