// Tests who may call ShardPeer, and the TLS settings of the connections between shards.
#include <grpcpp/generic/generic_stub.h>

#include <filesystem>
#include <string>

#include "common/etcd/metadata.h"
#include "gmock/gmock.h"
#include "synod/sharding/v1/shard.pb.h"
#include "tests/e2e/support/sharded_cluster.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

class ShardSecurityTest : public ::testing::Test {
 protected:
  using Code = grpc::StatusCode;
  using Headers = std::map<std::string, std::string>;

  static Headers From(const std::string& caller, const std::string& secret) {
    return {{etcd::kShardCallerKey, caller}, {etcd::kShardSecretKey, secret}};
  }

  // Also sends a token if `endpoint` has a user.
  static Code CallPeer(const Endpoint& endpoint, const shardpb::Request& request,
                       const Headers& headers = {}) {
    Client client(endpoint);
    grpc::Status status;
    const grpc::Status login = client.RunWithContext({kTimeout}, [&](grpc::ClientContext& context) {
      for (const auto& [name, value] : headers) context.AddMetadata(name, value);
      grpc::TemplatedGenericStub<shardpb::Request, shardpb::Response> stub(client.channel());
      grpc::CompletionQueue queue;
      const auto call =
          stub.PrepareUnaryCall(&context, "/synod.sharding.v1.ShardPeer/Call", request, &queue);
      shardpb::Response response;
      call->StartCall();
      call->Finish(&response, &status, &response);
      void* tag = nullptr;
      bool ok = false;
      EXPECT_TRUE(queue.Next(&tag, &ok));
      return grpc::Status::OK;  // UNAUTHENTICATED must not cause another login.
    });
    EXPECT_TRUE(login.ok()) << CodeAndMessage(login);
    return status.error_code();
  }

  static shardpb::Request EmptyRequest(int kind) {
    shardpb::Request request;
    const auto* const field = request.GetDescriptor()->FindFieldByNumber(kind);
    if (field->message_type() != nullptr) {
      request.GetReflection()->MutableMessage(&request, field);
    } else {
      request.GetReflection()->SetInt64(&request, field, 0);
    }
    return request;
  }

  // Reads the secret from the Join command in the shard's Paxos log.
  static std::string SecretOf(ShardedCluster& cluster, const std::string& name) {
    shardpb::Join join;
    join.set_name(name);
    const std::string marker = join.SerializeAsString() + "\x12";  // The tag of the secret.
    for (const auto& file :
         std::filesystem::directory_iterator(cluster.shard(name).data_dir(1) + "/log")) {
      const std::string bytes = testing::ReadFile(file.path());
      if (const size_t start = bytes.find(marker); start != std::string::npos)
        return bytes.substr(start + marker.size() + 1, bytes[start + marker.size()]);
    }
    ADD_FAILURE() << name << " has not logged a Join command";
    return "";
  }

  static std::string TryToAdd(ShardedCluster& cluster, const std::string& url) {
    shardpb::AddShardRequest request;
    request.set_name("new");
    request.add_endpoints(url);
    return CodeAndMessage(
        cluster.client().Call(&shardpb::Shards::Stub::AddShard, request, {absl::Seconds(1)}));
  }

  const shardpb::Request sync_ = EmptyRequest(shardpb::Request::kSync);
  const shardpb::Request check_leases_ = EmptyRequest(shardpb::Request::kCheckLeases);
};

