// Tests that the proxy never forwards a call to a cluster other than the one on which it started.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/unit/balancer/proxy/proxy_fixture.h"

namespace synod::balancer {
namespace {

TEST(ProxyClusterUuidTest, TagsRequestsWithUuidAndAbortsOnClusterChange) {
  test::RawListener listener;
  TestProxy proxy({listener.address()}, {}, kClusterMode);
  proxy.SetCluster("first", {listener.address()});
  const auto client = SyncWithProxy(proxy);
  const int32_t id = client->Request(
      GrpcRequest("/etcdserverpb.Watch/Watch", {{"synod-cluster", "forged"}}), "", /*end=*/false);
  client->Step(0);
  const auto backend = listener.Accept();
  ASSERT_NE(backend, nullptr);
  ASSERT_TRUE(test::RunUntil({client.get(), backend.get()},
                             [&] { return backend->stream(1).has_headers; }));
  EXPECT_EQ(backend->stream(1).Header("synod-cluster"), "first");
  backend->Respond(1, GrpcResponse(), /*end=*/false);
  ASSERT_TRUE(test::RunUntil({client.get(), backend.get()},
                             [&] { return client->stream(id).has_headers; }));

  proxy.SetCluster("second", {listener.address()});
  ASSERT_TRUE(test::RunUntil({client.get()}, [&] { return client->stream(id).ended; }));
  EXPECT_EQ(client->stream(id).Trailer("grpc-status"), "14");
  EXPECT_THAT(client->stream(id).Trailer("grpc-message"),
              ::testing::HasSubstr("no longer serves this cluster"));
}

TEST(ProxyClusterUuidTest, DoesNotRetryInAnotherCluster) {
  test::RawListener old_member;
  test::RawListener new_member;
  TestProxy proxy({old_member.address()}, {}, kClusterMode);
  proxy.SetCluster("first", {old_member.address()});
  const auto client = SyncWithProxy(proxy);
  const int32_t id = client->Request(
      GrpcRequest("/etcdserverpb.KV/Put", {{"synod-request-id", "1/x"}}), std::string(5, '\0'));
  client->Step(0);
  const auto backend = old_member.Accept();
  ASSERT_NE(backend, nullptr);
  ASSERT_TRUE(
      test::RunUntil({client.get(), backend.get()}, [&] { return backend->stream(1).ended; }));

  proxy.SetCluster("second", {new_member.address()});
  ASSERT_TRUE(test::RunUntil({client.get()}, [&] { return client->stream(id).ended; }));
  EXPECT_THAT(client->stream(id).Header("grpc-message"),
              ::testing::HasSubstr("no longer serves this cluster"));
}

}  // namespace
}  // namespace synod::balancer
