#include "common/grpc/service.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/outcome.h"
#include "common/http/server/endpoint_exchange.h"

namespace synod {
namespace {

class UnimplementedCall final : public GrpcCall {
 public:
  using GrpcCall::GrpcCall;

 private:
  void OnStart() override {
    Finish(absl::UnimplementedError(
        absl::StrCat("synod: ", Metadata(":path"), " is not implemented")));
  }
  void OnMessage(absl::string_view) override {}
  void OnHalfClose() override {}
  void OnCancel() override { Finish(absl::CancelledError()); }
};

}  // namespace

std::unique_ptr<Exchange> RejectRequest(ServerConnection* connection, HttpResponse response) {
  response.headers.emplace(rpc::kOutcomeKey,
                           rpc::FormatOutcome({rpc::Execution::kNotExecuted, rpc::Reason::kRejected,
                                               rpc::Fault::kClient}));
  return std::make_unique<EndpointExchange>(connection, std::move(response));
}

std::unique_ptr<Exchange> GrpcService::Begin(const HeaderList& headers,
                                             ServerConnection* connection) {
  const auto method = methods_.find(headers.Get(":path"));
  if (!IsGrpcContentType(headers.Get("content-type"))) {
    return RejectRequest(
        connection, {.status = method == methods_.end() ? 404 : 415,
                     .body = "This port serves gRPC. Requests need a method path and content-type "
                             "application/grpc. GET / lists the HTTP endpoints.\n"});
  }
  // This server does not send trailers over HTTP/1.1, so a failed call would look like a success.
  if (connection->uses_http1()) {
    return RejectRequest(connection, {.status = 415, .body = "gRPC requires HTTP/2\n"});
  }
  const GrpcCallArgs args{headers, connection, limits_};
  if (method == methods_.end()) return std::make_unique<UnimplementedCall>(args);
  return method->second(args);
}

}  // namespace synod
