// Tests for the client port: the member list, health checks, the WatchView stream, reflection and
// listener setup.
#include "services/api/client_server.h"

#include <gtest/gtest.h>

#include <set>
#include <thread>

#include "absl/strings/match.h"
#include "etcd/cluster.grpc.pb.h"
#include "etcd/kv.grpc.pb.h"
#include "etcd/maintenance.grpc.pb.h"
#include "google/protobuf/descriptor.pb.h"
#include "grpc/health/v1/health.grpc.pb.h"
#include "grpc/reflection/v1/reflection.grpc.pb.h"
#include "grpc/reflection/v1alpha/reflection.grpc.pb.h"
#include "services/sharding/calls/attachment.h"
#include "synod/cluster/v1/cluster.grpc.pb.h"
#include "tests/unit/api/support/node_with_server.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;
using grpc::StatusCode;
using grpc::health::v1::Health;
using grpc::health::v1::HealthCheckRequest;
using grpc::health::v1::HealthCheckResponse;

TEST(ClusterServiceTest, MemberListIsLinearizableOnlyIfRequested) {
  NodeWithServer harness;
  auto cluster = pb::Cluster::NewStub(harness.channel);
  const auto list_members = [&](bool linearizable, pb::MemberListResponse* response) {
    Context context;
    pb::MemberListRequest request;
    request.set_linearizable(linearizable);
    return cluster->MemberList(&context, request, response);
  };
  pb::MemberListResponse response;
  ASSERT_TRUE(list_members(true, &response).ok());
  ASSERT_EQ(response.members_size(), 2);
  EXPECT_EQ(response.members(0).id(), 0xa1u);
  EXPECT_EQ(response.members(0).name(), "n1");
  EXPECT_EQ(response.members(0).peerurls(0), "http://n1:2380");
  EXPECT_EQ(response.members(0).clienturls(0), "http://n1:2379");
  EXPECT_FALSE(response.members(0).islearner());
  EXPECT_EQ(response.members(1).name(), "");
  EXPECT_TRUE(response.members(1).islearner());
  EXPECT_EQ(response.header().member_id(), 0xa1u);

  harness.node.FailWith(group::Failure::kNoLeader);
  EXPECT_EQ(list_members(true, &response).error_message(), "etcdserver: no leader");
  EXPECT_TRUE(list_members(false, &response).ok());
}

class HealthTest : public ::testing::Test {
 protected:
  // Reads responses until one has the `expected` status. Returns false if the stream ends first.
  static bool ReadUntil(grpc::ClientReader<HealthCheckResponse>& stream,
                        HealthCheckResponse::ServingStatus expected) {
    HealthCheckResponse response;
    while (stream.Read(&response)) {
      if (response.status() == expected) return true;
    }
    return false;
  }

  NodeWithServer harness;
  std::unique_ptr<Health::Stub> health = Health::NewStub(harness.channel);
};

TEST_F(HealthTest, ReportsNotServingIfLeaderOrQuorumIsLostOrDiskStalls) {
  Context context;
  auto watch = health->Watch(&context, HealthCheckRequest());
  ASSERT_TRUE(ReadUntil(*watch, HealthCheckResponse::SERVING));
  harness.node.SetLeader(NodeId());
  ASSERT_TRUE(ReadUntil(*watch, HealthCheckResponse::NOT_SERVING));
  harness.node.SetLeader(NodeId(0xa2));
  ASSERT_TRUE(ReadUntil(*watch, HealthCheckResponse::SERVING));
  // No callback fires when the node loses contact with a quorum, so the server must poll for this
  // condition.
  harness.node.SetQuorumContactAge(absl::Seconds(4));
  ASSERT_TRUE(ReadUntil(*watch, HealthCheckResponse::NOT_SERVING));
  harness.node.SetQuorumContactAge(absl::ZeroDuration());
  ASSERT_TRUE(ReadUntil(*watch, HealthCheckResponse::SERVING));
  // With a hung or full disk, the node stays in contact with the leader but cannot serve requests.
  harness.node.SetStallDuration(absl::Seconds(4));
  ASSERT_TRUE(ReadUntil(*watch, HealthCheckResponse::NOT_SERVING));
  harness.node.SetStallDuration(absl::ZeroDuration());
  ASSERT_TRUE(ReadUntil(*watch, HealthCheckResponse::SERVING));
}

