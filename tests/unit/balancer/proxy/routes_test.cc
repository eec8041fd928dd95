// Tests the routing of calls to pools, and the timeouts, retries and hedging of routes.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <set>
#include <string>
#include <vector>

#include "common/grpc/message_reader.h"
#include "grpc/health/v1/health.pb.h"
#include "synod/balancer/v1/reflection_fields.pb.h"
#include "tests/unit/balancer/proxy/proxy_fixture.h"

namespace synod::balancer {
namespace {

class RoutesTest : public ScriptedProxyTest {
 protected:
  static constexpr absl::Duration kDelay = absl::Minutes(1);
  static constexpr uint64_t kUnavailable = 1 << 14;

  RoutesTest() { Start(); }

  void Apply() {
    proxy_->SetPools({{"a", {a_.listener.address()}},
                      {"b", {b_.listener.address()}},
                      {"both", {a_.listener.address(), b_.listener.address()}},
                      {"empty", {}}},
                     routes_);
    Settle();
  }
  void RouteAll(const RouteRule& rule) {
    routes_.Add("", "", rule);
    Apply();
  }
  void Retry() { RouteAll({.targets = {{"both"}}, .repeat = RepeatPolicy{3, kUnavailable}}); }
  void Hedge() {
    RouteAll({.targets = {{"both"}}, .repeat = RepeatPolicy{2, kUnavailable, kDelay}});
  }

  int32_t Send(const std::string& path = "/x.S/M", const std::string& body = "request") {
    return client_->Request(GrpcRequest(path), body);
  }
  bool IsAtA(const ScriptedBackend::Call& call) const {
    return !a_.peers.empty() && call.peer == a_.peers[0].get();
  }
  bool GoesToA(const std::string& path) {
    Send(path);
    return IsAtA(NextCall());
  }

