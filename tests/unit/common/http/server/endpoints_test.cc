// Tests the HTTP endpoints with curl and with misbehaving clients.
#include "common/http/server/endpoints.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <prometheus/counter.h>
#include <prometheus/registry.h>

#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/http/server/server.h"
#include "common/metrics/metrics_endpoint.h"
#include "tests/support/http2/raw_peer.h"
#include "tests/support/process/http_get.h"
#include "tests/support/stepped_clock.h"

namespace synod {
namespace {

using test::RawPeer;
using test::RunUntil;
using ::testing::HasSubstr;
using testing::HttpGet;

class EndpointsTest : public ::testing::Test {
 protected:
  EndpointsTest() {
    const auto endpoints = std::make_shared<HttpEndpoints>(
        std::map<std::string, HttpHandler>{
            {"/health",
             [](const HttpQuery& query) {
               const auto exclude = query.find("exclude");
               return HttpResponse{503, "application/json",
                                   exclude == query.end() ? "{}" : exclude->second};
             }},
            {"/large", [](const HttpQuery&) { return HttpResponse{.body = LargeBody()}; }}},
        "Test server.");
    auto server = HttpServer::Start(
        {.program = "test", .listen = {"127.0.0.1:0"}, .endpoints = endpoints}, &clock_);
    EXPECT_TRUE(server.ok()) << server.status();
    server_ = *std::move(server);
  }

  static std::string LargeBody() { return std::string(20 << 20, 'l'); }

  testing::HttpGetResult Get(const std::string& path) {
    return HttpGet(absl::StrCat("127.0.0.1:", server_->ports().front()), path);
  }

  // Sends `bytes` and returns everything received until the server closes the connection.
  std::string RoundTrip(const std::string& bytes) {
    const auto client = ConnectRaw();
    client->WriteRaw(bytes);
    EXPECT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
    return client->raw_input();
  }

  std::unique_ptr<RawPeer> ConnectRaw() {
    auto client = RawPeer::Connect(server_->ports().front());
    client->parse_frames = false;
    return client;
  }

  testing::SteppedClock clock_;
  std::unique_ptr<HttpServer> server_;
};

TEST_F(EndpointsTest, RoutesByPath) {
  EXPECT_EQ(Get("/health").body, "{}");
  const auto health = Get("/health?a=b&exclude=NO%53PACE+1");
  EXPECT_EQ(health.status, 503);
  EXPECT_EQ(health.body, "NOSPACE 1");
  EXPECT_TRUE(Get("/large").body == LargeBody());  // EXPECT_EQ would print 20 MiB on failure.
  const auto not_found_response = Get("/nothing");
  EXPECT_EQ(not_found_response.status, 404);
  EXPECT_EQ(not_found_response.body,
            "not found: /nothing\nTest server.\nendpoints: /health /large\n");
}

TEST_F(EndpointsTest, HandlesOtherMethodsAndMalformedRequests) {
  const std::string request_suffix = " HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n";
  EXPECT_THAT(RoundTrip("GET /health" + request_suffix),
              ::testing::StartsWith("HTTP/1.1 503 Service Unavailable\r\ncontent-type: "));
  EXPECT_THAT(RoundTrip("GET /health HTTP/1.0\r\n\r\n"), ::testing::EndsWith("\r\n\r\n{}"));
  EXPECT_THAT(RoundTrip("HEAD /health" + request_suffix), ::testing::EndsWith("\r\n\r\n"));
  EXPECT_THAT(RoundTrip("DELETE /health" + request_suffix), HasSubstr("HTTP/1.1 405"));
  EXPECT_THAT(RoundTrip("POST /health HTTP/1.1\r\ncontent-length: 99999\r\n\r\n" +
                        std::string(80'000, 'x')),
              HasSubstr("HTTP/1.1 405"));
  EXPECT_THAT(RoundTrip("\x16\x03\x01 a TLS client"), HasSubstr("HTTP/1.1 400"));
  EXPECT_THAT(RoundTrip("GET /" + std::string(100'000, 'x')), HasSubstr("HTTP/1.1 431"));
}

TEST_F(EndpointsTest, ServesPipelinedRequests) {
  const std::string get = "GET /health HTTP/1.1\r\nhost: a\r\n\r\n";
  const std::string post =
      "POST / HTTP/1.1\r\nexpect: 100-continue\r\ntransfer-encoding: chunked\r\n\r\n"
      "3\r\nabc\r\n0\r\ntrailer: x\r\n\r\n";
  const std::string received = RoundTrip(get + post + get + "nonsense\r\n\r\n");
  EXPECT_THAT(received,
              ::testing::ContainsRegex("HTTP/1.1 503[^{]*\\{\\}HTTP/1.1 100 Continue\r\n\r\n"
                                       "HTTP/1.1 405[^}]*HTTP/1.1 503[^{]*\\{\\}HTTP/1.1 400"));
}

// The server may respond before the request has ended. In that case, the server must not reset the
// stream right away, because curl discards a response that is followed by RST_STREAM.
TEST_F(EndpointsTest, RespondsOverHttp2BeforeRequestEnds) {
  const auto client = RawPeer::Connect(server_->ports().front());
  const test::Headers headers = {
      {":method", "POST"}, {":scheme", "http"}, {":path", "/"}, {":authority", "localhost"}};
  const int32_t stream_id = client->Request(headers, "half", /*end=*/false);
  const int32_t unfinished_stream_id = client->Request(headers, "half", /*end=*/false);
  const test::RawStream& response = client->stream(stream_id);
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return response.ended; }));
  ASSERT_TRUE(test::SyncWithServer(*client));
  EXPECT_EQ(response.Header(":status"), "405");
  client->Send(stream_id, "the other half", /*end=*/true);
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return response.closed; }));
  EXPECT_FALSE(response.reset_code.has_value());

