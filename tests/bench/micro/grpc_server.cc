// Serves a trivial etcdserverpb.KV/Range method with Synod's gRPC server or with one of the gRPC
// library's servers, so that grpc_server.sh can compare their CPU time per call.
//
//   grpc-server-bench synod|completion-queue|callback
//
// Prints its loopback port and serves until it is killed. Every server parses the request, runs the
// same handler on the thread that delivers the request, and serializes the response.
#include <unistd.h>

#include <deque>
#include <iostream>
#include <memory>
#include <optional>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "common/base/check.h"
#include "common/base/clock.h"
#include "common/grpc/message_reader.h"
#include "common/grpc/server_call.h"
#include "common/grpc/service.h"
#include "common/http/server/server.h"
#include "common/limits/memory_budget.h"
#include "common/process/deadlock_detection.h"
#include "etcd/kv.grpc.pb.h"
#include "grpcpp/grpcpp.h"

namespace synod::bench {
namespace {

using ::etcdserverpb::KV;
using ::etcdserverpb::RangeRequest;
using ::etcdserverpb::RangeResponse;

constexpr char kListenAddress[] = "127.0.0.1:0";
constexpr size_t kValueBytes = 128;
// More than the calls in flight, so that a request never waits for a QueuedRangeCall.
constexpr int kQueuedCalls = 512;

void HandleRange(const RangeRequest& request, RangeResponse& response) {
  response.mutable_header()->set_revision(1);
  response.set_count(1);
  mvccpb::KeyValue& entry = *response.add_kvs();
  entry.set_key(request.key());
  entry.mutable_value()->assign(kValueBytes, 'v');
}

class SynodRangeCall final : public GrpcCall {
 public:
  using GrpcCall::GrpcCall;

 private:
  bool AwaitsWholeRequest() const override { return true; }
  void OnMessage(absl::string_view bytes) override { status_ = Decode(bytes, request_).status(); }
  void OnHalfClose() override {
    if (!status_.ok()) return Finish(status_);
    RangeResponse response;
    HandleRange(request_, response);
    Finish(absl::OkStatus(), /*trailers=*/{}, GrpcFrame(response));
  }
  void OnCancel() override { Finish(absl::CancelledError()); }

  RangeRequest request_;
  absl::Status status_;
};

void ServeWithSynod() {
  MemoryBudget budget(64 << 20);
  const GrpcServerLimits limits{.request_budget = &budget, .response_budget = &budget};
  GrpcMethods methods;
  methods["/etcdserverpb.KV/Range"] = [](const GrpcCallArgs& args) {
    return std::make_unique<SynodRangeCall>(args);
  };
  SystemClock clock;
  const auto server = HttpServer::Start(
      {.listen = {kListenAddress}, .threads = 1, .role = ListenerRole::kClients}, &clock,
      [&](EventLoop*) { return std::make_unique<GrpcService>(&methods, &limits); });
  SYNOD_CHECK(server.ok()) << server.status();
  std::cout << (*server)->ports().front() << std::endl;
  pause();
}

// Starts the library's server without the optional features that cost time in each call.
std::unique_ptr<grpc::Server> StartLibraryServer(grpc::ServerBuilder& builder,
                                                 grpc::Service& service) {
  int port = 0;
  builder.AddListeningPort(kListenAddress, grpc::InsecureServerCredentials(), &port);
  builder.AddChannelArgument(GRPC_ARG_MINIMAL_STACK, 1);
  builder.AddChannelArgument(GRPC_ARG_ENABLE_CHANNELZ, 0);
  builder.RegisterService(&service);
  std::unique_ptr<grpc::Server> server = builder.BuildAndStart();
  SYNOD_CHECK(server != nullptr);
  std::cout << port << std::endl;
  return server;
}

// Serves one call after another through a completion queue. The object is the tag of its events.
class QueuedRangeCall {
 public:
  QueuedRangeCall(KV::AsyncService& service, grpc::ServerCompletionQueue& queue)
      : service_(service), queue_(queue) {
    AwaitRequest();
  }

  void OnEvent(bool ok) {
    if (!ok || call_->responded) return AwaitRequest();
    RangeResponse response;
    HandleRange(call_->request, response);
    call_->responded = true;
    call_->writer.Finish(response, grpc::Status::OK, this);
  }

 private:
  struct State {
    State() : writer(&context) {}

    grpc::ServerContext context;
    grpc::ServerAsyncResponseWriter<RangeResponse> writer;
    RangeRequest request;
    bool responded = false;
  };

  void AwaitRequest() {
    call_.emplace();
    service_.RequestRange(&call_->context, &call_->request, &call_->writer, &queue_, &queue_, this);
  }

  KV::AsyncService& service_;
  grpc::ServerCompletionQueue& queue_;
  std::optional<State> call_;
};

void ServeWithCompletionQueue() {
  KV::AsyncService service;
  grpc::ServerBuilder builder;
  const std::unique_ptr<grpc::ServerCompletionQueue> queue = builder.AddCompletionQueue();
  const std::unique_ptr<grpc::Server> server = StartLibraryServer(builder, service);
  std::deque<QueuedRangeCall> calls;
  for (int i = 0; i < kQueuedCalls; ++i) calls.emplace_back(service, *queue);
  void* tag = nullptr;
  bool ok = false;
  while (queue->Next(&tag, &ok)) static_cast<QueuedRangeCall*>(tag)->OnEvent(ok);
}

class CallbackKvService final : public KV::CallbackService {
  grpc::ServerUnaryReactor* Range(grpc::CallbackServerContext* context, const RangeRequest* request,
                                  RangeResponse* response) override {
    HandleRange(*request, *response);
    grpc::ServerUnaryReactor* const reactor = context->DefaultReactor();
    reactor->Finish(grpc::Status::OK);
    return reactor;
  }
};

void ServeWithCallbacks() {
  CallbackKvService service;
  grpc::ServerBuilder builder;
  StartLibraryServer(builder, service)->Wait();
}

}  // namespace
}  // namespace synod::bench

int main(int argc, char** argv) {
  synod::DisableDeadlockDetection();
  const absl::string_view server = argc == 2 ? argv[1] : "";
  if (server == "synod") {
    synod::bench::ServeWithSynod();
  } else if (server == "completion-queue") {
    synod::bench::ServeWithCompletionQueue();
  } else if (server == "callback") {
    synod::bench::ServeWithCallbacks();
  } else {
    std::cerr << "usage: grpc-server-bench synod|completion-queue|callback\n";
    return 1;
  }
  return 0;
}
