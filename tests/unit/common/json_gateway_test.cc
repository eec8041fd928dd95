// The gateway in front of methods of the test's own, by HTTP/1.1 and HTTP/2.
#include "common/grpc/json_gateway.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/grpc/gateway_text.h"
#include "common/http/server.h"
#include "etcd/kv.pb.h"
#include "etcd/watch.pb.h"
#include "tests/support/event_count.h"
#include "tests/support/http2/raw_peer.h"
#include "tests/support/stepped_clock.h"

namespace synod {
namespace {

using test::RawPeer;
using test::RunUntil;
using ::testing::EndsWith;
using ::testing::HasSubstr;
using ::testing::StartsWith;

// Answers with the key and the caller's token, or with as many bytes as the limit says. Refuses a
// client that has a name.
class Range final : public GrpcCall {
 public:
  using GrpcCall::GrpcCall;

 private:
  void OnMessage(absl::string_view bytes) override {
    EXPECT_TRUE(request_.ParseFromArray(bytes.data(), static_cast<int>(bytes.size())));
  }
  void OnHalfClose() override {
    if (request_.key().empty()) return Finish(absl::InvalidArgumentError("no \"key\""));
    etcdserverpb::RangeResponse response;
    response.add_kvs()->set_key(request_.key());
    response.mutable_kvs(0)->set_value(request_.limit() > 0 ? std::string(request_.limit(), 'v')
                                                            : std::string(Metadata("token")));
    if (!Metadata("synod-client").empty()) return Finish(absl::AlreadyExistsError("named"));
    Finish(absl::OkStatus(), {}, GrpcFrame(response));
  }
  void OnCancel() override { Finish(absl::CancelledError()); }

  etcdserverpb::RangeRequest request_;
};

// Answers each request at once, and ends when asked to cancel.
class Watch final : public GrpcCall {
 public:
  Watch(const GrpcStart& start, testing::EventCount* cancelled)
      : GrpcCall(start), cancelled_(cancelled) {}

 private:
  void OnMessage(absl::string_view bytes) override {
    etcdserverpb::WatchRequest request;
    EXPECT_TRUE(request.ParseFromArray(bytes.data(), static_cast<int>(bytes.size())));
    if (request.has_cancel_request()) return Finish(absl::UnavailableError("over"));
    etcdserverpb::WatchResponse response;
    response.set_watch_id(request.create_request().watch_id());
    response.set_cancel_reason(request.create_request().key());
    Send(GrpcFrame(response));
  }
  void OnHalfClose() override {}
  void OnCancel() override {
    cancelled_->Add();
    Finish(absl::CancelledError());
  }

  testing::EventCount* const cancelled_;
};

class JsonGatewayTest : public ::testing::Test {
 protected:
  class Service final : public HttpService {
   public:
    explicit Service(JsonGatewayTest* test) : test_(*test) {}
    std::unique_ptr<Exchange> Begin(const HeaderList& headers,
                                    ServerConnection* connection) override {
      return test_.gateway_.Begin(headers, connection, test_.methods_);
    }

   private:
    JsonGatewayTest& test_;
  };

  JsonGatewayTest() {
    methods_["/etcdserverpb.KV/Range"] = [](const GrpcStart& start) {
      return std::make_unique<Range>(start);
    };
    methods_["/etcdserverpb.Watch/Watch"] = [this](const GrpcStart& start) {
      return std::make_unique<Watch>(start, &cancelled_);
    };
    auto server = HttpServer::Start({.program = "test", .listen = {"127.0.0.1:0"}}, &clock_,
                                    [this](EventLoop*) { return std::make_unique<Service>(this); });
    EXPECT_TRUE(server.ok()) << server.status();
    server_ = *std::move(server);
  }

  std::unique_ptr<RawPeer> Connect() {
    auto client = RawPeer::Connect(server_->ports().front());
    client->parse = false;
    return client;
  }

