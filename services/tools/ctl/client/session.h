// State shared by all commands: global flags, connections and exit codes.
//
// Thread safety: a Session is safe for concurrent use. Copies of a Session share the auth token.
#ifndef SYNOD_SERVICES_TOOLS_CTL_CLIENT_SESSION_H_
#define SYNOD_SERVICES_TOOLS_CTL_CLIENT_SESSION_H_

#include <grpcpp/grpcpp.h>

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/monotonic_time.h"
#include "common/tls/tls_files.h"

namespace synod::ctl {

// The exit codes match those of etcdctl, so that scripts work with either tool.
enum ExitCode : int {
  kOk = 0,
  kError = 1,
  kBadConnection = 2,
  kInvalidInput = 3,
  kServerError = 4,
  kUnhealthy = 5,
  kInterrupted = 5,  // Same value as kUnhealthy, as in etcdctl.
  kKeysSkipped = 5,
  kBadArguments = 128,
};

// Maps the status of an RPC to an exit code:
//   - kBadConnection if there is no response or no quorum, or if authentication fails.
//   - kServerError if the server failed internally.
//   - kError if the server rejected the request, as in etcdctl.
// For input that synodctl itself rejects, use Session::FailInput(), which returns kInvalidInput.
ExitCode ExitCodeOf(const absl::Status& status);

struct GlobalFlags {
  std::string endpoints = "127.0.0.1:2379";
  std::string admin = "127.0.0.1:2382";  // The balancers' gRPC admin listeners.
  absl::Duration dial_timeout = absl::Seconds(2);
  absl::Duration command_timeout = absl::Seconds(5);
  std::string output = "simple";  // One of simple, json or table.
  std::string user;               // NAME or NAME:PASSWORD. Empty for no authentication.
  std::string password;
  std::string password_file;
  std::string shard;  // Applied by SelectShard() (shard_lookup.h), not by Session::Make().
  TlsFiles tls;       // If any file is set, endpoints without a scheme use TLS.
};

// The gRPC admin listener of one balancer.
struct AdminEndpoint {
  std::string endpoint;
  std::string dns_name = {};  // The name that was resolved to `endpoint`, if any.
};

class Session {
 public:
  // Sends one RPC on the given channel, with a new context, and returns the status of the RPC.
  using Attempt = absl::FunctionRef<absl::Status(const std::shared_ptr<grpc::Channel>&)>;

  // Creates a session. Endpoints have the form host:port, http://host:port or https://host:port.
  // Returns InvalidArgument for a malformed endpoint or an invalid TLS file.
  static absl::StatusOr<Session> Make(const GlobalFlags& flags);

  // Fetches the member list and returns a copy of this session whose endpoints are the members'
  // known client URLs.
  absl::StatusOr<Session> WithAllMembers() const;

  // Returns a copy of this session that uses `endpoints`, and whose contexts make a balancer select
  // the shard `name`.
  Session ForShard(std::string name, std::vector<std::string> endpoints) const;
  // Returns a session with the same user and timeouts, for another cluster. Empty `tls` selects the
  // files of this session. Returns the errors of Make().
  absl::StatusOr<Session> ForOtherCluster(const std::string& endpoints, const TlsFiles& tls) const;
  // Returns a session that names its shard even if that is the root. A balancer
  // then lists the members' own client URLs instead of its address.
  Session NamingShard() const;

  const std::string& shard() const { return shard_; }  // Empty unless set by ForShard().
  bool uses_tls() const;                               // Refers to the first endpoint.
  const std::vector<std::string>& endpoints() const { return endpoints_; }
  const std::string& output_format() const { return output_format_; }
  bool json() const { return output_format_ == "json"; }

  // Returns a channel to the first endpoint that accepts a connection within the dial timeout. If
  // no endpoint does, returns an Unavailable error that lists the endpoints. Also authenticates if
  // a user is set. Returns Unauthenticated if the server rejects the credentials, and Unavailable
  // if no endpoint can check them.
  absl::StatusOr<std::shared_ptr<grpc::Channel>> Connect() const;
  // Like Connect(), but starts with endpoints()[*index] and wraps around. Sets `*index` to the
  // index of the endpoint that accepted the connection.
  absl::StatusOr<std::shared_ptr<grpc::Channel>> ConnectStartingAt(size_t* index) const;
  // Must be called regularly by a command that may outlive the members at its endpoints. Connect()
  // then also tries the URLs in the member list. Limits its own rate, and ignores errors.
  void FollowMembers(const std::shared_ptr<grpc::Channel>& channel) const;
  // Like Connect(), but for a specific endpoint. The error message does not name the endpoint, so
  // callers should add it.
  absl::StatusOr<std::shared_ptr<grpc::Channel>> ConnectTo(const std::string& endpoint) const;

  // Like ConnectTo(), but does not authenticate.
  // If `dns_name` is not empty, the server's certificate must match that name.
  absl::StatusOr<std::shared_ptr<grpc::Channel>> Dial(const std::string& endpoint,
                                                      const std::string& dns_name = "") const;

