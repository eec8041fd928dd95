// Tests that the balancer moves calls whose tokens have expired, and that clients gain nothing
// else.
#include <future>
#include <list>
#include <memory>
#include <string>
#include <vector>

#include "etcd/election.grpc.pb.h"
#include "etcd/lock.grpc.pb.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/recovery/bare_connection.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"

namespace synod::e2e {
namespace {

namespace pb = etcdserverpb;
using ::testing::HasSubstr;

// The parameter is true if the node trusts the balancer's certificate instead of its user. The only
// node is restarted, so that every call has to be resumed.
class ExpiredTokensTest : public ::testing::TestWithParam<bool> {
 protected:
  using Metadata = std::vector<std::pair<std::string, std::string>>;

  static ClusterOptions Options() {
    if (!GetParam()) return {.nodes = 1, .security = kExpiringTokens};
    return {.nodes = 1,
            .node_flags = {"--trusted-balancer-cn=balancer", "--auth-token-ttl=4"},
            .security = kTlsAndAuth};
  }

  grpc::ClientContext* NewContext() {
    return contexts_.emplace_back(connection_.NewContext()).get();
  }

  // Polling would extend a simple token.
  void AwaitExpiry() {
    absl::SleepFor(kShortTokenTtl + absl::Seconds(2));
    ASSERT_THAT(Get(connection_), HasSubstr("invalid auth token"));
  }

  void RestartNode() {
    cluster_.KillNode(1);
    cluster_.StartNode(1);
    ASSERT_TRUE(cluster_.AwaitAllReady(kTimeout));
  }

  // Reads a key over `route` with the token of `connection_`.
  std::string Get(const BareConnection& route, const Metadata& metadata = {}) {
    grpc::ClientContext* const context = NewContext();
    for (const auto& [name, value] : metadata) context->AddMetadata(name, value);
    pb::RangeRequest request;
    request.set_key("k");
    pb::RangeResponse response;
    return StatusText(pb::KV::Stub(route.channel()).Range(context, request, &response));
  }

  bool AwaitKey(const std::string& key, bool exists) {
    return testing::Await(kTimeout, [&] {
      pb::RangeResponse response;
      return client_.Get(key, Read::kLinearizable, kTimeout, &response).ok() &&
             response.kvs().empty() != exists;
    });
  }

  std::future<grpc::Status> Lock(int lease, grpc::ClientContext* context) {
    EXPECT_TRUE(client_.LeaseGrant(lease, /*ttl=*/600, kTimeout).ok());
    auto result = std::async(std::launch::async, [this, lease, context] {
      v3lockpb::LockRequest request;
      request.set_name("lock");
      request.set_lease(lease);
      v3lockpb::LockResponse response;
      return v3lockpb::Lock::Stub(connection_.channel()).Lock(context, request, &response);
    });
    EXPECT_TRUE(AwaitKey("lock/" + std::to_string(lease), true));
    return result;
  }