  static std::string Post(const std::string& path, const std::string& body,
                          const std::string& headers = "") {
    return absl::StrCat("POST ", path, " HTTP/1.1\r\nhost: a\r\ncontent-length: ", body.size(),
                        "\r\n", headers, "\r\n", body);
  }

  // All that comes back; the connection ends behind it.
  std::string Answer(const std::string& path, const std::string& body, std::string headers = "") {
    const auto client = Connect();
    client->WriteRaw(Post(path, body, headers + "connection: close\r\n"));
    EXPECT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
    return client->raw_text();
  }

  static bool Hears(RawPeer& client, const std::string& text) {
    return RunUntil({&client},
                    [&] {
                      return client.closed() || client.raw_text().find(text) != std::string::npos;
                    }) &&
           !client.closed();
  }

  testing::SteppedClock clock_;
  MemoryBudget requests_{2 << 20};
  MemoryBudget answers_{4 << 20};
  const GrpcServerLimits limits_{
      .max_message_bytes = 1 << 20, .requests = &requests_, .answers = &answers_};
  testing::EventCount cancelled_;
  GrpcMethods methods_;
  JsonGateway gateway_{&limits_};
  std::unique_ptr<HttpServer> server_;
};

TEST_F(JsonGatewayTest, AnswersOneRequestAfterTheOther) {
  const auto client = Connect();
  const std::string request = Post("/v3/kv/range", R"({"key":"Zm9v"})");
  std::string once;
  for (int i = 0; i < 3; ++i) {
    const size_t heard = client->raw_text().size();
    client->WriteRaw(request);
    ASSERT_TRUE(RunUntil({client.get()}, [&] {
      return client->raw_text().size() > heard && client->raw_text().ends_with("}]}");
    }));
    if (i == 0) once = client->raw_text();
    EXPECT_EQ(client->raw_text().substr(heard), once);
  }
  EXPECT_THAT(once, StartsWith("HTTP/1.1 200 OK\r\n"));
  EXPECT_THAT(once, EndsWith("\r\n\r\n{\"kvs\":[{\"key\":\"Zm9v\"}]}"));
  // Some ask again before they have read the answer.
  client->WriteRaw(request + request + request.substr(0, 20));
  ASSERT_TRUE(Hears(*client, once + once + once + once + once));
  client->WriteRaw(request.substr(20));
  ASSERT_TRUE(Hears(*client, once + once + once + once + once + once));
}

TEST_F(JsonGatewayTest, SpeaksHttp2) {
  const auto client = RawPeer::Connect(server_->ports().front());
  const int32_t id = client->Request(
      {{":method", "POST"}, {":scheme", "http"}, {":path", "/v3beta/kv/range?pretty"}},
      R"({"key":"Zm9v"})");
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->stream(id).closed; }));
  EXPECT_EQ(client->stream(id).Header(":status"), "200");
  EXPECT_EQ(client->stream(id).data, R"({"kvs":[{"key":"Zm9v"}]})");
  EXPECT_EQ(client->stream(id).Trailer("grpc-status"), "0");  // a proxy judges by it
}

// It may ask another server then.
TEST_F(JsonGatewayTest, AProxyHearsOfAFailureAhead) {
  const auto client = RawPeer::Connect(server_->ports().front());
  const test::Headers headers = {
      {":method", "POST"}, {":scheme", "http"}, {":path", "/v3/kv/range"}};
  const test::RawStream& answer = client->stream(client->Request(headers, "{}"));
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return answer.closed; }));
  const test::Headers status = {{"grpc-status", "3"},
                                {"synod-outcome", "unknown;reason=rejected;fault=client"},
                                {"grpc-message", "no \"key\""}};
  test::Headers expected = {{":status", "400"}, {"content-type", "application/json"}};
  expected.insert(expected.end(), status.begin(), status.end());
  EXPECT_EQ(answer.headers, expected);
  EXPECT_EQ(answer.trailers, status);
}