TEST_F(HealthTest, ReportsOnlyKnownServices) {
  Context watch_context;
  auto watch = health->Watch(&watch_context, HealthCheckRequest());
  ASSERT_TRUE(ReadUntil(*watch, HealthCheckResponse::SERVING));
  for (const char* service :
       {"", "etcdserverpb.KV", "etcdserverpb.Watch", "etcdserverpb.Cluster",
        "etcdserverpb.Maintenance", "v3lockpb.Lock", "v3electionpb.Election"}) {
    Context context;
    HealthCheckRequest request;
    request.set_service(service);
    HealthCheckResponse response;
    ASSERT_TRUE(health->Check(&context, request, &response).ok()) << service;
    EXPECT_EQ(response.status(), HealthCheckResponse::SERVING) << service;
  }
  HealthCheckRequest unknown_request;
  unknown_request.set_service("no.such.Service");
  Context check_context;
  HealthCheckResponse response;
  EXPECT_EQ(health->Check(&check_context, unknown_request, &response).error_code(),
            StatusCode::NOT_FOUND);
  Context unknown_context;
  auto unknown_watch = health->Watch(&unknown_context, unknown_request);
  EXPECT_TRUE(ReadUntil(*unknown_watch, HealthCheckResponse::SERVICE_UNKNOWN));
}

TEST_F(HealthTest, ReportsNotServingBeforeShutdown) {
  Context context;
  auto watch = health->Watch(&context, HealthCheckRequest());
  ASSERT_TRUE(ReadUntil(*watch, HealthCheckResponse::SERVING));
  std::thread shutdown_thread([&] { harness.server->Shutdown(absl::Seconds(10)); });
  EXPECT_TRUE(ReadUntil(*watch, HealthCheckResponse::NOT_SERVING));
  HealthCheckResponse response;
  EXPECT_FALSE(watch->Read(&response));
  EXPECT_EQ(watch->Finish().error_message(), "etcdserver: server stopped");
  shutdown_thread.join();
}

TEST_F(HealthTest, ShutdownDrainsInFlightCalls) {
  harness.node.Stall(true);
  auto kv = pb::KV::NewStub(harness.channel);
  grpc::Status put_status;
  std::thread put_thread([&] {
    Context context;
    pb::PutRequest request;
    request.set_key("a");
    pb::PutResponse response;
    put_status = kv->Put(&context, request, &response);
  });
  ASSERT_TRUE(harness.node.AwaitStalledRequests(1));
  Context context;
  auto watch = health->Watch(&context, HealthCheckRequest());
  ASSERT_TRUE(ReadUntil(*watch, HealthCheckResponse::SERVING));
  std::thread shutdown_thread([&] { harness.server->Shutdown(absl::Seconds(20)); });
  ASSERT_TRUE(ReadUntil(*watch, HealthCheckResponse::NOT_SERVING));
  harness.node.Stall(false);
  put_thread.join();
  shutdown_thread.join();
  EXPECT_TRUE(put_status.ok()) << put_status.error_message();
}

class ViewTest : public ::testing::Test {
 protected:
  std::unique_ptr<grpc::ClientReader<cluster::v1::View>> Watch(Context& context,
                                                               uint32_t interval_ms) {
    cluster::v1::WatchViewRequest request;
    request.set_interval_ms(interval_ms);
    return stub->WatchView(&context, request);
  }

  void OpenIdleStreams(int count) {
    cluster::v1::View first_view;
    for (int i = 0; i < count; ++i) {
      contexts.push_back(std::make_unique<Context>());
      streams.push_back(Watch(*contexts.back(), 3'600'000));
      ASSERT_TRUE(streams.back()->Read(&first_view));
    }
  }

