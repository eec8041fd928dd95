// Fuzzes the balancer's HTTP/2 client and its pending calls with responses from a malicious
// backend. For any input, every call must finish and release its resources.
#include <fcntl.h>
#include <netinet/in.h>
#include <nghttp2/nghttp2.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <memory>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/proxy/worker.h"
#include "common/base/check.h"
#include "common/net/socket.h"
#include "tests/fuzz/connection.h"
#include "tests/fuzz/target.h"
#include "tests/support/http2/frame_bytes.h"

namespace synod::fuzz {
namespace {

using test::ClientPreface;
using test::Frame;
using test::GrpcData;
using test::GrpcRequest;
using test::HeaderBlock;
using test::kEndHeaders;
using test::kEndStream;

using balancer::Backend;
using balancer::BackendState;
using balancer::BackendStats;
using balancer::ProxyOptions;
using balancer::View;
using balancer::Worker;

// A backend that sends the fuzzer input on every accepted connection.
class HostileNode final : public EventLoop::Handler {
 public:
  HostileNode(EventLoop* loop, absl::string_view input) : loop_(loop), input_(input) {
    Accept();  // drain connections left over from an earlier input
    connections_.clear();
    loop_->Add(Listener(), EPOLLIN, this);
  }
  ~HostileNode() override { loop_->Remove(Listener()); }

  static std::string Address() { return absl::StrCat("127.0.0.1:", LocalPort(Listener())); }

  void OnEvents(uint32_t) override { Accept(); }

 private:
  // Returns the listening socket, which is shared across inputs.
  static int Listener() {
    static const int fd = ListenAll("127.0.0.1:0", 1).value().front();
    return fd;
  }

  void Accept() {
    int fd;
    while ((fd = accept4(Listener(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC)) >= 0) {
      // Reset on close so that the port does not stay in TIME_WAIT.
      const linger reset_on_close{1, 0};
      setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset_on_close, sizeof reset_on_close);
      connections_.push_back(std::make_unique<RemoteEnd>(loop_, fd, RemoteBehavior(input_),
                                                         input_.substr(input_.empty() ? 0 : 1)));
    }
  }

  EventLoop* const loop_;
  const absl::string_view input_;
  std::vector<std::unique_ptr<RemoteEnd>> connections_;
};

struct CloseObserver final : public ServerConnection::Owner {
  void OnClosedForAbuse() override {}
  void OnConnectionClosed(ServerConnection*) override { closed = true; }
  bool closed = false;
};

std::shared_ptr<const View> ViewOf(const std::shared_ptr<BackendStats>& stats) {
  auto view = std::make_shared<View>();
  view->policy = "round_robin";
  Backend& node = view->backends.emplace_back();
  node.name = "n1";
  node.address = HostileNode::Address();
  node.state = BackendState::kReady;
  node.stats = stats;
  view->leader = 0;
  return view;
}

// Returns the client input: a read, a write and a stream that stays open. The client lingers after
// sending them.
std::string Calls() {
  const std::string lingering(1, '\x18');
  return absl::StrCat(lingering, ClientPreface(), GrpcRequest(1, "/etcdserverpb.KV/Range"),
                      GrpcData(1, kEndStream, "r"), GrpcRequest(3, "/etcdserverpb.KV/Put"),
                      GrpcData(3, kEndStream, "w"), GrpcRequest(5, "/etcdserverpb.Watch/Watch"),
                      GrpcData(5, 0, "s"));
}

void Run(absl::string_view input) {
  static WorkPool& resolver = *new WorkPool(1, 1);  // unused, because the address is numeric
  static const std::string& calls = *new std::string(Calls());
  const auto stats = std::make_shared<BackendStats>();
  const ProxyOptions options;
  const HttpServerOptions server{.program = "fuzz"};
  const SocketPair sockets;
  SteppedLoop stepper(RemoteBehavior(calls).step);
  HostileNode node(&stepper.loop(), input);
  Worker worker(&stepper.loop(), options, &resolver, ViewOf(stats), /*seed=*/1);
  CloseObserver owner;
  ServerConnection connection(&stepper.loop(), std::make_unique<Transport>(sockets.local), "host",
                              server, &worker, &owner);
  connection.Start();
  RemoteEnd client(&stepper.loop(), sockets.remote, RemoteBehavior(calls),
                   absl::string_view(calls).substr(1));
  stepper.RunUntil([&owner] { return owner.closed; });
  SYNOD_CHECK(worker.counters.open == 0) << worker.counters.open << " calls never ended";
  SYNOD_CHECK(worker.unread_bytes == 0)
      << worker.unread_bytes << " bytes are still counted as unread";
  SYNOD_CHECK(stats->in_flight() == 0)
      << stats->in_flight() << " calls are still counted as in flight";
}

std::string Response(uint32_t stream, const std::string& status) {
  return absl::StrCat(
      Frame(NGHTTP2_HEADERS, kEndHeaders, stream,
            HeaderBlock({{":status", "200"}, {"content-type", "application/grpc"}})),
      GrpcData(stream, 0, "result"),
      Frame(NGHTTP2_HEADERS, kEndHeaders | kEndStream, stream,
            HeaderBlock({{"grpc-status", status}})));
}

std::vector<std::string> Seeds() {
  const std::string lingers(1, '\x08');
  const std::string disconnects(1, '\0');
  const std::string settings = Frame(NGHTTP2_SETTINGS, 0, 0, "");
  const std::string goaway = Frame(NGHTTP2_GOAWAY, 0, 0, absl::string_view("\0\0\0\1\0\0\0\0", 8));
  const std::string reset = Frame(NGHTTP2_RST_STREAM, 0, 3, absl::string_view("\0\0\0\x07", 4));
  const std::string unavailable =
      Frame(NGHTTP2_HEADERS, kEndHeaders | kEndStream, 1,
            HeaderBlock({{":status", "200"}, {"grpc-status", "14"}, {"grpc-message", "no"}}));
  const std::string interim =
      Frame(NGHTTP2_HEADERS, kEndHeaders, 1, HeaderBlock({{":status", "103"}}));
  return {
      absl::StrCat(lingers, settings, Response(1, "0"), Response(3, "0"), Response(5, "0")),
      absl::StrCat(disconnects, settings, interim, Response(1, "5"), goaway),
      absl::StrCat(lingers, settings, unavailable, reset),
      absl::StrCat(disconnects, "HTTP/1.1 400 Bad Request\r\n\r\n"),
  };
}

}  // namespace

const Target kBackendResponses{"backend_responses", Run, Seeds};

}  // namespace synod::fuzz
