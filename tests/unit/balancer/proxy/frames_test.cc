// Frame-level tests of the proxy, using a scripted HTTP/2 client and backend.
#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "tests/unit/balancer/proxy/proxy_fixture.h"

namespace synod::balancer {
namespace {

using test::RawListener;
using test::RawPeer;
using test::RunUntil;

// Connects one client to one backend through the proxy.
class FramesTest : public ::testing::Test {
 protected:
  void Connect(ProxyOptions options = {}, test::RawOptions client_options = {},
               test::RawOptions backend_options = {}) {
    proxy_ = std::make_unique<TestProxy>(std::vector{listener_.address()}, std::move(options));
    client_ = RawPeer::Connect(proxy_->port(), std::move(client_options));
    backend_options_ = std::move(backend_options);
  }

  // Waits until the backend has received the headers of stream `id`. Accepts the backend connection
  // first if necessary.
  void AwaitRequest(int32_t id) {
    if (backend_ == nullptr) {
      client_->Step(0);
      backend_ = listener_.Accept(backend_options_);
      ASSERT_NE(backend_, nullptr);
    }
    ASSERT_TRUE(Run([&] { return backend_->stream(id).has_headers; }));
  }

  bool Run(const std::function<bool()>& done) {
    return RunUntil({client_.get(), backend_.get()}, done);
  }

