// The methods of a gRPC server, by their paths.
//
// Thread-safety: immutable but for the calls it makes.
#ifndef SYNOD_COMMON_GRPC_SERVICE_H_
#define SYNOD_COMMON_GRPC_SERVICE_H_

#include <functional>
#include <memory>
#include <string>

#include "absl/container/flat_hash_map.h"
#include "common/grpc/server_call.h"
#include "common/http/server/server_connection.h"

namespace synod {

// From "/package.Service/Method" to what makes a call of it.
using GrpcMethods =
    absl::flat_hash_map<std::string, std::function<std::unique_ptr<GrpcCall>(const GrpcCallArgs&)>>;

// Returns an exchange that rejects a request with a plain HTTP response and reports the outcome
// "not executed" in its headers.
std::unique_ptr<Exchange> RejectRequest(ServerConnection* connection, HttpResponse response);

class GrpcService final : public HttpService {
 public:
  // Both outlive the service.
  GrpcService(const GrpcMethods* methods, const GrpcServerLimits* limits)
      : methods_(*methods), limits_(*limits) {}

  // Another path is UNIMPLEMENTED, with its name. A request that is not gRPC gets status 415 at the
  // path of a method, else 404.
  std::unique_ptr<Exchange> Begin(const HeaderList& headers, ServerConnection* connection) override;

 private:
  const GrpcMethods& methods_;
  const GrpcServerLimits& limits_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_SERVICE_H_
