#include "common/grpc/json_gateway.h"

#include <google/protobuf/descriptor.h>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "common/grpc/gateway_text.h"
#include "common/http/page_exchange.h"

namespace synod {
namespace {

constexpr int kThreads = 2;
constexpr size_t kMaxWaiting = 1'000;

std::unique_ptr<Exchange> Refusal(ServerConnection* connection, const absl::Status& why) {
  return std::make_unique<PageExchange>(
      connection, HttpResponse{HttpStatusFor(why.code()), "application/json", GatewayError(why)});
}

}  // namespace

JsonGateway::JsonGateway(const GrpcServerLimits* limits)
    : environment_{*limits, JsonMessages(), WorkPool(kThreads, kMaxWaiting)} {}

std::unique_ptr<Exchange> JsonGateway::Begin(const HeaderList& headers,
                                             ServerConnection* connection,
                                             const GrpcMethods& methods) {
  const absl::string_view path = GatewayMethod(headers.Get(":path"));
  if (path.empty()) return Refusal(connection, absl::NotFoundError("Not Found"));
  if (headers.Get(":method") != "POST") {
    return Refusal(connection, absl::UnimplementedError("Method Not Allowed"));
  }
  const auto* method = google::protobuf::DescriptorPool::generated_pool()->FindMethodByName(
      absl::StrReplaceAll(path.substr(1), {{"/", "."}}));
  const auto make = methods.find(path);
  if (method == nullptr || make == methods.end()) {
    return Refusal(connection,
                   absl::UnimplementedError(absl::StrCat("synod: ", path, " is not served")));
  }
  return std::make_unique<JsonCall>(&environment_, *method, make->second,
                                    GrpcStart{headers, connection, environment_.limits});
}

}  // namespace synod