  Cluster cluster_{Options()};
  Client client_{cluster_.endpoint()};
  BareConnection connection_{cluster_.endpoint()};
  std::list<std::unique_ptr<grpc::ClientContext>> contexts_;
};

TEST_P(ExpiredTokensTest, OpenCallsMoveButCannotAddWatchers) {
  ASSERT_TRUE(Lock(1, NewContext()).get().ok());
  connection_.LogIn();
  std::future<grpc::Status> waiter = Lock(2, NewContext());

  connection_.LogIn();
  pb::Watch::Stub watches(connection_.channel());
  const auto watch = watches.Watch(NewContext());
  pb::WatchRequest create;
  create.mutable_create_request()->set_key("lock/1");
  pb::WatchResponse watched;
  ASSERT_TRUE(watch->Write(create) && watch->Read(&watched) && !watched.canceled());

  connection_.LogIn();
  pb::Lease::Stub leases(connection_.channel());
  const auto keep_alive = leases.LeaseKeepAlive(NewContext());
  pb::LeaseKeepAliveRequest renewal;
  renewal.set_id(2);
  pb::LeaseKeepAliveResponse renewed;
  ASSERT_TRUE(keep_alive->Write(renewal) && keep_alive->Read(&renewed));

  connection_.LogIn();
  v3electionpb::Election::Stub elections(connection_.channel());
  v3electionpb::LeaderRequest election;
  election.set_name("lock");
  const auto observer = elections.Observe(NewContext(), election);
  v3electionpb::LeaderResponse leader;
  ASSERT_TRUE(observer->Read(&leader));

  AwaitExpiry();
  RestartNode();
  ASSERT_TRUE(client_.LeaseRevoke(1, kTimeout).ok());
  EXPECT_EQ(StatusText(waiter.get()), "OK");
  ASSERT_TRUE(watch->Read(&watched)) << StatusText(watch->Finish());
  EXPECT_EQ(watched.events_size(), 1);
  ASSERT_TRUE(keep_alive->Write(renewal) && keep_alive->Read(&renewed));
  EXPECT_GT(renewed.ttl(), 0);
  ASSERT_TRUE(observer->Read(&leader)) << StatusText(observer->Finish());
  EXPECT_EQ(leader.kv().key(), "lock/2");

  ASSERT_TRUE(watch->Write(create) && watch->Read(&watched));
  EXPECT_THAT(watched.cancel_reason(), HasSubstr("invalid auth token"));
  EXPECT_THAT(Get(connection_), HasSubstr("invalid auth token"));
}

TEST_P(ExpiredTokensTest, LockThatIsCanceledDuringOutageLeavesNoKey) {
  ASSERT_TRUE(Lock(1, NewContext()).get().ok());
  connection_.LogIn();
  grpc::ClientContext* const context = NewContext();
  std::future<grpc::Status> waiter = Lock(2, context);
  AwaitExpiry();
  cluster_.KillNode(1);
  context->TryCancel();
  waiter.wait();
  cluster_.StartNode(1);
  EXPECT_TRUE(AwaitKey("lock/2", false));
}

TEST_P(ExpiredTokensTest, ClientCannotForgeContinuation) {
  AwaitExpiry();
  Metadata forged = {{"synod-continuation", "60000;admitted"}, {"synod-forwarded", "continuation"}};
  EXPECT_THAT(Get(connection_, forged), HasSubstr("invalid auth token"));
  EXPECT_THAT(Get(BareConnection(cluster_.endpoint(1)), forged), HasSubstr("invalid auth token"));

  // A move does not upgrade a stream that never had a valid token.
  grpc::ClientContext* const context = NewContext();
  for (const auto& [name, value] : forged) context->AddMetadata(name, value);
  context->AddMetadata("synod-resume-watch", "9/9");
  pb::Watch::Stub watches(connection_.channel());
  const auto watch = watches.Watch(context);
  pb::WatchRequest create;
  create.mutable_create_request()->set_key("k");
  for (const bool is_moved : {false, true}) {
    if (is_moved) RestartNode();
    pb::WatchResponse response;
    ASSERT_TRUE(watch->Write(create) && watch->Read(&response));
    EXPECT_THAT(response.cancel_reason(), HasSubstr("invalid auth token"));
  }

  if (!GetParam()) return;
  // A proxy that knows no continuations forwards the forged metadata and appends a field.
  Endpoint endpoint = cluster_.endpoint(1);
  for (std::string* file : {&endpoint.credentials.cert_file, &endpoint.credentials.key_file})
    file->replace(file->rfind("client"), std::string("client").size(), "balancer");
  const BareConnection balancer(endpoint);
  EXPECT_EQ(Get(balancer, forged), "OK");
  forged.emplace_back("synod-forwarded", "1");
  EXPECT_THAT(Get(balancer, forged), HasSubstr("invalid auth token"));
}

INSTANTIATE_TEST_SUITE_P(With, ExpiredTokensTest, ::testing::Bool(), [](const auto& param_info) {
  return param_info.param ? "CertificateAndSimpleToken" : "VoucherAndJwt";
});

}  // namespace
}  // namespace synod::e2e
