// A load of writers, readers, Watch streams and keep-alive streams that must not notice node
// failures. Each worker has its own connection and thread. A worker that sees an error or an
// inconsistency fails the current test and stops.
//
// If tokens expire, a worker logs in again and repeats its call, as etcd's clients do. Streams
// outlive their tokens and are never reopened.
//
// The load must be the only writer of keys, because its watchers expect to see every revision.
// Not thread-safe.
#ifndef SYNOD_TESTS_E2E_RECOVERY_CHECKED_LOAD_H_
#define SYNOD_TESTS_E2E_RECOVERY_CHECKED_LOAD_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <string>
#include <thread>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/synchronization/notification.h"
#include "absl/time/time.h"
#include "tests/e2e/recovery/bare_connection.h"
#include "tests/e2e/support/client.h"

namespace synod::e2e {

class CheckedLoad {
 public:
  // Starts the workers. If `endpoint` does not use TLS, one writer uses the JSON gateway.
  explicit CheckedLoad(const Endpoint& endpoint, bool do_tokens_expire = false);
  ~CheckedLoad();

  // Waits until every worker has completed an operation that began after this call. Returns false
  // if a worker has stopped or stalled.
  bool AwaitProgress();

  // Returns the duration of the slowest small write since the previous call.
  absl::Duration TakeLongestWrite();

  // Stops the load. Checks that each key's version equals the number of its acknowledged writes,
  // and that each watcher has reached the last revision.
  void StopAndVerify();

 private:
  enum class Role { kWriter, kWatcher, kOther };
  struct Worker {
    Worker(const Endpoint& endpoint, Role worker_role, std::string worker_name);

    const Role role;
    const std::string name;  // For a writer, this is also its key.
    BareConnection connection;
    std::unique_ptr<grpc::ClientContext> stream_context;  // Replaced under `mutex_`.
    int64_t unknown_outcomes = 0;  // Writes whose token expired between two attempts.
    // For a watcher, the last revision seen. Otherwise, the number of completed operations.
    std::atomic<int64_t> progress{0};
    std::atomic<bool> has_exited{false};
    std::thread thread;
  };

  void Start(Role role, const std::string& name, std::function<void(Worker&)> run);
  void Stop();
  // Limits the rate of a worker. Returns false if the load is stopping.
  bool Pace(absl::Duration interval) const;

  // Returns true if an expired token explains `error`. The worker then has a new token.
  bool RenewExpiredToken(Worker& worker, const std::string& error) const;
  // Returns the StatusText() of the first call that does not fail because its token has expired.
  std::string Call(Worker& worker,
                   const std::function<grpc::Status(grpc::ClientContext*)>& call) const;
  grpc::ClientContext* NewStreamContext(Worker& worker);

  void RunWriter(Worker& worker, size_t value_bytes);
  void RunGatewayWriter(Worker& worker);
  void RunReader(Worker& worker, Read mode);
  void RunWatcher(Worker& worker, int64_t start_revision);
  void RunKeepAlive(Worker& worker);

  const Endpoint endpoint_;
  const bool do_tokens_expire_;
  absl::Notification stopping_;
  absl::Mutex mutex_;
  int64_t acknowledged_revision_ ABSL_GUARDED_BY(mutex_) = 0;
  absl::Duration longest_write_ ABSL_GUARDED_BY(mutex_);
  bool are_streams_canceled_ ABSL_GUARDED_BY(mutex_) = false;
  std::list<Worker> workers_;
};

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_RECOVERY_CHECKED_LOAD_H_
