// What every command needs: the global flags, connections, and how it may end.
//
// Thread-safety: none; a command runs on the main thread.
#ifndef SYNOD_SERVICES_CTL_SESSION_H_
#define SYNOD_SERVICES_CTL_SESSION_H_

#include <grpcpp/grpcpp.h>

#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "common/tls/tls_files.h"

namespace synod::ctl {

// etcdctl's, so that scripts need not tell the two apart.
enum ExitCode : int {
  kOk = 0,
  kError = 1,
  kBadConnection = 2,
  kInvalidInput = 3,
  kServerError = 4,
  kUnhealthy = 5,
  kInterrupted = 5,  // etcdctl's number for both
  kBadArguments = 128,
};

// What a call ends with. As with etcdctl it is kError when the server refuses what it was asked;
// kBadConnection when there is no answer, or no quorum for one, or the user is not let in;
// kServerError when the server itself failed. (What is refused before it is sent is kInvalidInput,
// Session::FailInput.)
ExitCode ExitCodeOf(const absl::Status& status);

struct GlobalFlags {
  std::string endpoints = "127.0.0.1:2379";
  std::string admin = "127.0.0.1:2382";  // the balancer's gRPC admin listener
  std::string dial_timeout = "2s";
  std::string command_timeout = "5s";
  std::string output = "simple";  // simple, json, table
  std::string user;               // who signs in: name, or name:password; empty: nobody
  std::string password;
  TlsFiles tls;  // with any of them every endpoint is called by TLS
};

class Session {
 public:
  // InvalidArgument for an endpoint or duration that does not parse, and for files that are not
  // what they should be. Endpoints are host:port, http://host:port or https://host:port.
  static absl::StatusOr<Session> Make(const GlobalFlags& flags);

  // The same with the client URLs of all members as its endpoints. Asks the cluster.
  absl::StatusOr<Session> WithAllMembers() const;

  const std::vector<std::string>& endpoints() const { return endpoints_; }
  const std::string& admin() const { return admin_; }
  const std::string& output() const { return output_; }
  bool json() const { return output_ == "json"; }

  // The first endpoint that accepts a connection within the dial timeout. Unavailable, naming all
  // of them, when none does; the server's words when it does not let the user in.
  absl::StatusOr<std::shared_ptr<grpc::Channel>> Connect() const;
  // Exactly this one, which the error does not name: callers do.
  absl::StatusOr<std::shared_ptr<grpc::Channel>> ConnectTo(const std::string& endpoint) const;

  // Returns the body of an HTTP endpoint, or the reason why the connection failed.
  absl::StatusOr<std::string> FetchHttp(const std::string& endpoint, absl::string_view path) const;

  // A context with the command timeout as deadline.
  std::unique_ptr<grpc::ClientContext> NewContext() const;
  // Says in the call's metadata who has signed in.
  void AddToken(grpc::ClientContext& context) const;

  // Writes "Error: ..." to stderr and returns the exit code that goes with it.
  static ExitCode Fail(const absl::Status& status);
  // The same for what cannot be sent: kInvalidInput.
  static ExitCode FailInput(const absl::Status& status);

 private:
  Session() = default;

  absl::StatusOr<std::shared_ptr<grpc::Channel>> Dial(const std::string& endpoint) const;
  // Once, where there is a user. Nothing happens while authentication is off.
  absl::Status Authenticate(const std::shared_ptr<grpc::Channel>& channel) const;

  std::vector<std::string> endpoints_;
  std::string admin_;
  std::string output_;
  std::shared_ptr<grpc::ChannelCredentials> tls_;  // for https endpoints
  TlsFiles tls_files_;
  absl::Duration dial_timeout_;
  absl::Duration command_timeout_;
  std::string user_;
  std::string password_;
  mutable std::string token_;  // all nodes take it
};

absl::Status ToAbsl(const grpc::Status& status);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_CTL_SESSION_H_
