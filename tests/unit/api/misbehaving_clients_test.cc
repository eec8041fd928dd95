// Clients that misbehave cost their own connection only, and hear or leave in the log why: another
// client is answered within two turns of the server's only thread, whatever they do.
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
#include "common/log/log.h"
#include "etcd/kv.pb.h"
#include "tests/support/http2/frame_bytes.h"
#include "tests/support/http2/raw_peer.h"
#include "tests/unit/api/served_node.h"

namespace synod::api {
namespace {

using test::Frame;
using test::RawPeer;
using test::RunUntil;
using test::TurnTwice;
using ::testing::HasSubstr;
using ::testing::StartsWith;

// A serializable get of one key, which the server's thread answers by itself.
std::string Get(const std::string& key) {
  etcdserverpb::RangeRequest range;
  range.set_key(key);
  range.set_serializable(true);
  return GrpcFrame(range);
}

class MisbehavingClientsTest : public ::testing::Test {
 protected:
  MisbehavingClientsTest() {
    ClientServerOptions options;
    options.log = log_.get();
    served_.emplace(options);
    served_->node.Apply(kv::PutRequest{.key = "a", .value = "small"});
    served_->node.Apply(kv::PutRequest{.key = "large", .value = std::string(1'000'000, 'v')});
    neighbour_ = Connect();
    EXPECT_TRUE(TurnTwice(*neighbour_));  // the server has heard of it before time passes
  }

  std::unique_ptr<RawPeer> Connect(test::RawOptions options = {}) {
    return RawPeer::Connect(served_->server->ports().at(0), std::move(options));
  }
  // One whose bytes the test writes.
  std::unique_ptr<RawPeer> ConnectRaw() {
    auto client = Connect();
    client->parse = false;
    return client;
  }

  static test::Headers Request() {
    return {{":method", "POST"},
            {":scheme", "http"},
            {":path", "/etcdserverpb.KV/Range"},
            {"content-type", "application/grpc"}};
  }

  // Lets so much time pass for the server. It has noticed that when this returns, and has answered
  // the other client within two turns.
  void Pass(absl::Duration time) {
    served_->node.Advance(time);
    const int32_t id = neighbour_->Request(Request(), Get("a"));
    ASSERT_TRUE(TurnTwice(*neighbour_));
    ASSERT_TRUE(neighbour_->stream(id).ended) << "an innocent call waits";
    EXPECT_EQ(neighbour_->stream(id).Trailer("grpc-status"), "0");
  }

  // Says `beginning`, and more and more until the server ends the connection; returns all that it
  // said on it.
  std::string EndOfFlood(const std::string& beginning, const std::function<std::string()>& more) {
    const auto client = ConnectRaw();
    client->WriteRaw(test::Greeting() + beginning);
    for (int i = 0; i < 1000 && !client->closed(); ++i) {
      client->WriteRaw(more());
      client->Step(0);
      Pass(absl::ZeroDuration());
    }
    EXPECT_TRUE(client->closed());
    return client->raw_text();
  }

  // What the server has said of its clients. It is gone afterwards.
  std::string Log() {
    served_.reset();
    log_.reset();
    return lines_;
  }

