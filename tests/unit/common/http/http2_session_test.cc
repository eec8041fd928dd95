// Tests the order in which an Http2Session sends the data of its streams. A client and a server are
// driven alternately on the test's thread, and progress is measured in bytes rather than time.
#include "common/http/http2_session.h"

#include <linux/sockios.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <tuple>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/net/socket.h"
#include "gtest/gtest.h"

namespace synod {
namespace {

// One end of a connection. Counts the data that it receives.
struct CountingEndpoint final : Http2Session::Owner {
  struct Stream final : Http2Stream {
    explicit Stream(CountingEndpoint* owner) : endpoint(*owner) {}
    void OnHeaders(HeaderList&&, bool) override {}
    void OnData(absl::string_view bytes) override {
      endpoint.received_bytes += bytes.size();
      end_offset = endpoint.received_bytes;
      endpoint.session->Release(this, bytes.size());
    }
    void OnEnd(HeaderList&&) override { ended = true; }
    void OnHeadersTooLarge() override {}
    void OnSent(size_t) override {}
    void OnSendComplete() override {}
    void OnClose(const StreamEnd&) override {}

    CountingEndpoint& endpoint;
    size_t end_offset = 0;  // Position of the last byte among the data of all streams.
    bool ended = false;
  };

  Http2Stream* OnNewStream(const HeaderList&) override { return &streams.emplace_back(this); }
  void OnFrame(const nghttp2_frame&, bool) override {}
  void OnSessionClosed(absl::string_view reason) override { SYNOD_CHECK(may_close) << reason; }

  std::deque<Stream> streams;
  std::unique_ptr<Http2Session> session;
  int fd = -1;
  bool may_close = false;
  size_t received_bytes = 0;
};

// The parameters are whether the server is the sender, and the connection's flow-control window.
class StreamOrderTest : public ::testing::TestWithParam<std::tuple<bool, uint32_t>> {
 protected:
  static constexpr size_t kStreamCount = 200;
  static constexpr size_t kLargeBytes = 2 << 20;

  // Connects the endpoints and opens kStreamCount idle streams.
  void Connect(bool interleave_streams = true) {
    const int listener = ListenAll("127.0.0.1:0", 1, /*share_port=*/false).value().front();
    const auto addresses =
        Resolve(absl::StrCat("127.0.0.1:", LocalPort(listener)), /*numeric_only=*/true);
    client_.fd = StartConnect(addresses.value().front()).value();
    pollfd pending{listener, POLLIN, 0};
    SYNOD_CHECK(poll(&pending, 1, -1) == 1);
    server_.fd = accept4(listener, nullptr, nullptr, SOCK_NONBLOCK);
    close(listener);
    SetConnectionOptions(server_.fd);
    const int receive_buffer_bytes = 128 << 10;  // Bounds the data in flight.
    setsockopt(receiver_.fd, SOL_SOCKET, SO_RCVBUF, &receive_buffer_bytes, sizeof(int));
    for (CountingEndpoint* endpoint : {&client_, &server_}) {
      const SessionOptions options{.is_server = endpoint == &server_,
                                   .stream_window = 16 << 20,
                                   .connection_window = std::get<uint32_t>(GetParam()),
                                   .max_concurrent_streams = kStreamCount,
                                   .interleave_streams = interleave_streams};
      endpoint->session = std::make_unique<Http2Session>(
          &loop_, std::make_unique<Transport>(endpoint->fd), options, endpoint);
      endpoint->session->Start();
    }
    HeaderList request;
    request.Add(":method", "POST");
    request.Add(":scheme", "http");
    request.Add(":path", "/");
    request.Add(":authority", "test");
    for (size_t i = 0; i < kStreamCount; ++i) {
      client_.session->SubmitRequest(request, &client_.streams.emplace_back(&client_));
    }
    DriveUntil([&] { return server_.streams.size() == kStreamCount; });
    HeaderList response;
    response.Add(":status", "200");
    for (Http2Stream& stream : server_.streams) server_.session->SubmitResponse(response, &stream);
  }

  void Send(size_t index, size_t bytes) {
    Http2Stream& stream = sender_.streams[index];
    stream.body.Append(std::string(bytes, 'x'));
    stream.body.End(HeaderList());
    sender_.session->Resume(&stream);
  }

  // Returns the bytes received on all streams up to the end of the given stream.
  size_t Receive(size_t index) {
    DriveUntil([&] { return receiver_.streams[index].ended; });
    return receiver_.streams[index].end_offset;
  }

  void DriveUntil(const std::function<bool()>& done) {
    const auto deadline = clock_.Monotonic() + absl::Seconds(30);
    while (!done()) {
      ASSERT_TRUE(clock_.Monotonic() < deadline) << "the connection has stalled";
      for (CountingEndpoint* endpoint : {&client_, &server_}) {
        endpoint->session->OnEvents(EPOLLIN | EPOLLOUT);
        endpoint->session->OnFlush();
      }
    }
  }