  NodeWithServer harness;
  std::unique_ptr<cluster::v1::Cluster::Stub> stub = cluster::v1::Cluster::NewStub(harness.channel);
  std::vector<std::unique_ptr<Context>> contexts;
  std::vector<std::unique_ptr<grpc::ClientReader<cluster::v1::View>>> streams;
};

TEST_F(ViewTest, SendsInitialViewThenChangesAndPeriodicUpdates) {
  harness.node.Apply(kv::PutRequest{.key = "a"});
  Context context(absl::Hours(2));
  auto view_stream = Watch(context, 3'600'000);
  cluster::v1::View view;
  ASSERT_TRUE(view_stream->Read(&view));
  EXPECT_EQ(view.cluster_id(), 0xc1u);
  EXPECT_EQ(view.member_id(), 0xa1u);
  EXPECT_EQ(view.name(), "n1");
  ASSERT_EQ(view.members_size(), 2);
  EXPECT_EQ(view.members(0).client_urls(0), "http://n1:2379");
  EXPECT_TRUE(view.members(1).non_voting());
  EXPECT_EQ(view.leader_id(), 0xa1u);
  EXPECT_EQ(view.leader_ballot().round(), 7u);
  EXPECT_EQ(view.leader_ballot().node(), 0xa1u);
  EXPECT_TRUE(view.leading());
  EXPECT_EQ(view.chosen_slot(), 2u);
  EXPECT_EQ(view.applied_slot(), 1u);
  EXPECT_EQ(view.revision(), 2);
  EXPECT_EQ(view.load().requests_in_flight(), 5u);

  harness.node.SetLeader(NodeId(0xa2));
  ASSERT_TRUE(view_stream->Read(&view));
  EXPECT_EQ(view.leader_id(), 0xa2u);
  EXPECT_FALSE(view.leading());

  // Views are also sent periodically, even if nothing has changed. The requested 1 ms interval is
  // raised to the minimum of 20 ms.
  Context fast_context;
  auto fast_stream = Watch(fast_context, 1);
  for (int i = 0; i < 3; ++i) ASSERT_TRUE(fast_stream->Read(&view));
}

// The interval between views must not be measured with the wall clock, which can jump backward.
TEST_F(ViewTest, IntervalsUseNodeClock) {
  Context context(absl::Hours(2));
  auto view_stream = Watch(context, 3'600'000);
  cluster::v1::View view;
  ASSERT_TRUE(view_stream->Read(&view));
  harness.node.Advance(absl::Hours(1));
  ASSERT_TRUE(view_stream->Read(&view));
}

TEST_F(ViewTest, SlowReaderGetsOnlyLatestView) {
  // Use views of about 1 MB so that only a few fit in the connection's buffers.
  const std::string name(1 << 20, 'n');
  Context context(absl::Hours(2));
  auto view_stream = Watch(context, 3'600'000);
  constexpr uint64_t kNumChanges = 200;
  for (uint64_t i = 0; i < kNumChanges; ++i) {
    harness.node.SetMembers({{NodeId(0xa1), name, {}, {}, false}});
  }
  cluster::v1::View view;
  uint64_t num_views_read = 0;
  do {
    ASSERT_TRUE(view_stream->Read(&view));
    ++num_views_read;
  } while (view.configuration_version() < 3 + kNumChanges);
  EXPECT_LT(num_views_read, kNumChanges / 2);
}

TEST_F(ViewTest, StreamsFromOneHostShareRateLimit) {
  ASSERT_NO_FATAL_FAILURE(OpenIdleStreams(199));
  cluster::v1::View view;
  const MonotonicTime start = harness.node.Now();
  Context context;
  auto fast_stream = Watch(context, 1);
  for (int i = 0; i < 3; ++i) ASSERT_TRUE(fast_stream->Read(&view));
  EXPECT_GE(harness.node.Now() - start, absl::Milliseconds(200))
      << "the 200 streams share a limit of 2,000 views per second";
}