TEST_F(JsonGatewayTest, TheFirstObjectIsTheRequest) {
  const std::string answer = R"({"kvs":[{"key":"Zm9v"}]})";
  EXPECT_THAT(Answer("/v3/kv/range", R"({"key":"Zm9v"} and more)"), EndsWith(answer));
  EXPECT_THAT(Answer("/v3/kv/range", R"({"key":"Zm9v"}{"key":"Zg=="})"), EndsWith(answer));
}

TEST_F(JsonGatewayTest, TheTokenIsThatOfTheHeader) {
  const std::string key = R"({"key":"Zm9v"})";
  const std::string answer = absl::StrCat("\"value\":\"", absl::Base64Escape("secret"), "\"}]}");
  EXPECT_THAT(Answer("/v3/kv/range", key, "Authorization: secret\r\n"), EndsWith(answer));
  EXPECT_THAT(Answer("/v3/kv/range", key, "Grpc-Metadata-Token: secret\r\n"), EndsWith(answer));
}

// The balancer sets the plain header, and would not see the one in disguise.
TEST_F(JsonGatewayTest, AClientCannotNameItselfByMetadata) {
  const std::string key = R"({"key":"Zm9v"})";
  EXPECT_THAT(Answer("/v3/kv/range", key, "Synod-Client: 7\r\n"), HasSubstr("named"));
  EXPECT_THAT(Answer("/v3/kv/range", key, "Grpc-Metadata-Synod-Client: 7\r\n"),
              StartsWith("HTTP/1.1 200"));
}

TEST_F(JsonGatewayTest, TellsErrorsAsEtcdDoes) {
  const struct {
    const char* path;
    const char* body;
    const char* status;
    const char* answer;
  } kCases[] = {
      {"/v3/kv/range", "", "400", R"({"error":"no \"key\"","code":3,"message":"no \"key\""})"},
      {"/v3/kv/range", R"({"key":)", "400", "it ends too soon\"}"},
      {"/v3/kv/range", R"({"key":"!"})", "400", "for type TYPE_BYTES\"}"},
      {"/v3/kv/range", "null", "400", "a message is an object: {...}\"}"},
      {"/v3/kv/nothing", "{}", "404", R"("code":5,"message":"Not Found"})"},
      {"/v3/kv/put", "{}", "501", "/etcdserverpb.KV/Put is not served\"}"},
      {"/v3/watch", R"({"cancel_request":{}})", "503", R"({"error":{"code":14,"message":"over"}})"},
      {"/v3/watch", "[", "400", "{...}\"}}"},
  };
  for (const auto& c : kCases) {
    const std::string answer = Answer(c.path, c.body);
    EXPECT_THAT(answer, StartsWith(absl::StrCat("HTTP/1.1 ", c.status))) << c.body;
    EXPECT_THAT(answer, HasSubstr("content-type: application/json\r\n"));
    EXPECT_THAT(answer, HasSubstr(c.answer)) << c.body;
  }
}

TEST_F(JsonGatewayTest, StreamsALineForEachAnswer) {
  const auto client = Connect();
  client->WriteRaw("POST /v3/watch HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n");
  for (const char* id : {"1", "2"}) {
    const std::string request =
        absl::StrCat(R"({"createRequest":{"key":"eA==","watchId":")", id, "\"}}");
    client->WriteRaw(absl::StrCat(absl::Hex(request.size()), "\r\n", request, "\r\n"));
    ASSERT_TRUE(Hears(*client, absl::StrCat(R"({"result":{"watch_id":")", id,
                                            R"(","cancel_reason":"x"}})", "\n")));
  }
  EXPECT_THAT(client->raw_text(), HasSubstr("transfer-encoding: chunked\r\n"));
  EXPECT_EQ(cancelled_.value(), 0u);
  client->Close();
  EXPECT_TRUE(cancelled_.Await(1));
}

