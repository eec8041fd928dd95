// Tests the JSON gateway over HTTP/1.1 and HTTP/2, using fake gRPC handlers.
#include "common/grpc/gateway/json_gateway.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <future>
#include <memory>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/etcd/methods.h"
#include "common/grpc/gateway/gateway_errors.h"
#include "common/http/server/server.h"
#include "etcd/kv.pb.h"
#include "etcd/watch.pb.h"
#include "tests/support/event_count.h"
#include "tests/support/http2/raw_peer.h"
#include "tests/support/stepped_clock.h"

namespace synod {
namespace {

using test::RawPeer;
using test::RunUntil;
using ::testing::ElementsAre;
using ::testing::EndsWith;
using ::testing::HasSubstr;
using ::testing::StartsWith;

// A fake Range handler that responds with the requested key. The key's value is the caller's auth
// token, or a string of `limit` bytes if the request sets a limit. The call fails if it has
// synod-client metadata. If it has "truncate" metadata, the handler omits the last byte of the
// response. If it has "split" metadata, the handler sends the response one byte at a time.
class RangeCall final : public GrpcCall {
 public:
  // Appends the size of the requested key to `key_sizes`.
  RangeCall(const GrpcCallArgs& args, std::vector<size_t>* key_sizes)
      : GrpcCall(args), is_write_(!args.headers.Get("write").empty()), key_sizes_(key_sizes) {}

 private:
  bool IsWrite() const override { return is_write_; }
  void OnMessage(absl::string_view bytes) override {
    EXPECT_TRUE(request_.ParseFromArray(bytes.data(), static_cast<int>(bytes.size())));
    key_sizes_->push_back(request_.key().size());
  }
  void OnHalfClose() override {
    if (request_.key().empty()) return Finish(absl::InvalidArgumentError("no \"key\""));
    etcdserverpb::RangeResponse response;
    response.add_kvs()->set_key(request_.key());
    response.mutable_kvs(0)->set_value(request_.limit() > 0
                                           ? std::string(request_.limit(), 'v')
                                           : std::string(Metadata("authorization")));
    if (!Metadata("synod-client").empty()) return Finish(absl::AlreadyExistsError("has client ID"));
    std::string frame = GrpcFrame(response);
    if (!Metadata("truncate").empty()) frame.pop_back();
    if (Metadata("split").empty()) return Finish(absl::OkStatus(), {}, std::move(frame));
    unsent_bytes_ = std::move(frame);
    OnAllSent();
  }
  void OnAllSent() override {
    if (unsent_bytes_.size() == 1) return Finish(absl::OkStatus(), {}, unsent_bytes_);
    Send(unsent_bytes_.substr(0, 1));
    unsent_bytes_.erase(0, 1);
  }
  void OnCancel() override { Finish(absl::CancelledError()); }

  const bool is_write_;
  std::string unsent_bytes_;
  std::vector<size_t>* const key_sizes_;
  etcdserverpb::RangeRequest request_;
};

// A fake Watch handler that responds to each create request immediately. A cancel request ends the
// call with UNAVAILABLE.
class WatchCall final : public GrpcCall {
 public:
  WatchCall(const GrpcCallArgs& args, testing::EventCount* canceled_calls)
      : GrpcCall(args), canceled_calls_(canceled_calls) {}

 private:
  void OnMessage(absl::string_view bytes) override {
    etcdserverpb::WatchRequest request;
    EXPECT_TRUE(request.ParseFromArray(bytes.data(), static_cast<int>(bytes.size())));
    if (request.has_cancel_request()) return Finish(absl::UnavailableError("done"));
    etcdserverpb::WatchResponse response;
    response.set_watch_id(request.create_request().watch_id());
    response.set_cancel_reason(request.create_request().key());
    Send(GrpcFrame(response));
  }
  void OnHalfClose() override {}
  void OnCancel() override {
    canceled_calls_->Add();
    Finish(absl::CancelledError());
  }

  testing::EventCount* const canceled_calls_;
};

class JsonGatewayTest : public ::testing::Test {
 protected:
  class Service final : public HttpService {
   public:
    explicit Service(JsonGatewayTest* test) : test_(*test) {}
    std::unique_ptr<Exchange> Begin(const HeaderList& headers,
                                    ServerConnection* connection) override {
      return test_.gateway_.Begin(headers, etcd::GrpcPathOf(headers.Get(":path")), connection,
                                  test_.methods_);
    }

