// Calls a balancer's admin service, and prints what it says about all balancers.
#ifndef SYNOD_SERVICES_TOOLS_CTL_BALANCER_ADMIN_CLIENT_H_
#define SYNOD_SERVICES_TOOLS_CTL_BALANCER_ADMIN_CLIENT_H_

#include <memory>
#include <ostream>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "services/tools/ctl/client/session.h"
#include "services/tools/ctl/client/unary_call.h"
#include "synod/balancer/v1/admin.grpc.pb.h"

namespace synod::ctl {

// Not thread-safe.
class AdminClient {
 public:
  using Admin = balancer::v1::Admin;

  // `session` must outlive the client. Both return Unavailable, with a remedy, if they cannot
  // connect. ConnectToAny() takes the first balancer in --admin that accepts a connection.
  static absl::StatusOr<AdminClient> Connect(const Session& session, const AdminEndpoint& admin);
  static absl::StatusOr<AdminClient> ConnectToAny(const Session& session);

  // `waits` is true for a change, during which the balancer waits for the others.
  template <class Request, class Response>
  absl::StatusOr<Response> Call(UnaryMethod<Admin, Request, Response> method,
                                const Request& request, bool waits = false) const {
    Response response;
    const absl::Status status = Send(waits, [&](Admin::Stub& stub, grpc::ClientContext* context) {
      return (stub.*method)(context, request, &response);
    });
    if (!status.ok()) return status;
    return response;
  }

 private:
  AdminClient(const Session* session, std::string endpoint, std::shared_ptr<grpc::Channel> channel)
      : session_(session), endpoint_(std::move(endpoint)), channel_(std::move(channel)) {}

  absl::Status Send(bool waits,
                    absl::FunctionRef<grpc::Status(Admin::Stub&, grpc::ClientContext*)> call) const;

  const Session* session_;
  std::string endpoint_;
  std::shared_ptr<grpc::Channel> channel_;
};

// Runs `command` for every balancer in --admin, because those need not share a store. Continues
// after a failure, and returns the exit code of the last failure.
ExitCode ForEachBalancer(
    const Session& session,
    absl::FunctionRef<absl::StatusOr<ExitCode>(const AdminEndpoint&, const AdminClient&)> command);

// Returns the section of `lb status` about all balancers, or an empty string if there is no store.
std::string FormatBalancerList(const balancer::v1::BalancerList& list);

// Writes an error for each balancer that has not confirmed, and returns kUnhealthy if there is any.
ExitCode ReportShortfalls(const balancer::v1::BalancerList& list);
// Like ReportShortfalls(), but first lists the balancers that have. `verb` is in the past tense.
ExitCode ReportConfirmations(const balancer::v1::BalancerList& list, absl::string_view verb,
                             std::ostream& notes);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_BALANCER_ADMIN_CLIENT_H_