TEST_F(ViewTest, LimitsStreamsAndEndsThemOnShutdown) {
  ASSERT_NO_FATAL_FAILURE(OpenIdleStreams(256));
  cluster::v1::View view;
  Context context;
  auto rejected_stream = Watch(context, 0);
  EXPECT_FALSE(rejected_stream->Read(&view));
  EXPECT_EQ(rejected_stream->Finish().error_code(), StatusCode::RESOURCE_EXHAUSTED);

  // A newly started balancer, which has its own connection, is still served.
  grpc::ChannelArguments channel_arguments;
  channel_arguments.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);
  const auto other_stub = cluster::v1::Cluster::NewStub(
      grpc::CreateCustomChannel(absl::StrCat("127.0.0.1:", harness.server->ports().front()),
                                grpc::InsecureChannelCredentials(), channel_arguments));
  Context other_context;
  const auto other_stream = other_stub->WatchView(&other_context, {});
  EXPECT_TRUE(other_stream->Read(&view));

  harness.server->Shutdown(absl::Seconds(20));
  EXPECT_FALSE(streams[7]->Read(&view));
  EXPECT_EQ(streams[7]->Finish().error_message(), "etcdserver: server stopped");
}

template <class Api>
class ReflectionTest : public ::testing::Test {};

struct V1 {
  using Service = grpc::reflection::v1::ServerReflection;
  using Request = grpc::reflection::v1::ServerReflectionRequest;
  using Response = grpc::reflection::v1::ServerReflectionResponse;
};
struct V1Alpha {
  using Service = grpc::reflection::v1alpha::ServerReflection;
  using Request = grpc::reflection::v1alpha::ServerReflectionRequest;
  using Response = grpc::reflection::v1alpha::ServerReflectionResponse;
};
using Versions = ::testing::Types<V1, V1Alpha>;
TYPED_TEST_SUITE(ReflectionTest, Versions);

