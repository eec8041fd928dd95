// Tests synodctl commands against a fake node that records the requests it receives.
#include "services/tools/ctl/program.h"

#include <gmock/gmock.h>
#include <grpcpp/grpcpp.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/synchronization/mutex.h"
#include "etcd/kv.grpc.pb.h"
#include "etcd/maintenance.grpc.pb.h"
#include "synod/balancer/v1/admin.grpc.pb.h"
#include "synod/cluster/v1/cluster.grpc.pb.h"
#include "tests/unit/tools/ctl/run_synodctl.h"

namespace synod::ctl {
namespace {

namespace pb = etcdserverpb;
using ::testing::HasSubstr;
using ::testing::Not;
using ::testing::StartsWith;

class FakeNode final : public pb::KV::Service,
                       public pb::Maintenance::Service,
                       public cluster::v1::Cluster::Service {
 public:
  FakeNode() {
    grpc::ServerBuilder builder;
    builder.AddListeningPort("127.0.0.1:0", grpc::InsecureServerCredentials(), &port_);
    builder.RegisterService(static_cast<pb::KV::Service*>(this));
    builder.RegisterService(static_cast<pb::Maintenance::Service*>(this));
    builder.RegisterService(static_cast<cluster::v1::Cluster::Service*>(this));
    server_ = builder.BuildAndStart();
  }

  std::string address() const { return absl::StrCat("127.0.0.1:", port_); }

  void SetView(cluster::v1::View view) {
    absl::MutexLock lock(&mutex_);
    view_ = std::move(view);
  }
  void SetRangeStatus(grpc::Status status) {
    absl::MutexLock lock(&mutex_);
    range_status_ = std::move(status);
  }
  pb::RangeRequest last_range_request() {
    absl::MutexLock lock(&mutex_);
    return last_range_request_;
  }
  int delete_count() {
    absl::MutexLock lock(&mutex_);
    return delete_count_;
  }

 private:
  grpc::Status Range(grpc::ServerContext*, const pb::RangeRequest* request,
                     pb::RangeResponse*) override {
    absl::MutexLock lock(&mutex_);
    last_range_request_ = *request;
    return range_status_;
  }
  grpc::Status DeleteRange(grpc::ServerContext*, const pb::DeleteRangeRequest*,
                           pb::DeleteRangeResponse*) override {
    absl::MutexLock lock(&mutex_);
    ++delete_count_;
    return grpc::Status::OK;
  }
  grpc::Status Status(grpc::ServerContext*, const pb::StatusRequest*,
                      pb::StatusResponse* response) override {
    response->set_version("3.6");
    return grpc::Status::OK;
  }
  grpc::Status HashKV(grpc::ServerContext*, const pb::HashKVRequest* request,
                      pb::HashKVResponse* response) override {
    response->set_hash(77);
    response->set_compact_revision(2);
    response->set_hash_revision(request->revision());
    return grpc::Status::OK;
  }
  grpc::Status WatchView(grpc::ServerContext*, const cluster::v1::WatchViewRequest*,
                         grpc::ServerWriter<cluster::v1::View>* writer) override {
    absl::MutexLock lock(&mutex_);
    writer->Write(view_);
    return grpc::Status::OK;
  }

  absl::Mutex mutex_;
  cluster::v1::View view_ ABSL_GUARDED_BY(mutex_);
  pb::RangeRequest last_range_request_ ABSL_GUARDED_BY(mutex_);
  grpc::Status range_status_ ABSL_GUARDED_BY(mutex_);
  int delete_count_ ABSL_GUARDED_BY(mutex_) = 0;
  int port_ = 0;
  std::unique_ptr<grpc::Server> server_;
};

class FakeBalancer final : public balancer::v1::Admin::Service {
 public:
  FakeBalancer() {
    grpc::ServerBuilder builder;
    builder.AddListeningPort("127.0.0.1:0", grpc::InsecureServerCredentials(), &port_);
    builder.RegisterService(this);
    server_ = builder.BuildAndStart();
  }

  std::string address() const { return absl::StrCat("127.0.0.1:", port_); }

  balancer::v1::State state;  // Must be set before the first request.

 private:
  grpc::Status GetState(grpc::ServerContext*, const balancer::v1::GetStateRequest*,
                        balancer::v1::State* out) override {
    *out = state;
    return grpc::Status::OK;
  }
  grpc::Status SetPolicy(grpc::ServerContext*, const balancer::v1::SetPolicyRequest* request,
                         balancer::v1::State* out) override {
    out->set_policy(request->policy());
    return grpc::Status::OK;
  }

  int port_ = 0;
  std::unique_ptr<grpc::Server> server_;
};

class ProgramTest : public ::testing::Test {
 protected:
  Outcome RunAgainstNode(const std::vector<std::string>& arguments) {
    return RunWithEndpoints(node.address(), arguments);
  }

