#include "tests/fuzz/served_client.h"

#include <memory>
#include <string>

#include "common/base/check.h"
#include "common/base/memory_budget.h"
#include "common/etcd/methods.h"
#include "common/grpc/gateway/json_gateway.h"
#include "common/grpc/service.h"
#include "common/http/server/server_connection.h"
#include "tests/fuzz/connection.h"

namespace synod::fuzz {
namespace {

constexpr size_t kRequestMemory = 64 << 10;

// Echoes each message and finishes when the client half-closes.
class Echo final : public GrpcCall {
 public:
  using GrpcCall::GrpcCall;

 private:
  void OnMessage(absl::string_view bytes) override {
    std::string framed(5, '\0');
    for (size_t i = 1; i < 5; ++i) framed[i] = static_cast<char>(bytes.size() >> (32 - 8 * i));
    Send(framed.append(bytes.data(), bytes.size()));
  }
  bool AwaitsWholeRequest() const override { return true; }
  void OnHalfClose() override { Finish(absl::OkStatus()); }
  void OnCancel() override { Finish(absl::CancelledError()); }
};

std::unique_ptr<GrpcCall> MakeEcho(const GrpcCallArgs& start) {
  return std::make_unique<Echo>(start);
}

// Serves gRPC and, like a node, the JSON gateway.
class Service final : public HttpService {
 public:
  std::unique_ptr<Exchange> Begin(const HeaderList& headers,
                                  ServerConnection* connection) override {
    return etcd::IsGatewayPath(headers.Get(":path")) ? gateway_.Begin(headers, connection, methods_)
                                                     : grpc_.Begin(headers, connection);
  }

  MemoryBudget& requests() { return requests_; }

 private:
  MemoryBudget requests_{kRequestMemory};
  const GrpcServerLimits limits_{.max_message_bytes = kRequestMemory / 2, .requests = &requests_};
  const GrpcMethods methods_ = {{"/e/E", MakeEcho},
                                {"/etcdserverpb.KV/Range", MakeEcho},
                                {"/etcdserverpb.Watch/Watch", MakeEcho}};
  GrpcService grpc_{&methods_, &limits_};
  JsonGateway gateway_{&limits_};
};

struct CloseObserver final : public ServerConnection::Owner {
  void OnClosedForAbuse() override {}
  void OnConnectionClosed(ServerConnection*) override { closed = true; }
  bool closed = false;
};

// The service and the endpoints own threads, so they are shared across inputs.
Service& SharedService() {
  static auto& service = *new Service;
  return service;
}
std::shared_ptr<HttpEndpoints> SharedEndpoints() {
  static const auto& pages = *new std::shared_ptr<HttpEndpoints>(
      std::make_shared<HttpEndpoints>(std::map<std::string, HttpHandler>(), "about"));
  return pages;
}

}  // namespace

std::string Serve(absl::string_view input) {
  const RemoteBehavior behavior(input);
  const HttpServerOptions options{
      .program = "fuzz", .endpoints = SharedEndpoints(), .max_streams_per_connection = 8};
  const SocketPair sockets;
  SteppedLoop stepper(behavior.step);
  CloseObserver owner;
  ServerConnection connection(&stepper.loop(), std::make_unique<Transport>(sockets.local), "host",
                              options, &SharedService(), &owner);
  connection.Start();
  RemoteEnd client(&stepper.loop(), sockets.remote, behavior, input.substr(input.empty() ? 0 : 1));
  stepper.RunUntil([&owner] { return owner.closed; });
  MemoryBudget& requests = SharedService().requests();
  SYNOD_CHECK(MemoryShare(&requests, ClientId{}).Resize(kRequestMemory))
      << "a finished call leaked request memory";
  return client.received();
}

}  // namespace synod::fuzz
