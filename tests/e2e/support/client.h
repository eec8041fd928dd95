// An etcd v3 API client for tests. Each client has its own connection, and every call has a
// timeout.
//
// Thread-safe. A client with a user name and password authenticates before its first call. If the
// server rejects the token, the client authenticates again and repeats the call, as etcd's clients
// do. It retries nothing else, so that the test can decide how to handle a failed call.
#ifndef SYNOD_TESTS_E2E_SUPPORT_CLIENT_H_
#define SYNOD_TESTS_E2E_SUPPORT_CLIENT_H_

#include <grpcpp/grpcpp.h>

#include <cstdint>
#include <memory>
#include <string>
#include <tuple>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/functional/function_ref.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "etcd/auth.grpc.pb.h"
#include "etcd/cluster.grpc.pb.h"
#include "etcd/kv.grpc.pb.h"
#include "etcd/lease.grpc.pb.h"
#include "etcd/maintenance.grpc.pb.h"
#include "etcd/watch.grpc.pb.h"
#include "synod/sharding/v1/admin.grpc.pb.h"

namespace synod::e2e {

// Limit on a call or a wait that is expected to succeed.
inline constexpr absl::Duration kTimeout = absl::Seconds(60);

inline constexpr uint64_t kMiB = 1 << 20;

// Returns the numeric status code and the message, separated by a space. OK is "0 ".
inline std::string CodeAndMessage(const grpc::Status& status) {
  return std::to_string(status.error_code()) + " " + status.error_message();
}

enum class Read { kLinearizable, kSerializable };

struct Credentials {
  // Set all three files for mutual TLS, or leave them all empty for plaintext.
  std::string ca_file = {};
  std::string cert_file = {};
  std::string key_file = {};
  // Empty for an anonymous client.
  std::string user = {};
  std::string password = {};
};

struct Endpoint {
  // The constructor is implicit, so that a plain address converts to an endpoint without TLS or
  // authentication.
  Endpoint(std::string host_port, Credentials creds = {})  // NOLINT(google-explicit-constructor)
      : address(std::move(host_port)), credentials(std::move(creds)) {}

  std::string address;
  Credentials credentials;
  std::string shard;  // If not empty, sent in the synod-shard header.
};

// Returns a channel with its own connection.
std::shared_ptr<grpc::Channel> OpenChannel(const Endpoint& endpoint);

struct CallOptions {
  absl::Duration timeout;
  // If not empty, sent in the synod-request-id header.
  std::string request_id = {};
  // Optional output. Set to the value of the synod-outcome trailer if the response has one.
  std::string* outcome = nullptr;
};

class Client {
 public:
  explicit Client(const Endpoint& endpoint);

  // Calls any unary method, for example &etcdserverpb::KV::Stub::Put. `response` may be null.
  template <class Stub, class Request, class Response>
  grpc::Status Call(grpc::Status (Stub::*method)(grpc::ClientContext*, const Request&, Response*),
                    const Request& request, const CallOptions& options,
                    std::type_identity_t<Response>* response = nullptr) {
    Response ignored_response;
    return RunWithContext(options, [&](grpc::ClientContext& context) {
      return (std::get<Stub>(stubs_).*method)(&context, request,
                                              response ? response : &ignored_response);
    });
  }

  // A non-empty `request_id` is sent in the synod-request-id header.
  grpc::Status Put(const std::string& key, const std::string& value, absl::Duration timeout,
                   const std::string& request_id = "");
  // Reads a single key.
  grpc::Status Get(const std::string& key, Read read_mode, absl::Duration timeout,
                   etcdserverpb::RangeResponse* response);
  // Reads all keys that start with `prefix`.
  grpc::Status List(const std::string& prefix, Read read_mode, absl::Duration timeout,
                    etcdserverpb::RangeResponse* response);
  grpc::Status Txn(const etcdserverpb::TxnRequest& request, absl::Duration timeout,
                   etcdserverpb::TxnResponse* response);
  // Watches `prefix` from `revision` and passes each response to `on_response`. Runs until the
  // stream fails, `timeout` expires or the callback returns false. In the last case, the status is
  // CANCELLED.
  grpc::Status Watch(const std::string& prefix, int64_t revision, absl::Duration timeout,
                     absl::FunctionRef<bool(const etcdserverpb::WatchResponse&)> on_response);
  grpc::Status LeaseGrant(int64_t id, int64_t ttl, absl::Duration timeout);
  // Renews the lease once. Sets `ttl` to zero if the lease does not exist.
  grpc::Status LeaseKeepAlive(int64_t id, absl::Duration timeout, int64_t* ttl);
  grpc::Status LeaseRevoke(int64_t id, absl::Duration timeout);
  grpc::Status MemberAdd(const std::string& peer_url, absl::Duration timeout,
                         etcdserverpb::MemberAddResponse* response);
  grpc::Status MemberRemove(uint64_t id, absl::Duration timeout);
  grpc::Status MemberList(absl::Duration timeout, etcdserverpb::MemberListResponse* response);
  grpc::Status MemberStatus(absl::Duration timeout, etcdserverpb::StatusResponse* response);
  grpc::Status Compact(int64_t revision, absl::Duration timeout);
  // Appends a backup, which ends with its SHA-256, to `bytes`.
  grpc::Status Snapshot(absl::Duration timeout, std::string* bytes);
  grpc::Status Defragment(absl::Duration timeout);
  // Lists, activates or deactivates alarms. The server does not check that `member` exists.
  grpc::Status Alarm(etcdserverpb::AlarmRequest::AlarmAction action, uint64_t member,
                     etcdserverpb::AlarmType type, absl::Duration timeout,
                     etcdserverpb::AlarmResponse* response);

  // Runs `call` with a context that carries the deadline, the request ID and the auth token.
  grpc::Status RunWithContext(const CallOptions& options,
                              absl::FunctionRef<grpc::Status(grpc::ClientContext&)> call);
  const std::shared_ptr<grpc::Channel>& channel() const { return channel_; }

 private:
  grpc::Status RunOnce(const CallOptions& options, absl::Time deadline,
                       absl::FunctionRef<grpc::Status(grpc::ClientContext&)> call);
  grpc::Status GetToken(absl::Time deadline, std::string* token);
  void ClearToken();

  const Credentials credentials_;
  const std::string shard_;
  const std::shared_ptr<grpc::Channel> channel_;
  std::tuple<etcdserverpb::Auth::Stub, etcdserverpb::Cluster::Stub, etcdserverpb::KV::Stub,
             etcdserverpb::Lease::Stub, etcdserverpb::Maintenance::Stub, etcdserverpb::Watch::Stub,
             sharding::v1::Shards::Stub>
      stubs_;
  absl::Mutex mutex_;
  std::string token_ ABSL_GUARDED_BY(mutex_);
};

// Runs `call`, and runs it again if gRPC did not send it because a GOAWAY had just arrived. gRPC
// does this by default, but Client has all retries disabled.
grpc::Status RepeatIfUnsent(absl::FunctionRef<grpc::Status()> call);

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_SUPPORT_CLIENT_H_