  const SystemClock clock_;
  std::string lines_;  // the log's until it has ended
  std::unique_ptr<synod::Log> log_ = std::make_unique<synod::Log>(
      LogOptions(), &clock_,
      [this](absl::string_view line) { lines_.append(line.data(), line.size()); });
  std::optional<ServedNode> served_;
  std::unique_ptr<RawPeer> neighbour_;
};

TEST_F(MisbehavingClientsTest, WhoSaysNothingIsHungUpOn) {
  const auto silent = ConnectRaw();
  const auto hesitant = ConnectRaw();
  hesitant->WriteRaw("PRI * HTTP/2.0\r\n");
  Pass(absl::ZeroDuration());  // they are accepted
  Pass(absl::Seconds(9));
  silent->Step(0);
  EXPECT_FALSE(silent->closed());
  Pass(absl::Seconds(2));
  EXPECT_TRUE(RunUntil({silent.get(), hesitant.get()},
                       [&] { return silent->closed() && hesitant->closed(); }));
  EXPECT_THAT(Log(), HasSubstr("no HTTP/2 preface and SETTINGS came in time"));
}

TEST_F(MisbehavingClientsTest, AFrozenClientIsAskedByAPingAndHungUpOn) {
  const auto idle = Connect();
  const auto frozen = Connect();
  ASSERT_TRUE(TurnTwice(*idle) && TurnTwice(*frozen));
  Pass(absl::Hours(2));
  ASSERT_TRUE(RunUntil({idle.get()}, [&] { return idle->pings() == 1; }));
  ASSERT_TRUE(TurnTwice(*idle));
  Pass(absl::Seconds(21));
  EXPECT_TRUE(RunUntil({frozen.get()}, [&] { return frozen->closed(); }));
  EXPECT_TRUE(TurnTwice(*idle));
  EXPECT_THAT(Log(), HasSubstr("does not answer a PING"));
}

TEST_F(MisbehavingClientsTest, WhoSendsHeadersByteByByteIsToldSo) {
  const auto client = Connect();
  ASSERT_TRUE(TurnTwice(*client));
  const std::string request = test::GrpcRequest(1, "/etcdserverpb.KV/Range");
  int seconds = 0;
  for (; client->goaways() == 0 && seconds < 30; ++seconds) {
    client->WriteRaw(request.substr(static_cast<size_t>(seconds), 1));
    Pass(absl::Seconds(1));
    client->Step(0);
  }
  EXPECT_LT(seconds, 30);
  EXPECT_THAT(client->goaway_text(), HasSubstr("a header section did not come to its end"));
  EXPECT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
  EXPECT_THAT(Log(), HasSubstr("a header section did not come to its end"));
}

TEST_F(MisbehavingClientsTest, WhoSendsHttp1ByteByByteIsToldSo) {
  const auto client = ConnectRaw();
  client->WriteRaw("GET /health HTTP/1.1\r\n");
  for (int i = 0; i < 10; ++i) {
    client->WriteRaw("x");
    Pass(absl::Seconds(5));
  }
  EXPECT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
  EXPECT_THAT(client->raw_text(), StartsWith("HTTP/1.1 408 "));
}

TEST_F(MisbehavingClientsTest, FloodsEndTheirConnection) {
  const std::string ping = Frame(NGHTTP2_PING, 0, 0, "12345678");
  const std::string settings = Frame(NGHTTP2_SETTINGS, 0, 0, "");
  for (const std::string& frame : {ping, settings}) {
    const auto hundred = [&frame] {
      std::string frames;
      for (int i = 0; i < 100; ++i) frames += frame;
      return frames;
    };
    EXPECT_THAT(EndOfFlood("", hundred), HasSubstr("too many PING, SETTINGS"));
  }
  EXPECT_THAT(Log(), HasSubstr("too many PING, SETTINGS"));
}

// CVE-2023-44487.
TEST_F(MisbehavingClientsTest, RapidResetsEndTheirConnection) {
  uint32_t id = 1;
  const auto thousand = [&id] {
    std::string frames;
    for (int i = 0; i < 1000; ++i, id += 2) {
      absl::StrAppend(&frames, test::GrpcRequest(id, "/etcdserverpb.KV/Range"),
                      Frame(NGHTTP2_RST_STREAM, 0, id, absl::string_view("\0\0\0\x08", 4)));
    }
    return frames;
  };
  EXPECT_THAT(EndOfFlood("", thousand), HasSubstr("too many calls reset at once"));
  EXPECT_THAT(Log(), HasSubstr("too many calls reset at once"));
}

// CVE-2024-28182.
TEST_F(MisbehavingClientsTest, HeadersWithoutEndEndTheirConnection) {
  const std::string block = test::HeaderBlock({{"name", "value"}});
  const auto more = [&block] { return Frame(NGHTTP2_CONTINUATION, 0, 1, block); };
  EXPECT_THAT(EndOfFlood(Frame(NGHTTP2_HEADERS, 0, 1, block), more), HasSubstr("CONTINUATION"));
  EXPECT_THAT(Log(), HasSubstr("CONTINUATION"));
}

// It has opened all windows, and then its process is stopped.
TEST_F(MisbehavingClientsTest, WhoNeverReadsLosesItsConnection) {
  const auto client =
      Connect({.settings = {{NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, (1u << 31) - 1}}});
  client->GrantConnection(1 << 30);
  // More than the system's buffers take.
  for (int i = 0; i < 50; ++i) client->Request(Request(), Get("large"));
  client->Step(0);
  for (int i = 0; i < 5; ++i) Pass(absl::Seconds(11));
  EXPECT_TRUE(RunUntil({client.get()}, [&] { return client->closed(); }));
  EXPECT_THAT(Log(), HasSubstr("the client does not read"));
}

TEST_F(MisbehavingClientsTest, WhoLeavesAnswersUnreadOrRequestsUnfinishedLosesThoseCalls) {
  const auto client = Connect({.auto_window = false});
  const int32_t unread = client->Request(Request(), Get("large"));
  const int32_t unfinished =
      client->Request(Request(), std::string("\0\0\x10\0\0half", 9), /*end=*/false);
  ASSERT_TRUE(TurnTwice(*client));
  for (int i = 0; i < 6; ++i) Pass(absl::Seconds(11));
  ASSERT_TRUE(RunUntil({client.get()}, [&] {
    return client->stream(unread).reset_code && client->stream(unfinished).ended;
  }));
  EXPECT_EQ(client->stream(unfinished).Header("grpc-status"), "4");
  EXPECT_TRUE(TurnTwice(*client)) << "the connection is not to blame";
}

TEST_F(MisbehavingClientsTest, WhoVanishesLeavesNothingBehind) {
  for (const bool abort : {false, true}) {
    const auto client = Connect();
    for (int i = 0; i < 100; ++i) client->Request(Request(), Get("large"), /*end=*/i % 2 == 0);
    client->Step(0);
    client->Close(abort);
    Pass(absl::ZeroDuration());
  }
}

// Sockets that say `words` and nothing more.
class Crowd {
 public:
  Crowd(uint16_t port, size_t size, absl::string_view words) {
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_port = htons(port);
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    for (size_t i = 0; i < size; ++i) {
      const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
      EXPECT_EQ(connect(fd, reinterpret_cast<const sockaddr*>(&address), sizeof address), 0);
      EXPECT_EQ(send(fd, words.data(), words.size(), MSG_NOSIGNAL), words.size());
      sockets_.push_back(fd);
    }
  }
  ~Crowd() {
    for (const int fd : sockets_) close(fd);
  }

