// Calls one of the two clusters of a migration, and outlasts its restarts and elections.
//
// Thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CTL_FOLLOW_RETRYING_CLIENT_H_
#define SYNOD_SERVICES_TOOLS_CTL_FOLLOW_RETRYING_CLIENT_H_

#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "common/base/status_macros.h"
#include "services/tools/ctl/client/failover_channel.h"
#include "services/tools/ctl/client/session.h"
#include "services/tools/ctl/client/unary_call.h"

namespace synod::ctl {

// Returns whether a call may succeed later, or on another member.
bool IsPassingFailure(const absl::Status& status);

class RetryingClient {
 public:
  struct Options {
    std::string name;                                      // Names the cluster in messages.
    absl::Duration retry_timeout;                          // How long a call is repeated.
    std::function<void(const std::string&)> report_retry;  // Must be thread-safe.
  };

  RetryingClient(Session session, Options options)
      : session_(std::move(session)), options_(std::move(options)) {}

  // Repeats `attempt`, which must be idempotent, after passing failures. An error keeps the
  // server's message, so that etcd::ErrorOf() recognizes it, unless the retries have timed out.
  absl::Status Run(Session::Attempt attempt);

  // Makes one attempt, for use within Run().
  template <class Service, class Request, class Response>
  absl::Status CallOnce(const std::shared_ptr<grpc::Channel>& channel,
                        UnaryMethod<Service, Request, Response> method, const Request& request,
                        Response& response) const {
    const auto stub = Service::NewStub(channel);
    return ToAbslStatus((stub.get()->*method)(session_.NewContext().get(), request, &response));
  }

  template <class Service, class Request, class Response>
  absl::StatusOr<Response> Call(UnaryMethod<Service, Request, Response> method,
                                const Request& request) {
    Response response;
    RETURN_IF_ERROR(Run([&](const std::shared_ptr<grpc::Channel>& channel) {
      return CallOnce<Service>(channel, method, request, response);
    }));
    return response;
  }

  const Session& session() const { return session_; }

 private:
  const Session session_;
  const Options options_;
  FailoverChannel channel_{&session_, IsPassingFailure};
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_FOLLOW_RETRYING_CLIENT_H_
