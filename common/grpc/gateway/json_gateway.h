// Serves the methods of a gRPC server to clients that speak JSON, as etcd's gateway does: what is
// posted to /v3/kv/range becomes a call of /etcdserverpb.KV/Range.
//
// It is an ordinary call (server_call.h), whose stream the gateway carries in place of a
// connection: it has the method, the limits and the end of any other. The client's metadata are its
// headers, the token that of `authorization`. What a stream answers comes as lines of
// {"result":...}.
//
// Thread-safety: thread-safe but for the exchanges that it makes.
#ifndef SYNOD_COMMON_GRPC_GATEWAY_JSON_GATEWAY_H_
#define SYNOD_COMMON_GRPC_GATEWAY_JSON_GATEWAY_H_

#include <memory>

#include "common/grpc/gateway/json_call.h"
#include "common/grpc/server_call.h"
#include "common/grpc/service.h"
#include "common/http/header_list.h"
#include "common/http/server/origin_policy.h"
#include "common/http/server/server_connection.h"

namespace synod {

class JsonGateway {
 public:
  // The limits outlive the gateway, and it outlives the server. limits->answers is for the text of
  // answers: no budget that the methods take of, or large ones would wait for each other.
  // Browser requests from an origin that `origins` does not allow get status 403.
  explicit JsonGateway(const GrpcServerLimits* limits, AllowedOrigins origins = {});

  // Returns the exchange for a request on a gateway path. `methods` outlives it.
  std::unique_ptr<Exchange> Begin(const HeaderList& headers, ServerConnection* connection,
                                  const GrpcMethods& methods);

 private:
  const AllowedOrigins origins_;
  JsonCallEnvironment environment_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_GATEWAY_JSON_GATEWAY_H_
