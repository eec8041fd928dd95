// Calls the Store service, which etcd does not have.
//
// Thread safety: thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CTL_CLIENT_STORE_CALL_H_
#define SYNOD_SERVICES_TOOLS_CTL_CLIENT_STORE_CALL_H_

#include <memory>

#include "services/tools/ctl/client/unary_call.h"
#include "synod/store/v1/store.grpc.pb.h"

namespace synod::ctl {

// Explains the error of a server without the service. Returns any other status unchanged.
inline absl::Status ExplainStoreError(const absl::Status& status) {
  if (!absl::IsUnimplemented(status)) return status;
  return absl::UnimplementedError(
      "the server does not support this request; check that --endpoints names a Synod cluster");
}

// Like Call(), but applies ExplainStoreError().
template <class Request, class Response>
absl::StatusOr<Response> CallStore(const Session& session,
                                   const absl::StatusOr<std::shared_ptr<grpc::Channel>>& channel,
                                   UnaryMethod<store::v1::Store, Request, Response> method,
                                   const Request& request) {
  absl::StatusOr<Response> response = Call<store::v1::Store>(session, channel, method, request);
  RETURN_IF_ERROR(ExplainStoreError(response.status()));
  return response;
}

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_CLIENT_STORE_CALL_H_
