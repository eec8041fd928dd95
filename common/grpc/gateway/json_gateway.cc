#include "common/grpc/gateway/json_gateway.h"

#include <google/protobuf/descriptor.h>

#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "common/grpc/gateway/gateway_errors.h"
#include "common/http/server/endpoint_exchange.h"

namespace synod {
namespace {

constexpr int kConversionThreads = 2;
constexpr size_t kMaxQueuedConversions = 1'000;

std::unique_ptr<Exchange> Reject(ServerConnection* connection, int http_status,
                                 const absl::Status& status) {
  return RejectRequest(connection, {http_status, "application/json", GatewayError(status)});
}

// Responds to a CORS preflight request.
std::unique_ptr<Exchange> AllowPreflight(ServerConnection* connection, absl::string_view origin) {
  HttpResponse response;
  response.headers = {{"access-control-allow-origin", std::string(origin)},
                      {"access-control-allow-methods", "POST"},
                      {"access-control-allow-headers",
                       "accept, authorization, content-type, traceparent, tracestate"}};
  return std::make_unique<EndpointExchange>(connection, std::move(response));
}

}  // namespace

JsonGateway::JsonGateway(const GrpcServerLimits* limits, AllowedOrigins origins)
    : origins_(std::move(origins)),
      environment_{*limits, JsonCodec(), FairPool(kConversionThreads, kMaxQueuedConversions)} {}

std::unique_ptr<Exchange> JsonGateway::Begin(const HeaderList& headers, absl::string_view path,
                                             ServerConnection* connection,
                                             const GrpcMethods& methods) {
  const absl::string_view origin = headers.Get("origin");
  if (!origins_.Allows(headers)) {
    return Reject(
        connection, 403,
        absl::PermissionDeniedError(absl::StrCat("synod: requests from the origin '", origin,
                                                 "' are not allowed; see --cors")));
  }
  if (!origin.empty() && headers.Get(":method") == "OPTIONS") {
    return AllowPreflight(connection, origin);
  }
  if (path.empty()) return Reject(connection, 404, absl::NotFoundError("Not Found"));
  if (headers.Get(":method") != "POST") {
    return Reject(connection, 405, absl::UnimplementedError("Method Not Allowed"));
  }
  const auto* method = google::protobuf::DescriptorPool::generated_pool()->FindMethodByName(
      absl::StrReplaceAll(path.substr(1), {{"/", "."}}));
  const auto factory = methods.find(path);
  if (method == nullptr || factory == methods.end()) {
    return Reject(connection, 501,
                  absl::UnimplementedError(absl::StrCat("synod: ", path, " is not implemented")));
  }
  return std::make_unique<JsonCall>(&environment_, *method, factory->second,
                                    GrpcCallArgs{headers, connection, environment_.limits});
}

}  // namespace synod
