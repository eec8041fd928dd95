// Tests that a limit or an error of one call does not end the connections that it shares.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "tests/support/http2/frame_bytes.h"
#include "tests/unit/balancer/proxy/proxy_fixture.h"

namespace synod::balancer {
namespace {

using ::testing::HasSubstr;

// Stream 1 is the bystander. It stays open on both connections while other calls fail.
class SharedConnectionTest : public ::testing::Test {
 protected:
  void Start(ProxyOptions options = {}, test::RawOptions client_options = {}) {
    proxy_ = std::make_unique<TestProxy>(std::vector{listener_.address()}, std::move(options));
    client_ = test::RawPeer::Connect(proxy_->port(), std::move(client_options));
    client_->Request(GrpcRequest("/a.B/Bystander"));
    client_->Step(0);
    backend_ = listener_.Accept();
    ASSERT_NE(backend_, nullptr);
    ASSERT_TRUE(Run([&] { return backend_->stream(1).has_headers; }));
  }

  // Starts a call, which has the same stream ID on both connections.
  int32_t StartCall(const test::Headers& metadata = {}) {
    const int32_t id = client_->Request(GrpcRequest("/a.B/C", metadata), "", /*end=*/false);
    EXPECT_TRUE(Run([&] { return backend_->stream(id).has_headers; }));
    return id;
  }

  void ExpectBystanderSucceeds() {
    backend_->Respond(1, GrpcResponse(), /*end=*/false);
    backend_->SendTrailers(1, {{"grpc-status", "0"}});
    ASSERT_TRUE(Run([&] { return client_->stream(1).closed || client_->closed(); }));
    EXPECT_EQ(client_->stream(1).Trailer("grpc-status"), "0");
    EXPECT_EQ(client_->goaway_count() + backend_->goaway_count(), 0);
  }

  bool Run(const std::function<bool()>& done) {
    return test::RunUntil({client_.get(), backend_.get()}, done);
  }

  test::RawListener listener_;
  std::unique_ptr<TestProxy> proxy_;
  std::unique_ptr<test::RawPeer> client_;
  std::unique_ptr<test::RawPeer> backend_;
};

TEST_F(SharedConnectionTest, HugeFieldInResponseFailsOnlyItsCall) {
  ASSERT_NO_FATAL_FAILURE(Start());
  for (const size_t bytes : {size_t{70'000}, size_t{1'000'000}}) {
    const int32_t id = StartCall();
    backend_->Respond(id, GrpcResponse(), /*end=*/false);
    backend_->SendTrailers(id, {{"grpc-status", "2"}, {"grpc-message", std::string(bytes, '~')}});
    ASSERT_TRUE(Run([&] { return client_->stream(id).ended; }));
    EXPECT_THAT(client_->stream(id).Trailer("grpc-message"), HasSubstr("exceed 65536 bytes"));
  }
  ExpectBystanderSucceeds();
  EXPECT_GT(proxy_->limit_count(Limit::kHeaderSize), 0);
}

TEST_F(SharedConnectionTest, HugeFieldInRequestFailsOnlyItsCall) {
  ASSERT_NO_FATAL_FAILURE(Start({.max_header_bytes = 128 << 10}));
  for (const size_t bytes : {size_t{100'000}, size_t{1'000'000}}) {
    const int32_t id =
        client_->Request(GrpcRequest("/a.B/C", {{"token", std::string(bytes, 'X')}}));
    ASSERT_TRUE(Run([&] { return client_->stream(id).ended; }));
    EXPECT_THAT(client_->stream(id).Header("grpc-message"), HasSubstr("65535 bytes in one field"));
  }
  ExpectBystanderSucceeds();
  EXPECT_EQ(proxy_->limit_count(Limit::kHeaderSize), 2);
}

TEST_F(SharedConnectionTest, TrailersBeyondTheLimitOfTheClientAreNotSent) {
  ASSERT_NO_FATAL_FAILURE(Start({}, {.settings = {{NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, 8192}}}));
  const int32_t id = StartCall();
  backend_->Respond(id, GrpcResponse(), /*end=*/false);
  backend_->SendTrailers(id, {{"grpc-status", "2"}, {"grpc-message", std::string(20'000, 'm')}});
  ASSERT_TRUE(Run([&] { return client_->stream(id).closed || client_->stream(id).ended; }));
  EXPECT_EQ(client_->stream(id).reset_code, NGHTTP2_INTERNAL_ERROR);
  ExpectBystanderSucceeds();
  EXPECT_EQ(proxy_->limit_count(Limit::kHeaderSize), 1);
}

TEST_F(SharedConnectionTest, MalformedResponseFailsOnlyItsCall) {
  ASSERT_NO_FATAL_FAILURE(Start());
  const std::vector<test::Headers> responses = {
      {{":status", "200"}, {"content-length", "1"}},
      {{":status", "200"}, {"content-length", "100"}},
      {{":status", "200"}, {"content-length", "4"}, {"content-length", "5"}},
      {{":status", "200"}, {"connection", "close"}},
      {{":status", "200"}, {"x-line", "a\r\nb"}},
      {{":status", "20"}},
      {{":status", "103"}},
      {{"content-type", "application/grpc"}}};
  for (const test::Headers& response : responses) {
    const int32_t id = StartCall();
    backend_->Respond(id, response, /*end=*/false);
    backend_->Send(id, "body", /*end=*/true);
    ASSERT_TRUE(Run([&] { return client_->stream(id).closed; })) << response.back().first;
    EXPECT_EQ(client_->stream(id).reset_code, NGHTTP2_PROTOCOL_ERROR) << response.back().first;
  }
  ExpectBystanderSucceeds();
}

TEST_F(SharedConnectionTest, DataBeyondContentLengthDoesNotReachTheBackend) {
  ASSERT_NO_FATAL_FAILURE(Start());
  const int32_t id = StartCall({{"content-length", "1"}});
  client_->Send(id, "body", /*end=*/false);
  ASSERT_TRUE(Run([&] { return backend_->stream(id).closed; }));
  EXPECT_EQ(backend_->stream(id).data, "");
  ExpectBystanderSucceeds();
}

// nghttp2 1.67 and later count these frames toward a limit of 1,000.
TEST_F(SharedConnectionTest, FramesInTransitForCanceledCallAreIgnored) {
  ASSERT_NO_FATAL_FAILURE(Start());
  const int32_t id = StartCall();
  client_->Reset(id, NGHTTP2_CANCEL);
  ASSERT_TRUE(Run([&] { return backend_->stream(id).closed; }));
  std::string frames;
  for (int i = 0; i < 2000; ++i)
    frames += test::Frame(NGHTTP2_DATA, 0, static_cast<uint32_t>(id), "x");
  backend_->WriteRaw(frames);
  client_->WriteRaw(frames);
  ExpectBystanderSucceeds();
}

}  // namespace
}  // namespace synod::balancer
