// Tests the balancer's admin gRPC service and HTTP endpoints (/state, /metrics and the health
// probes). The control plane is real, and the cluster nodes are fakes.
#include <grpcpp/create_channel.h>
#include <grpcpp/generic/generic_stub.h>
#include <grpcpp/security/credentials.h>

#include <nlohmann/json.hpp>

#include "absl/strings/str_cat.h"
#include "balancer/admin/admin_server.h"
#include "balancer/admin/status_handlers.h"
#include "common/base/steady_wait.h"
#include "gmock/gmock.h"
#include "grpc/health/v1/health.grpc.pb.h"
#include "gtest/gtest.h"
#include "synod/balancer/v1/admin.grpc.pb.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"
#include "tests/support/time_points.h"
#include "tests/unit/balancer/control/fake_node.h"

namespace synod::balancer {
namespace {

using ::synod::testing::Await;
using ::synod::testing::HttpGet;
using ::testing::HasSubstr;

// A balancer without a store, all of whose changes are local.
class UnsharedTarget final : public SettingsTarget {
 public:
  std::shared_ptr<const Control> store() const override { return nullptr; }
  bool uses_stored_routes() const override { return false; }
  bool TrustsAdminCertificates() override { return false; }
  void ApplyOverrides(const cluster::v1::SharedSettings&) override {}
  absl::Status ApplyRoutes(const std::string&) override { return absl::OkStatus(); }
  absl::Status CheckRoutes(const std::string&) override { return absl::OkStatus(); }
  void AwaitWorkers() const override {}
  void SetRoutesStatus(const absl::Status&) override {}
  void Describe(cluster::v1::BalancerReport&) const override {}
};

class AdminTest : public ::testing::Test {
 protected:
  AdminTest() : nodes_(StartFakeCluster(3)) {
    nodes_[0]->SetView(FakeView(nodes_, 0, 2, 5));  // n2 is the leader, at ballot round 5.
    ControlOptions options;
    for (const auto& node : nodes_) options.seeds.addresses.push_back(node->address());
    std::sort(options.seeds.addresses.begin(), options.seeds.addresses.end());
    control_ = Control::Start(std::move(options), &log_, &clock_);
    auto admin = AdminServer::Start({.address = {"127.0.0.1", 0}}, Deps());
    EXPECT_TRUE(admin.ok()) << admin.status();
    admin_ = *std::move(admin);
    const auto endpoints = std::make_shared<HttpEndpoints>(
        MakeStatusHandlers(
            Deps().pools, [this] { return draining_.load(); }, &clock_),
        "for tests");
    auto http = HttpServer::Start(
        {.program = "test", .listen = {"127.0.0.1:0"}, .endpoints = endpoints}, &clock_);
    EXPECT_TRUE(http.ok()) << http.status();
    http_ = *std::move(http);
    channel_ = grpc::CreateChannel(absl::StrCat("127.0.0.1:", admin_->port()),
                                   grpc::InsecureChannelCredentials());
    stub_ = v1::Admin::NewStub(channel_);
    EXPECT_TRUE(Await(absl::Seconds(10), [this] {
      const auto view = control_->view();
      return view->leader_index &&
             std::all_of(view->backends.begin(), view->backends.end(),
                         [](auto& b) { return b.state == BackendState::kReady; });
    }));
  }

  AdminServer::Deps Deps() {
    const ProxyCounters counters{.connections = {.rejected_total = 3},
                                 .calls = {.total = 42, .retries_total = 7}};
    const StateSource source{.view = [this] { return control_->view(); },
                             .counters = [counters] { return counters; },
                             .diagnosis = [this] { return control_->Diagnose(); },
                             .traffic = &traffic_,
                             .timeline = &control_->timeline(),
                             .control = control_.get()};
    const PoolSources pools = [source] { return std::vector{source}; };
    return {AdminActions(pools, &follower_, &log_, &clock_), pools, /*routing=*/nullptr, &log_,
            &clock_};
  }

  synod::testing::HttpGetResult Get(const std::string& path) {
    return HttpGet(absl::StrCat("127.0.0.1:", http_->ports().front()), path);
  }