TEST_F(ShardSecurityTest, NoUserCanCallAShard) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .security = kTlsAndAuth}});
  ASSERT_EQ(cluster.Ctl({"user", "add", "plain:secret"}).exit_code, 0);
  const auto* const kinds = shardpb::Request::descriptor();
  for (const std::string& name : cluster.names()) {
    for (const char* user : {"", "plain", "root"}) {
      Endpoint endpoint = cluster.shard(name).endpoint(1);
      endpoint.credentials.user = user;
      for (int i = 0; i < kinds->field_count(); ++i) {
        const shardpb::Request request = EmptyRequest(kinds->field(i)->number());
        if (request.has_identify() || request.has_join()) continue;
        EXPECT_EQ(CallPeer(endpoint, request), Code::UNAUTHENTICATED)
            << kinds->field(i)->name() << " on " << name << " as " << user;
      }
    }
  }
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return ::testing::Value(cluster.root().LogOf(1), HasSubstr("ShardCall outcome=denied"));
  }));

  // A shard's secret needs no user, and does not stand in for one.
  Endpoint anonymous = cluster.root().endpoint(1);
  anonymous.credentials.user.clear();
  const Headers shard = From("s1", SecretOf(cluster, "s1"));
  EXPECT_EQ(CallPeer(anonymous, check_leases_, shard), Code::OK);
  grpc::ClientContext context;
  for (const auto& [name, value] : shard) context.AddMetadata(name, value);
  etcdserverpb::PutRequest put;
  put.set_key("key");
  etcdserverpb::PutResponse response;
  EXPECT_EQ(
      etcdserverpb::KV::Stub(OpenChannel(anonymous)).Put(&context, put, &response).error_code(),
      Code::PERMISSION_DENIED);
}

// Tier: default
TEST_F(ShardSecurityTest, AnonymousCallCannotStopUnshardedCluster) {
  const Cluster cluster({.nodes = 1});
  shardpb::Request request;
  request.mutable_verify()->set_map_version(1);
  for (const char* proof : {"", "guess"}) {
    request.mutable_verify()->set_token_key_proof(proof);
    EXPECT_EQ(CallPeer(cluster.endpoint(1), request, From("x", proof)), Code::UNAUTHENTICATED);
  }
  EXPECT_EQ(CodeAndMessage(Client(cluster.endpoint(1)).Put("key", "value", kTimeout)), "0 ");
}

TEST_F(ShardSecurityTest, SecretWorksOnlyBetweenItsShardAndTheRoot) {
  ShardedCluster cluster(
      {.shards = 2, .cluster = {.nodes = 1, .node_flags = {"--log-level=debug"}}});
  const Endpoint root = cluster.root().endpoint(1);
  const Endpoint s1 = cluster.shard("s1").endpoint(1);
  const std::string secret = SecretOf(cluster, "s1");
  EXPECT_EQ(CallPeer(root, check_leases_, From("s1", secret)), Code::OK);
  EXPECT_EQ(CallPeer(s1, sync_, From("root", secret)), Code::OK);

  for (const std::string& wrong : {std::string(), secret.substr(1), secret + "0"})
    EXPECT_EQ(CallPeer(s1, sync_, From("root", wrong)), Code::UNAUTHENTICATED);
  EXPECT_EQ(CallPeer(root, check_leases_, From("s2", secret)), Code::UNAUTHENTICATED);
  EXPECT_EQ(CallPeer(root, sync_, From("s1", secret)), Code::UNAUTHENTICATED);
  EXPECT_EQ(CallPeer(root, sync_, From("root", secret)), Code::UNAUTHENTICATED);
  EXPECT_EQ(CallPeer(cluster.shard("s2").endpoint(1), sync_, From("root", secret)),
            Code::UNAUTHENTICATED);

  Headers other_cluster = From("root", secret);
  other_cluster[etcd::kClusterKey] = cluster.Map().shards(2).uuid();
  EXPECT_EQ(CallPeer(s1, sync_, other_cluster), Code::UNAVAILABLE);

  Headers forwarded = From("s1", secret);
  EXPECT_EQ(CallPeer(cluster.endpoint(), check_leases_, forwarded), Code::UNIMPLEMENTED);
  forwarded[etcd::kForwardedKey] = "1";  // An older balancer does not know the service.
  EXPECT_EQ(CallPeer(root, check_leases_, forwarded), Code::UNIMPLEMENTED);

  shardpb::Request large = sync_;
  large.mutable_sync()->mutable_auth_store()->resize(20 * kMiB);  // Ignored without a version.
  EXPECT_EQ(CallPeer(s1, large, From("root", secret)), Code::OK);
  large.mutable_sync()->mutable_auth_store()->resize(kMiB);
  EXPECT_EQ(CallPeer(s1, large, From("root", "wrong")), Code::RESOURCE_EXHAUSTED);

  for (const std::string& output :
       {cluster.root().LogOf(0), cluster.root().LogOf(1), cluster.shard("s1").LogOf(1),
        cluster.ListShards().SerializeAsString(),
        testing::HttpGet(cluster.root().admin_address(), "/state").body})
    EXPECT_THAT(output, Not(HasSubstr(secret)));

  ASSERT_TRUE(cluster.RemoveShard("s1").ok());
  EXPECT_EQ(CallPeer(root, check_leases_, From("s1", secret)), Code::UNAUTHENTICATED);
}

