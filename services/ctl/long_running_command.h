// A command that runs until a signal ends it: its calls wait for others, and a lease lives as long
// as it does.
//
// Thread-safety: none; it has a thread of its own for the signals and the lease.
#ifndef SYNOD_SERVICES_CTL_LONG_RUNNING_COMMAND_H_
#define SYNOD_SERVICES_CTL_LONG_RUNNING_COMMAND_H_

#include <grpcpp/grpcpp.h>

#include <cstdint>
#include <memory>
#include <thread>

#include "absl/base/thread_annotations.h"
#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "services/ctl/session.h"

namespace synod::ctl {

class LongRunningCommand {
 public:
  // Keeps SIGINT and SIGTERM for a LongCommand. To be called before any thread starts.
  static void BlockSignals();

  // With a lease of so many seconds, or without one (0). The session outlives it.
  static absl::StatusOr<std::unique_ptr<LongRunningCommand>> Start(const Session* session,
                                                                   int64_t ttl);
  ~LongRunningCommand();

  int64_t lease() const { return lease_; }

  enum class ExitReason : uint8_t { kNone, kSignal, kLeaseExpired };

  // Until a signal comes or the lease ends.
  ExitReason Wait();

  // A call that may take as long as the command. When no server can answer it is made again.
  // Cancelled when the command ends before the answer.
  using Method =
      absl::FunctionRef<grpc::Status(const std::shared_ptr<grpc::Channel>&, grpc::ClientContext*)>;
  absl::Status Call(Method method);

  // Ends the lease, and deletes its keys.
  absl::Status Revoke();

 private:
  LongRunningCommand(const Session* session, int64_t lease, absl::Duration ttl);

  void Run();
  // Whether the lease is still there, as far as anybody knows.
  bool Renew();
  void SetExitReason(ExitReason reason);

  const Session& session_;
  const int64_t lease_;
  const absl::Duration ttl_;
  const SystemClock clock_;
  absl::Duration lease_expiry_;  // of that clock; the thread's

  absl::Mutex mutex_;
  ExitReason exit_reason_ ABSL_GUARDED_BY(mutex_) = ExitReason::kNone;
  grpc::ClientContext* active_context_ ABSL_GUARDED_BY(mutex_) = nullptr;
  bool stopping_ ABSL_GUARDED_BY(mutex_) = false;
  std::thread thread_;
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_CTL_LONG_RUNNING_COMMAND_H_