   private:
    JsonGatewayTest& test_;
  };

  JsonGatewayTest() {
    methods_["/etcdserverpb.KV/Range"] = [this](const GrpcCallArgs& args) {
      return std::make_unique<RangeCall>(args, &range_call_key_sizes_);
    };
    methods_["/etcdserverpb.Watch/Watch"] = [this](const GrpcCallArgs& args) {
      return std::make_unique<WatchCall>(args, &canceled_calls_);
    };
    auto server = HttpServer::Start({.program = "test", .listen = {"127.0.0.1:0"}}, &clock_,
                                    [this](EventLoop*) { return std::make_unique<Service>(this); });
    EXPECT_TRUE(server.ok()) << server.status();
    server_ = *std::move(server);
  }

  std::unique_ptr<RawPeer> Connect() {
    auto client = RawPeer::Connect(server_->ports().front());
    client->parse_frames = false;
    return client;
  }

  static std::string MakePostRequest(const std::string& path, const std::string& body,
                                     const std::string& headers = "") {
    return absl::StrCat("POST ", path, " HTTP/1.1\r\nhost: a\r\ncontent-length: ", body.size(),
                        "\r\n", headers, "\r\n", body);
  }

  // Sends a POST request and returns everything received until the server closes the connection.
  std::string RoundTrip(const std::string& path, const std::string& body,
                        std::string headers = "") {
    const auto client = Connect();
    client->WriteRaw(MakePostRequest(path, body, headers + "connection: close\r\n"));
    EXPECT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
    return client->raw_input();
  }

  static bool WaitForText(RawPeer& client, const std::string& text) {
    return RunUntil({&client},
                    [&] {
                      return client.closed() || client.raw_input().find(text) != std::string::npos;
                    }) &&
           !client.closed();
  }

  testing::SteppedClock clock_;
  MemoryBudget request_budget_{2 << 20};
  MemoryBudget response_budget_{4 << 20};
  const GrpcServerLimits limits_{.max_message_bytes = 1 << 20,
                                 .request_budget = &request_budget_,
                                 .response_budget = &response_budget_};
  testing::EventCount canceled_calls_;
  std::vector<size_t> range_call_key_sizes_;  // Read it only after the server has stopped.
  GrpcMethods methods_;
  JsonGateway gateway_{&limits_};
  std::unique_ptr<HttpServer> server_;
};

TEST_F(JsonGatewayTest, ServesSequentialAndPipelinedRequests) {
  const auto client = Connect();
  const std::string request = MakePostRequest("/v3/kv/range", R"({"key":"Zm9v"})");
  std::string first_response;
  for (int i = 0; i < 3; ++i) {
    const size_t received_bytes = client->raw_input().size();
    client->WriteRaw(request);
    ASSERT_TRUE(RunUntil({client.get()}, [&] {
      return client->raw_input().size() > received_bytes && client->raw_input().ends_with("}]}");
    }));
    if (i == 0) first_response = client->raw_input();
    EXPECT_EQ(client->raw_input().substr(received_bytes), first_response);
  }
  EXPECT_THAT(first_response, StartsWith("HTTP/1.1 200 OK\r\n"));
  EXPECT_THAT(first_response, EndsWith("\r\n\r\n{\"kvs\":[{\"key\":\"Zm9v\"}]}"));
  // Some clients pipeline requests without waiting for the responses.
  client->WriteRaw(request + request + request.substr(0, 20));
  ASSERT_TRUE(WaitForText(
      *client, first_response + first_response + first_response + first_response + first_response));
  client->WriteRaw(request.substr(20));
  ASSERT_TRUE(WaitForText(*client, first_response + first_response + first_response +
                                       first_response + first_response + first_response));
}

TEST_F(JsonGatewayTest, ServesHttp2) {
  const auto client = RawPeer::Connect(server_->ports().front());
  const int32_t id = client->Request(
      {{":method", "POST"}, {":scheme", "http"}, {":path", "/v3beta/kv/range?pretty"}},
      R"({"key":"Zm9v"})");
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->stream(id).closed; }));
  EXPECT_EQ(client->stream(id).Header(":status"), "200");
  EXPECT_EQ(client->stream(id).data, R"({"kvs":[{"key":"Zm9v"}]})");
  // A proxy uses this trailer to tell whether the call succeeded.
  EXPECT_EQ(client->stream(id).Trailer("grpc-status"), "0");
}

