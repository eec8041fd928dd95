// Support for commands such as `lock` and `elect`, which run until they receive a signal. This
// class keeps a lease alive for the duration of the command and lets a signal interrupt blocking
// RPCs.
//
// Not thread-safe. An internal thread handles signals and renews the lease.
#ifndef SYNOD_SERVICES_TOOLS_CTL_CLIENT_LONG_RUNNING_COMMAND_H_
#define SYNOD_SERVICES_TOOLS_CTL_CLIENT_LONG_RUNNING_COMMAND_H_

#include <grpcpp/grpcpp.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <thread>

#include "absl/base/thread_annotations.h"
#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "services/tools/ctl/client/deletion_watcher.h"
#include "services/tools/ctl/client/lease_renewer.h"
#include "services/tools/ctl/client/retrying_client.h"
#include "services/tools/ctl/client/session.h"

namespace synod::ctl {

class LongRunningCommand {
 public:
  // Blocks SIGINT and SIGTERM so that the internal thread can wait for them. Must be called before
  // any thread is started.
  static void BlockSignals();

  // Creates a lease with the given TTL and starts the internal thread. No lease is created if
  // `ttl_seconds` is 0. `session` holds synodctl's connection settings and must outlive the
  // returned object.
  static absl::StatusOr<std::unique_ptr<LongRunningCommand>> Start(const Session* session,
                                                                   int64_t ttl_seconds);
  ~LongRunningCommand();

  int64_t lease() const { return lease_; }
  absl::Duration ttl() const { return ttl_; }
  RetryingClient& client() { return client_; }  // For calls that return at once.

  // Starts to watch the key of the acquired lock or leadership. May be called only once.
  void WatchKey(const std::string& key);
  bool IsKeyDeleted();

  enum class ExitReason : uint8_t { kNone, kSignal, kLeaseExpired, kKeyDeleted };

  // Blocks until a signal arrives, the lease expires or the watched key is deleted.
  ExitReason Wait();

  // These methods let the caller supervise a child process. TakeSignal() returns the last
  // signal that has not reached the child too, as a terminal's does, or 0.
  bool MayHaveLostLease() const { return renewer_.MayHaveExpired(); }
  MonotonicTime lease_expiry() const { return renewer_.expiry(); }
  int TakeSignal() { return unshared_signal_.exchange(0); }
  bool was_interrupted() const { return was_interrupted_; }

  // Call() runs `method` without a deadline and retries it while it fails with Unavailable. Returns
  // absl::CancelledError if a signal arrives or the lease expires before the RPC completes.
  using Method =
      absl::FunctionRef<grpc::Status(const std::shared_ptr<grpc::Channel>&, grpc::ClientContext*)>;
  absl::Status Call(Method method);

  // Revokes the lease, which deletes its keys.
  absl::Status Revoke();

 private:
  LongRunningCommand(const Session* session, int64_t lease, absl::Duration ttl,
                     MonotonicTime grant_time);

  void Run();
  void SetExitReason(ExitReason reason);
  bool AwaitExitReason(absl::Duration timeout);  // Returns false after the timeout.
  // Sets the RPC that will be canceled when a signal arrives or the lease expires. `context` may be
  // null.
  void SetActiveContext(grpc::ClientContext* context);

  const Session& session_;
  const int64_t lease_;
  const absl::Duration ttl_;
  RetryingClient client_;
  LeaseRenewer renewer_;  // Only `thread_` renews.
  std::atomic<int> unshared_signal_ = 0;
  std::atomic<bool> was_interrupted_ = false;

  absl::Mutex mutex_;
  ExitReason exit_reason_ ABSL_GUARDED_BY(mutex_) = ExitReason::kNone;
  grpc::ClientContext* active_context_ ABSL_GUARDED_BY(mutex_) = nullptr;
  bool stopping_ ABSL_GUARDED_BY(mutex_) = false;
  std::unique_ptr<DeletionWatcher> watcher_ ABSL_GUARDED_BY(mutex_);
  std::thread thread_;
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_CLIENT_LONG_RUNNING_COMMAND_H_
