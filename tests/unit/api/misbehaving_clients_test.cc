// Checks that a misbehaving client affects only its own connection. When the server closes that
// connection, it must tell the client why or log the reason. The server has a single event loop and
// must still serve a well-behaved client within two iterations of that loop.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <malloc.h>
#include <netinet/in.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/grpc/message_reader.h"
#include "common/log/logger.h"
#include "etcd/kv.pb.h"
#include "tests/support/http2/frame_bytes.h"
#include "tests/support/http2/raw_peer.h"
#include "tests/unit/api/support/node_with_server.h"

namespace synod::api {
namespace {

using test::Frame;
using test::RawPeer;
using test::RunUntil;
using test::SyncWithServer;
using ::testing::HasSubstr;
using ::testing::StartsWith;

// Returns the gRPC frame for a serializable point read. The server handles such reads directly on
// its event loop.
std::string PointReadFrame(const std::string& key) {
  etcdserverpb::RangeRequest range;
  range.set_key(key);
  range.set_serializable(true);
  return GrpcFrame(range);
}

class MisbehavingClientsTest : public ::testing::Test {
 protected:
  MisbehavingClientsTest() {
    ClientServerOptions options;
    options.logger = log_.get();
    harness_.emplace(options);
    harness_->node.Apply(kv::PutRequest{.key = "a", .value = "small"});
    harness_->node.Apply(kv::PutRequest{.key = "large", .value = std::string(1'000'000, 'v')});
    healthy_client_ = Connect();
    // Complete the HTTP/2 handshake before any test advances the clock.
    EXPECT_TRUE(SyncWithServer(*healthy_client_));
  }

  std::unique_ptr<RawPeer> Connect(test::RawOptions options = {}) {
    return RawPeer::Connect(harness_->server->ports().at(0), std::move(options));
  }
  // Opens a connection for sending and receiving raw bytes.
  std::unique_ptr<RawPeer> ConnectWithoutParsing() {
    auto client = Connect();
    client->parse_frames = false;
    return client;
  }

  static test::Headers RangeHeaders() {
    return {{":method", "POST"},
            {":scheme", "http"},
            {":path", "/etcdserverpb.KV/Range"},
            {"content-type", "application/grpc"}};
  }

  // Advances the server's clock by `duration`, then checks that the healthy client is served within
  // two event loop iterations. On return, the server has observed the new time.
  void AdvanceAndCheckServing(absl::Duration duration) {
    harness_->node.Advance(duration);
    const int32_t id = healthy_client_->Request(RangeHeaders(), PointReadFrame("a"));
    ASSERT_TRUE(SyncWithServer(*healthy_client_));
    ASSERT_TRUE(healthy_client_->stream(id).ended) << "the well-behaved client was delayed";
    EXPECT_EQ(healthy_client_->stream(id).Trailer("grpc-status"), "0");
  }

  // Sends `prefix`, then sends the output of `next_frames` repeatedly until the server closes the
  // connection. Returns all bytes received from the server.
  std::string FloodUntilClosed(const std::string& prefix,
                               const std::function<std::string()>& next_frames) {
    const auto client = ConnectWithoutParsing();
    client->WriteRaw(test::ClientPreface() + prefix);
    for (int i = 0; i < 1000 && !client->closed(); ++i) {
      client->WriteRaw(next_frames());
      client->Step(0);
      AdvanceAndCheckServing(absl::ZeroDuration());
    }
    EXPECT_TRUE(client->closed());
    return client->raw_input();
  }

  // Shuts down the server and returns its log output.
  std::string ShutdownAndGetLog() {
    harness_.reset();
    log_.reset();
    return log_output_;
  }