  RouteTable routes_;
};

TEST_F(RoutesTest, PrefersMethodToServiceToDefault) {
  routes_.Add("x.S", "", {{{"b"}}});
  routes_.Add("x.S", "Special", {{{"a"}}});
  Apply();
  EXPECT_TRUE(GoesToA("/x.S/Special"));
  EXPECT_FALSE(GoesToA("/x.S/Other"));
  EXPECT_EQ(AwaitStatus(Send("/x.Second/M")), "12");
  RouteAll({{{"a"}}});
  EXPECT_TRUE(GoesToA("/x.Second/M"));
}

TEST_F(RoutesTest, PrefersRouteWithMostMatchingHeaders) {
  routes_.Add("x.S", "", {{{"a"}}});
  routes_.Add("x.S", "", {.targets = {{"b"}}, .headers = {{"canary", "1"}}});
  routes_.Add("x.S", "", {.targets = {{"a"}}, .headers = {{"canary", "1"}, {"tenant", "t"}}});
  Apply();
  for (const auto& [headers, goes_to_a] : {std::pair<test::Headers, bool>{{}, true},
                                           {{{"canary", "1"}}, false},
                                           {{{"canary", "10"}}, true},
                                           {{{"tenant", "t"}, {"canary", "1"}}, true}}) {
    client_->Request(GrpcRequest("/x.S/M", headers), "");
    EXPECT_EQ(IsAtA(NextCall()), goes_to_a);
  }
}

TEST_F(RoutesTest, SplitsByWeightAmongPoolsThatAreReady) {
  RouteAll({{{"empty", 50}, {"a", 9}, {"b", 1}}});
  for (int i = 0; i < 1000; ++i) Send();
  ASSERT_TRUE(Run([&] { return new_calls_.size() == 1000; }));
  EXPECT_NEAR(proxy_->stats(b_.listener.address()).calls_total.Sum(), 100, 60);  // Six sigma.
}

TEST_F(RoutesTest, SplitKeepsHashKeyInOnePool) {
  Routing routing;
  routing.routes.Add("", "", {{{"a"}, {"b"}}});
  for (const auto& [name, backend] : {std::pair("a", &a_), std::pair("b", &b_)}) {
    const std::shared_ptr<View> view =
        proxy_->MakeView({backend->listener.address()}, kGenericMode);
    view->pool = name;
    view->policy = "ring_hash";
    view->hash_metadata_key = "session";
    routing.pools.push_back({view});
  }
  (*proxy_)->SetRouting(routing);
  Settle();
  std::set<std::pair<int, bool>> placements;
  for (int i = 0; i < 100; ++i) {
    client_->Request(GrpcRequest("/x.S/M", {{"session", std::to_string(i % 10)}}), "");
    placements.emplace(i % 10, IsAtA(NextCall()));
  }
  EXPECT_EQ(placements.size(), 10u);
}

TEST_F(RoutesTest, MethodKeepsRateAndSizeLimitsOfItsService) {
  routes_.Add("x.S", "",
              {.targets = {{"a"}},
               .max_request_bytes = 1,
               .rate_limiter = std::make_shared<RateLimiter>(0.001, 1)});
  routes_.Add("x.S", "M", {.targets = {{"a"}}, .timeout = kDelay});
  Apply();
  for (const char* error : {"maxRequestMessageBytes of 1", "calls per second on route x.S/*"}) {
    const int32_t id = Send("/x.S/M", FrameMessage("too long"));
    EXPECT_EQ(AwaitStatus(id), "8");
    EXPECT_THAT(client_->stream(id).Header("grpc-message"), ::testing::HasSubstr(error));
  }
  const std::vector<RouteResult> results = routes_.Results(MonotonicTime());
  EXPECT_EQ(results.at(0).route, "x.S/*");
  EXPECT_EQ(results.at(0).shed_calls[static_cast<size_t>(Shedding::kRateLimit)], 1u);
}

TEST_F(RoutesTest, CallOutlivesItsPool) {
  Send();
  const ScriptedBackend::Call call = NextCall();
  RouteAll({{{"b"}}});
  Advance(kDelay);
  call.Succeed("");
  EXPECT_EQ(AwaitStatus(1), "0");
  Advance(kDelay);
  EXPECT_TRUE(Run([&] { return call.peer->closed(); }));
}

TEST_F(RoutesTest, EnforcesTimeoutAndPassesItOn) {
  RouteAll({.targets = {{"a"}}, .timeout = kDelay});
  Send();
  const ScriptedBackend::Call call = NextCall();
  EXPECT_NE(call.stream().Header("grpc-timeout"), "");
  Advance(kDelay);
  EXPECT_EQ(AwaitStatus(1), "4");
  EXPECT_TRUE(Run([&] { return call.stream().reset_code == NGHTTP2_CANCEL; }));
  EXPECT_EQ(proxy_->limit_count(Limit::kRouteTimeout), 1);
}

TEST_F(RoutesTest, DoesNotRepeatCallWithoutPolicy) {
  RouteAll({{{"both"}}});
  Send();
  NextCall().Fail("14");
  EXPECT_EQ(AwaitStatus(1), "14");
  Send();
  NextCall().peer->Close();
  EXPECT_EQ(AwaitStatus(3), "14");
}

TEST_F(RoutesTest, RetriesOnAnotherBackendUpToMaxAttempts) {
  Retry();
  Send();
  const ScriptedBackend::Call first = NextCall();
  first.Fail("14");
  const ScriptedBackend::Call second = NextCall();
  EXPECT_NE(first.peer, second.peer);
  EXPECT_EQ(second.stream().Header("grpc-previous-rpc-attempts"), "1");
  second.peer->Close();
  const ScriptedBackend::Call third = NextCall();
  EXPECT_TRUE(Run([&] { return third.stream().data == "request"; }));
  third.Fail("14", {{"grpc-message", "third"}});
  EXPECT_EQ(AwaitStatus(1), "14");
  EXPECT_EQ(client_->stream(1).Header("grpc-message"), "third");
}

TEST_F(RoutesTest, DoesNotRetryOtherCodeOrStartedResponseOrHugeRequest) {
  Retry();
  Send();
  NextCall().Fail("13");
  EXPECT_EQ(AwaitStatus(1), "13");

  Send();
  const ScriptedBackend::Call started = NextCall();
  started.peer->Respond(started.id, GrpcResponse(), /*end=*/false);
  started.peer->SendTrailers(started.id, {{"grpc-status", "14"}});
  EXPECT_EQ(AwaitStatus(3), "14");

  Send("/x.S/M", std::string(200'000, 'r'));
  const ScriptedBackend::Call huge = NextCall();
  ASSERT_TRUE(Run([&] { return huge.stream().ended; }));
  huge.Fail("14");
  EXPECT_EQ(AwaitStatus(5), "14");
  EXPECT_EQ(proxy_->limit_count(Limit::kRetryBuffer), 1);
}

TEST_F(RoutesTest, HonorsPushbackAndKeepsReceivingRequest) {
  Retry();
  client_->Request(GrpcRequest("/x.S/M"), "one", /*end=*/false);
  NextCall().Fail("14", {{"grpc-retry-pushback-ms", "60000"}});
  Advance(kDelay / 2);
  EXPECT_TRUE(new_calls_.empty());
  client_->Send(1, " two", /*end=*/true);
  Advance(kDelay / 2);
  const ScriptedBackend::Call retry = NextCall();
  ASSERT_TRUE(Run([&] { return retry.stream().ended; }));
  EXPECT_EQ(retry.stream().data, "one two");
  retry.Fail("14", {{"grpc-retry-pushback-ms", "-1"}});
  EXPECT_EQ(AwaitStatus(1), "14");
}

TEST_F(RoutesTest, BudgetStopsRetryStorm) {
  Retry();
  for (int i = 0; i < 50; ++i) {
    const test::RawStream& stream = client_->stream(Send());
    ASSERT_TRUE(Run([&] {
      for (const auto& call : std::exchange(new_calls_, {})) call.Fail("14");
      return stream.ended;
    }));
  }
  EXPECT_LT((*proxy_)->counters().calls.retries_total, 5);
  EXPECT_GT(proxy_->limit_count(Limit::kRetryBudget), 40);
}

TEST_F(RoutesTest, FirstResponseToHedgedCallCancelsOtherAttempt) {
  Hedge();
  for (const size_t winner : {0, 1}) {
    const int32_t id = Send();
    std::vector attempts = {NextCall()};
    Advance(kDelay);
    attempts.push_back(NextCall());
    EXPECT_NE(attempts[0].peer, attempts[1].peer);
    attempts[winner].Succeed(std::string(200'000, 'x'));
    EXPECT_EQ(AwaitStatus(id), "0");
    EXPECT_TRUE(Run([&] { return attempts[1 - winner].stream().reset_code == NGHTTP2_CANCEL; }));
  }
}

TEST_F(RoutesTest, WeightZeroGetsRetryButNoHedge) {
  Hedge();
  const std::shared_ptr<View> view =
      proxy_->MakeView({a_.listener.address(), b_.listener.address()}, kGenericMode);
  view->pool = "both";
  for (Backend& backend : view->backends) backend.weight = backend.address == a_.listener.address();
  (*proxy_)->SetView(view);
  Settle();

  Send();
  NextCall().Fail("14");
  EXPECT_FALSE(IsAtA(NextCall()));
  EXPECT_TRUE(GoesToA("/x.S/M"));
  Advance(kDelay);
  EXPECT_TRUE(IsAtA(NextCall()));
}

TEST_F(RoutesTest, NonfatalFailureOfHedgeLeavesFirstAttemptRunning) {
  Hedge();
  Send();
  const ScriptedBackend::Call first = NextCall();
  Advance(kDelay);
  NextCall().Fail("14");
  Settle();
  first.Succeed("");
  EXPECT_EQ(AwaitStatus(1), "0");
}

TEST_F(RoutesTest, HedgedAttemptsLoseTheirSharedConnection) {
  RouteAll({.targets = {{"a"}}, .repeat = RepeatPolicy{3, {}, absl::ZeroDuration()}});
  Send();
  ASSERT_TRUE(Run([&] { return new_calls_.size() == 3; }));
  a_.peers[0]->Close();
  EXPECT_EQ(AwaitStatus(1), "14");
}

TEST_F(RoutesTest, StopsHedgingIfHedgesNeverWin) {
  Hedge();
  for (int i = 0; i < 20; ++i) {
    const int32_t id = Send();
    const ScriptedBackend::Call first = NextCall();
    Advance(kDelay);
    first.Succeed("");
    ASSERT_EQ(AwaitStatus(id), "0");
    Settle();
    new_calls_.clear();
  }
  EXPECT_LE((*proxy_)->counters().calls.retries_total, 8);
}

TEST_F(RoutesTest, PassesOnForwardedHeadersOnlyFromTrustedProxy) {
  const test::Headers request = GrpcRequest("/x.S/M", {{"x-forwarded-for", "10.0.0.1"},
                                                       {"x-forwarded-for", "10.0.0.2"},
                                                       {"x-forwarded-client-cert", "URI=admin"}});
  const ProxyOptions options{.trusted_proxies = *AddressRanges::Parse("fd00::/8,127.0.0.2/31")};
  Start(options, {.source_host_octet = 4});
  client_->Request(request);
  const test::RawStream& untrusted = NextCall().stream();
  EXPECT_EQ(untrusted.Header("x-forwarded-for"), "127.0.0.4");
  EXPECT_EQ(untrusted.Header("x-forwarded-client-cert"), "");

  client_ = test::RawPeer::Connect(proxy_->port(), {.source_host_octet = 3});
  client_->Request(request);
  const test::RawStream& trusted = NextCall().stream();
  EXPECT_EQ(trusted.Header("x-forwarded-for"), "10.0.0.1,10.0.0.2,127.0.0.3");
  EXPECT_EQ(trusted.Header("x-forwarded-client-cert"), "URI=admin");
}

TEST_F(RoutesTest, ReportsHealthOfEachService) {
  routes_.Add("x.Up", "M", {{{"a"}}});
  routes_.Add("x.Down", "", {{{"empty"}}});
  Apply();
  const auto check = [&](const std::string& service) {
    grpc::health::v1::HealthCheckRequest request;
    request.set_service(service);
    const int32_t id = Send("/grpc.health.v1.Health/Check", GrpcFrame(request));
    if (const std::string status = AwaitStatus(id); status != "0") return status;
    grpc::health::v1::HealthCheckResponse response;
    EXPECT_TRUE(response.ParseFromString(client_->stream(id).data.substr(kGrpcPrefixBytes)));
    return std::string(response.ServingStatus_Name(response.status()));
  };
  EXPECT_EQ(check(""), "SERVING");
  EXPECT_EQ(check("x.Up"), "SERVING");
  EXPECT_EQ(check("x.Down"), "NOT_SERVING");
  EXPECT_EQ(check("x.Other"), "5");
}

TEST_F(RoutesTest, ReflectionListsRoutedServicesOfAllPoolsAndAsksOwnerOfSymbol) {
  routes_.Add("x.A", "", {{{"a"}}});
  routes_.Add("x.B", "", {{{"b"}}});
  routes_.Add("x.Down", "", {{{"empty"}}});
  Apply();
  const auto list_of = [](const std::vector<std::string>& services) {
    v1::ReflectionResponse response;
    for (const auto& name : services)
      response.mutable_list_services_response()->add_service()->set_name(name);
    return response;
  };
  const std::string path = "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo";
  v1::ReflectionRequest list;
  list.set_list_services("");
  Send(path, GrpcFrame(list));
  NextCall().Succeed(GrpcFrame(list_of({"x.A", "x.Unrouted"})));
  NextCall().Fail("12");  // The second pool has only v1.
  NextCall().Succeed(GrpcFrame(list_of({"x.B"})));
  ASSERT_EQ(AwaitStatus(1), "0");
  v1::ReflectionResponse expected = list_of({"x.A", "x.B"});
  expected.set_original_request(list.SerializeAsString());
  EXPECT_EQ(client_->stream(1).data, GrpcFrame(expected));

  v1::ReflectionRequest describe;
  describe.set_file_containing_symbol("x.B.Method");
  Send(path, GrpcFrame(describe));
  EXPECT_FALSE(IsAtA(NextCall()));
}

TEST_F(RoutesTest, ReflectionSendsMetadataOnlyToPoolThatFirstRequestNames) {
  routes_.Add("x.A", "", {{{"a"}}});
  RouteAll({{{"b"}}});
  // Returns the pools that received a credential. No pool knows the symbols, so all are asked.
  const auto recipients = [&](const std::vector<std::string>& symbols) {
    std::string body;
    for (const std::string& symbol : symbols) {
      v1::ReflectionRequest request;
      symbol.empty() ? request.set_list_services("") : request.set_file_containing_symbol(symbol);
      body += GrpcFrame(request);
    }
    client_->Request(GrpcRequest("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
                                 {{"authorization", "secret"}, {"x-api-key", "secret"}}),
                     body);
    v1::ReflectionResponse not_found;
    not_found.set_error_response("");
    std::string pools;
    for (size_t i = 0; i < 2 * symbols.size(); ++i) {
      const ScriptedBackend::Call call = NextCall();
      EXPECT_EQ(call.stream().Header("authorization"), call.stream().Header("x-api-key"));
      if (call.stream().Header("authorization") == "secret") pools += IsAtA(call) ? "a" : "b";
      call.Succeed(GrpcFrame(not_found));
    }
    return pools;
  };
  EXPECT_EQ(recipients({"x.A"}), "a");
  EXPECT_EQ(recipients({"x.A.Method", "x.Other"}), "aa");
  EXPECT_EQ(recipients({"etcdserverpb.RangeRequest"}), "");
  EXPECT_EQ(recipients({"", "x.A"}), "");
}

TEST_F(RoutesTest, NeverForwardsAdminOrPeerService) {
  routes_.Add("synod.balancer.v1.Admin", "Undrain", {{{"a"}}});
  RouteAll({{{"a"}}});
  for (const char* path : {"/synod.balancer.v1.Admin/Drain", "/synod.balancer.v1.Admin/Undrain",
                           "/synod.paxos.v1.Peer/Connect"}) {
    EXPECT_EQ(AwaitStatus(Send(path)), "12") << path;
  }
  EXPECT_TRUE(new_calls_.empty());
}

TEST_F(RoutesTest, HedgeThatStallsDoesNotHoldBackUpload) {
  Start({.replay_buffer_bytes = 16 << 20});
  Hedge();
  client_->Request(GrpcRequest("/x.S/M"), "", /*end=*/false);
  const ScriptedBackend::Call first = NextCall();
  Advance(kDelay);
  NextCall().peer->read_input = false;
  client_->Send(1, std::string(4 << 20, 'r'), /*end=*/true);
  EXPECT_TRUE(Run([&] { return first.stream().ended; }));
}

TEST_F(RoutesTest, BoundsPendingReflectionRequests) {
  RouteAll({{{"a"}, {"b"}}});
  EXPECT_EQ(AwaitStatus(Send("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
                             std::string(100'000, '\0'))),
            "8");
}

}  // namespace
}  // namespace synod::balancer
