// Tests how the proxy treats the callers of generic pools: their addresses, ports and protocols,
// and the access log that describes their calls.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <nlohmann/json.hpp>
#include <string>

#include "absl/synchronization/notification.h"
#include "tests/unit/balancer/proxy/proxy_fixture.h"

namespace synod::balancer {
namespace {

using ::testing::HasSubstr;

class CallersTest : public ScriptedProxyTest {
 protected:
  void Route(const RouteRule& rule) {
    RouteTable routes;
    routes.Add("x.S", "", rule);
    proxy_->SetPools({{"both", {a_.listener.address(), b_.listener.address()}}}, routes);
    Settle();
  }

  // Makes a call that the balancer rejects, and returns its line in the access log.
  nlohmann::json LogLineOf(const test::Headers& request) {
    const SystemClock clock;
    absl::Notification is_logged;
    nlohmann::json line;
    const auto sink = [&](absl::string_view text) {
      line = nlohmann::json::parse(text);
      is_logged.Notify();
    };
    Start({.trusted_proxies = *AddressRanges::Parse("127.0.0.1,10.0.0.0/8,fd00::/8"),
           .access_log = std::make_shared<AccessLog>(AccessLogOptions(), &clock, sink)});
    Route({.targets = {{"both"}}, .max_request_bytes = 0});
    AwaitStatus(client_->Request(request, std::string("\0\0\0\0\1x", 6)));
    proxy_.reset();  // Flushes the log.
    EXPECT_TRUE(is_logged.HasBeenNotified());
    return line;
  }