  const SystemClock clock_;
  std::string log_output_;  // Must not be read until log_ has been destroyed.
  std::unique_ptr<synod::Logger> log_ = std::make_unique<synod::Logger>(
      LogOptions(), &clock_,
      [this](absl::string_view line) { log_output_.append(line.data(), line.size()); });
  std::optional<NodeWithServer> harness_;
  std::unique_ptr<RawPeer> healthy_client_;
};

TEST_F(MisbehavingClientsTest, ClosesConnectionThatSendsNoPreface) {
  const auto silent_client = ConnectWithoutParsing();
  const auto partial_preface_client = ConnectWithoutParsing();
  partial_preface_client->WriteRaw("PRI * HTTP/2.0\r\n");
  AdvanceAndCheckServing(absl::ZeroDuration());  // Lets the server accept both connections.
  AdvanceAndCheckServing(absl::Seconds(9));
  silent_client->Step(0);
  EXPECT_FALSE(silent_client->closed());
  AdvanceAndCheckServing(absl::Seconds(2));
  EXPECT_TRUE(RunUntil({silent_client.get(), partial_preface_client.get()}, [&] {
    return silent_client->closed() && partial_preface_client->closed();
  }));
  EXPECT_THAT(ShutdownAndGetLog(), HasSubstr("timed out waiting for HTTP/2 preface and SETTINGS"));
}

TEST_F(MisbehavingClientsTest, ClosesConnectionOnPingTimeout) {
  const auto idle_client = Connect();
  const auto frozen_client = Connect();
  ASSERT_TRUE(SyncWithServer(*idle_client) && SyncWithServer(*frozen_client));
  AdvanceAndCheckServing(absl::Hours(2));
  ASSERT_TRUE(RunUntil({idle_client.get()}, [&] { return idle_client->ping_count() == 1; }));
  ASSERT_TRUE(SyncWithServer(*idle_client));
  AdvanceAndCheckServing(absl::Seconds(21));
  EXPECT_TRUE(RunUntil({frozen_client.get()}, [&] { return frozen_client->closed(); }));
  EXPECT_TRUE(SyncWithServer(*idle_client));
  EXPECT_THAT(ShutdownAndGetLog(), HasSubstr("keepalive PING timed out"));
}

TEST_F(MisbehavingClientsTest, SendsGoawayIfHttp2HeadersArriveTooSlowly) {
  const auto client = Connect();
  ASSERT_TRUE(SyncWithServer(*client));
  const std::string request = test::GrpcRequest(1, "/etcdserverpb.KV/Range");
  int elapsed_seconds = 0;
  for (; client->goaway_count() == 0 && elapsed_seconds < 30; ++elapsed_seconds) {
    client->WriteRaw(request.substr(static_cast<size_t>(elapsed_seconds), 1));
    AdvanceAndCheckServing(absl::Seconds(1));
    client->Step(0);
  }
  EXPECT_LT(elapsed_seconds, 30);
  EXPECT_THAT(client->goaway_debug_data(), HasSubstr("timed out reading request headers"));
  EXPECT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
  EXPECT_THAT(ShutdownAndGetLog(), HasSubstr("timed out reading request headers"));
}

TEST_F(MisbehavingClientsTest, Returns408IfHttp1HeadersArriveTooSlowly) {
  const auto client = ConnectWithoutParsing();
  client->WriteRaw("GET /health HTTP/1.1\r\n");
  for (int i = 0; i < 10; ++i) {
    client->WriteRaw("x");
    AdvanceAndCheckServing(absl::Seconds(5));
  }
  EXPECT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
  EXPECT_THAT(client->raw_input(), StartsWith("HTTP/1.1 408 "));
}

TEST_F(MisbehavingClientsTest, ClosesConnectionOnControlFrameFlood) {
  const std::string ping = Frame(NGHTTP2_PING, 0, 0, "12345678");
  const std::string settings = Frame(NGHTTP2_SETTINGS, 0, 0, "");
  for (const std::string& frame : {ping, settings}) {
    const auto next_batch = [&frame] {
      std::string frames;
      for (int i = 0; i < 100; ++i) frames += frame;
      return frames;
    };
    EXPECT_THAT(FloodUntilClosed("", next_batch), HasSubstr("too many PING, SETTINGS"));
  }
  EXPECT_THAT(ShutdownAndGetLog(), HasSubstr("too many PING, SETTINGS"));
}

// CVE-2023-44487.
TEST_F(MisbehavingClientsTest, ClosesConnectionOnRapidReset) {
  uint32_t id = 1;
  const auto next_batch = [&id] {
    std::string frames;
    for (int i = 0; i < 1000; ++i, id += 2) {
      absl::StrAppend(&frames, test::GrpcRequest(id, "/etcdserverpb.KV/Range"),
                      Frame(NGHTTP2_RST_STREAM, 0, id, absl::string_view("\0\0\0\x08", 4)));
    }
    return frames;
  };
  EXPECT_THAT(FloodUntilClosed("", next_batch), HasSubstr("too many rapid stream resets"));
  EXPECT_THAT(ShutdownAndGetLog(), HasSubstr("too many rapid stream resets"));
}

// CVE-2024-28182.
TEST_F(MisbehavingClientsTest, ClosesConnectionOnContinuationFlood) {
  const std::string block = test::HeaderBlock({{"name", "value"}});
  const auto next_frames = [&block] { return Frame(NGHTTP2_CONTINUATION, 0, 1, block); };
  EXPECT_THAT(FloodUntilClosed(Frame(NGHTTP2_HEADERS, 0, 1, block), next_frames),
              HasSubstr("CONTINUATION"));
  EXPECT_THAT(ShutdownAndGetLog(), HasSubstr("CONTINUATION"));
}

// The client advertises very large flow control windows and then stops reading, as if its process
// were suspended.
TEST_F(MisbehavingClientsTest, SuspendedClientReceivesItsResponsesLater) {
  const auto client =
      Connect({.settings = {{NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, (1u << 31) - 1}}});
  client->IncreaseConnectionWindow(1 << 30);
  // Request more data than the socket buffers can hold.
  int32_t last = 0;
  for (int i = 0; i < 50; ++i) last = client->Request(RangeHeaders(), PointReadFrame("large"));
  client->Step(0);
  for (int i = 0; i < 5; ++i) AdvanceAndCheckServing(absl::Seconds(11));
  EXPECT_TRUE(RunUntil({client.get()}, [&] { return client->stream(last).ended; }));
  EXPECT_EQ(client->stream(last).Trailer("grpc-status"), "0");
}

TEST_F(MisbehavingClientsTest, TimesOutIncompleteRequestsButNotUnreadResponses) {
  const auto client = Connect({.auto_window_update = false});
  const int32_t unread_stream = client->Request(RangeHeaders(), PointReadFrame("large"));
  const int32_t unfinished_stream =
      client->Request(RangeHeaders(), std::string("\0\0\x10\0\0half", 9), /*end=*/false);
  ASSERT_TRUE(SyncWithServer(*client));
  for (int i = 0; i < 6; ++i) AdvanceAndCheckServing(absl::Seconds(11));
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->stream(unfinished_stream).ended; }));
  EXPECT_FALSE(client->stream(unread_stream).reset_code);
  EXPECT_EQ(client->stream(unfinished_stream).Header("grpc-status"), "4");
  EXPECT_TRUE(SyncWithServer(*client)) << "the connection must stay open";
}

