// Tests what happens to open, long-lived calls when a user or role is changed.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <utility>
#include <vector>

#include "etcd/election.pb.h"
#include "etcd/lock.pb.h"
#include "etcd/watch.pb.h"
#include "tests/support/await.h"
#include "tests/unit/api/support/auth_fixture.h"

namespace synod::api {
namespace {

using etcd::Method;
using etcdserverpb::WatchResponse;

std::string WatchCreateFrame(const std::string& key, int64_t id = 0) {
  etcdserverpb::WatchRequest request;
  request.mutable_create_request()->set_key(key);
  request.mutable_create_request()->set_watch_id(id);
  return GrpcFrame(request);
}

class RevocationTest : public AuthFixture, public ::testing::WithParamInterface<kv::AuthChange> {
 protected:
  RevocationTest() {
    for (const int64_t id : {1, 2}) node_.Apply(kv::LeaseGrantRequest{id, 60});
    node_.Apply(kv::PutRequest{.key = "lock/1", .lease = 1});
    ServeWithAuth();
  }

  bool AwaitKey(const std::string& key, bool exists) {
    return testing::Await(absl::Seconds(20), [&] {
      return (node_.View()->Range({.key = key}).value().count > 0) == exists;
    });
  }
};

TEST_P(RevocationTest, EndsWatchBeforeNextEvent) {
  RawClient client = Connect("admin");
  const int32_t id = client.Start(Method::kWatch, WatchCreateFrame("k"), /*end=*/false);
  ASSERT_FALSE(client.AwaitMessages<WatchResponse>(id, 1).at(0).canceled());
  ApplyAuthChange(GetParam());
  node_.Apply(kv::PutRequest{.key = "k", .value = "secret"});
  EXPECT_EQ(client.AwaitStatus(id), kInvalidTokenError);
  EXPECT_THAT(client.stream(id).data, ::testing::Not(::testing::HasSubstr("secret")));
}

TEST_P(RevocationTest, EndsIdleStreamsOfAffectedUserOnly) {
  v3electionpb::LeaderRequest observe_request;
  observe_request.set_name("lock");
  RawClient client = Connect("admin");
  RawClient other_client = Connect("u");
  const int32_t stream_ids[] = {client.Start(Method::kWatch, "", /*end=*/false),
                                client.Start(Method::kLeaseKeepAlive, "", /*end=*/false),
                                client.Start(Method::kObserve, GrpcFrame(observe_request))};
  const int32_t unaffected_stream =
      other_client.Start(Method::kWatch, WatchCreateFrame("k"), /*end=*/false);
  client.AwaitMessages<v3electionpb::LeaderResponse>(stream_ids[2], 1);
  other_client.AwaitMessages<WatchResponse>(unaffected_stream, 1);
  ApplyAuthChange(GetParam());
  for (const int32_t id : stream_ids) EXPECT_EQ(client.AwaitStatus(id), kInvalidTokenError);
  node_.Apply(kv::PutRequest{.key = "k"});
  EXPECT_EQ(other_client.AwaitMessages<WatchResponse>(unaffected_stream, 2).at(1).events_size(), 1);
}

TEST_P(RevocationTest, EndsWaitingLockCallAndDeletesItsKey) {
  v3lockpb::LockRequest lock;
  lock.set_name("lock");
  lock.set_lease(2);
  RawClient client = Connect("admin");
  const int32_t id = client.Start(Method::kLock, GrpcFrame(lock));
  ASSERT_TRUE(test::SyncWithServer(client.peer()));
  ASSERT_TRUE(AwaitKey("lock/2", true));
  ApplyAuthChange(GetParam());
  EXPECT_THAT(client.AwaitStatus(id), ::testing::EndsWith("etcdserver: invalid auth token"));
  EXPECT_TRUE(AwaitKey("lock/2", false));
}

TEST_P(RevocationTest, EndsBackup) {
  node_.Apply(kv::PutRequest{.key = "large", .value = std::string(1'000'000, 'v')});
  RawClient client = Connect("admin", {.auto_window_update = false});
  const int32_t id = client.Start(Method::kSnapshot, WithGrpcPrefix(""));
  const int32_t idle_stream = client.Start(Method::kWatch, "", /*end=*/false);
  ASSERT_TRUE(client.Await([&] { return !client.stream(id).data.empty(); }));
  ApplyAuthChange(GetParam());
  ASSERT_EQ(client.AwaitStatus(idle_stream),
            kInvalidTokenError);  // Shows that the server has seen the auth change.
  size_t consumed_bytes = 0;
  client.Await([&] {
    const size_t received_bytes = client.stream(id).data.size();
    client.peer().Consume(id, received_bytes - std::exchange(consumed_bytes, received_bytes));
    return client.stream(id).ended;
  });
  EXPECT_EQ(client.AwaitStatus(id), kInvalidTokenError);
}

INSTANTIATE_TEST_SUITE_P(Changes, RevocationTest,
                         ::testing::Values(kv::ChangePassword{"admin", "hash"},
                                           kv::DeleteUser{"admin"}),
                         [](const auto& param_info) {
                           return param_info.index == 0 ? "NewPassword" : "DeletedUser";
                         });

using WatchOrderTest = AuthFixture;

TEST_F(WatchOrderTest, PreservesResponseOrderWhenPermissionIsRechecked) {
  ApplyAuthChange(kv::AddUser{"v"});
  ApplyAuthChange(kv::AddRole{"r"});
  ApplyAuthChange(kv::GrantRole{"v", "r"});
  ApplyAuthChange(kv::GrantPermission{"r", {kv::PermissionType::kRead, "allowed"}});
  ServeWithAuth();
  ApplyAuthChangeOnNextSync(kv::GrantPermission{"r", {kv::PermissionType::kRead, "late"}});
  node_.Stall(true);
  RawClient client = Connect("v");
  const std::string requests =
      WatchCreateFrame("late", 1) + WatchCreateFrame("denied", 2) + WatchCreateFrame("allowed", 3);
  const int32_t id = client.Start(Method::kWatch, requests, /*end=*/false);
  ASSERT_TRUE(test::SyncWithServer(client.peer()));
  ASSERT_TRUE(node_.AwaitStalledRequests(1));
  node_.Stall(false);
  std::vector<int64_t> watch_ids;
  for (const auto& response : client.AwaitMessages<WatchResponse>(id, 3)) {
    watch_ids.push_back(response.watch_id());
  }
  EXPECT_THAT(watch_ids, ::testing::ElementsAre(1, -1, 3));  // A denied watch has the ID -1.
}

}  // namespace
}  // namespace synod::api