// Reporting the gRPC status in the response headers allows a proxy to retry the call on another
// server.
TEST_F(JsonGatewayTest, ReportsFailureInResponseHeaders) {
  const auto client = RawPeer::Connect(server_->ports().front());
  const test::Headers headers = {
      {":method", "POST"}, {":scheme", "http"}, {":path", "/v3/kv/range"}};
  const test::RawStream& response = client->stream(client->Request(headers, "{}"));
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return response.closed; }));
  const test::Headers status = {{"grpc-status", "3"},
                                {"synod-outcome", "unknown;reason=rejected;fault=client"},
                                {"grpc-message", "no \"key\""}};
  test::Headers expected = {{":status", "400"}, {"content-type", "application/json"}};
  expected.insert(expected.end(), status.begin(), status.end());
  EXPECT_EQ(response.headers, expected);
  EXPECT_EQ(response.trailers, status);
}

TEST_F(JsonGatewayTest, IgnoresInputAfterFirstJsonObject) {
  const std::string expected = R"({"kvs":[{"key":"Zm9v"}]})";
  EXPECT_THAT(RoundTrip("/v3/kv/range", R"({"key":"Zm9v"} and more)"), EndsWith(expected));
  EXPECT_THAT(RoundTrip("/v3/kv/range", R"({"key":"Zm9v"}{"key":"Zg=="})"), EndsWith(expected));
}

TEST_F(JsonGatewayTest, PassesHeadersAsMetadata) {
  const std::string key = R"({"key":"Zm9v"})";
  const std::string expected = absl::StrCat("\"value\":\"", absl::Base64Escape("secret"), "\"}]}");
  EXPECT_THAT(RoundTrip("/v3/kv/range", key, "Authorization: secret\r\n"), EndsWith(expected));
  EXPECT_THAT(RoundTrip("/v3/kv/range", key, "Grpc-Metadata-Authorization: secret\r\n"),
              EndsWith(expected));
}

// The Synod-Client header identifies a client behind the balancer. The balancer overwrites that
// header but forwards Grpc-Metadata-Synod-Client unchanged. The gateway must ignore the prefixed
// header, because a client could use it to forge its identity.
TEST_F(JsonGatewayTest, IgnoresClientIdInPrefixedMetadata) {
  const std::string key = R"({"key":"Zm9v"})";
  EXPECT_THAT(RoundTrip("/v3/kv/range", key, "Synod-Client: 7\r\n"), HasSubstr("has client ID"));
  EXPECT_THAT(RoundTrip("/v3/kv/range", key, "Grpc-Metadata-Synod-Client: 7\r\n"),
              StartsWith("HTTP/1.1 200"));
}

TEST_F(JsonGatewayTest, FormatsErrorsLikeEtcd) {
  const struct {
    const char* path;
    const char* body;
    const char* status;
    const char* response;
  } kCases[] = {
      {"/v3/kv/range", "", "400", R"({"error":"no \"key\"","code":3,"message":"no \"key\""})"},
      {"/v3/kv/range", R"({"key":)", "400", "unexpected end of input\"}"},
      {"/v3/kv/range", R"({"key":"!"})", "400", "invalid JSON: "},
      {"/v3/kv/range", "null", "400", "expected an object\"}"},
      {"/v3/kv/nothing", "{}", "404", R"("code":5,"message":"Not Found"})"},
      {"/v3/kv/put", "{}", "501", "/etcdserverpb.KV/Put is not implemented\"}"},
      {"/v3/watch", R"({"cancel_request":{}})", "503", R"({"error":{"code":14,"message":"done"}})"},
      {"/v3/watch", "[", "400", "expected an object\"}}"},
  };
  for (const auto& test_case : kCases) {
    const std::string response = RoundTrip(test_case.path, test_case.body);
    EXPECT_THAT(response, StartsWith(absl::StrCat("HTTP/1.1 ", test_case.status)))
        << test_case.body;
    EXPECT_THAT(response, HasSubstr("content-type: application/json\r\n"));
    EXPECT_THAT(response, HasSubstr(test_case.response)) << test_case.body;
  }
}

