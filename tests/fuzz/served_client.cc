#include "tests/fuzz/served_client.h"

#include <memory>
#include <string>

#include "common/check.h"
#include "common/etcd/methods.h"
#include "common/grpc/json_gateway.h"
#include "common/grpc/service.h"
#include "common/http/server_connection.h"
#include "common/memory_budget.h"
#include "tests/fuzz/connection.h"

namespace synod::fuzz {
namespace {

constexpr size_t kRequestMemory = 64 << 10;

// Sends each message back, and ends when the client does.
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

std::unique_ptr<GrpcCall> MakeEcho(const GrpcStart& start) {
  return std::make_unique<Echo>(start);
}

// By gRPC, and as a node by JSON.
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

struct Gone final : public ServerConnection::Owner {
  void OnPunished() override {}
  void OnGone(ServerConnection*) override { gone = true; }
  bool gone = false;
};

// Both have threads, so all inputs share them.
Service& TheService() {
  static auto& service = *new Service;
  return service;
}
std::shared_ptr<HttpPages> Pages() {
  static const auto& pages = *new std::shared_ptr<HttpPages>(
      std::make_shared<HttpPages>(std::map<std::string, HttpHandler>(), "about"));
  return pages;
}

}  // namespace

std::string Serve(absl::string_view input) {
  const Manners manners(input);
  const HttpServerOptions options{
      .program = "fuzz", .pages = Pages(), .max_streams_per_connection = 8};
  const SocketPair sockets;
  TurningLoop turning(manners.turn);
  Gone owner;
  ServerConnection connection(&turning.loop(), std::make_unique<Transport>(sockets.product), "host",
                              options, &TheService(), &owner);
  connection.Start();
  RemoteEnd client(&turning.loop(), sockets.remote, manners, input.substr(input.empty() ? 0 : 1));
  turning.RunUntil([&owner] { return owner.gone; });
  MemoryBudget& requests = TheService().requests();
  SYNOD_CHECK(MemoryShare(&requests, ClientId{}).Resize(kRequestMemory))
      << "a call that is gone holds memory";
  return client.heard();
}

}  // namespace synod::fuzz
