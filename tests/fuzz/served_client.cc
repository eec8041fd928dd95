#include "tests/fuzz/served_client.h"

#include <memory>
#include <string>

#include "common/base/check.h"
#include "common/etcd/methods.h"
#include "common/grpc/gateway/json_gateway.h"
#include "common/grpc/service.h"
#include "common/http/server/server_connection.h"
#include "common/limits/memory_budget.h"
#include "tests/fuzz/connection.h"

namespace synod::fuzz {
namespace {

constexpr size_t kRequestMemoryBytes = 64 << 10;

// Echoes each message and finishes when the client half-closes.
class EchoCall final : public GrpcCall {
 public:
  using GrpcCall::GrpcCall;

 private:
  void OnMessage(absl::string_view bytes) override {
    std::string framed(5, '\0');  // gRPC prefix: compression flag and big-endian length.
    for (size_t i = 1; i < 5; ++i) framed[i] = static_cast<char>(bytes.size() >> (32 - 8 * i));
    Send(framed.append(bytes.data(), bytes.size()));
  }
  bool AwaitsWholeRequest() const override { return true; }
  void OnHalfClose() override { Finish(absl::OkStatus()); }
  void OnCancel() override { Finish(absl::CancelledError()); }
};

std::unique_ptr<GrpcCall> MakeEchoCall(const GrpcCallArgs& args) {
  return std::make_unique<EchoCall>(args);
}

// Serves both gRPC and the JSON gateway, as a node does.
class EchoService final : public HttpService {
 public:
  std::unique_ptr<Exchange> Begin(const HeaderList& headers,
                                  ServerConnection* connection) override {
    return etcd::IsGatewayPath(headers.Get(":path"))
               ? gateway_.Begin(headers, etcd::GrpcPathOf(headers.Get(":path")), connection,
                                methods_)
               : grpc_.Begin(headers, connection);
  }

  MemoryBudget& request_memory() { return request_memory_; }

 private:
  MemoryBudget request_memory_{kRequestMemoryBytes};
  const GrpcServerLimits limits_{.max_message_bytes = kRequestMemoryBytes / 2,
                                 .request_budget = &request_memory_};
  const GrpcMethods methods_ = {{"/e/E", MakeEchoCall},
                                {"/etcdserverpb.KV/Range", MakeEchoCall},
                                {"/etcdserverpb.Watch/Watch", MakeEchoCall}};
  GrpcService grpc_{&methods_, &limits_};
  JsonGateway gateway_{&limits_};
};

struct CloseObserver final : public ServerConnection::Owner {
  void OnClosedForAbuse() override {}
  void OnConnectionClosed(ServerConnection*) override { is_closed = true; }
  bool is_closed = false;
};

// The service and the endpoints start threads, which is too slow to repeat for every input. All
// inputs therefore share one instance of each.
EchoService& SharedService() {
  static auto& service = *new EchoService;
  return service;
}
std::shared_ptr<HttpEndpoints> SharedEndpoints() {
  static const auto& endpoints = *new std::shared_ptr<HttpEndpoints>(
      std::make_shared<HttpEndpoints>(std::map<std::string, HttpHandler>(), "about"));
  return endpoints;
}

}  // namespace

std::string ServeConnection(absl::string_view input) {
  const RemoteBehavior behavior(input);
  const HttpServerOptions options{
      .program = "fuzz", .endpoints = SharedEndpoints(), .max_streams_per_connection = 8};
  const SocketPair sockets;
  SteppedLoop stepped_loop(behavior.step_duration);
  CloseObserver owner;
  ServerConnection connection(&stepped_loop.loop(), std::make_unique<Transport>(sockets.local_fd),
                              "host", options, &SharedService(), &owner);
  connection.Start();
  RemoteEnd client(&stepped_loop.loop(), sockets.remote_fd, behavior,
                   input.substr(input.empty() ? 0 : 1));
  stepped_loop.RunUntil([&owner] { return owner.is_closed; });
  MemoryBudget& request_memory = SharedService().request_memory();
  SYNOD_CHECK(MemoryShare(&request_memory, ClientId{}).Resize(kRequestMemoryBytes))
      << "a finished call leaked request memory";
  return client.received();
}

}  // namespace synod::fuzz