TEST_F(JsonGatewayTest, StreamsOneLinePerResponse) {
  const auto client = Connect();
  client->WriteRaw("POST /v3/watch HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n");
  for (const char* id : {"1", "2"}) {
    const std::string request =
        absl::StrCat(R"({"createRequest":{"key":"eA==","watchId":")", id, "\"}}");
    client->WriteRaw(absl::StrCat(absl::Hex(request.size()), "\r\n", request, "\r\n"));
    ASSERT_TRUE(WaitForText(*client, absl::StrCat(R"({"result":{"watch_id":")", id,
                                                  R"(","cancel_reason":"x"}})", "\n")));
  }
  EXPECT_THAT(client->raw_input(), HasSubstr("transfer-encoding: chunked\r\n"));
  EXPECT_EQ(canceled_calls_.value(), 0u);
  client->Close();
  EXPECT_TRUE(canceled_calls_.Await(1));
}

TEST_F(JsonGatewayTest, RejectsTruncatedLastRequestOfStream) {
  const auto client = RawPeer::Connect(server_->ports().front());
  const int32_t id =
      client->Request({{":method", "POST"}, {":scheme", "http"}, {":path", "/v3/watch"}},
                      R"({"create_request":{"watch_id":1}})", /*end=*/false);
  const test::RawStream& response = client->stream(id);
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return !response.data.empty(); }));
  client->Send(id, R"({"create_request":)", /*end=*/true);
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return response.ended; }));
  EXPECT_THAT(response.data, StartsWith(R"({"result":{"watch_id":"1"}})"));
  EXPECT_THAT(response.data,
              HasSubstr(R"({"code":3,"message":"invalid JSON: unexpected end of input"})"));
  EXPECT_TRUE(canceled_calls_.Await(1));
}

TEST_F(JsonGatewayTest, AllowsWhitespaceAfterLastRequestOfStream) {
  const auto client = Connect();
  client->WriteRaw(MakePostRequest("/v3/watch", "{\"create_request\":{\"watch_id\":1}} \r\n"));
  EXPECT_TRUE(WaitForText(*client, R"({"result":{"watch_id":"1"}})"));
  EXPECT_EQ(canceled_calls_.value(), 0u);
}

constexpr char kLastChunk[] = "\r\n0\r\n\r\n";

TEST_F(JsonGatewayTest, ConvertsResponseThatIsSentInPieces) {
  EXPECT_THAT(RoundTrip("/v3/kv/range", R"({"key":"Zm9v"})", "split: 1\r\n"),
              ::testing::EndsWith(absl::StrCat(R"("key":"Zm9v"}]})", kLastChunk)));
}

TEST_F(JsonGatewayTest, AbortsTruncatedResponse) {
  EXPECT_THAT(RoundTrip("/v3/kv/range", R"({"key":"Zm9v"})", "truncate: 1\r\n"),
              ::testing::Not(::testing::EndsWith(kLastChunk)));
}

TEST_F(JsonGatewayTest, WriteWhoseResponseDoesNotFitIsNotReportedAsRejected) {
  EXPECT_THAT(RoundTrip("/v3/kv/range", R"({"limit":4000000,"key":"Zm9v"})", "write: 1\r\n"),
              StartsWith("HTTP/1.1 503"));
}

TEST_F(JsonGatewayTest, LargeResponseWaitsForMemoryOfOtherCalls) {
  MemoryShare other_call(&response_budget_, ClientId{});
  ASSERT_TRUE(other_call.Resize(4 << 20));
  auto response = std::async(std::launch::async, [this] {
    return RoundTrip("/v3/kv/range", R"({"limit":1500000,"key":"Zm9v"})");
  });
  while (response_budget_.shortage_count() == 0) std::this_thread::yield();
  other_call.Resize(0);
  EXPECT_EQ(response.get().substr(0, 12), "HTTP/1.1 200");
}

