// Schedules a read on behalf of an RPC. Chooses a thread for the read, and limits its duration and
// response size. A read starts as a "small" read with tight limits, so that it cannot delay other
// clients. A read that exceeds those limits is restarted as a "large" read (see
// core/large_reads.h).
//
// Thread safety: used by one thread at a time.
#ifndef SYNOD_SERVICES_API_CALL_SCHEDULED_READ_H_
#define SYNOD_SERVICES_API_CALL_SCHEDULED_READ_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "services/api/call/admitted_call.h"
#include "services/api/call/call_deadline.h"
#include "services/kv/model/types.h"

namespace synod::api {

enum class ReadKind : uint8_t {
  kNone,      // The call has no current read.
  kPoint,     // A cheap read, such as a single-key lookup. Runs on the event loop.
  kRange,     // Runs on a thread pool, which bounds the number of concurrent reads.
  kLarge,     // A kPoint or kRange read that was restarted. Only one runs at a time.
  kFullScan,  // Reads the entire store. Only one runs at a time.
};

class ScheduledRead {
 public:
  // `call` and `deadline` must outlive this object.
  ScheduledRead(const AdmittedCall* call, const CallDeadline* deadline)
      : call_(*call), deadline_(*deadline) {}

  ReadKind kind() const { return kind_; }
  void set_kind(ReadKind kind) { kind_ = kind; }
  bool is_small() const { return kind_ == ReadKind::kPoint || kind_ == ReadKind::kRange; }

  // Queues `read` on the thread pool that serves this kind of read. Returns false and drops `read`
  // if the client has used up its share of the queue.
  bool Post(std::function<void()> read);

  // Starts the timer that limits the duration of a small read. Must be called each time the read
  // starts running.
  void OnStarted() {
    start_time_ = Now();
    if (!first_start_time_) first_start_time_ = start_time_;
  }
  std::optional<absl::Duration> first_start_time() const { return first_start_time_; }

  size_t max_response_bytes() const;

  // Returns whether the client has disconnected or the read's deadline has expired. As in etcd, the
  // server's request timeout does not apply to a read that has already started.
  bool IsAbandoned() const;
  // Returns whether the read must stop, either because it has been abandoned or because it is a
  // small read that has exceeded its time limit.
  bool IsCancelled() const;

  // Returns whether a read that failed with `error` must be restarted as kLarge.
  bool ShouldRestartAsLarge(kv::Error error) const;
  // Converts `error` to a status for the client. Used when the read is not restarted.
  absl::Status ErrorToStatus(kv::Error error) const;

 private:
  absl::Duration Now() const { return call_.environment().backend->Now(); }

  const AdmittedCall& call_;
  const CallDeadline& deadline_;
  ReadKind kind_ = ReadKind::kNone;
  absl::Duration start_time_;
  std::optional<absl::Duration> first_start_time_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_SCHEDULED_READ_H_