TEST_F(JsonGatewayTest, LargeMessagesTakeMemoryAndGiveItBack) {
  const std::string key(300'000, 'k');
  const std::string request =
      absl::StrCat(R"({"limit":1000000,"key":")", absl::Base64Escape(key), "\"}");
  for (int i = 0; i < 8; ++i) {  // more than the budgets have at once
    const std::string answer = Answer("/v3/kv/range", request);
    EXPECT_THAT(answer.substr(0, 17), "HTTP/1.1 200 OK\r\n");
    EXPECT_GT(answer.size(), 1'600'000u);
  }
  EXPECT_THAT(Answer("/v3/kv/range", R"({"limit":4000000,"key":"Zm9v"})").substr(0, 500),
              HasSubstr("no memory to write the answer as JSON"));
  EXPECT_THAT(Answer("/v3/kv/range", std::string(1, '{') + std::string(1'700'000, ' ')),
              HasSubstr("received message larger than max"));
  server_.reset();
  EXPECT_TRUE(MemoryShare(&requests_, ClientId{}).Resize(2 << 20));
  EXPECT_TRUE(MemoryShare(&answers_, ClientId{}).Resize(4 << 20));
}

TEST_F(JsonGatewayTest, AnAnswerThatIsNotReadMakesRoomForOthers) {
  const auto lazy = RawPeer::Connect(server_->ports().front(), {.auto_window = false});
  const int32_t id =
      lazy->Request({{":method", "POST"}, {":scheme", "http"}, {":path", "/v3/kv/range"}},
                    R"({"limit":2500000,"key":"Zm9v"})");
  ASSERT_TRUE(RunUntil({lazy.get()}, [&] { return lazy->stream(id).have_headers; }));
  int refused = 0;
  while (!absl::StartsWith(Answer("/v3/kv/range", R"({"limit":1000000,"key":"Zm9v"})"),
                           "HTTP/1.1 200")) {
    ASSERT_LT(++refused, 10);
    clock_.Advance(absl::Seconds(1));
  }
  EXPECT_GT(refused, 1);
  EXPECT_TRUE(RunUntil({lazy.get()}, [&] { return lazy->stream(id).closed; }));
  EXPECT_EQ(lazy->stream(id).reset_code, NGHTTP2_ENHANCE_YOUR_CALM);
}

TEST_F(JsonGatewayTest, UnfinishedRequestsLeaveRoomForThoseOfOthers) {
  const auto hoarder = RawPeer::Connect(server_->ports().front());
  for (int i = 0; i < 50; ++i) {
    const int32_t id =
        hoarder->Request({{":method", "POST"}, {":scheme", "http"}, {":path", "/v3/kv/range"}},
                         '{' + std::string(50'000, ' '), /*end=*/false);
    ASSERT_TRUE(RunUntil({hoarder.get()}, [&] { return hoarder->bytes_unsent(id) == 0; }));
  }
  ASSERT_TRUE(test::TurnTwice(*hoarder));
  const std::string request = absl::StrCat(R"({"key":")", std::string(100'000, 'k'), "\"}");
  EXPECT_THAT(Answer("/v3/kv/range", request).substr(0, 100), StartsWith("HTTP/1.1 200 "));
}

TEST_F(JsonGatewayTest, ARequestThatDoesNotEndIsRefused) {
  const auto client = Connect();
  client->WriteRaw("POST /v3/kv/range HTTP/1.1\r\nhost: a\r\ncontent-length: 99\r\n\r\n{");
  for (int i = 0; i < 6; ++i) {
    ASSERT_TRUE(test::TurnTwice(*RawPeer::Connect(server_->ports().front())));
    clock_.Advance(absl::Seconds(11));
  }
  EXPECT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
  EXPECT_THAT(client->raw_text(), StartsWith("HTTP/1.1 504 "));
}

}  // namespace
}  // namespace synod