  FakeNode node;
};

TEST_F(ProgramTest, RejectsRangeEndWithPrefixOrFromKey) {
  for (const char* flag : {"--prefix", "--from-key"}) {
    EXPECT_EQ(RunAgainstNode({"del", "p1", "p2", flag}).code, kBadArguments);
    EXPECT_EQ(RunAgainstNode({"get", "p1", "p2", flag}).code, kBadArguments);
  }
  EXPECT_EQ(RunAgainstNode({"get", "p1", "--prefix", "--from-key"}).code, kBadArguments);
  EXPECT_EQ(node.delete_count(), 0);
  EXPECT_EQ(RunAgainstNode({"del", "p1", "--prefix"}).code, kOk);
  EXPECT_EQ(node.delete_count(), 1);
}

TEST_F(ProgramTest, SortFlagsAreCaseInsensitive) {
  EXPECT_EQ(RunAgainstNode({"get", "a", "--order=descend", "--sort-by=Modify"}).code, kOk);
  EXPECT_EQ(node.last_range_request().sort_order(), pb::RangeRequest::DESCEND);
  EXPECT_EQ(node.last_range_request().sort_target(), pb::RangeRequest::MOD);
  EXPECT_EQ(RunAgainstNode({"get", "a", "--order=ASCEND", "--sort-by=VALUE"}).code, kOk);
  EXPECT_EQ(node.last_range_request().sort_order(), pb::RangeRequest::ASCEND);
  EXPECT_EQ(node.last_range_request().sort_target(), pb::RangeRequest::VALUE);
  EXPECT_EQ(RunAgainstNode({"get", "a", "--order=up"}).code, kBadArguments);
}

TEST_F(ProgramTest, RejectsUnsupportedOutputFormatBeforeSendingRequest) {
  const Outcome outcome = RunAgainstNode({"del", "a", "-w", "table"});
  EXPECT_EQ(outcome.code, kInvalidInput);
  EXPECT_THAT(outcome.output, HasSubstr("simple or json"));
  EXPECT_EQ(node.delete_count(), 0);
}

// Like etcdctl, synodctl exits with code 1 (kError) when the server rejects a request.
TEST_F(ProgramTest, ExitCodesMatchEtcdctl) {
  const std::pair<grpc::StatusCode, ExitCode> cases[] = {
      {grpc::StatusCode::OK, kOk},
      {grpc::StatusCode::INVALID_ARGUMENT, kError},
      {grpc::StatusCode::OUT_OF_RANGE, kError},
      {grpc::StatusCode::NOT_FOUND, kError},
      {grpc::StatusCode::FAILED_PRECONDITION, kError},
      {grpc::StatusCode::RESOURCE_EXHAUSTED, kError},
      {grpc::StatusCode::UNKNOWN, kError},
      {grpc::StatusCode::UNAVAILABLE, kBadConnection},
      {grpc::StatusCode::DEADLINE_EXCEEDED, kBadConnection},
      {grpc::StatusCode::INTERNAL, kServerError},
      {grpc::StatusCode::DATA_LOSS, kServerError},
      {grpc::StatusCode::UNIMPLEMENTED, kServerError},
  };
  for (const auto& [status, code] : cases) {
    node.SetRangeStatus({status, "injected error"});
    EXPECT_EQ(RunAgainstNode({"get", "a"}).code, code) << status;
  }
  EXPECT_EQ(RunAgainstNode({"put", "a", "1", "--lease=invalid"}).code, kInvalidInput)
      << "the request must be rejected before it is sent";
  EXPECT_EQ(RunAgainstNode({"get"}).code, kBadArguments);
  EXPECT_EQ(RunWithEndpoints("127.0.0.1:1", {"get", "a", "--dial-timeout=100ms"}).code,
            kBadConnection);
}

TEST_F(ProgramTest, ReportsUnknownOrIncompleteCommand) {
  const auto error_output = [this](const std::vector<std::string>& arguments) {
    const Outcome outcome = RunAgainstNode(arguments);
    EXPECT_EQ(outcome.code, kBadArguments);
    return outcome.output;
  };
  EXPECT_THAT(error_output({"frobnicate", "a"}),
              HasSubstr("unknown command \"frobnicate\" for synodctl; available commands: "));
  EXPECT_THAT(error_output({"frobnicate", "a"}), HasSubstr(", put, "));
  EXPECT_EQ(
      error_output({"lb", "stop"}),
      "Error: unknown command \"stop\" for lb; available commands: status, policy, weights, drain, "
      "undrain, reset, apply, history, rollback, route, adopt, forget\n");
  EXPECT_EQ(error_output({"lb", "polcy"}),
            "Error: unknown command \"polcy\" for lb; did you mean \"policy\"?\n");
  EXPECT_THAT(error_output({"member"}),
              HasSubstr("member requires a subcommand; available commands: list, "));
  EXPECT_THAT(error_output({"put"}), HasSubstr("key is required"));
}

TEST_F(ProgramTest, HelpCommandMatchesHelpFlag) {
  const Outcome help = RunAgainstNode({"help", "member", "add"});
  EXPECT_EQ(help.code, kOk);
  EXPECT_EQ(help.output, RunAgainstNode({"member", "add", "--help"}).output);
  EXPECT_THAT(help.output, HasSubstr("--peer-urls"));
  EXPECT_THAT(RunAgainstNode({"help"}).output, HasSubstr("doctor"));
  EXPECT_EQ(RunAgainstNode({"help", "member", "ad"}).code, kInvalidInput);
}

TEST_F(ProgramTest, EndpointStatusPrintsJsonArray) {
  const Outcome outcome = RunWithEndpoints(absl::StrCat(node.address(), ",", node.address()),
                                           {"endpoint", "status", "-w", "json"});
  EXPECT_EQ(outcome.code, kOk);
  const std::string entry =
      absl::StrCat("{\"Endpoint\":\"", node.address(), "\",\"Status\":{\"version\":\"3.6\"}}");
  EXPECT_EQ(outcome.output, absl::StrCat("[", entry, ",", entry, "]\n"));
}

// Tier: full
TEST_F(ProgramTest, EndpointHashKvQueriesEachEndpointAtRevision) {
  const std::string endpoints = absl::StrCat(node.address(), ",127.0.0.1:1");
  const Outcome text_outcome =
      RunWithEndpoints(endpoints, {"endpoint", "hashkv", "--rev=5", "--dial-timeout=100ms"});
  EXPECT_EQ(text_outcome.code, kBadConnection);
  EXPECT_THAT(text_outcome.output, StartsWith(absl::StrCat(node.address(), ", 77, 5\n")));
  EXPECT_THAT(text_outcome.output, HasSubstr("failed to get the hashkv of endpoint 127.0.0.1:1 ("));
  EXPECT_EQ(RunAgainstNode({"endpoint", "hashkv", "--rev=5", "-w", "json"}).output,
            absl::StrCat("[{\"Endpoint\":\"", node.address(),
                         "\",\"HashKV\":{\"hash\":77,\"compact_revision\":2,"
                         "\"hash_revision\":5}}]\n"));
}

TEST_F(ProgramTest, BalancerStatusOmitsInapplicableFields) {
  FakeBalancer balancer;
  const std::string admin_flag = "--admin=" + balancer.address();
  balancer.state.set_policy("random");
  balancer.state.set_write_routing("leader");
  auto* backend = balancer.state.add_backends();
  backend->set_name("n1");
  backend->set_read_latency_us(0);
  backend->set_write_latency_us(1500);
  backend->set_write_latency_p99_us(20'000);
  const std::string status = RunAgainstNode({"lb", "status", admin_flag}).output;
  EXPECT_THAT(status, HasSubstr("policy random, writes to leader, leader unknown\n"));
  EXPECT_THAT(status, Not(HasSubstr("0.00/")));
  EXPECT_THAT(status, HasSubstr("1.50/20.00 ms"));
  EXPECT_THAT(status, HasSubstr("0 of 1 backends ready\n"));
  EXPECT_THAT(status, Not(HasSubstr("weights")));
  backend->set_state("ready");
  backend->set_weight(5);
  const std::string weighted_status = RunAgainstNode({"lb", "status", admin_flag}).output;
  EXPECT_THAT(weighted_status, HasSubstr("1 of 1 backends ready\nweights have no effect"));
  balancer.state.set_policy("weighted");
  EXPECT_THAT(RunAgainstNode({"lb", "status", admin_flag}).output, Not(HasSubstr("no effect")));
  balancer.state.set_policy("random");
  balancer.state.set_generic(true);
  EXPECT_THAT(RunAgainstNode({"lb", "status", admin_flag}).output,
              HasSubstr("policy random, generic mode (all requests are routed by the policy)\n"));
}

TEST_F(ProgramTest, ListsUpdatedBalancersAndContinuesAfterFailure) {
  FakeBalancer first;
  FakeBalancer second;
  // The node does not implement the admin service.
  const std::string admin_flag =
      absl::StrCat("--admin=", first.address(), ",", node.address(), ",dns:///", second.address());
  const Outcome outcome = RunAgainstNode({"lb", "policy", "random", admin_flag});
  EXPECT_EQ(outcome.code, kServerError);
  EXPECT_THAT(outcome.output, HasSubstr(absl::StrCat("updated 2 of 3 balancers: ", first.address(),
                                                     ", ", second.address(), "\n")));
  EXPECT_THAT(outcome.output, HasSubstr("the change lasts until the balancer restarts"));
}

TEST_F(ProgramTest, CombinesMultipleEndpointsFlags) {
  EXPECT_EQ(RunWithEndpoints("127.0.0.1:1", {"del", "a", "--endpoints", node.address()}).code, kOk);
  EXPECT_EQ(RunAgainstNode({"del", "a", "--endpoints=127.0.0.1:1"}).code, kOk);
  EXPECT_EQ(node.delete_count(), 2);
}

TEST_F(ProgramTest, IgnoresHttpProxyEnvironment) {
  setenv("http_proxy", "http://127.0.0.1:9", 1);
  const Outcome outcome = RunAgainstNode({"del", "a", "--dial-timeout=5s"});
  unsetenv("http_proxy");
  EXPECT_EQ(outcome.code, kOk) << outcome.output;
}

TEST_F(ProgramTest, RejectsDuplicateBackendInWeights) {
  const Outcome outcome = RunAgainstNode({"lb", "weights", "n1=1,n1=2"});
  EXPECT_EQ(outcome.code, kInvalidInput);
  EXPECT_THAT(outcome.output, HasSubstr("duplicate weight for \"n1\""));
}

class DoctorTest : public ProgramTest {
 protected:
  // Sets up a healthy two-member cluster. Each member's view of the cluster lists both members.
  DoctorTest() {
    for (FakeNode* fake : {&node, &other_node}) fake->SetView(ViewOf(fake));
  }

  cluster::v1::View ViewOf(FakeNode* self) const {
    cluster::v1::View view;
    view.set_cluster_id(7);
    view.set_cluster_uuid("first");
    view.set_member_id(self == &node ? 1 : 2);
    view.set_name(self == &node ? "n1" : "n2");
    view.set_leader_id(1);
    AddMember(view, 1, "n1", node.address());
    AddMember(view, 2, "n2", other_node.address());
    return view;
  }
  static void AddMember(cluster::v1::View& view, uint64_t id, const std::string& name,
                        const std::string& address) {
    auto* member = view.add_members();
    member->set_id(id);
    member->set_name(name);
    if (!address.empty()) member->add_client_urls("http://" + address);
  }

  Outcome RunDoctor() { return RunAgainstNode({"doctor"}); }

  FakeNode other_node;
};

TEST_F(DoctorTest, ReportsHealthyCluster) {
  const Outcome outcome = RunDoctor();
  EXPECT_EQ(outcome.code, kOk) << outcome.output;
  EXPECT_EQ(outcome.output, "Healthy: 2 of 2 members are up and in sync; n1 is the leader\n");
}

TEST_F(DoctorTest, ReportsMemberWithoutClientUrls) {
  cluster::v1::View view = ViewOf(&node);
  AddMember(view, 3, "n3", "");
  view.set_configuration_version(2);
  node.SetView(view);
  const Outcome outcome = RunDoctor();
  EXPECT_EQ(outcome.code, kUnhealthy);
  EXPECT_THAT(outcome.output,
              HasSubstr("n3 down or unreachable\n  Detail: not checked, because no member"));
}

TEST_F(DoctorTest, MergesClientUrlsFromAllEndpoints) {
  cluster::v1::View view = ViewOf(&node);
  view.mutable_members(1)->clear_client_urls();
  node.SetView(view);
  EXPECT_EQ(
      RunWithEndpoints(absl::StrCat(node.address(), ",", other_node.address()), {"doctor"}).code,
      kOk);
}

TEST_F(DoctorTest, WarningFailsOnlyInStrictMode) {
  cluster::v1::View view = ViewOf(&other_node);
  view.set_release("9.0.0");
  other_node.SetView(view);
  EXPECT_EQ(RunDoctor().code, kOk);
  const Outcome outcome = RunAgainstNode({"doctor", "--strict", "-w", "json"});
  EXPECT_EQ(outcome.code, kUnhealthy);
  EXPECT_THAT(outcome.output,
              HasSubstr(R"({"verdict":"warning","summary":"Warning: mixed versions")"));
}

TEST_F(DoctorTest, ReportsRefusedConnectionWithoutSuggestingHttps) {
  const Outcome outcome = RunWithEndpoints("127.0.0.1:1", {"doctor", "--dial-timeout=100ms"});
  EXPECT_EQ(outcome.code, kUnhealthy);
  EXPECT_THAT(outcome.output,
              HasSubstr("no endpoint returned a cluster view\n  Detail: 127.0.0.1:1: "));
  EXPECT_THAT(outcome.output, Not(AnyOf(HasSubstr("https"), HasSubstr("TLS"))));
}

}  // namespace
}  // namespace synod::ctl