  SystemClock clock_;
  EventLoop loop_{&clock_};
  CountingEndpoint client_;
  CountingEndpoint server_;
  CountingEndpoint& sender_ = std::get<bool>(GetParam()) ? server_ : client_;
  CountingEndpoint& receiver_ = std::get<bool>(GetParam()) ? client_ : server_;
};

TEST_P(StreamOrderTest, SmallMessageOvertakesLargeMessages) {
  Connect();
  for (size_t i = 0; i < 5; ++i) Send(i, kLargeBytes);
  DriveUntil([&] { return receiver_.received_bytes > kLargeBytes; });
  const size_t start_offset = receiver_.received_bytes;
  Send(5, 10);
  EXPECT_LT(Receive(5) - start_offset, kLargeBytes / 2);
  EXPECT_EQ(Receive(4), 5 * kLargeBytes + 10);
}

// The budgets count a message only while its stream has it.
TEST_P(StreamOrderTest, BlockedConnectionKeepsNoAbandonedMessageAlive) {
  Connect();
  const auto message = std::make_shared<const std::string>(4 * kLargeBytes, 'x');
  ByteQueue queue;
  queue.Append(SharedBytes(message));
  Http2Stream& stream = sender_.streams[0];
  stream.body.Append(std::move(queue));
  sender_.session->Resume(&stream);
  DriveUntil([&] { return receiver_.received_bytes > 0; });
  sender_.session->OnEvents(EPOLLIN | EPOLLOUT);
  sender_.session->OnFlush();
  sender_.session->OnFlush();
  ASSERT_GT(message.use_count(), 1);
  stream.body.Discard();
  EXPECT_EQ(message.use_count(), 1);
}

TEST_P(StreamOrderTest, OldestLargeMessageFinishesEarly) {
  Connect();
  for (size_t i = 0; i < 5; ++i) Send(i, kLargeBytes);
  EXPECT_LT(Receive(0), 2 * kLargeBytes);
}

TEST_P(StreamOrderTest, ReceiverHoldsLittleOfUnfinishedMessages) {
  constexpr size_t kBytes = 1 << 20;
  Connect();
  for (size_t i = 0; i < 120; ++i) Send(i, kBytes);
  for (size_t i = 0; i < 60; ++i) ASSERT_LT(Receive(i), (i + 15) * kBytes) << i;
  const size_t start_offset = receiver_.received_bytes;
  Send(120, 100 << 10);
  EXPECT_LT(Receive(120) - start_offset, 4 * kBytes);
}

TEST_P(StreamOrderTest, LongStreamsShareTheConnection) {
  constexpr size_t kBytes = 40 << 20;
  Connect();
  Send(0, kBytes);
  Send(1, kBytes);
  EXPECT_GT(Receive(0), kBytes * 7 / 4);
}

TEST_P(StreamOrderTest, SmallMessagesDoNotStarveLargeMessage) {
  Connect();
  Send(0, kLargeBytes);
  for (size_t i = 1; i < kStreamCount; ++i) Send(i, 32 << 10);
  const size_t large_end_offset = Receive(0);
  EXPECT_LT(large_end_offset, Receive(kStreamCount - 1));
}

TEST_P(StreamOrderTest, ContinuesAfterWaitingStreamsAreReset) {
  Connect();
  for (size_t i = 0; i < 5; ++i) Send(i, kLargeBytes);
  DriveUntil([&] { return receiver_.received_bytes > 0; });
  for (size_t i = 0; i < 4; ++i) {
    CountingEndpoint& endpoint = i % 2 == 0 ? sender_ : receiver_;
    endpoint.session->Reset(&endpoint.streams[i], NGHTTP2_CANCEL);
    endpoint.session->Detach(&endpoint.streams[i]);
  }
  EXPECT_LT(Receive(4), 2 * kLargeBytes);
}

TEST_P(StreamOrderTest, OlderStreamHasPriorityWithoutInterleaving) {
  Connect(/*interleave_streams=*/false);
  Send(1, kLargeBytes);
  Send(0, kLargeBytes);
  EXPECT_EQ(Receive(0), kLargeBytes);
}

INSTANTIATE_TEST_SUITE_P(SendersAndWindows, StreamOrderTest,
                         ::testing::Combine(::testing::Bool(),
                                            ::testing::Values(65'535u, 64u << 20)));

using GracefulCloseTest = StreamOrderTest;

TEST_P(GracefulCloseTest, SlowReaderReceivesLastResponse) {
  Connect();
  client_.may_close = server_.may_close = true;
  // Fill the client's receive buffer, so that the last response stays in the server's socket.
  constexpr size_t kBytes = 8 << 10;
  size_t count = 0;
  for (int unsent_bytes = 0; unsent_bytes < 32 << 10; ++count) {
    ASSERT_LT(count, kStreamCount);
    Send(count, kBytes);
    server_.session->OnFlush();
    ASSERT_TRUE(ioctl(server_.fd, SIOCOUTQNSD, &unsent_bytes) == 0 ||
                ioctl(server_.fd, SIOCOUTQ, &unsent_bytes) == 0);  // QEMU has only the latter.
  }
  server_.session->CloseWhenWritten();
  server_.session->OnFlush();
  client_.session->Ping();
  client_.session->OnFlush();
  DriveUntil([&] { return client_.session->closed() && server_.session->closed(); });
  EXPECT_EQ(client_.received_bytes, count * kBytes);
}

INSTANTIATE_TEST_SUITE_P(Server, GracefulCloseTest, ::testing::Values(std::tuple(true, 64u << 20)));

}  // namespace
}  // namespace synod