TEST_F(MisbehavingClientsTest, CleansUpAfterAbruptDisconnect) {
  for (const bool abort : {false, true}) {
    const auto client = Connect();
    for (int i = 0; i < 100; ++i)
      client->Request(RangeHeaders(), PointReadFrame("large"), /*end=*/i % 2 == 0);
    client->Step(0);
    client->Close(abort);
    AdvanceAndCheckServing(absl::ZeroDuration());
  }
}

// A group of sockets that each send `payload` and then stay idle.
class IdleSockets {
 public:
  IdleSockets(uint16_t port, size_t count, absl::string_view payload) {
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_port = htons(port);
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    for (size_t i = 0; i < count; ++i) {
      const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
      EXPECT_EQ(connect(fd, reinterpret_cast<const sockaddr*>(&address), sizeof address), 0);
      EXPECT_EQ(send(fd, payload.data(), payload.size(), MSG_NOSIGNAL), payload.size());
      sockets_.push_back(fd);
    }
  }
  ~IdleSockets() {
    for (const int fd : sockets_) close(fd);
  }

  // Waits until every socket has received data from the server.
  void AwaitResponses() const {
    char byte;
    for (const int fd : sockets_) EXPECT_EQ(recv(fd, &byte, 1, 0), 1);
  }
  // Waits until the server has closed every connection. Fails the test if the server sends any
  // data.
  void AwaitClosed() const {
    char byte;
    for (const int fd : sockets_) EXPECT_EQ(recv(fd, &byte, 1, 0), 0);
  }

 private:
  std::vector<int> sockets_;
};

// Returns the number of connections to open: 5,000, or fewer if the file descriptor limit is too
// low. Each connection needs two descriptors, one for each end.
size_t MaxTestConnections() {
  rlimit fd_limit{};
  getrlimit(RLIMIT_NOFILE, &fd_limit);
  fd_limit.rlim_cur = fd_limit.rlim_max;
  setrlimit(RLIMIT_NOFILE, &fd_limit);
  return std::min<size_t>(5000, fd_limit.rlim_max / 2 - 100);
}

TEST_F(MisbehavingClientsTest, IdleConnectionsUseLittleMemory) {
  constexpr size_t kMaxBytesPerConnection = 32 << 10;
  const size_t count = MaxTestConnections();
  const uint16_t port = harness_->server->ports().at(0);
  const size_t heap_bytes_before = mallinfo2().uordblks;
  const IdleSockets idle_connections(port, count, test::ClientPreface());
  idle_connections.AwaitResponses();
  EXPECT_LT(mallinfo2().uordblks - heap_bytes_before, count * kMaxBytesPerConnection);
  for (int i = 0; i < 3; ++i) AdvanceAndCheckServing(absl::Minutes(1));

  const IdleSockets silent_connections(port, count / 2, "");
  ASSERT_TRUE(SyncWithServer(*Connect())) << "the server must still accept new connections";
  AdvanceAndCheckServing(absl::Seconds(11));
  silent_connections.AwaitClosed();
  AdvanceAndCheckServing(absl::ZeroDuration());
}

}  // namespace
}  // namespace synod::api