  static RouteRule Retrying() {
    return {.targets = {{"both"}}, .repeat = RepeatPolicy{3, /*codes=*/1 << 14}};
  }
};

TEST_F(CallersTest, ProxyProtocolNamesClientWhoCannotForgeHeaders) {
  const AddressRanges loopback = *AddressRanges::Parse("127.0.0.1");
  Start({.proxy_protocol_senders = loopback, .trusted_proxies = loopback});
  client_ = test::RawPeer::Connect(proxy_->port());
  client_->WriteRaw("PROXY TCP4 192.0.2.7 ");
  client_->WriteRaw("192.0.2.1 40000 2379\r\n");
  client_->Request(GrpcRequest("/x.S/M", {{"x-forwarded-client-cert", "forged"}}), "");
  const ScriptedBackend::Call call = NextCall();
  EXPECT_EQ(call.stream().Header("x-forwarded-for"), "192.0.2.7");
  EXPECT_EQ(call.stream().Header("x-forwarded-client-cert"), "");
}

TEST_F(CallersTest, RateLimitCountsClientsBehindSeveralTrustedProxies) {
  Start({.trusted_proxies = *AddressRanges::Parse("127.0.0.1,10.0.0.0/8")});
  Route({.targets = {{"both"}}, .rate_limiter = std::make_shared<RateLimiter>(0.001, 1)});
  for (const auto& [list, status] : {std::pair("192.0.2.1, 10.0.0.1", "0"),
                                     {"192.0.2.2, 10.0.0.1", "0"},
                                     {"192.0.2.3, 192.0.2.1:4711, 10.0.0.2", "8"},
                                     {"::ffff:192.0.2.2", "8"}}) {
    const int32_t id = client_->Request(GrpcRequest("/x.S/M", {{"x-forwarded-for", list}}), "");
    ASSERT_TRUE(Run([&] {
      for (const auto& call : std::exchange(new_calls_, {})) call.Succeed("");
      return client_->stream(id).ended;
    }));
    EXPECT_EQ(AwaitStatus(id), status) << list;
  }
}

TEST_F(CallersTest, AccessLogNamesLastAddressThatIsNotTrustedProxy) {
  const std::pair<std::vector<std::string>, std::string> cases[] = {
      {{"203.0.113.9, 192.0.2.1", "10.0.0.1,, [fd00::1]:443"}, "192.0.2.1"},
      {{"2001:DB8:0::1"}, "[2001:db8::1]"},
      {{"10.0.0.2, 10.0.0.1"}, "10.0.0.2"},
      {{"192.0.2.1, unknown, 10.0.0.1"}, "10.0.0.1"},
      {{"\"><script>"}, "127.0.0.1"},
  };
  for (const auto& [lists, client] : cases) {
    test::Headers headers;
    for (const std::string& list : lists) headers.emplace_back("x-forwarded-for", list);
    EXPECT_EQ(LogLineOf(GrpcRequest("/x.S/M", headers))["client"], client);
  }
}

TEST_F(CallersTest, AccessLogHasCallsWithoutRoute) {
  nlohmann::json line = LogLineOf(GrpcRequest("/x.Other/M"));
  EXPECT_EQ(line["path"], "/x.Other/M");
  EXPECT_EQ(line["code"], "UNIMPLEMENTED");
  EXPECT_EQ(line["error"], "no route");
  EXPECT_EQ(line["client"], "127.0.0.1");
  EXPECT_EQ(line["request_id"], client_->stream(1).Header("x-request-id"));

  test::Headers json = GrpcRequest("/other");
  json[4].second = "application/json";
  EXPECT_EQ(LogLineOf(json)["code"], "NOT_FOUND");
}

TEST_F(CallersTest, ListedProxyMustSendHeader) {
  Start({.proxy_protocol_senders = *AddressRanges::Parse("127.0.0.1")});
  client_->Request(GrpcRequest("/x.S/M"), "");
  EXPECT_TRUE(Run([&] { return client_->closed(); }));
  EXPECT_EQ((*proxy_)->counters().calls.total, 0u);
}

TEST_F(CallersTest, OtherClientsCannotSendProxyHeader) {
  Start({.proxy_protocol_senders = *AddressRanges::Parse("192.0.2.0/24")});
  client_ = test::RawPeer::Connect(proxy_->port());
  client_->WriteRaw("PROXY TCP4 192.0.2.7 192.0.2.1 40000 2379\r\n");
  client_->Request(GrpcRequest("/x.S/M"), "");
  EXPECT_TRUE(Run([&] { return client_->closed(); }));
  EXPECT_TRUE(new_calls_.empty());
}

TEST_F(CallersTest, ServicePortReachesOnlyGenericPools) {
  Start({.service_listen = "127.0.0.1:0"});
  client_ = test::RawPeer::Connect((*proxy_)->service_port());
  client_->Request(GrpcRequest("/x.S/M"), "");
  NextCall();
  for (const char* path : {kWritePath, "/v3/kv/%70ut", "//v3/kv/put"})
    EXPECT_EQ(AwaitStatus(client_->Request(GrpcRequest(path), "")), "12") << path;

  proxy_->SetBackends({a_.listener.address()}, kClusterMode);
  Settle();
  for (const char* path : {kWritePath, "/v3/kv/put", "//v3/kv/put", "/x.S/M"})
    EXPECT_EQ(AwaitStatus(client_->Request(GrpcRequest(path), "")), "12") << path;
  EXPECT_TRUE(new_calls_.empty());
}

TEST_F(CallersTest, RejectsJsonAndGrpcWebWithReason) {
  Start();
  for (const std::string type : {"application/json", "application/grpc-web+proto"}) {
    test::Headers headers = GrpcRequest("/x.S/M");
    headers[4].second = type;
    const test::RawStream& stream = client_->stream(client_->Request(headers, "{}"));
    ASSERT_TRUE(Run([&] { return stream.ended; }));
    EXPECT_EQ(stream.Header(":status"), "415");
    EXPECT_THAT(stream.data, HasSubstr(type));
  }
  EXPECT_EQ(proxy_->stats(a_.listener.address()).calls_total.Sum(), 0u);
}

TEST_F(CallersTest, ResetsRejectedJsonRequestOnlyIfItStalls) {
  Start();
  test::Headers headers = GrpcRequest("/x.S/M");
  headers[4].second = "application/json";
  const test::RawStream& stream = client_->stream(client_->Request(headers, "{", /*end=*/false));
  ASSERT_TRUE(Run([&] { return stream.ended; }));
  Settle();
  EXPECT_FALSE(stream.closed);

  Advance(absl::Minutes(10));
  EXPECT_TRUE(Run([&] { return stream.closed; }));
  EXPECT_EQ(stream.reset_code, uint32_t{NGHTTP2_NO_ERROR});
}

TEST_F(CallersTest, RepeatableCallCannotPassBalancerTwice) {
  Start();
  Route(Retrying());
  client_->Request(GrpcRequest("/x.S/M"), "");
  const test::Headers mark = {{"synod-repeater", NextCall().stream().Header("synod-repeater")}};
  EXPECT_EQ(AwaitStatus(client_->Request(GrpcRequest("/x.S/M", mark), "")), "9");

  // A backend may pass its caller's metadata on to another method.
  client_->Request(GrpcRequest("/x.S/Other", mark), "");
  EXPECT_EQ(NextCall().stream().Header(":path"), "/x.S/Other");
}

TEST_F(CallersTest, AccessLogHasEveryAttemptAndRequestIdOfBothSides) {
  const SystemClock clock;
  absl::Notification is_logged;
  nlohmann::json line;
  const auto sink = [&](absl::string_view text) {
    line = nlohmann::json::parse(text);
    is_logged.Notify();
  };
  Start({.access_log = std::make_shared<AccessLog>(AccessLogOptions(), &clock, sink)});
  Route(Retrying());
  const int32_t id = client_->Request(GrpcRequest("/x.S/M"), "");
  NextCall().Fail("14");
  NextCall().Fail("14");
  const ScriptedBackend::Call last = NextCall();
  last.Succeed("");
  ASSERT_EQ(AwaitStatus(id), "0");
  is_logged.WaitForNotification();
  proxy_.reset();

  EXPECT_EQ(line["pool"], "both");
  EXPECT_EQ(line["route"], "x.S/*");
  EXPECT_EQ(line["attempts"], 3);
  ASSERT_EQ(line["attempt_log"].size(), 3u);
  EXPECT_EQ(line["attempt_log"][0]["result"], "UNAVAILABLE");
  EXPECT_NE(line["attempt_log"][1]["backend"], line["attempt_log"][0]["backend"]);
  EXPECT_EQ(line["attempt_log"][2]["result"], "OK");
  EXPECT_EQ(line["request_id"].get<std::string>().size(), 32u);
  EXPECT_EQ(line["request_id"], last.stream().Header("x-request-id"));
  EXPECT_EQ(line["request_id"], client_->stream(id).Header("x-request-id"));
}

}  // namespace
}  // namespace synod::balancer