TEST_F(JsonGatewayTest, ReservesAndReleasesMemoryForLargeMessages) {
  const std::string key(300'000, 'k');
  const std::string request =
      absl::StrCat(R"({"limit":1000000,"key":")", absl::Base64Escape(key), "\"}");
  for (int i = 0; i < 8; ++i) {  // Eight calls would exceed the memory budgets if memory leaked.
    const std::string response = RoundTrip("/v3/kv/range", request);
    EXPECT_THAT(response.substr(0, 17), "HTTP/1.1 200 OK\r\n");
    EXPECT_GT(response.size(), 1'600'000u);
  }
  EXPECT_THAT(RoundTrip("/v3/kv/range", R"({"limit":4000000,"key":"Zm9v"})").substr(0, 500),
              ::testing::AllOf(StartsWith("HTTP/1.1 429"),
                               HasSubstr("not enough memory to encode the response as JSON")));
  EXPECT_THAT(RoundTrip("/v3/kv/range", std::string(1, '{') + std::string(1'700'000, ' ')),
              HasSubstr("received message larger than max"));
  server_.reset();
  EXPECT_TRUE(MemoryShare(&request_budget_, ClientId{}).Resize(2 << 20));
  EXPECT_TRUE(MemoryShare(&response_budget_, ClientId{}).Resize(4 << 20));
}

// Both requests arrive in one TCP segment. The small request can reach its handler first only if
// the large request is parsed off the event loop.
TEST_F(JsonGatewayTest, ParsingLargeRequestDoesNotDelayOtherRequests) {
  const auto client = RawPeer::Connect(server_->ports().front());
  const test::Headers headers = {
      {":method", "POST"}, {":scheme", "http"}, {":path", "/v3/kv/range"}};
  const int32_t large_id =
      client->Request(headers, absl::StrCat(R"({"key":")", std::string(8'000, 'k'), "\"}"));
  const int32_t small_id = client->Request(headers, R"({"key":"Zm9v"})");
  ASSERT_TRUE(RunUntil({client.get()}, [&] {
    return client->stream(large_id).closed && client->stream(small_id).closed;
  }));
  server_.reset();
  EXPECT_THAT(range_call_key_sizes_, ElementsAre(3, 6'000));
}

TEST_F(JsonGatewayTest, EvictsUnreadResponseUnderMemoryPressure) {
  const auto slow_reader =
      RawPeer::Connect(server_->ports().front(), {.auto_window_update = false});
  const int32_t id =
      slow_reader->Request({{":method", "POST"}, {":scheme", "http"}, {":path", "/v3/kv/range"}},
                           R"({"limit":2500000,"key":"Zm9v"})");
  ASSERT_TRUE(RunUntil({slow_reader.get()}, [&] { return slow_reader->stream(id).has_headers; }));
  clock_.Advance(absl::Seconds(5));
  EXPECT_EQ(RoundTrip("/v3/kv/range", R"({"limit":1000000,"key":"Zm9v"})").substr(0, 12),
            "HTTP/1.1 200");
  EXPECT_TRUE(RunUntil({slow_reader.get()}, [&] { return slow_reader->stream(id).closed; }));
  EXPECT_EQ(slow_reader->stream(id).reset_code, NGHTTP2_ENHANCE_YOUR_CALM);
}

TEST_F(JsonGatewayTest, IncompleteRequestsDoNotStarveOtherClients) {
  const auto greedy_client = RawPeer::Connect(server_->ports().front());
  for (int i = 0; i < 50; ++i) {
    const int32_t id = greedy_client->Request(
        {{":method", "POST"}, {":scheme", "http"}, {":path", "/v3/kv/range"}},
        '{' + std::string(50'000, ' '), /*end=*/false);
    ASSERT_TRUE(
        RunUntil({greedy_client.get()}, [&] { return greedy_client->bytes_unsent(id) == 0; }));
  }
  ASSERT_TRUE(test::SyncWithServer(*greedy_client));
  const std::string request = absl::StrCat(R"({"key":")", std::string(100'000, 'k'), "\"}");
  EXPECT_THAT(RoundTrip("/v3/kv/range", request).substr(0, 100), StartsWith("HTTP/1.1 200 "));
}

TEST_F(JsonGatewayTest, TimesOutIncompleteRequest) {
  const auto client = Connect();
  client->WriteRaw("POST /v3/kv/range HTTP/1.1\r\nhost: a\r\ncontent-length: 99\r\n\r\n{");
  for (int i = 0; i < 6; ++i) {
    ASSERT_TRUE(test::SyncWithServer(*RawPeer::Connect(server_->ports().front())));
    clock_.Advance(absl::Seconds(11));
  }
  EXPECT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
  EXPECT_THAT(client->raw_input(), StartsWith("HTTP/1.1 504 "));
}

}  // namespace
}  // namespace synod
