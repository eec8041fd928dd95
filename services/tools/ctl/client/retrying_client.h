// The connection of a command that outlasts auth tokens, elections and endpoints.
//
// Thread-safe. Concurrent calls that fail for one reason cause one change of endpoint.
#ifndef SYNOD_SERVICES_TOOLS_CTL_CLIENT_RETRYING_CLIENT_H_
#define SYNOD_SERVICES_TOOLS_CTL_CLIENT_RETRYING_CLIENT_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/status_macros.h"
#include "services/tools/ctl/client/session.h"
#include "services/tools/ctl/client/unary_call.h"

namespace synod::ctl {

// Returns whether a call may succeed later, or on another member.
bool IsPassingFailure(const absl::Status& status);

class RetryingClient {
 public:
  // The callbacks are optional, and must be thread-safe.
  struct Options {
    std::string name = {};  // Names the cluster in messages, if a command uses two.
    absl::Duration retry_timeout = absl::InfiniteDuration();  // How long a call is repeated.
    std::function<void(const std::string&)> report_retry = {};
    // Retries only Unavailable. For a command that would otherwise hide a lasting error forever.
    bool only_outages = false;
    // Replaces the sleep before a retry. Returns true to end the call with its last error.
    std::function<bool(absl::Duration)> await_stop = {};
  };

  RetryingClient(Session session, Options options)
      : session_(std::move(session)), options_(std::move(options)) {}

  // Connects now instead of in the next call. Returns the errors of Session::Connect().
  absl::Status Connect() { return GetConnection().status(); }

  // Repeats `attempt`, which must be idempotent, on the next endpoint after each passing failure.
  // An error keeps the server's message, so that etcd::ErrorOf() recognizes it. When the retries
  // have timed out, the error is Unavailable.
  absl::Status Run(Session::Attempt attempt);

  // For a caller that decides on retries itself. After any error, the next call uses the next
  // endpoint.
  absl::Status RunOnce(Session::Attempt attempt);

  // Makes one RPC, for use within an attempt.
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
  struct Connection {
    std::shared_ptr<grpc::Channel> channel;
    uint64_t dials = 0;  // Includes failures. Shows whether another thread has reacted to an error.
  };

  absl::StatusOr<Connection> GetConnection();
  absl::Status Attempt(Session::Attempt attempt, bool (*should_fail_over)(const absl::Status&));

  const Session session_;
  const Options options_;

  absl::Mutex mutex_;
  Connection connection_ ABSL_GUARDED_BY(mutex_);
  size_t endpoint_index_ ABSL_GUARDED_BY(mutex_) = 0;
  bool has_failed_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_CLIENT_RETRYING_CLIENT_H_
