// Tests that the proxy never moves a call from one cluster to another. Clusters are identified by
// their UUIDs.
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
  const int32_t stream_id = client->Request(
      GrpcRequest("/etcdserverpb.Watch/Watch", {{"synod-cluster", "forged"}}), "", /*end=*/false);
  client->Step(0);
  const auto backend = listener.Accept();
  ASSERT_NE(backend, nullptr);
  ASSERT_TRUE(test::RunUntil({client.get(), backend.get()},
                             [&] { return backend->stream(1).has_headers; }));
  EXPECT_EQ(backend->stream(1).Header("synod-cluster"), "first");
  backend->Respond(1, GrpcResponse(), /*end=*/false);
  ASSERT_TRUE(test::RunUntil({client.get(), backend.get()},
                             [&] { return client->stream(stream_id).has_headers; }));

  proxy.SetCluster("second", {listener.address()});
  ASSERT_TRUE(test::RunUntil({client.get()}, [&] { return client->stream(stream_id).ended; }));
  EXPECT_EQ(client->stream(stream_id).Trailer("grpc-status"), "14");
  EXPECT_THAT(client->stream(stream_id).Trailer("grpc-message"),
              ::testing::HasSubstr("no longer serves this cluster"));
}

TEST(ProxyClusterUuidTest, DoesNotRetryInAnotherCluster) {
  test::RawListener old_cluster_listener;
  test::RawListener new_cluster_listener;
  TestProxy proxy({old_cluster_listener.address()}, {}, kClusterMode);
  proxy.SetCluster("first", {old_cluster_listener.address()});
  const auto client = SyncWithProxy(proxy);
  const int32_t stream_id = client->Request(
      GrpcRequest("/etcdserverpb.KV/Put", {{"synod-request-id", "1/x"}}), std::string(5, '\0'));
  client->Step(0);
  const auto backend = old_cluster_listener.Accept();
  ASSERT_NE(backend, nullptr);
  ASSERT_TRUE(
      test::RunUntil({client.get(), backend.get()}, [&] { return backend->stream(1).ended; }));

  proxy.SetCluster("second", {new_cluster_listener.address()});
  ASSERT_TRUE(test::RunUntil({client.get()}, [&] { return client->stream(stream_id).ended; }));
  EXPECT_THAT(client->stream(stream_id).Header("grpc-message"),
              ::testing::HasSubstr("no longer serves this cluster"));
}

}  // namespace
}  // namespace synod::balancer