  bool has_user() const { return !user_.empty(); }
  // Replaces the token with a new one, or clears the token if authentication is disabled.
  absl::Status Authenticate(const std::shared_ptr<grpc::Channel>& channel) const;

  // Returns the balancers that --admin specifies. An entry of the form dns:///name:port stands for
  // every address of the name. Returns Unavailable if a name cannot be resolved.
  absl::StatusOr<std::vector<AdminEndpoint>> ResolveAdminEndpoints() const;
  // Like ConnectTo(), but does not authenticate.
  absl::StatusOr<std::shared_ptr<grpc::Channel>> ConnectToAdmin(const AdminEndpoint& admin) const {
    return Dial(admin.endpoint, admin.dns_name);
  }

  // Returns a channel to the first endpoint whose member has `role`, or null if there is none.
  enum class Role { kLeader, kFollower };
  std::shared_ptr<grpc::Channel> ConnectToMemberWithRole(Role role) const;

  // Sends an HTTP GET request for `path` and returns the response body.
  absl::StatusOr<std::string> FetchHttp(const std::string& endpoint, absl::string_view path) const;

  absl::Duration command_timeout() const { return command_timeout_; }
  // Returns the current time plus the command timeout.
  std::chrono::system_clock::time_point CommandDeadline() const;
  // Returns a context that carries the auth token and expires after the command timeout.
  std::unique_ptr<grpc::ClientContext> NewContext() const;
  // Adds the auth token, if there is one, to the call's metadata.
  void AddToken(grpc::ClientContext& context) const;
  // Adds the user and the password, if there are any, for a balancer's admin service.
  void AddLogin(grpc::ClientContext& context) const;

  // Runs `attempt` on `channel`. If the server asks for a new auth token, for example because the
  // token has expired, obtains one and runs `attempt` once more. Concurrent calls share one login.
  // Returns the status of the last attempt, or the errors of Connect() if the login fails.
  absl::Status CallWithTokenRefresh(const std::shared_ptr<grpc::Channel>& channel,
                                    Attempt attempt) const;

  // Writes "Error: ..." to stderr as one line and returns the exit code for `status`.
  static ExitCode Fail(const absl::Status& status);
  // Like Fail(), but for one of several endpoints. `operation` is a verb, such as "defragment".
  static ExitCode FailEndpoint(absl::string_view operation, const std::string& endpoint,
                               const absl::Status& status);
  // Like Fail(), but for invalid input that synodctl detects itself. Returns kInvalidInput.
  static ExitCode FailInput(const absl::Status& status);
  // Like Fail(), but for a command that reads a backup. Damage is invalid input there, and not the
  // failure of a server.
  static ExitCode FailReadingBackup(const absl::Status& status);
  // Like Fail(), but for an invalid command line. Returns kBadArguments.
  static ExitCode FailUsage(absl::string_view message);

 private:
  // A thread-safe holder for the auth token. The same token is valid on all members.
  class Token {
   public:
    std::string Get() const {
      absl::MutexLock lock(&mutex_);
      return value_;
    }
    void Set(const std::string& value) {
      absl::MutexLock lock(&mutex_);
      value_ = value;
    }

    // Counts the renewals, including failed ones, so a call can tell whether another has made one.
    std::atomic<uint64_t> renewal_count = 0;
    absl::Mutex renewal_mutex;

   private:
    mutable absl::Mutex mutex_;
    std::string value_ ABSL_GUARDED_BY(mutex_);  // Empty if there is no token.
  };

  // The member list as of the last FollowMembers().
  struct KnownMembers {
    absl::Mutex mutex;
    MonotonicTime next_read_time ABSL_GUARDED_BY(mutex) = MonotonicTime::InfinitePast();
    uint64_t cluster_id ABSL_GUARDED_BY(mutex) = 0;
    std::vector<std::string> urls ABSL_GUARDED_BY(mutex);
  };

  Session() = default;

  // Returns null if no known member of the same cluster responds.
  std::shared_ptr<grpc::Channel> ConnectToKnownMember() const;

  // Calls Authenticate() if a user is set and there is no token yet.
  absl::Status EnsureToken(const std::shared_ptr<grpc::Channel>& channel) const;

  std::vector<std::string> endpoints_;
  std::string shard_;
  std::vector<AdminEndpoint> admin_endpoints_;  // Entries with a `dns_name` are not yet resolved.
  std::string output_format_;
  std::shared_ptr<grpc::ChannelCredentials> tls_credentials_;  // Used for https endpoints.
  TlsFiles tls_files_;
  absl::Duration dial_timeout_;
  absl::Duration command_timeout_;
  std::string user_;
  std::string password_;
  std::shared_ptr<Token> token_ = std::make_shared<Token>();
  std::shared_ptr<KnownMembers> members_ = std::make_shared<KnownMembers>();
};

// Converts the status of an RPC. A response from an HTTP server without gRPC yields Unimplemented.
absl::Status ToAbslStatus(const grpc::Status& status);

// The longest pause between two attempts of a command that waits for the cluster.
inline constexpr absl::Duration kRetryInterval = absl::Milliseconds(500);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_CLIENT_SESSION_H_
