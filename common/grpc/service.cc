#include "common/grpc/service.h"

#include "absl/strings/str_cat.h"
#include "common/grpc/grpc_text.h"
#include "common/http/page_exchange.h"

namespace synod {
namespace {

class Unserved final : public GrpcCall {
 public:
  using GrpcCall::GrpcCall;

 private:
  void OnStart() override {
    Finish(absl::UnimplementedError(absl::StrCat("synod: ", Metadata(":path"), " is not served")));
  }
  void OnMessage(absl::string_view) override {}
  void OnHalfClose() override {}
  void OnCancel() override { Finish(absl::CancelledError()); }
};

}  // namespace

std::unique_ptr<Exchange> GrpcService::Begin(const HeaderList& headers,
                                             ServerConnection* connection) {
  const auto method = methods_.find(headers.Get(":path"));
  if (!headers.empty() && !IsGrpcContentType(headers.Get("content-type"))) {
    return std::make_unique<PageExchange>(
        connection,
        HttpResponse{.status = method == methods_.end() ? 404 : 415,
                     .body = "This port speaks gRPC: the path must be a method's, and the "
                             "content-type application/grpc. GET / lists its pages.\n"});
  }
  const GrpcStart start{headers, connection, limits_};
  if (method == methods_.end()) return std::make_unique<Unserved>(start);
  return method->second(start);
}

}  // namespace synod