  for (int i = 0; i < 4; ++i) {
    clock_.Advance(absl::Seconds(11));
    ASSERT_TRUE(test::SyncWithServer(*client));
  }
  EXPECT_TRUE(client->stream(unfinished_stream_id).reset_code.has_value());
}

TEST_F(EndpointsTest, RespondsOnceDespiteOversizedTrailers) {
  const auto client = RawPeer::Connect(server_->ports().front());
  const int32_t stream_id =
      client->Request({{":method", "POST"}, {":scheme", "http"}, {":path", "/"}}, "",
                      /*end=*/false);
  client->SendTrailers(stream_id, {{"large", std::string(20'000, 'x')}});
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->stream(stream_id).ended; }));
  EXPECT_EQ(client->stream(stream_id).Header(":status"), "405");
  EXPECT_TRUE(client->stream(stream_id).trailers.empty());
}

TEST_F(EndpointsTest, IdleConnectionsDoNotBlockRequests) {
  std::vector<std::unique_ptr<RawPeer>> idle_clients;
  for (int i = 0; i < 50; ++i) {
    idle_clients.push_back(ConnectRaw());
    if (i % 2 == 0) idle_clients.back()->WriteRaw("GET /he");
  }
  EXPECT_EQ(Get("/health").status, 503);
  for (int i = 0; i < 6; ++i) {
    clock_.Advance(absl::Seconds(11));
    EXPECT_EQ(Get("/health").status, 503);
  }
  for (const auto& client : idle_clients)
    EXPECT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
}

// The header timeout and the drain timeout are both one hour, so the test hangs if Drain() waits
// for the idle connection.
TEST(HttpServerTest, IdleConnectionDoesNotDelayDrain) {
  const SystemClock clock;
  const auto server =
      HttpServer::Start({.listen = {"127.0.0.1:0"}, .header_timeout = absl::Hours(1)}, &clock);
  ASSERT_TRUE(server.ok()) << server.status();
  const auto client = RawPeer::Connect((*server)->ports().front());
  client->parse_frames = false;
  while ((*server)->counters().open == 0) std::this_thread::yield();
  (*server)->Drain(absl::Hours(1));
  EXPECT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
}

TEST(HttpServerTest, ReportsAddressInUse) {
  const SystemClock clock;
  const auto first = HttpServer::Start({.listen = {"127.0.0.1:0"}}, &clock);
  ASSERT_TRUE(first.ok()) << first.status();
  const std::string address_in_use = absl::StrCat("127.0.0.1:", (*first)->ports().front());
  const auto second = HttpServer::Start({.listen = {address_in_use}}, &clock);
  EXPECT_EQ(second.status().code(), absl::StatusCode::kFailedPrecondition);
  EXPECT_THAT(
      std::string(second.status().message()),
      HasSubstr("cannot listen on " + address_in_use + ": Address already in use; free the port"));
}

TEST(MetricsEndpointTest, UsesPrometheusTextFormat) {
  prometheus::Registry registry;
  prometheus::BuildCounter().Name("synod_puts_total").Register(registry).Add({}).Increment(3);
  const HttpResponse response = MakeMetricsResponse(registry.Collect());
  EXPECT_EQ(response.content_type, "text/plain; version=0.0.4; charset=utf-8");
  EXPECT_THAT(response.body, HasSubstr("synod_puts_total 3"));
}

}  // namespace
}  // namespace synod
