// Dispatches each request to the gRPC method that matches its path.
//
// Thread safety: GrpcService is immutable. The GrpcCall objects that it creates are not
// thread-safe.
#ifndef SYNOD_COMMON_GRPC_SERVICE_H_
#define SYNOD_COMMON_GRPC_SERVICE_H_

#include <functional>
#include <memory>
#include <string>

#include "absl/container/flat_hash_map.h"
#include "common/grpc/server_call.h"
#include "common/http/server/server_connection.h"

namespace synod {

// Maps "/package.Service/Method" to a factory for calls of that method.
using GrpcMethods =
    absl::flat_hash_map<std::string, std::function<std::unique_ptr<GrpcCall>(const GrpcCallArgs&)>>;

// Returns an Exchange (a handler for one request) that rejects the request by sending `response` as
// plain HTTP. A response header tells the client that the request was not executed.
std::unique_ptr<Exchange> RejectRequest(ServerConnection* connection, HttpResponse response);

class GrpcService final : public HttpService {
 public:
  // `methods` and `limits` must outlive the service.
  GrpcService(const GrpcMethods* methods, const GrpcServerLimits* limits)
      : methods_(*methods), limits_(*limits) {}

  // Fails a call to an unknown method with UNIMPLEMENTED. A non-gRPC request gets HTTP status 415
  // if its path names a method, and 404 otherwise.
  std::unique_ptr<Exchange> Begin(const HeaderList& headers, ServerConnection* connection) override;

 private:
  const GrpcMethods& methods_;
  const GrpcServerLimits& limits_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_SERVICE_H_
