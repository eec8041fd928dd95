#include "common/grpc/json_gateway.h"

#include <google/protobuf/descriptor.h>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "common/etcd/methods.h"
#include "common/grpc/gateway_text.h"

namespace synod {
namespace {

constexpr int kThreads = 2;
constexpr size_t kMaxWaiting = 1'000;

std::unique_ptr<Exchange> Reject(ServerConnection* connection, int http_status,
                                 const absl::Status& why) {
  return RejectRequest(connection, {http_status, "application/json", GatewayError(why)});
}

}  // namespace

JsonGateway::JsonGateway(const GrpcServerLimits* limits)
    : environment_{*limits, JsonMessages(), FairPool(kThreads, kMaxWaiting)} {}

std::unique_ptr<Exchange> JsonGateway::Begin(const HeaderList& headers,
                                             ServerConnection* connection,
                                             const GrpcMethods& methods) {
  const etcd::MethodInfo* const info = etcd::FindMethod(headers.Get(":path"));
  if (info == nullptr) return Reject(connection, 404, absl::NotFoundError("Not Found"));
  if (headers.Get(":method") != "POST") {
    return Reject(connection, 405, absl::UnimplementedError("Method Not Allowed"));
  }
  const absl::string_view path = info->path;
  const auto* method = google::protobuf::DescriptorPool::generated_pool()->FindMethodByName(
      absl::StrReplaceAll(path.substr(1), {{"/", "."}}));
  const auto make = methods.find(path);
  if (method == nullptr || make == methods.end()) {
    return Reject(connection, 501,
                  absl::UnimplementedError(absl::StrCat("synod: ", path, " is not served")));
  }
  return std::make_unique<JsonCall>(&environment_, *method, make->second,
                                    GrpcStart{headers, connection, environment_.limits});
}

}  // namespace synod