  RawListener listener_;
  std::unique_ptr<TestProxy> proxy_;
  std::unique_ptr<RawPeer> client_;
  std::unique_ptr<RawPeer> backend_;
  test::RawOptions backend_options_;
};

TEST_F(FramesTest, ForwardsRequestHeadersUnchanged) {
  Connect();
  const test::Headers headers = GrpcRequest(
      "/a.B/C", {{"x-one", "1"}, {"x-data-bin", "AAEC/w"}, {"x-one", "2"}, {"grpc-timeout", "5S"}});
  client_->Request(headers, "body");
  AwaitRequest(1);
  EXPECT_EQ(backend_->stream(1).Header("grpc-timeout").back(), 'u');  // Rewritten in microseconds.
  test::Headers actual_headers = backend_->stream(1).headers;
  std::erase_if(actual_headers, [](const auto& header) { return header.first == "grpc-timeout"; });
  test::Headers expected_headers = headers;
  expected_headers.emplace_back("x-forwarded-for", "127.0.0.1");
  expected_headers.emplace_back("via", "2 synod-balancer");
  std::erase_if(expected_headers,
                [](const auto& header) { return header.first == "grpc-timeout"; });
  EXPECT_EQ(actual_headers, expected_headers);
  ASSERT_TRUE(Run([&] { return backend_->stream(1).ended; }));
  EXPECT_EQ(backend_->stream(1).data, "body");
}

// Some clients send unusual :authority values. For example, version 3.5.0 of etcd's Go client sends
// the first value below.
TEST_F(FramesTest, ForwardsAnyAuthorityUnchanged) {
  Connect();
  int32_t id = 1;
  for (const std::string authority :
       {"#initially=[127.0.0.1:2379]", "a b", "x/y", "", "[::1]:2379", "unix:///run/etcd"}) {
    test::Headers headers = GrpcRequest("/a.B/C");
    headers[3].second = authority;
    client_->Request(headers, "body");
    AwaitRequest(id);
    EXPECT_EQ(backend_->stream(id).headers.at(3), headers[3]);
    backend_->Respond(id, GrpcResponse(), /*end=*/false);
    backend_->SendTrailers(id, {{"grpc-status", "0"}});
    ASSERT_TRUE(Run([&] { return client_->stream(id).ended; }));
    id += 2;
  }
}

TEST_F(FramesTest, PreservesWhitespaceInMetadata) {
  Connect();
  const test::Headers padded_headers = {{"x-first", " a"}, {"x-last", "b "}, {"x-only", " "}};
  client_->Request(GrpcRequest("/a.B/C", padded_headers));
  AwaitRequest(1);
  for (const auto& [name, value] : padded_headers)
    EXPECT_EQ(backend_->stream(1).Header(name), value);
  test::Headers headers = GrpcResponse();
  headers.insert(headers.end(), padded_headers.begin(), padded_headers.end());
  const test::Headers trailers = {{"grpc-status", "2"}, {"grpc-message", "cannot open: "}};
  backend_->Respond(1, headers, /*end=*/false);
  backend_->SendTrailers(1, trailers);
  ASSERT_TRUE(Run([&] { return client_->stream(1).closed; }));
  EXPECT_EQ(client_->stream(1).headers, headers);
  EXPECT_EQ(client_->stream(1).trailers, trailers);
  SyncWithProxy(*proxy_);
  EXPECT_EQ(proxy_->stats(listener_.address()).consecutive_failures.load(), 0u);
}

TEST_F(FramesTest, InterimResponsesAreDropped) {
  Connect();
  client_->Request(GrpcRequest("/a.B/C"));
  AwaitRequest(1);
  backend_->SendInterimResponse(1, {{":status", "103"}, {"link", "</x>"}});
  backend_->Respond(1, GrpcResponse(), /*end=*/false);
  backend_->SendTrailers(1, {{"grpc-status", "0"}});
  ASSERT_TRUE(Run([&] { return client_->stream(1).ended; }));
  EXPECT_EQ(client_->stream(1).headers, GrpcResponse());
  EXPECT_EQ(client_->stream(1).Trailer("grpc-status"), "0");
}

TEST_F(FramesTest, PreservesTrailersOnlyResponse) {
  Connect();
  client_->Request(GrpcRequest("/a.B/C"), "x");
  AwaitRequest(1);
  test::Headers headers = GrpcResponse();
  headers.push_back({"grpc-status", "5"});
  headers.push_back({"grpc-message", "not%20here"});
  backend_->Respond(1, headers, /*end=*/true);
  ASSERT_TRUE(Run([&] { return client_->stream(1).ended; }));
  EXPECT_EQ(client_->stream(1).headers, headers);
  EXPECT_TRUE(client_->stream(1).trailers.empty());
}

TEST_F(FramesTest, EitherSideMayHalfCloseFirst) {
  Connect();
  // The client half-closes first, and the backend keeps sending.
  client_->Request(GrpcRequest("/a.B/C"), "all");
  AwaitRequest(1);
  ASSERT_TRUE(Run([&] { return backend_->stream(1).ended; }));
  backend_->Respond(1, GrpcResponse(), /*end=*/false);
  backend_->Send(1, "some", /*end=*/false);
  ASSERT_TRUE(Run([&] { return client_->stream(1).data == "some"; }));
  EXPECT_FALSE(client_->stream(1).ended);
  backend_->SendTrailers(1, {{"grpc-status", "0"}});
  ASSERT_TRUE(Run([&] { return client_->stream(1).closed; }));

  // The backend half-closes first, and the client keeps sending.
  client_->Request(GrpcRequest("/a.B/C"), "part", /*end=*/false);
  AwaitRequest(3);
  backend_->Respond(3, GrpcResponse(), /*end=*/false);
  backend_->SendTrailers(3, {{"grpc-status", "0"}});
  ASSERT_TRUE(Run([&] { return client_->stream(3).ended; }));
  EXPECT_FALSE(client_->stream(3).reset_code.has_value());
  client_->Send(3, " and the rest", /*end=*/true);
  ASSERT_TRUE(Run([&] { return backend_->stream(3).ended; }));
  EXPECT_EQ(backend_->stream(3).data, "part and the rest");
}

TEST_F(FramesTest, RequestTrailersAreForwarded) {
  Connect();
  const int32_t id = client_->Request(GrpcRequest("/a.B/C"), "x", /*end=*/false);
  client_->SendTrailers(id, {{"x-checksum", "7"}});
  AwaitRequest(1);
  ASSERT_TRUE(Run([&] { return backend_->stream(1).ended; }));
  EXPECT_EQ(backend_->stream(1).data, "x");
  EXPECT_EQ(backend_->stream(1).Trailer("x-checksum"), "7");
}

TEST_F(FramesTest, ForwardsResetWithCodeNoErrorAfterEarlyResponse) {
  Connect();
  client_->Request(GrpcRequest("/a.B/C"), "part", /*end=*/false);
  AwaitRequest(1);
  backend_->Respond(1, GrpcResponse(), /*end=*/false);
  backend_->SendTrailers(1, {{"grpc-status", "0"}});
  ASSERT_TRUE(Run([&] { return client_->stream(1).ended; }));
  backend_->Reset(1, NGHTTP2_NO_ERROR);
  ASSERT_TRUE(Run([&] { return client_->stream(1).closed; }));
  EXPECT_EQ(client_->stream(1).reset_code, NGHTTP2_NO_ERROR);
  EXPECT_EQ(client_->stream(1).Trailer("grpc-status"), "0");
}

TEST_F(FramesTest, ForwardsResetsInBothDirections) {
  Connect();
  client_->Request(GrpcRequest("/a.B/C"), "x", /*end=*/false);
  AwaitRequest(1);
  client_->Reset(1, NGHTTP2_CANCEL);
  ASSERT_TRUE(Run([&] { return backend_->stream(1).reset_code == NGHTTP2_CANCEL; }));

  client_->Request(GrpcRequest("/a.B/C"), "x", /*end=*/false);
  AwaitRequest(3);
  backend_->Respond(3, GrpcResponse(), /*end=*/false);
  backend_->Reset(3, NGHTTP2_ENHANCE_YOUR_CALM);
  ASSERT_TRUE(Run([&] { return client_->stream(3).closed; }));
  EXPECT_EQ(client_->stream(3).reset_code, NGHTTP2_ENHANCE_YOUR_CALM);
  SyncWithProxy(*proxy_);
  EXPECT_EQ(proxy_->stats(listener_.address()).in_flight(), 0u);
}

// A backend sends PROTOCOL_ERROR when, for example, it considers the :authority invalid.
TEST_F(FramesTest, MalformedRequestDoesNotCountAsBackendFailure) {
  Connect();
  client_->Request(GrpcRequest("/a.B/C"));
  client_->Request(GrpcRequest("/a.B/C"));
  AwaitRequest(3);
  backend_->Reset(1, NGHTTP2_PROTOCOL_ERROR);
  ASSERT_TRUE(Run([&] { return client_->stream(1).reset_code == NGHTTP2_PROTOCOL_ERROR; }));
  EXPECT_EQ(proxy_->stats(listener_.address()).failures_total.load(), 0u);
  backend_->Reset(3, NGHTTP2_INTERNAL_ERROR);
  ASSERT_TRUE(Run([&] { return client_->stream(3).reset_code == NGHTTP2_INTERNAL_ERROR; }));
  EXPECT_EQ(proxy_->stats(listener_.address()).failures_total.load(), 1u);
}

// Some clients cancel a call by resetting its stream with NO_ERROR. If the response is still
// incomplete, the proxy must treat such a reset as a cancellation.
TEST_F(FramesTest, ResetWithCodeNoErrorCancelsIncompleteResponse) {
  Connect();
  client_->Request(GrpcRequest("/a.B/Watch"), "x");
  AwaitRequest(1);
  backend_->Respond(1, GrpcResponse(), /*end=*/false);
  backend_->Send(1, "some", /*end=*/false);
  ASSERT_TRUE(Run([&] { return client_->stream(1).data == "some"; }));
  client_->Reset(1, NGHTTP2_NO_ERROR);
  ASSERT_TRUE(Run([&] { return backend_->stream(1).reset_code.has_value(); }));
  EXPECT_EQ(backend_->stream(1).reset_code, NGHTTP2_CANCEL);
  SyncWithProxy(*proxy_);
  EXPECT_EQ(proxy_->stats(listener_.address()).in_flight(), 0u);
  EXPECT_EQ((*proxy_)->counters().calls.open, 0u);
}

TEST_F(FramesTest, ClientDisconnectResetsBackendStreams) {
  Connect();
  client_->Request(GrpcRequest("/a.B/C"), "x", /*end=*/false);
  client_->Request(GrpcRequest("/a.B/C"), "x", /*end=*/false);
  AwaitRequest(1);
  AwaitRequest(3);
  client_->Close(/*abort=*/true);
  ASSERT_TRUE(RunUntil({backend_.get()}, [&] {
    return backend_->stream(1).reset_code.has_value() && backend_->stream(3).reset_code.has_value();
  }));
  const auto probe = SyncWithProxy(*proxy_);  // Opens a connection of its own.
  EXPECT_EQ(proxy_->stats(listener_.address()).in_flight(), 0u);
  EXPECT_EQ((*proxy_)->counters().connections.open, 1u)
      << "only the probe connection must remain open";
}

TEST_F(FramesTest, ForwardsLargeTrailersAndReportsOversizedOnes) {
  Connect({.max_header_bytes = 16 << 10});
  const std::string large_value(15'000, 'd');
  client_->Request(GrpcRequest("/a.B/C"));
  AwaitRequest(1);
  backend_->Respond(1, GrpcResponse(), /*end=*/false);
  backend_->SendTrailers(1, {{"grpc-status", "9"}, {"details", large_value}});
  ASSERT_TRUE(Run([&] { return client_->stream(1).ended; }));
  EXPECT_EQ(client_->stream(1).Trailer("details"), large_value);

  client_->Request(GrpcRequest("/a.B/C"));
  AwaitRequest(3);
  backend_->Respond(3, GrpcResponse(), /*end=*/false);
  backend_->SendTrailers(3, {{"grpc-status", "9"}, {"details", std::string(20'000, 'd')}});
  ASSERT_TRUE(Run([&] { return client_->stream(3).ended; }));
  EXPECT_EQ(client_->stream(3).Trailer("grpc-status"), "13");
  EXPECT_NE(client_->stream(3).Trailer("grpc-message").find(listener_.address()),
            std::string::npos);
}

TEST_F(FramesTest, RejectsOversizedRequestHeaders) {
  Connect({.max_header_bytes = 16 << 10});
  client_->Request(GrpcRequest("/a.B/C", {{"x-large", std::string(20'000, 'h')}}));
  ASSERT_TRUE(RunUntil({client_.get()}, [&] { return client_->stream(1).ended; }));
  EXPECT_EQ(client_->stream(1).Header("grpc-status"), "8");
  EXPECT_EQ(client_->stream(1).Header("grpc-message"),
            "synod-balancer: the request's headers exceed 16384 bytes; the call was not executed: "
            "send less metadata, or raise --max-header-bytes");
  EXPECT_EQ((*proxy_)->counters().calls.rejections_total, 1u);
}

// If a client stops reading a stream, only that stream's flow control windows are exhausted. Other
// streams keep working.
TEST_F(FramesTest, SlowReaderBlocksOnlyItsOwnStream) {
  Connect({}, {.auto_window_update = false});
  constexpr size_t kBodyBytes = 10 << 20;
  client_->Request(GrpcRequest("/a.B/Slow"));
  AwaitRequest(1);
  backend_->Respond(1, GrpcResponse(), /*end=*/false);
  // The first frames pass one by one, which must not make the client appear to be reading.
  constexpr size_t kFrameBytes = 16 << 10;
  for (size_t sent = kFrameBytes; sent <= 3 * kFrameBytes; sent += kFrameBytes) {
    backend_->Send(1, std::string(kFrameBytes, 's'), /*end=*/false);
    ASSERT_TRUE(Run([&] { return client_->stream(1).data.size() == sent; }));
  }
  backend_->Send(1, std::string(kBodyBytes - 3 * kFrameBytes, 's'), /*end=*/true);
  // The backend can send only enough to fill the client's window (64 KiB) and the proxy's window
  // (64 KiB).
  constexpr size_t kWindowBytes = 65'535;
  ASSERT_TRUE(Run([&] { return client_->stream(1).data.size() == kWindowBytes; }));
  for (int i = 0; i < 50; ++i) {
    client_->Step(1);
    backend_->Step(1);
  }
  EXPECT_GT(backend_->bytes_unsent(1), kBodyBytes - kWindowBytes - (64 << 10) - 1);

  // The client's connection-level window is exhausted by now, so the client must extend it.
  client_->IncreaseConnectionWindow(1 << 20);
  client_->Request(GrpcRequest("/a.B/Quick"));
  AwaitRequest(3);
  backend_->Respond(3, GrpcResponse(), /*end=*/false);
  backend_->Send(3, "quick", /*end=*/true);
  ASSERT_TRUE(Run([&] { return client_->stream(3).ended; }));
  EXPECT_EQ(client_->stream(3).data, "quick");
  EXPECT_EQ(client_->stream(1).data.size(), kWindowBytes);
}

TEST_F(FramesTest, SlowReadersDoNotStallBackendConnection) {
  Connect({}, {.auto_window_update = false});
  // Together, the sixteen streams have 1 MiB of unread responses.
  for (int i = 0; i < 16; ++i) client_->Request(GrpcRequest("/a.B/Slow"));
  AwaitRequest(31);
  for (int32_t id = 1; id <= 31; id += 2) {
    backend_->Respond(id, GrpcResponse(), /*end=*/false);
    backend_->Send(id, std::string(64 << 10, 's'), /*end=*/false);
  }
  ASSERT_TRUE(Run([&] {
    size_t unsent_bytes = 0;
    for (int32_t id = 1; id <= 31; id += 2) unsent_bytes += backend_->bytes_unsent(id);
    return unsent_bytes == 0;
  }));
  auto other_client = RawPeer::Connect(proxy_->port());
  other_client->Request(GrpcRequest("/a.B/Quick"));
  ASSERT_TRUE(RunUntil({other_client.get(), backend_.get()},
                       [&] { return backend_->stream(33).has_headers; }));
  backend_->Respond(33, GrpcResponse(), /*end=*/false);
  backend_->Send(33, "quick", /*end=*/true);
  ASSERT_TRUE(RunUntil({other_client.get(), backend_.get()},
                       [&] { return other_client->stream(1).data == "quick"; }));
}

TEST_F(FramesTest, StalledCallDoesNotBlockOtherCalls) {
  Connect({}, {}, {.auto_window_update = false});
  client_->Request(GrpcRequest("/a.B/Stalled"), std::string(1 << 20, 'r'));
  AwaitRequest(1);
  ASSERT_TRUE(Run([&] { return backend_->stream(1).data.size() == 65'535; }));
  backend_->IncreaseConnectionWindow(1 << 20);
  client_->Request(GrpcRequest("/a.B/Quick"), "quick");
  AwaitRequest(3);
  ASSERT_TRUE(Run([&] { return backend_->stream(3).ended; }));
  EXPECT_EQ(backend_->stream(3).data, "quick");
}

TEST_F(FramesTest, SlowBackendAppliesBackpressure) {
  Connect({}, {}, {.auto_window_update = false});
  constexpr size_t kBodyBytes = 10 << 20;
  client_->Request(GrpcRequest("/a.B/C"), std::string(kBodyBytes, 'r'));
  AwaitRequest(1);
  ASSERT_TRUE(Run([&] { return backend_->stream(1).data.size() == 65'535; }));
  for (int i = 0; i < 50; ++i) {
    client_->Step(1);
    backend_->Step(1);
  }
  EXPECT_GT(client_->bytes_unsent(1), kBodyBytes - 65'535 - (2 << 20) - 1);
  // Once the backend starts reading, it receives the whole body.
  size_t consumed_bytes = 0;
  ASSERT_TRUE(Run([&] {
    const size_t size = backend_->stream(1).data.size();
    backend_->Consume(1, size - consumed_bytes);
    consumed_bytes = size;
    return backend_->stream(1).ended;
  }));
  EXPECT_EQ(backend_->stream(1).data.size(), kBodyBytes);
}

}  // namespace
}  // namespace synod::balancer