TYPED_TEST(ReflectionTest, ListsAndDescribesServices) {
  using Request = typename TypeParam::Request;
  NodeWithServer harness;
  Context context;
  auto stream = TypeParam::Service::NewStub(harness.channel)->ServerReflectionInfo(&context);
  const auto round_trip = [&](auto&& fill_request) {
    Request request;
    fill_request(request);
    typename TypeParam::Response response;
    EXPECT_TRUE(stream->Write(request));
    EXPECT_TRUE(stream->Read(&response));
    return response;
  };

  std::set<std::string> services;
  const auto list_response = round_trip([](Request& r) { r.set_list_services(""); });
  for (const auto& listed_service : list_response.list_services_response().service())
    services.insert(listed_service.name());
  const std::set<std::string> expected = {"etcdserverpb.KV",
                                          "etcdserverpb.Cluster",
                                          "etcdserverpb.Maintenance",
                                          "etcdserverpb.Watch",
                                          "etcdserverpb.Lease",
                                          "etcdserverpb.Auth",
                                          "v3lockpb.Lock",
                                          "v3electionpb.Election",
                                          "synod.cluster.v1.Cluster",
                                          "synod.cluster.v1.Standby",
                                          "synod.cluster.v1.Balancers",
                                          "synod.sharding.v1.ShardPeer",
                                          "synod.sharding.v1.Shards",
                                          "synod.store.v1.Store",
                                          "grpc.health.v1.Health",
                                          "grpc.reflection.v1.ServerReflection",
                                          "grpc.reflection.v1alpha.ServerReflection"};
  EXPECT_EQ(services, expected);

  // The server returns descriptors for every listed service. It also sends each imported .proto
  // file at least once.
  std::set<std::string> files;
  std::set<std::string> imports;
  for (const std::string& service : services) {
    const auto response = round_trip([&](Request& r) { r.set_file_containing_symbol(service); });
    EXPECT_GT(response.file_descriptor_response().file_descriptor_proto_size(), 0) << service;
    for (const std::string& bytes : response.file_descriptor_response().file_descriptor_proto()) {
      google::protobuf::FileDescriptorProto file;
      ASSERT_TRUE(file.ParseFromString(bytes));
      files.insert(file.name());
      imports.insert(file.dependency().begin(), file.dependency().end());
    }
  }
  EXPECT_TRUE(files.count("etcd/kv.proto"));
  for (const std::string& import : imports) EXPECT_TRUE(files.count(import)) << import;

  // The server sends a file again if the client explicitly requests it. A method name is also a
  // valid symbol.
  const auto repeated_response =
      round_trip([](Request& r) { r.set_file_containing_symbol("etcdserverpb.KV.Put"); });
  EXPECT_EQ(repeated_response.file_descriptor_response().file_descriptor_proto_size(), 1);
  const auto by_name_response =
      round_trip([](Request& r) { r.set_file_by_filename("etcd/kv.proto"); });
  EXPECT_EQ(by_name_response.file_descriptor_response().file_descriptor_proto(0),
            repeated_response.file_descriptor_response().file_descriptor_proto(0));
  EXPECT_TRUE(by_name_response.has_original_request());

  EXPECT_EQ(round_trip([](Request& r) { r.set_file_containing_symbol("no.such"); })
                .error_response()
                .error_code(),
            StatusCode::NOT_FOUND);
  EXPECT_EQ(round_trip([](Request&) {}).error_response().error_code(),
            StatusCode::INVALID_ARGUMENT);
  const auto extensions_response = round_trip(
      [](Request& r) { r.set_all_extension_numbers_of_type("etcdserverpb.PutRequest"); });
  EXPECT_EQ(extensions_response.all_extension_numbers_response().base_type_name(),
            "etcdserverpb.PutRequest");
  EXPECT_EQ(extensions_response.all_extension_numbers_response().extension_number_size(), 0);
  stream->WritesDone();
  EXPECT_TRUE(stream->Finish().ok());
}

TEST(ClientServerTest, PortInUseErrorIncludesAddress) {
  NodeWithServer harness;
  ClientServerOptions options;
  options.listen = {"127.0.0.1:0", harness.address()};
  TestNode node;
  const auto second_server = ClientServer::Start(options, &node, sharding::NewShardedCalls);
  ASSERT_EQ(second_server.status().code(), absl::StatusCode::kFailedPrecondition);
  EXPECT_TRUE(absl::StrContains(second_server.status().message(), harness.address()))
      << second_server.status();
  EXPECT_TRUE(absl::StrContains(second_server.status().message(), "in use"))
      << second_server.status();

  options.listen = {"no.such.host.invalid:1"};
  EXPECT_EQ(ClientServer::Start(options, &node, sharding::NewShardedCalls).status().code(),
            absl::StatusCode::kInvalidArgument);
  options.listen = {};
  EXPECT_FALSE(ClientServer::Start(options, &node, sharding::NewShardedCalls).ok());
}

TEST(ClientServerTest, ServesOnEveryAddress) {
  TestNode node;
  ClientServerOptions options;
  options.listen = {"127.0.0.1:0", "127.0.0.1:0"};
  auto server = ClientServer::Start(options, &node, sharding::NewShardedCalls);
  ASSERT_TRUE(server.ok()) << server.status();
  ASSERT_EQ((*server)->ports().size(), 2u);
  for (const uint16_t port : (*server)->ports()) {
    auto maintenance = pb::Maintenance::NewStub(
        grpc::CreateChannel(absl::StrCat("127.0.0.1:", port), grpc::InsecureChannelCredentials()));
    Context context;
    pb::StatusResponse response;
    EXPECT_TRUE(maintenance->Status(&context, pb::StatusRequest(), &response).ok());
  }
}

}  // namespace
}  // namespace synod::api