  // Waits until the server has said something to every one of them.
  void AwaitAnswers() const {
    char byte;
    for (const int fd : sockets_) EXPECT_EQ(recv(fd, &byte, 1, 0), 1);
  }
  // ... has ended every one of them, to which it never said anything.
  void AwaitEnd() const {
    char byte;
    for (const int fd : sockets_) EXPECT_EQ(recv(fd, &byte, 1, 0), 0);
  }

 private:
  std::vector<int> sockets_;
};

// Thousands, or as many as the system lets one process have with both their ends.
size_t ManyConnections() {
  rlimit files{};
  getrlimit(RLIMIT_NOFILE, &files);
  files.rlim_cur = files.rlim_max;
  setrlimit(RLIMIT_NOFILE, &files);
  return std::min<size_t>(5000, files.rlim_max / 2 - 100);
}

TEST_F(MisbehavingClientsTest, ThousandsOfIdleConnectionsCostLittle) {
  constexpr size_t kMostBytesEach = 32 << 10;
  const size_t many = ManyConnections();
  const uint16_t port = served_->server->ports().at(0);
  const size_t before = mallinfo2().uordblks;
  const Crowd idle(port, many, test::Greeting());
  idle.AwaitAnswers();
  EXPECT_LT(mallinfo2().uordblks - before, many * kMostBytesEach);
  for (int i = 0; i < 3; ++i) Pass(absl::Minutes(1));

  const Crowd silent(port, many / 2, "");
  ASSERT_TRUE(TurnTwice(*Connect())) << "it is accepted after those";
  Pass(absl::Seconds(11));
  silent.AwaitEnd();
  Pass(absl::ZeroDuration());
}

}  // namespace
}  // namespace synod::api
