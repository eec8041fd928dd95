// Exposes the methods of a gRPC server as JSON over HTTP, like etcd's gRPC gateway. For example, a
// POST to /v3/kv/range becomes a call to /etcdserverpb.KV/Range.
//
// Each request creates a regular call (server_call.h) with the same handler, limits, and lifecycle
// as a gRPC call. The gateway sits between that call and the connection and converts the messages.
// Request headers become metadata. A streaming response is a sequence of {"result":...} lines.
//
// Thread safety: the gateway is thread-safe, but the Exchange objects that it creates are not.
#ifndef SYNOD_COMMON_GRPC_GATEWAY_JSON_GATEWAY_H_
#define SYNOD_COMMON_GRPC_GATEWAY_JSON_GATEWAY_H_

#include <functional>
#include <memory>

#include "common/grpc/gateway/json_codec.h"
#include "common/grpc/server_call.h"
#include "common/grpc/service.h"
#include "common/http/header_list.h"
#include "common/http/server/origin_policy.h"
#include "common/http/server/server_connection.h"
#include "common/limits/fair_pool.h"

namespace synod {

// State shared by all JSON calls of a server.
struct JsonCallEnvironment {
  // The JSON text of responses is charged to limits.response_budget.
  const GrpcServerLimits& limits;
  const JsonCodec codec;
  FairPool conversion_pool;  // Converts messages that are too large to convert inline.
};

// The gRPC call behind a JSON request.
struct InnerCall {
  std::unique_ptr<Exchange> exchange;
  bool is_write = false;  // See GrpcCall::IsWrite().
  // The same object as `exchange`, or null if the call is forwarded to another server.
  GrpcCall* local = nullptr;
};
// Creates a call that responds through `session`. May amend the headers that the call will receive.
using InnerCallFactory = std::function<InnerCall(HeaderList& request, HttpSession* session)>;

class JsonGateway {
 public:
  // `limits` must outlive the gateway, and the gateway must outlive the server. JSON response text
  // is charged to limits->response_budget. The method handlers must use a different response
  // budget. Otherwise, a large protobuf response could use up the budget, and the gateway would
  // wait forever for the memory to convert that response to JSON. A browser request is rejected
  // with status 403 unless `origins` allows its origin.
  explicit JsonGateway(const GrpcServerLimits* limits, AllowedOrigins origins = {});

  // Returns the Exchange (the per-request handler, see http/server/server_connection.h) for a
  // request for one of the gateway's URL paths. `path` is the gRPC path of the method that the URL
  // stands for, or empty if there is none. `methods` must outlive the Exchange.
  std::unique_ptr<Exchange> Begin(const HeaderList& headers, absl::string_view path,
                                  ServerConnection* connection, const GrpcMethods& methods);
  // Likewise, but `factory` creates the call. If it is null, the method is not implemented.
  std::unique_ptr<Exchange> Begin(const HeaderList& headers, absl::string_view path,
                                  ServerConnection* connection, InnerCallFactory factory);

 private:
  const AllowedOrigins origins_;
  JsonCallEnvironment environment_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_GATEWAY_JSON_GATEWAY_H_
