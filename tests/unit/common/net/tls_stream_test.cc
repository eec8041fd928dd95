// Tests TlsStream through two Transports on a pair of sockets with small buffers.
#include "common/net/tls_stream.h"

#include <gtest/gtest.h>
#include <sys/socket.h>

#include <array>
#include <memory>
#include <string>

#include "common/base/random.h"
#include "common/net/read_buffer.h"
#include "common/net/transport.h"
#include "common/tls/tls_context.h"
#include "tests/support/process/process.h"
#include "tests/support/process/temp_dir.h"

namespace synod {
namespace {

class TlsStreamTest : public ::testing::Test {
 protected:
  void Connect(int send_buffer_bytes) {
    const TlsFiles files{dir_ / "crt", dir_ / "key", dir_ / "crt"};
    ASSERT_EQ(testing::RunToCompletion(
                  {{"openssl", "req", "-x509", "-config", "/dev/null", "-newkey", "ed25519",
                    "-noenc", "-subj", "/CN=host", "-addext", "subjectAltName=DNS:host", "-keyout",
                    files.key, "-out", files.certificate}},
                  absl::Seconds(60))
                  .exit_code,
              0);
    std::array<int, 2> sockets{};
    ASSERT_EQ(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, sockets.data()), 0);
    setsockopt(sockets[0], SOL_SOCKET, SO_SNDBUF, &send_buffer_bytes, sizeof send_buffer_bytes);
    const auto load = [&](TlsContext::Side side) {
      return TlsContext::Load(side, files, &clock_, &log_).value();
    };
    sender_ = std::make_unique<Transport>(
        sockets[0], load(TlsContext::Side::kClient)->Connect(sockets[0], "host"));
    receiver_ = std::make_unique<Transport>(sockets[1],
                                            load(TlsContext::Side::kServer)->Accept(sockets[1]));
    for (int flight = 0; flight < 4; ++flight) {
      ASSERT_EQ(sender_->Open().error, "");
      ASSERT_EQ(receiver_->Open().error, "");
    }
  }

  // Returns the number of bytes that the sender reports.
  size_t Write() {
    const IoResult result = sender_->Write(queue_);
    EXPECT_NE(result.kind, IoResult::kClosed) << result.error;
    queue_.Consume(result.bytes);
    return result.bytes;
  }

  IoResult::Kind Read() {
    const absl::Span<char> block = buffer_.Next();
    const IoResult result = receiver_->Read(block);
    received_.append(block.data(), result.bytes);
    return result.kind;
  }

  void ReadAll() {
    char byte = 0;
    while (recv(receiver_->fd(), &byte, 1, MSG_PEEK) == 1) Read();
  }

  const testing::TempDir dir_;
  const SystemClock clock_;
  Logger log_{{}, &clock_, [](absl::string_view) {}};
  std::unique_ptr<Transport> sender_;
  std::unique_ptr<Transport> receiver_;
  ByteQueue queue_;
  ReadBuffer buffer_;
  std::string received_;
};

// A session replays a request that it has not reported as written, so the peer must not have it.
TEST_F(TlsStreamTest, PeerHasExactlyTheReportedBytesOnceItsSocketIsEmpty) {
  for (const int send_buffer_bytes : {4 << 10, 30 << 10, 1 << 20}) {
    Connect(send_buffer_bytes);
    Random random(send_buffer_bytes);
    std::string expected;
    received_.clear();
    size_t reported_bytes = 0;
    for (int step = 0; step < 300 || !queue_.empty(); ++step) {
      for (int i = 0; step < 300 && i < 2; ++i) {
        std::string piece(1 + random.Below(random.Chance(0.5) ? 40'000 : 10),
                          static_cast<char>(random.Next()));
        expected += piece;
        queue_.Append(std::move(piece));
      }
      reported_bytes += Write();
      if (random.Chance(0.5) && !queue_.empty()) continue;
      ReadAll();
      ASSERT_EQ(received_.size(), reported_bytes);
    }
    EXPECT_TRUE(received_ == expected);
  }
}

TEST_F(TlsStreamTest, SendsAndReceivesSeveralRecordsAtOnce) {
  Connect(/*send_buffer_bytes=*/1 << 20);
  queue_.Append(std::string(3 * TlsStream::kMaxRecordBytes, 'x'));
  EXPECT_EQ(Write(), 3 * TlsStream::kMaxRecordBytes);
  EXPECT_EQ(Read(), IoResult::kOk);
  EXPECT_EQ(received_.size(), 3 * TlsStream::kMaxRecordBytes);
  EXPECT_EQ(Read(), IoResult::kWouldBlock);
}

TEST_F(TlsStreamTest, ClosingSendsNoUnreportedBytes) {
  Connect(/*send_buffer_bytes=*/20 << 10);
  queue_.Append(std::string(1 << 20, 'x'));
  const size_t reported_bytes = Write();
  ReadAll();
  sender_.reset();
  EXPECT_EQ(Read(), IoResult::kClosed);
  EXPECT_EQ(received_.size(), reported_bytes);
}

TEST_F(TlsStreamTest, DeliversDataThatPrecedesDamagedRecord) {
  Connect(/*send_buffer_bytes=*/1 << 20);
  queue_.Append(absl::string_view("intact"));
  Write();
  const std::string forged = std::string("\x17\x03\x03\x00\x20", 5) + std::string(32, 'x');
  ASSERT_EQ(send(sender_->fd(), forged.data(), forged.size(), 0), forged.size());
  EXPECT_EQ(Read(), IoResult::kOk);
  EXPECT_EQ(received_, "intact");
  const IoResult end = receiver_->Read(buffer_.Next());
  EXPECT_EQ(end.kind, IoResult::kClosed);
  EXPECT_TRUE(end.error.starts_with("TLS: ")) << end.error;
}

}  // namespace
}  // namespace synod
