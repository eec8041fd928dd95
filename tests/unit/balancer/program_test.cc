// Runs the synod-balancer binary in front of in-process gRPC servers. Covers configuration reloads,
// shutdown, invalid flags, and how each policy distributes calls.
#include <grpcpp/create_channel.h>
#include <grpcpp/security/credentials.h>
#include <signal.h>

#include <atomic>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <thread>

#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "grpc/health/v1/health.grpc.pb.h"
#include "gtest/gtest.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"
#include "tests/support/process/process.h"
#include "tests/support/process/tcp_ports.h"
#include "tests/support/process/temp_dir.h"
#include "tests/unit/balancer/control/fake_node.h"

namespace synod::balancer {
namespace {

using ::synod::testing::Await;
using ::synod::testing::FreePorts;
using ::synod::testing::HttpGet;
using ::synod::testing::Loopback;
using ::synod::testing::Process;
using ::synod::testing::RunToCompletion;
using ::testing::HasSubstr;
using ::testing::Not;

constexpr absl::Duration kTimeout = absl::Seconds(20);

class ProgramTest : public ::testing::Test {
 protected:
  ProgramTest() : ports_(FreePorts(3)) {
    for (int i = 0; i < 3; ++i) {
      nodes_.push_back(std::make_unique<FakeNode>(FakeNode::Services{.cluster = false}));
    }
  }

  void StartBalancer(std::vector<std::string> flags) {
    flags.push_back("--backends=" + BackendAddresses());
    StartWithoutBackendsFlag(flags);
  }

  void StartWithoutBackendsFlag(const std::vector<std::string>& flags) {
    std::vector<std::string> argv = {SYNOD_BIN_DIR "/synod-balancer",
                                     "--listen=" + Loopback(ports_[0]),
                                     "--admin-listen=" + Loopback(ports_[1]),
                                     "--admin-grpc-listen=" + Loopback(ports_[2]),
                                     "--generic",
                                     "--threads=1"};
    argv.insert(argv.begin(), launcher_.begin(), launcher_.end());
    argv.insert(argv.end(), flags.begin(), flags.end());
    process_ = std::make_unique<Process>(synod::testing::Command{argv, {}, {}}, log_file_path());
    ASSERT_TRUE(Await(kTimeout, [this] {
      const auto state = FetchState();
      return state.is_object() && std::all_of(state["backends"].begin(), state["backends"].end(),
                                              [](const auto& b) { return b["state"] == "ready"; });
    })) << synod::testing::ReadFile(log_file_path());
    channel_ = grpc::CreateChannel(Loopback(ports_[0]), grpc::InsecureChannelCredentials());
    stub_ = grpc::health::v1::Health::NewStub(channel_);
  }

  std::string BackendAddresses() const {
    std::string addresses;
    for (const auto& node : nodes_)
      absl::StrAppend(&addresses, addresses.empty() ? "" : ",", node->address());
    return addresses;
  }
  std::string log_file_path() const { return directory_.path() + "/log"; }

  // The log is written asynchronously, so it can lag behind the state.
  std::string AwaitLogOfReload() const {
    std::string log;
    EXPECT_TRUE(Await(kTimeout, [&] {
      log = synod::testing::ReadFile(log_file_path());
      return log.contains("configuration reloaded");
    }));
    return log;
  }

  nlohmann::json FetchState() const {
    return nlohmann::json::parse(HttpGet(Loopback(ports_[1]), "/state").body, nullptr, false);
  }
  // Returns the number of calls that backend `i` has received, or -1 if the balancer does not list
  // the backend.
  double CallCount(size_t i) const {
    const auto state = FetchState();
    for (const auto& backend : state["backends"]) {
      if (backend["address"] == nodes_[i]->address()) return backend["calls_total"];
    }
    return -1;
  }
  std::vector<double> MeasureCallFractions(int num_calls) {
    std::vector<double> fractions;
    for (size_t i = 0; i < nodes_.size(); ++i) fractions.push_back(-CallCount(i));
    for (int i = 0; i < num_calls; ++i) EXPECT_TRUE(CallOnce().ok());
    for (size_t i = 0; i < nodes_.size(); ++i)
      fractions[i] = (fractions[i] + CallCount(i)) / num_calls;
    return fractions;
  }
  grpc::Status CallOnce() {
    grpc::ClientContext context;
    context.set_deadline(std::chrono::system_clock::now() + std::chrono::seconds(10));
    grpc::health::v1::HealthCheckResponse response;
    return stub_->Check(&context, {}, &response);
  }