TEST_F(ShardSecurityTest, JoinCannotTakeOverAClusterThatIsInUse) {
  ShardedCluster cluster;
  const Endpoint with_key = cluster.StartShard("with-key").endpoint(1);
  ASSERT_TRUE(Client(with_key).Put("key", "value", kTimeout).ok());
  const std::string secret(64, 'a');
  shardpb::Request request;
  request.mutable_join()->set_name("s1");
  request.mutable_join()->set_secret(secret);
  *request.mutable_join()->mutable_map() = cluster.Map();
  request.mutable_join()->mutable_map()->mutable_shards()->RemoveLast();
  for (const std::string& name : cluster.names()) {
    EXPECT_EQ(CallPeer(cluster.shard(name).endpoint(1), request), Code::FAILED_PRECONDITION)
        << name;
    EXPECT_EQ(CallPeer(cluster.shard(name).endpoint(1), sync_, From("root", secret)),
              Code::UNAUTHENTICATED);
  }
  EXPECT_TRUE(Client(with_key).Put("key", "value", kTimeout).ok());
  EXPECT_TRUE(cluster.Move("/a", "s1"));

  const Endpoint empty = cluster.StartShard("empty").endpoint(1);
  EXPECT_NE(CallPeer(empty, EmptyRequest(shardpb::Request::kJoin)), Code::OK);
  EXPECT_NE(CallPeer(empty, {}), Code::OK);
  EXPECT_TRUE(cluster.AddShard("empty").ok());
}

TEST_F(ShardSecurityTest, BothEndsVerifyCertificates) {
  const testing::TempDir directory;
  const Credentials foreign = Certificates(directory.path()).ClientCredentials();
  ShardedCluster cluster({.cluster = {.nodes = 1, .security = {.tls = true}}, .add_shards = false});
  Cluster& root = cluster.root();
  const auto expect_error = [&](const std::string& url, const std::string& error) {
    std::string result;
    EXPECT_TRUE(testing::Await(kTimeout, [&] {
      result = TryToAdd(cluster, url);
      return result == "0 " || ::testing::Value(result, HasSubstr(error));
    }));
    EXPECT_THAT(result, HasSubstr(error));
  };
  const auto restart_root = [&](const std::vector<std::string>& flags) {
    root.StopNodes();
    root.StartNode(1, flags);
    ASSERT_TRUE(root.AwaitServing(kTimeout));
  };
  const Cluster& shard = cluster.shard("s1");
  expect_error("http://" + shard.node_address(1), "must use https");
  restart_root({"--shard-trusted-ca-file=" + foreign.ca_file});
  expect_error(shard.client_url(1), "certificate");
  restart_root(
      {"--client-cert-file=" + foreign.cert_file, "--client-key-file=" + foreign.key_file});
  expect_error(shard.client_url(1), shard.client_url(1) + ": ");

  // The root reloads its certificate.
  const Credentials trusted = cluster.endpoint().credentials;
  testing::WriteFile(foreign.key_file, testing::ReadFile(trusted.key_file));
  testing::WriteFile(foreign.cert_file, testing::ReadFile(trusted.cert_file));
  EXPECT_TRUE(cluster.AddShard("s1").ok());
}

}  // namespace
}  // namespace synod::e2e
