// Functions for making a unary RPC and printing its response.
#ifndef SYNOD_SERVICES_TOOLS_CTL_CLIENT_UNARY_CALL_H_
#define SYNOD_SERVICES_TOOLS_CTL_CLIENT_UNARY_CALL_H_

#include <grpcpp/grpcpp.h>

#include <iostream>
#include <map>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "common/base/status_macros.h"
#include "services/tools/ctl/client/session.h"
#include "services/tools/ctl/output/json.h"

namespace synod::ctl {

template <class Service, class Request, class Response>
using UnaryMethod = grpc::Status (Service::Stub::*)(grpc::ClientContext*, const Request&,
                                                    Response*);

// Calls `method`, using --command-timeout as the timeout. Refreshes the auth token if necessary. If
// `channel` holds an error, returns that error without making the call.
template <class Service, class Request, class Response>
absl::StatusOr<Response> Call(const Session& session,
                              const absl::StatusOr<std::shared_ptr<grpc::Channel>>& channel,
                              UnaryMethod<Service, Request, Response> method,
                              const Request& request,
                              const std::map<std::string, std::string>& metadata = {}) {
  if (!channel.ok()) return channel.status();
  Response response;
  const auto attempt = [&](const std::shared_ptr<grpc::Channel>& connection) {
    const auto stub = Service::NewStub(connection);
    const auto context = session.NewContext();
    for (const auto& [key, value] : metadata) context->AddMetadata(key, value);
    return ToAbslStatus((stub.get()->*method)(context.get(), request, &response));
  };
  RETURN_IF_ERROR(session.CallWithTokenRefresh(*channel, attempt));
  return response;
}

// Prints `response` as JSON or with `print`, depending on the output format. Prints the error
// instead if `response` is not OK.
template <class Response, class Print>
ExitCode PrintResponse(const Session& session, const absl::StatusOr<Response>& response,
                       Print print) {
  if (!response.ok()) return Session::Fail(response.status());
  if (session.json()) {
    std::cout << ToJson(*response) << "\n";
  } else {
    print(*response);
  }
  return kOk;
}

// Calls `method` on the first reachable endpoint and prints the response.
template <class Service, class Request, class Response, class Print>
ExitCode CallAndPrint(const Session& session, UnaryMethod<Service, Request, Response> method,
                      const Request& request, Print print) {
  return PrintResponse(session, Call<Service>(session, session.Connect(), method, request), print);
}

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_CLIENT_UNARY_CALL_H_