  const std::vector<int> ports_;
  const synod::testing::TempDir directory_;
  std::vector<std::unique_ptr<FakeNode>> nodes_;
  std::vector<std::string> launcher_;  // A command that executes the balancer.
  std::unique_ptr<Process> process_;
  std::shared_ptr<grpc::Channel> channel_;
  std::unique_ptr<grpc::health::v1::Health::Stub> stub_;
};

TEST_F(ProgramTest, RoundRobinDistributesEvenly) {
  StartBalancer({"--policy=round_robin"});
  for (const double fraction : MeasureCallFractions(3000)) EXPECT_NEAR(fraction, 1 / 3., 0.005);
}

TEST_F(ProgramTest, RandomPolicyDistributesRoughlyEvenly) {
  StartBalancer({"--policy=random"});
  // With 3,000 calls, a tolerance of 0.035 is about four standard deviations.
  for (const double fraction : MeasureCallFractions(3000)) EXPECT_NEAR(fraction, 1 / 3., 0.035);
}

TEST_F(ProgramTest, WeightedPolicyFollowsStaticWeights) {
  StartBalancer(
      {"--policy=weighted", absl::StrCat("--weights=", nodes_[0]->address(), "=5,",
                                         nodes_[1]->address(), "=3,", nodes_[2]->address(), "=1")});
  const auto fractions = MeasureCallFractions(2700);
  EXPECT_NEAR(fractions[0], 5 / 9., 0.01);
  EXPECT_NEAR(fractions[1], 3 / 9., 0.01);
  EXPECT_NEAR(fractions[2], 1 / 9., 0.01);
}

// On a busy machine, a backend can be slow for the whole of this short test. Check only that every
// backend receives calls. convergence_test.cc checks the distribution in virtual time.
TEST_F(ProgramTest, PerformancePolicySendsCallsToEveryBackend) {
  StartBalancer({"--policy=performance"});
  for (const double fraction : MeasureCallFractions(1000)) EXPECT_GT(fraction, 0);
}

TEST_F(ProgramTest, LeastRequestDistributesEvenlyAcrossIdleBackends) {
  StartBalancer({"--policy=least_request"});
  for (const double fraction : MeasureCallFractions(1000)) EXPECT_NEAR(fraction, 1 / 3., 0.1);
}

TEST_F(ProgramTest, ReloadSwitchesPolicyWithoutFailingCalls) {
  const std::string config_path = directory_.path() + "/balancer.json";
  synod::testing::WriteFile(config_path, R"({"policy": "round_robin"})");
  StartBalancer({"--config-file=" + config_path});
  std::atomic<bool> stop{false};
  std::atomic<int> failed_calls{0};
  std::thread calling_thread([&] {
    while (!stop) failed_calls += !CallOnce().ok();
  });
  for (int round = 0; round < 10; ++round) {
    for (const char* policy : {"random", "performance", "weighted", "round_robin"}) {
      synod::testing::WriteFile(config_path, absl::StrCat("{\"policy\": \"", policy, "\"}"));
      process_->Signal(SIGHUP);
      EXPECT_TRUE(Await(kTimeout, [&] { return FetchState()["policy"] == policy; })) << policy;
    }
  }
  synod::testing::WriteFile(config_path, R"({"policy": "fastest"})");
  process_->Signal(SIGHUP);
  EXPECT_TRUE(Await(kTimeout, [&] {
    return synod::testing::ReadFile(log_file_path()).find("keeping the previous settings") !=
           std::string::npos;
  }));
  EXPECT_EQ(FetchState()["policy"], "round_robin");
  stop = true;
  calling_thread.join();
  EXPECT_EQ(failed_calls, 0);
}

TEST_F(ProgramTest, ReloadKeepsPolicySetAtRunTimeUnlessFileChangesIt) {
  const std::string config_path = directory_.path() + "/balancer.json";
  synod::testing::WriteFile(config_path, R"({"policy": "random"})");
  StartBalancer({"--config-file=" + config_path});
  const auto admin = v1::Admin::NewStub(
      grpc::CreateChannel(Loopback(ports_[2]), grpc::InsecureChannelCredentials()));
  grpc::ClientContext context;
  context.set_wait_for_ready(true);
  v1::SetPolicyRequest request;
  request.set_policy("weighted");
  v1::State state;
  ASSERT_TRUE(admin->SetPolicy(&context, request, &state).ok());
  synod::testing::WriteFile(config_path, R"({"policy": "random", "write-routing": "policy"})");
  process_->Signal(SIGHUP);
  ASSERT_TRUE(Await(kTimeout, [&] { return FetchState()["write_routing"] == "policy"; }));
  EXPECT_EQ(FetchState()["policy"], "weighted");
  synod::testing::WriteFile(config_path, R"({"policy": "round_robin"})");
  process_->Signal(SIGHUP);
  EXPECT_TRUE(Await(kTimeout, [&] { return FetchState()["policy"] == "round_robin"; }));
}

TEST_F(ProgramTest, ReloadReplacesBackends) {
  const std::string config_path = directory_.path() + "/balancer.json";
  const auto write_config = [&](const std::string& address) {
    const nlohmann::json config = {{"backends", address}, {"weights", address + "=2"}};
    synod::testing::WriteFile(config_path, config.dump());
  };
  write_config(nodes_[0]->address());
  StartWithoutBackendsFlag({"--config-file=" + config_path});
  write_config(nodes_[1]->address());
  process_->Signal(SIGHUP);
  EXPECT_TRUE(Await(kTimeout, [&] { return CallOnce().ok() && CallCount(1) > 0; }));
  EXPECT_EQ(CallCount(0), -1);
}

TEST_F(ProgramTest, GenericModeDoesNotMentionEtcd) {
  StartBalancer({});
  for (const char* path : {"/", "/version", "/health", "/state", "/missing"}) {
    for (const int port : {ports_[0], ports_[1]}) {
      EXPECT_THAT(HttpGet(Loopback(port), path).body, Not(HasSubstr("etcd"))) << path;
    }
  }
  EXPECT_THAT(HttpGet(Loopback(ports_[0]), "/version").body, HasSubstr("\"version\""));
  nodes_.clear();
  const grpc::Status status = CallOnce();
  EXPECT_FALSE(status.ok());
  EXPECT_THAT(status.error_message(), Not(HasSubstr("etcd")));
}

TEST_F(ProgramTest, GenericModeReportsNoLeaderOrRoles) {
  StartBalancer({});
  const auto log = [this] { return synod::testing::ReadFile(log_file_path()); };
  ASSERT_TRUE(Await(kTimeout, [&] { return log().find("state=ready") != std::string::npos; }));
  for (const std::string& text :
       {log(), FetchState()["backends"].dump(), HttpGet(Loopback(ports_[1]), "/metrics").body}) {
    for (const char* word : {"role", "leader", "applied_slot", "session"})
      EXPECT_THAT(text, Not(HasSubstr(word)));
  }
  EXPECT_FALSE(FetchState().contains("leader"));
}

TEST_F(ProgramTest, SigtermDrainsAndExitsSuccessfully) {
  StartBalancer({});
  ASSERT_TRUE(CallOnce().ok());
  process_->Signal(SIGTERM);
  EXPECT_EQ(process_->WaitForExit(kTimeout), 0);
}

TEST_F(ProgramTest, SigtermInterruptsStartup) {
  process_ = std::make_unique<Process>(
      synod::testing::Command{
          {SYNOD_BIN_DIR "/synod-balancer", "--listen=" + Loopback(ports_[0]),
           "--admin-listen=" + Loopback(ports_[1]), "--admin-grpc-listen=" + Loopback(ports_[2]),
           "--backends=127.0.0.1:1", "--weights=n7=5"},
          {},
          {}},
      log_file_path());
  const auto log = [this] { return synod::testing::ReadFile(log_file_path()); };
  ASSERT_TRUE(Await(kTimeout, [&] { return log().find("backend state") != std::string::npos; }));
  process_->Signal(SIGTERM);
  EXPECT_EQ(process_->WaitForExit(kTimeout), 0);
  EXPECT_THAT(log(), Not(HasSubstr("serving")));
}

TEST_F(ProgramTest, SecondSigtermExitsImmediately) {
  StartBalancer({"--drain-timeout=60s"});
  // An open stream keeps the drain from completing.
  grpc::ClientContext context;
  const auto stream = stub_->Watch(&context, {});
  grpc::health::v1::HealthCheckResponse response;
  ASSERT_TRUE(stream->Read(&response));
  process_->Signal(SIGTERM);
  ASSERT_TRUE(Await(kTimeout, [&] {
    return synod::testing::ReadFile(log_file_path()).find("draining") != std::string::npos;
  }));
  EXPECT_TRUE(process_->IsRunning());
  // An immediate repeat is ignored.
  ASSERT_TRUE(Await(kTimeout, [&] {
    process_->Signal(SIGTERM);
    return !process_->IsRunning();
  }));
  const auto exit_status = process_->WaitForExit(kTimeout);
  ASSERT_TRUE(exit_status);
  EXPECT_NE(*exit_status, 0);
  context.TryCancel();
}

TEST_F(ProgramTest, ExitsWithOneLineErrorOnInvalidFlags) {
  struct Case {
    std::vector<std::string> flags;
    const char* expected_error;
  };
  const std::string address_in_use = nodes_[0]->address();
  const std::vector<Case> cases = {
      {{}, "--backends is required"},
      {{"--backends=nowhere"}, "\"nowhere\""},
      {{"--backends=http://127.0.0.1:1"}, "is a URL; expected host:port"},
      {{"--backends=a:1", "--policy=fastest"}, "least_request"},
      {{"--backends=a:1", "--listen=here"}, "--listen"},
      {{"--backends=a:1", "--weights=a"}, "--weights"},
      {{"--backends=a:1", "--generic", "--weights=b:1=2"}, "unknown backend \"b:1\""},
      {{"--backends=a:1", "--backend-zones=a"}, "--backend-zones"},
      {{"--backends=a:1", "--ejection-failures=-1"}, "--ejection-failures"},
      {{"--backends=a:1", "--ejection-time=1h"}, "--max-ejection-time"},
      {{"--backends=a:1", "--threads=-1"}, "--threads"},
      {{"--backends=a:1", "--fast"}, "unknown flag --fast"},
      {{"--backends=" + address_in_use, "--generic", "--listen=" + address_in_use},
       address_in_use.c_str()},
      {{"--backends=" + address_in_use, "--generic", "--listen=127.0.0.1:0",
        "--admin-listen=" + address_in_use},
       "Address already in use; free the port"},
  };
  for (const Case& c : cases) {
    std::vector<std::string> argv = {SYNOD_BIN_DIR "/synod-balancer", "--log-level=error"};
    argv.insert(argv.end(), c.flags.begin(), c.flags.end());
    const auto result = RunToCompletion({argv, {}, {}}, kTimeout);
    EXPECT_EQ(result.exit_code, 1) << c.expected_error;
    EXPECT_THAT(result.error, HasSubstr(c.expected_error));
    EXPECT_EQ(std::count(result.error.begin(), result.error.end(), '\n'), 1) << result.error;
  }
}

TEST_F(ProgramTest, CheckConfigValidatesWithoutStarting) {
  const auto result = RunToCompletion(
      {{SYNOD_BIN_DIR "/synod-balancer", "--backends=a:1", "--check-config"}, {}, {}}, kTimeout);
  EXPECT_EQ(result.exit_code, 0);
  EXPECT_THAT(result.output, HasSubstr("valid"));
}

TEST_F(ProgramTest, NamesKeyAndReasonOfInvalidPoolOrRoute) {
  const std::string pools = "pools: {a: {backends: 'a:1'}, s: {backends: 's:1', generic: false}}\n";
  const std::pair<std::string, std::string> cases[] = {
      {"pools: {a: {backend: 'a:1'}}", "pools.a: unknown key \"backend\" (did you mean backends?)"},
      {"pools: {a: {backends: a}}", "pools.a.backends: "},
      {"pools: {a: {backends: 'a:1', policy: best}}", "pools.a: key \"policy\": \"best\" is not"},
      {"pools: {a: {backends: 'etcd:///a'}}", "requires exactly one pool"},
      {"pools: {a: {backends: 'etcd://a/a'}}", "\"a\" is not the name of a pool with fixed"},
      {"pools: {a: {backends: 'a:1'}}\npolicy: random", "set it in each pool"},
      {"pools: [a]", "pools: must be a map"},
      {pools, "routes: is required"},
      {pools + "routes: [7]", "routes[0]: must be a map"},
      {pools + "routes: [{pool: b}]", "routes[0].pool: unknown pool \"b\"; valid pools: a, s"},
      {pools + "routes: [{pool: a}, {pool: s}]", "routes[1].name: an earlier route"},
      {pools + "routes: [{pool: a, name: [{method: M}]}]", "routes[0].name[0].service: is missing"},
      {pools + "routes: [{pool: a, timeout: 5}]", "routes[0].timeout: must be a positive duration"},
      {pools + "routes: [{split: {a: 0}}]", "routes[0].split: needs a pool with a positive weight"},
      {pools + "routes: [{split: {a: 1, s: 1}}]", "routes[0].split.s: a Synod cluster cannot"},
      {pools + "routes: [{pool: s, hedgingPolicy: {maxAttempts: 2}}]",
       "does not apply to a Synod cluster"},
      {pools + "routes: [{pool: a, retryPolicy: {maxAttempts: 2, retryableStatusCodes: [OK]}}]",
       "routes[0].retryPolicy.retryableStatusCodes[0]: must be a gRPC error code"},
  };
  const std::string path = directory_.path() + "/balancer.yaml";
  for (const auto& [text, error] : cases) {
    synod::testing::WriteFile(path, text);
    const auto result = RunToCompletion(
        {{SYNOD_BIN_DIR "/synod-balancer", "--check-config", "--config-file=" + path}, {}, {}},
        kTimeout);
    EXPECT_EQ(result.exit_code, 1) << text;
    EXPECT_THAT(result.error, HasSubstr(error));
  }
}

TEST_F(ProgramTest, AcceptsHyphenInPolicyAndWarnsAboutUnusedWeights) {
  StartBalancer({"--policy=round-robin", "--weights=" + nodes_[0]->address() + "=2"});
  EXPECT_EQ(FetchState()["policy"], "round_robin");
  EXPECT_TRUE(Await(kTimeout, [&] {
    return synod::testing::ReadFile(log_file_path()).find("--weights has no effect") !=
           std::string::npos;
  }));
}

TEST_F(ProgramTest, DoctorReportsVerdictOfGenericBalancer) {
  StartBalancer({});
  const auto doctor = [&] {
    return RunToCompletion(
               {{SYNOD_BIN_DIR "/synodctl", "--endpoints=" + Loopback(ports_[0]), "doctor"},
                {},
                {}},
               kTimeout)
        .output;
  };
  EXPECT_THAT(doctor(), HasSubstr("Healthy: 3 of 3 backends are ready"));
  nodes_[0]->SetServing(false);
  EXPECT_TRUE(Await(kTimeout, [&] { return doctor().starts_with("Degraded"); }));
}

TEST_F(ProgramTest, CountsRejectionsAndShowsThemInVerdict) {
  StartBalancer({R"(--routes=[{"rateLimit": {"callsPerSecond": 0.001}}])"});
  EXPECT_TRUE(CallOnce().ok());
  EXPECT_EQ(CallOnce().error_code(), grpc::StatusCode::RESOURCE_EXHAUSTED);
  EXPECT_THAT(HttpGet(Loopback(ports_[1]), "/metrics").body,
              HasSubstr(R"(synod_balancer_shed_calls_total{route="*",reason="rate_limit"} 1)"));
  EXPECT_THAT(FetchState().dump(), HasSubstr("a client exceeds the rate limit of route *"));
}

TEST_F(ProgramTest, ReloadGrantsNoNewBurst) {
  const std::string path = directory_.path() + "/balancer.yaml";
  synod::testing::WriteFile(path, "routes: [{rateLimit: {callsPerSecond: 0.001}}]");
  StartBalancer({"--config-file=" + path});
  ASSERT_TRUE(CallOnce().ok());
  synod::testing::WriteFile(path, "routes: [{rateLimit: {callsPerSecond: 0.001}, timeout: 9s}]");
  process_->Signal(SIGHUP);
  AwaitLogOfReload();
  EXPECT_EQ(CallOnce().error_code(), grpc::StatusCode::RESOURCE_EXHAUSTED);
}

TEST_F(ProgramTest, LogsNameCertificateOfCaller) {
  using ::synod::testing::ReadFile;
  // One self-signed certificate serves as the CA, the balancer's and the client's.
  const std::string certificate = directory_.path() + "/certificate.pem";
  const std::string key = directory_.path() + "/key.pem";
  for (const auto& [subject, name] :
       {std::pair("/CN=orders", "orders"), {"/O=;URI=forged", "spiffe://shop.test/cart"}}) {
    const synod::testing::Command openssl{
        {"openssl", "req", "-x509", "-nodes", "-newkey", "ec", "-pkeyopt",
         "ec_paramgen_curve:P-256", "-subj", subject, "-addext",
         "subjectAltName=IP:127.0.0.1,URI:spiffe://shop.test/cart", "-out", certificate, "-keyout",
         key}};
    ASSERT_EQ(RunToCompletion(openssl, kTimeout).exit_code, 0);
    StartBalancer({"--cert-file=" + certificate, "--key-file=" + key, "--client-cert-auth",
                   "--trusted-ca-file=" + certificate, "--access-log-outputs=stdout",
                   R"(--routes=[{"rateLimit": {"callsPerSecond": 0.001}}])"});
    stub_ = grpc::health::v1::Health::NewStub(grpc::CreateChannel(
        Loopback(ports_[0]),
        grpc::SslCredentials({ReadFile(certificate), ReadFile(key), ReadFile(certificate)})));
    EXPECT_EQ(CallOnce().error_message(), "");
    EXPECT_EQ(CallOnce().error_code(), grpc::StatusCode::RESOURCE_EXHAUSTED);

    EXPECT_TRUE(Await(kTimeout, [&] {
      const std::string log = ReadFile(log_file_path());
      return log.contains(absl::StrCat(R"("certificate":")", name, "\"")) &&
             log.contains(absl::StrCat("route=* client=127.0.0.1 certificate=", name));
    })) << ReadFile(log_file_path());
    process_.reset();
  }
}

TEST_F(ProgramTest, PoolsHaveNoThreadsOfTheirOwn) {
  nlohmann::json config;
  for (int i = 0; i < 1000; ++i) {
    const std::string name = absl::StrCat("p", i);
    config["pools"][name] = {{"backends", (i % 2 == 0 ? "" : "dns:///") + nodes_[0]->address()},
                             {"health-check", false}};
    config["routes"].push_back({{"name", {{{"service", name}}}}, {"pool", name}});
  }
  const std::string path = directory_.path() + "/balancer.json";
  synod::testing::WriteFile(path, config.dump());
  StartBalancer({"--config-file=" + path});
  EXPECT_THAT(HttpGet(Loopback(ports_[1]), "/metrics").body,
              HasSubstr(R"(synod_balancer_ready_backends{pool="p999"} 1)"));
  // The gRPC library has a few threads for each core.
  const std::filesystem::directory_iterator threads(
      absl::StrCat("/proc/", process_->pid(), "/task"));
  EXPECT_LT(std::distance(begin(threads), end(threads)),
            100 + 4 * std::thread::hardware_concurrency());
}

TEST_F(ProgramTest, RejectsMorePoolsOrBackendsThanItsLimits) {
  const auto check = [&](int pool_count, int backends_per_pool) {
    std::vector<std::string> backends;
    for (int i = 1; i <= backends_per_pool; ++i) backends.push_back(Loopback(i));
    nlohmann::json config = {{"routes", {{{"pool", "p0"}}}}};
    for (int i = 0; i < pool_count; ++i)
      config["pools"][absl::StrCat("p", i)]["backends"] = backends;
    const std::string path = directory_.path() + "/balancer.json";
    synod::testing::WriteFile(path, config.dump());
    const auto result = RunToCompletion(
        {{SYNOD_BIN_DIR "/synod-balancer", "--check-config", "--config-file=" + path}, {}, {}},
        kTimeout);
    return result.output + result.error;
  };
  EXPECT_THAT(check(2000, 10), HasSubstr("the configuration is valid"));
  EXPECT_THAT(check(2001, 1), HasSubstr("2001 pools exceed the limit of 2000"));
  EXPECT_THAT(check(3, 6667), HasSubstr("20001 addresses in all pools exceed the limit of 20000"));
}

TEST_F(ProgramTest, EveryPoolShowsRejectedReloadAndDoctorShowsItOnce) {
  const std::string path = directory_.path() + "/balancer.yaml";
  synod::testing::WriteFile(path, "pools: {b: {backends: '" + nodes_[0]->address() + "'}}");
  StartBalancer({"--config-file=" + path});
  synod::testing::WriteFile(path, "pools: {b: {}}");
  process_->Signal(SIGHUP);
  const auto get = [&](const std::string& url) { return HttpGet(Loopback(ports_[1]), url).body; };
  ASSERT_TRUE(Await(kTimeout, [&] { return get("/state").contains("reload_rejected"); }));
  EXPECT_THAT(get("/state?pool=b"), HasSubstr("reload_rejected"));
  const auto diagnosis = nlohmann::json::parse(get("/diagnosis"));
  EXPECT_EQ(diagnosis["problems"].size(), 1);
  EXPECT_THAT(diagnosis.dump(), Not(HasSubstr("(pool")));
}

TEST_F(ProgramTest, StatusAsJsonNamesBalancer) {
  StartBalancer({});
  const std::string admin = Loopback(ports_[2]);
  const auto result = RunToCompletion(
      {{SYNOD_BIN_DIR "/synodctl", "--admin=" + admin, "lb", "status", "-w", "json"}, {}, {}},
      kTimeout);
  const auto status = nlohmann::json::parse(result.output);
  EXPECT_EQ(status.value("balancer", ""), admin);
  EXPECT_EQ(status["backends"].size(), 3);
}

// With 256 descriptors, a balancer has room for 112 connections to backends.
TEST_F(ProgramTest, ReachesMorePoolsThanItHasDescriptors) {
  constexpr int kPoolCount = 300;
  nlohmann::json config;
  for (int i = 0; i < kPoolCount; ++i) {
    const std::string name = absl::StrCat("p", i);
    config["pools"][name] = {{"backends", nodes_[0]->address()}, {"health-check", false}};
    config["routes"].push_back({{"name", {{{"service", "grpc.health.v1.Health"}}}},
                                {"headers", {{"x-pool", name}}},
                                {"pool", name}});
  }
  const std::string path = directory_.path() + "/balancer.json";
  synod::testing::WriteFile(path, config.dump());
  launcher_ = {"/bin/sh", "-c", R"(ulimit -n 256 && exec "$0" "$@")"};
  StartBalancer({"--config-file=" + path});
  for (int i = 0; i < kPoolCount; ++i) {
    grpc::ClientContext context;
    context.AddMetadata("x-pool", absl::StrCat("p", i));
    grpc::health::v1::HealthCheckResponse response;
    ASSERT_EQ(stub_->Check(&context, {}, &response).error_message(), "") << i;
  }
}

TEST_F(ProgramTest, ReloadsPoolsAndRoutesWithoutFailingCalls) {
  const std::string path = directory_.path() + "/balancer.yaml";
  synod::testing::WriteFile(path, "{}");
  StartBalancer({"--config-file=" + path});
  const std::jthread caller([&](const std::stop_token& stop) {
    while (!stop.stop_requested()) ASSERT_EQ(CallOnce().error_message(), "");
  });
  // Every second reload replaces the pool, and the others replace its only backend.
  for (size_t i = 0; i < 20; ++i) {
    const std::string pool = absl::StrCat("p", i / 2);
    const std::string address = nodes_[i % 3]->address();
    synod::testing::WriteFile(
        path, absl::StrCat("pools: {", pool, ": {backends: '", address,
                           "'}}\nroutes: [{name: [{service: grpc.health.v1.Health}], pool: ", pool,
                           "}]"));
    process_->Signal(SIGHUP);
    ASSERT_TRUE(Await(kTimeout, [&] {
      const auto state = nlohmann::json::parse(
          HttpGet(Loopback(ports_[1]), "/state?pool=" + pool).body, nullptr, false);
      return state.is_object() && state["backends"][0]["address"] == address &&
             state["backends"][0]["calls_total"] > 0;
    }));
  }
}

// Kubernetes updates a ConfigMap by replacing a symbolic link to its directory.
TEST_F(ProgramTest, ReloadsWhenWatchedFileIsReplaced) {
  const std::filesystem::path root = directory_.path();
  const auto publish = [&](const std::string& version, const std::string& text) {
    std::filesystem::create_directory(root / version);
    synod::testing::WriteFile(root / version / "balancer.yaml", text);
    std::filesystem::create_directory_symlink(version, root / "next");
    std::filesystem::rename(root / "next", root / "data");
  };
  publish("1", "policy: random");
  StartBalancer({"--config-file=" + (root / "data/balancer.yaml").string(), "--watch-config-file"});
  publish("2", "policy: round_robin\nroutes: [{headers: []}]");
  ASSERT_TRUE(Await(kTimeout, [&] {
    return synod::testing::ReadFile(log_file_path()).find("routes[0].headers") != std::string::npos;
  }));
  EXPECT_EQ(FetchState()["policy"], "random");
  publish("3", "policy: round_robin");
  EXPECT_TRUE(Await(kTimeout, [&] { return FetchState()["policy"] == "round_robin"; }));
}

TEST_F(ProgramTest, RejectsReloadThatMovesCallsToItself) {
  const std::string path = directory_.path() + "/balancer.yaml";
  synod::testing::WriteFile(path, "{}");
  StartBalancer({"--config-file=" + path});
  synod::testing::WriteFile(path, absl::StrCat("pools: {a: {<<: {backends: '", Loopback(ports_[0]),
                                               "'}}}\nroutes: [{pool: a}]"));
  process_->Signal(SIGHUP);
  const auto log = [&] { return synod::testing::ReadFile(log_file_path()); };
  ASSERT_TRUE(Await(kTimeout, [&] {
    return log().find("would take over a working route") != std::string::npos;
  }));
  EXPECT_THAT(log(), HasSubstr("leads back to this balancer"));
  EXPECT_THAT(HttpGet(Loopback(ports_[1]), "/metrics").body,
              HasSubstr("\nsynod_balancer_config_reload_failed 1"));
  EXPECT_TRUE(CallOnce().ok());
}

}  // namespace
}  // namespace synod::balancer
