// Fuzzes the balancer's HTTP/2 client. A malicious backend responds to the proxied calls with
// arbitrary bytes. For any input, every call must finish and release its resources.
#include <fcntl.h>
#include <netinet/in.h>
#include <nghttp2/nghttp2.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <memory>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/server/dispatcher.h"
#include "common/base/check.h"
#include "common/limits/memory_budget.h"
#include "common/net/socket.h"
#include "tests/fuzz/connection.h"
#include "tests/fuzz/target.h"
#include "tests/support/http2/frame_bytes.h"

namespace synod::fuzz {
namespace backend_responses {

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
using balancer::ProxyWorker;
using balancer::View;

// A backend that writes the fuzz input to every connection that it accepts.
class MaliciousBackend final : public EventLoop::Handler {
 public:
  MaliciousBackend(EventLoop* loop, absl::string_view input) : loop_(loop), input_(input) {
    Accept();  // drain connections left over from an earlier input
    connections_.clear();
    loop_->Add(ListenerFd(), EPOLLIN, this);
  }
  ~MaliciousBackend() override { loop_->Remove(ListenerFd()); }

  static std::string Address() { return absl::StrCat("127.0.0.1:", LocalPort(ListenerFd())); }

  void OnEvents(uint32_t) override { Accept(); }

 private:
  // Returns the listening socket, which is shared across inputs.
  static int ListenerFd() {
    static const int fd = ListenAll("127.0.0.1:0", 1).value().front();
    return fd;
  }

  void Accept() {
    int fd;
    while ((fd = accept4(ListenerFd(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC)) >= 0) {
      // Close with a TCP reset so that the socket does not stay in TIME_WAIT.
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
  void OnConnectionClosed(ServerConnection*) override { is_closed = true; }
  bool is_closed = false;
};

std::shared_ptr<const View> MakeSingleBackendView(const std::shared_ptr<BackendStats>& stats) {
  auto view = std::make_shared<View>();
  view->policy = "round_robin";
  Backend& backend = view->backends.emplace_back();
  backend.name = "n1";
  backend.address = MaliciousBackend::Address();
  backend.state = BackendState::kReady;
  backend.stats = stats;
  view->leader_index = 0;
  return view;
}

// Returns the fixed input for the balancer's client. The first byte selects a RemoteBehavior (how
// the simulated peer uses its socket) that keeps the connection open. The remaining bytes encode
// three requests: a Range, a Put and a Watch that never ends.
std::string MakeClientInput() {
  const std::string stay_connected_byte(1, '\x18');
  return absl::StrCat(stay_connected_byte, ClientPreface(),
                      GrpcRequest(1, "/etcdserverpb.KV/Range"), GrpcData(1, kEndStream, "r"),
                      GrpcRequest(3, "/etcdserverpb.KV/Put"), GrpcData(3, kEndStream, "w"),
                      GrpcRequest(5, "/etcdserverpb.Watch/Watch"), GrpcData(5, 0, "s"));
}

void Run(absl::string_view input) {
  static WorkPool& resolver = *new WorkPool("resolver", 1, 1);  // Unused: the address is numeric.
  static const std::string& client_input = *new std::string(MakeClientInput());
  const auto stats = std::make_shared<BackendStats>();
  const ProxyOptions options;
  const HttpServerOptions server_options{.program = "fuzz"};
  const SocketPair sockets;
  SteppedLoop stepped_loop(RemoteBehavior(client_input).step_duration);
  MaliciousBackend backend(&stepped_loop.loop(), input);
  MemoryBudget retry_memory(options.retry_memory_bytes);
  balancer::ClusterObservations observations;
  const SystemClock clock;
  balancer::Dispatcher dispatcher(
      &stepped_loop.loop(),
      {{options, resolver, retry_memory}, observations, clock, /*gateway=*/nullptr}, /*seed=*/1);
  dispatcher.SetRouting(balancer::Routing::To({MakeSingleBackendView(stats)}),
                        {{balancer::kDefaultPool, std::make_shared<balancer::PoolStats>()}});
  ProxyWorker& worker = dispatcher.worker();
  CloseObserver owner;
  ServerConnection connection(&stepped_loop.loop(), std::make_unique<Transport>(sockets.local_fd),
                              "host", server_options, &dispatcher, &owner);
  connection.Start();
  RemoteEnd client(&stepped_loop.loop(), sockets.remote_fd, RemoteBehavior(client_input),
                   absl::string_view(client_input).substr(1));
  stepped_loop.RunUntil([&owner] { return owner.is_closed; });
  SYNOD_CHECK(worker.counters.open == 0) << worker.counters.open << " calls never ended";
  SYNOD_CHECK(worker.windows.shares().used() == 0)
      << worker.windows.shares().used() << " bytes are still reserved for windows";
  SYNOD_CHECK(stats->in_flight() == 0)
      << stats->in_flight() << " calls are still counted as in flight";
}

std::string ResponseFrames(uint32_t stream, const std::string& status) {
  return absl::StrCat(
      Frame(NGHTTP2_HEADERS, kEndHeaders, stream,
            HeaderBlock({{":status", "200"}, {"content-type", "application/grpc"}})),
      GrpcData(stream, 0, "result"),
      Frame(NGHTTP2_HEADERS, kEndHeaders | kEndStream, stream,
            HeaderBlock({{"grpc-status", status}})));
}

std::vector<std::string> Seeds() {
  const std::string stay_connected_byte(1, '\x08');
  const std::string disconnect_byte(1, '\0');
  const std::string settings = Frame(NGHTTP2_SETTINGS, 0, 0, "");
  const std::string goaway = Frame(NGHTTP2_GOAWAY, 0, 0, absl::string_view("\0\0\0\1\0\0\0\0", 8));
  const std::string reset = Frame(NGHTTP2_RST_STREAM, 0, 3, absl::string_view("\0\0\0\x07", 4));
  const std::string unavailable_response =
      Frame(NGHTTP2_HEADERS, kEndHeaders | kEndStream, 1,
            HeaderBlock({{":status", "200"}, {"grpc-status", "14"}, {"grpc-message", "no"}}));
  const std::string interim_response =
      Frame(NGHTTP2_HEADERS, kEndHeaders, 1, HeaderBlock({{":status", "103"}}));
  return {
      absl::StrCat(stay_connected_byte, settings, ResponseFrames(1, "0"), ResponseFrames(3, "0"),
                   ResponseFrames(5, "0")),
      absl::StrCat(disconnect_byte, settings, interim_response, ResponseFrames(1, "5"), goaway),
      absl::StrCat(stay_connected_byte, settings, unavailable_response, reset),
      absl::StrCat(disconnect_byte, "HTTP/1.1 400 Bad Request\r\n\r\n"),
  };
}

}  // namespace backend_responses

const Target kBackendResponses{"backend_responses", backend_responses::Run,
                               backend_responses::Seeds};

}  // namespace synod::fuzz