  SystemClock clock_;
  std::string audit_record_;  // The latest one.
  Event audited_;
  Logger log_{LogOptions(), &clock_, [](absl::string_view) {},
              [this](absl::string_view line) {
                audit_record_ = std::string(line);
                audited_.Notify();
              }};
  UnsharedTarget target_;
  SettingsFollower follower_{"test", &target_, &log_, &clock_};
  TrafficHistory traffic_{MonotonicTime()};
  std::vector<std::unique_ptr<FakeNode>> nodes_;
  std::atomic<bool> draining_{false};
  std::unique_ptr<Control> control_;
  std::unique_ptr<AdminServer> admin_;
  std::unique_ptr<HttpServer> http_;
  std::shared_ptr<grpc::Channel> channel_;
  std::unique_ptr<v1::Admin::Stub> stub_;
};

TEST_F(AdminTest, GetsAndUpdatesState) {
  v1::State state;
  {
    grpc::ClientContext context;
    ASSERT_TRUE(stub_->GetState(&context, {}, &state).ok());
    EXPECT_EQ(state.policy(), "performance");
    EXPECT_EQ(state.leader(), "n2");
    EXPECT_EQ(state.leader_ballot_round(), 5);
    ASSERT_EQ(state.backends_size(), 3);
    EXPECT_EQ(state.backends(0).state(), "ready");
  }
  {
    grpc::ClientContext context;
    v1::SetPolicyRequest request;
    request.set_policy("weighted");
    ASSERT_TRUE(stub_->SetPolicy(&context, request, &state).ok());
    EXPECT_EQ(state.policy(), "weighted");
  }
  {
    grpc::ClientContext context;
    v1::SetWeightsRequest request;
    (*request.mutable_weights())["n1"] = 5;
    (*request.mutable_weights())["n2"] = 0;
    ASSERT_TRUE(stub_->SetWeights(&context, request, &state).ok());
    for (const v1::Backend& backend : state.backends()) {
      EXPECT_EQ(backend.weight(), backend.name() == "n1"   ? 5
                                  : backend.name() == "n2" ? 0
                                                           : 1)
          << backend.name();
    }
  }
  v1::DrainRequest request;
  request.set_backend("n3");
  for (const char* expected : {"draining", "ready"}) {
    grpc::ClientContext context;
    const bool drain = absl::string_view(expected) == "draining";
    ASSERT_TRUE((drain ? stub_->Drain(&context, request, &state)
                       : stub_->Undrain(&context, request, &state))
                    .ok());
    for (const v1::Backend& backend : state.backends()) {
      if (backend.name() != "n3") continue;
      EXPECT_EQ(backend.state(), expected);
    }
  }
}

TEST_F(AdminTest, StopsReportingUnconfirmedLeader) {
  const std::string leader_metric_prefix =
      absl::StrCat("backend_leader{backend=\"n2\",address=\"", nodes_[1]->address(), "\"} ");
  EXPECT_THAT(Get("/metrics").body, HasSubstr(leader_metric_prefix + "1"));
  nodes_[0]->SetView(FakeView(nodes_, 0, 0, 5));  // n1 no longer reports a leader.
  ASSERT_TRUE(Await(absl::Seconds(10), [this] { return !control_->view()->leader_confirmed; }));
  grpc::ClientContext context;
  v1::State state;
  ASSERT_TRUE(stub_->GetState(&context, {}, &state).ok());
  EXPECT_EQ(state.leader(), "");
  for (const v1::Backend& backend : state.backends()) EXPECT_FALSE(backend.leader());
  const auto json = nlohmann::json::parse(Get("/state").body);
  EXPECT_EQ(json["leader"], "");
  for (const auto& backend : json["backends"]) EXPECT_EQ(backend["leader"], false);
  EXPECT_THAT(Get("/metrics").body, HasSubstr(leader_metric_prefix + "0"));
}

TEST_F(AdminTest, RejectsUnknownPolicyAndBackend) {
  v1::State state;
  v1::SetPolicyRequest policy;
  policy.set_policy("fastest");
  grpc::ClientContext policy_context;
  const auto status = stub_->SetPolicy(&policy_context, policy, &state);
  EXPECT_EQ(status.error_code(), grpc::StatusCode::INVALID_ARGUMENT);
  EXPECT_THAT(status.error_message(), HasSubstr("least_request"));
  v1::DrainRequest drain;
  drain.set_backend("n9");
  grpc::ClientContext drain_context;
  EXPECT_EQ(stub_->Drain(&drain_context, drain, &state).error_code(), grpc::StatusCode::NOT_FOUND);
}

TEST_F(AdminTest, HealthReflectsServingStatus) {
  const auto health = grpc::health::v1::Health::NewStub(channel_);
  grpc::health::v1::HealthCheckResponse response;
  for (const bool serving : {true, false}) {
    admin_->SetServing(serving);
    grpc::ClientContext context;
    ASSERT_TRUE(health->Check(&context, {}, &response).ok());
    EXPECT_EQ(response.status() == grpc::health::v1::HealthCheckResponse::SERVING, serving);
  }
}

// The test sends and receives raw bytes. gRPC's reflection library already contains the reflection
// message types, so the test cannot link its own generated copy.
TEST_F(AdminTest, ReflectionListsAdminAndChannelz) {
  grpc::GenericStub stub(channel_);
  grpc::CompletionQueue queue;
  grpc::ClientContext context;
  const auto call = stub.PrepareCall(
      &context, "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", &queue);
  const auto await_completion = [&queue] {
    void* tag = nullptr;
    bool ok = false;
    return queue.Next(&tag, &ok) && ok;
  };
  call->StartCall(nullptr);
  ASSERT_TRUE(await_completion());
  const grpc::Slice list_services_request(std::string("\x3a\x00", 2));
  call->Write(grpc::ByteBuffer(&list_services_request, 1), nullptr);
  ASSERT_TRUE(await_completion());
  grpc::ByteBuffer response;
  call->Read(&response, nullptr);
  ASSERT_TRUE(await_completion());
  std::vector<grpc::Slice> slices;
  ASSERT_TRUE(response.Dump(&slices).ok());
  std::string text;
  for (const grpc::Slice& slice : slices) {
    text.append(reinterpret_cast<const char*>(slice.begin()), slice.size());
  }
  EXPECT_THAT(text, HasSubstr("synod.balancer.v1.Admin"));
  EXPECT_THAT(text, HasSubstr("grpc.channelz.v1.Channelz"));
  grpc::Status status;
  context.TryCancel();
  call->Finish(&status, nullptr);
  await_completion();
  queue.Shutdown();
}

TEST_F(AdminTest, ReportsPortInUse) {
  const auto second_server = AdminServer::Start({.address = {"127.0.0.1", admin_->port()}}, Deps());
  EXPECT_EQ(second_server.status().code(), absl::StatusCode::kFailedPrecondition);
  EXPECT_THAT(std::string(second_server.status().message()),
              HasSubstr(absl::StrCat("127.0.0.1:", admin_->port())));
}

TEST_F(AdminTest, StateJsonHasExpectedFields) {
  const auto response = Get("/state");
  ASSERT_EQ(response.status, 200);
  const auto state = nlohmann::json::parse(response.body);
  for (const char* key :
       {"version", "policy", "policies", "write_routing", "generic", "cluster_id", "leader",
        "leader_ballot_round", "min_active_backends", "proxy", "backends"}) {
    EXPECT_TRUE(state.contains(key)) << key;
  }
  EXPECT_EQ(state["cluster_id"], "00000000000000c1");
  EXPECT_EQ(state["proxy"]["calls_total"], 42);
  EXPECT_EQ(state["proxy"]["retries_total"], 7);
  EXPECT_EQ(state["proxy"]["connections_rejected_total"], 3);
  ASSERT_EQ(state["backends"].size(), 3);
  for (const auto& backend : state["backends"]) {
    for (const char* key : {"name", "address", "role", "state", "reason", "leader", "weight",
                            "calls_in_flight", "calls_total", "failures_total", "read_latency_us",
                            "write_latency_us", "applied_slot", "quorum_contact_age_ms"}) {
      EXPECT_TRUE(backend.contains(key)) << key;
    }
    EXPECT_EQ(backend["leader"], backend["name"] == "n2");
    EXPECT_TRUE(backend["weight"].is_null());
    EXPECT_EQ(backend.at("unreachable"), false);
  }
}

TEST_F(AdminTest, StateJsonMarksUnreachableBackend) {
  nodes_[2].reset();
  EXPECT_TRUE(Await(absl::Seconds(10), [this] {
    const auto state = nlohmann::json::parse(Get("/state").body);
    for (const auto& backend : state["backends"]) {
      if (backend.at("unreachable").get<bool>() != (backend["name"] == "n3")) return false;
    }
    return true;
  }));
  EXPECT_THAT(Get("/state").body, HasSubstr(R"("state": "down")"));
}

TEST_F(AdminTest, BackendHasNoShareAsSoonAsItLeavesRotation) {
  const auto view = control_->view();
  for (const Backend& backend : view->backends)
    backend.stats->completed.Record(MethodId::kOther, absl::StatusCode::kOk, std::nullopt);
  traffic_.Update(*view, {}, AtSecond(1));
  ASSERT_TRUE(control_->SetDrained("n3", true).ok());
  v1::State state;
  FillState(Deps().pools().front(), &state);
  for (const v1::Backend& backend : state.backends())
    EXPECT_EQ(backend.share(), backend.name() == "n3" ? 0 : 0.5) << backend.name();
}

TEST_F(AdminTest, ReportsMeasuredLatencyInsteadOfEstimate) {
  const auto view = control_->view();
  BackendStats& stats = *view->backends[0].stats;
  stats.ForClass(MethodClass::kRead).mean_latency_seconds = 14e-6;
  for (int i = 0; i < 50; ++i) {
    stats.completed.Record(static_cast<MethodId>(etcd::Method::kRange), absl::StatusCode::kOk,
                           absl::Milliseconds(i == 0 ? 300 : 20));
  }
  traffic_.Update(*view, {}, AtSecond(1));
  v1::State state;
  FillState(Deps().pools().front(), &state);
  EXPECT_NEAR(state.backends(0).read_latency_us(), 20'000, 2'000);
  EXPECT_NEAR(state.backends(0).read_latency_p99_us(), 300'000, 30'000);
  EXPECT_EQ(state.backends(0).write_latency_us(), 0);
  const auto json = nlohmann::json::parse(Get("/state").body)["backends"][0];
  EXPECT_EQ(json.at("read_latency_us"), state.backends(0).read_latency_us());
  EXPECT_EQ(json.at("read_latency_p99_us"), state.backends(0).read_latency_p99_us());
  EXPECT_TRUE(json.at("write_latency_us").is_null());

  const std::string metrics = Get("/metrics").body;
  const std::string labels =
      R"({method="etcdserverpb.KV/Range",backend=")" + view->backends[0].name;
  EXPECT_THAT(metrics, HasSubstr("calls_completed_total" + labels + "\",code=\"OK\"} 50\n"));
  EXPECT_THAT(metrics, HasSubstr("duration_seconds_bucket" + labels + "\",le=\"0.016\"} 0\n"));
  EXPECT_THAT(metrics, HasSubstr("duration_seconds_bucket" + labels + "\",le=\"0.032\"} 49\n"));
}

TEST_F(AdminTest, AuditsChangeWithUnforgeableCaller) {
  grpc::ClientContext context;
  context.AddMetadata(kCallerAddressKey, "forged");
  context.AddMetadata(kCallerCertificateKey, "forged");
  v1::DrainRequest request;
  request.set_backend("n3");
  v1::State state;
  ASSERT_TRUE(stub_->Drain(&context, request, &state).ok());
  ASSERT_TRUE(audited_.WaitWithTimeout(absl::Seconds(10)));
  EXPECT_THAT(audit_record_, HasSubstr(R"("client":"127.0.0.1")"));
  EXPECT_THAT(audit_record_, HasSubstr(R"("backend":"n3")"));
  EXPECT_THAT(audit_record_, ::testing::Not(HasSubstr("forged")));
}

TEST_F(AdminTest, ServesMetricsAndHealthProbes) {
  EXPECT_THAT(Get("/metrics").body, HasSubstr("synod_balancer_backend_ready{backend=\"n1\""));
  EXPECT_THAT(Get("/metrics").body, HasSubstr("synod_balancer_calls_total 42"));
  EXPECT_THAT(Get("/metrics").body, HasSubstr("synod_balancer_retries_total 7"));
  EXPECT_THAT(Get("/metrics").body, HasSubstr("synod_balancer_connections_rejected_total 3"));
  EXPECT_THAT(Get("/").body, HasSubstr("<title>Synod console</title>"));
  EXPECT_EQ(Get("/healthz").status, 200);
  EXPECT_EQ(Get("/readyz").status, 200);
  for (const char* name : {"n1", "n2", "n3"}) ASSERT_TRUE(control_->SetDrained(name, true).ok());
  const auto not_ready_response = Get("/readyz");
  EXPECT_EQ(not_ready_response.status, 503);
  EXPECT_THAT(not_ready_response.body, HasSubstr("n1 draining: drained by the administrator"));
  ASSERT_TRUE(control_->SetDrained("n1", false).ok());
  EXPECT_EQ(Get("/readyz").body, "ok: 1 backend available\n");
  draining_ = true;
  EXPECT_EQ(Get("/readyz").status, 503);
  EXPECT_EQ(Get("/healthz").status, 200);
}

}  // namespace
}  // namespace synod::balancer
