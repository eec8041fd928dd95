// Runs the reads of one RPC. Waits until the view of the store is recent enough, switches to the
// thread for the kind of read, and authorizes the client. RunFrom() shows these stages in order.
//
// A read starts as a "small" read with tight limits on its duration and response size, so that it
// cannot delay other clients. Every rare case is handled by starting the read again on a new view
// (see FailOrRestart()):
//   - A read that exceeds those limits restarts as a "large" read (scheduling/large_reads.h).
//   - A large read that finds no memory for its response restarts once the call has reserved it.
//   - Repair: fetching a damaged value from a peer blocks, so limits() forbids it on the event
//     loop. The store then cancels the read, which restarts on a thread pool.
//   - Sharding: a read that needs a revision of another shard restarts in RestartAtRevision().
//
// Thread safety: used by one thread at a time.
#ifndef SYNOD_SERVICES_API_CALL_SCHEDULED_READ_H_
#define SYNOD_SERVICES_API_CALL_SCHEDULED_READ_H_

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "common/base/monotonic_time.h"
#include "services/api/call/admitted_call.h"
#include "services/api/call/call_deadline.h"
#include "services/store/kv/model/types.h"

namespace synod::api {

enum class ReadKind : uint8_t {
  kNone,        // The call has no current read.
  kPoint,       // A cheap read, such as a single-key lookup. Runs on the event loop.
  kShortRange,  // Tries the event loop if that has time to spare, and continues as kRange.
  kRange,       // Runs on a thread pool, which bounds the number of concurrent reads.
  kLarge,       // A kPoint or kRange read that was restarted. See scheduling/large_reads.h.
  kFullScan,    // Reads the entire store. Only one runs at a time.
};

class ScheduledRead {
 public:
  // Each Start() or Authorize() continues in Read(), OnAuthorized() or Fail(). These three methods
  // may destroy the ScheduledRead.
  class Owner {
   public:
    virtual ~Owner() = default;
    virtual kv::RequiredAccess RequiredAccess() const = 0;
    // Must stay within limits(). Runs again if the read is restarted as a large read.
    virtual void Read(const kv::ReadView& view) = 0;
    virtual void OnAuthorized() = 0;
    virtual void Fail(const absl::Status& status) = 0;
  };

  // The arguments must outlive this object.
  ScheduledRead(const AdmittedCall* call, const CallDeadline* deadline, Owner* owner)
      : call_(*call), deadline_(*deadline), owner_(*owner) {}

  // Reads the synod-min-revision metadata. Returns InvalidArgument if it is malformed.
  absl::Status ParseMetadata();

  // Runs Read() on the latest view of the store, provided that the client has RequiredAccess(). If
  // `linearizable` is true, or if the view is older than the client's synod-min-revision, first
  // waits until the view reflects all acknowledged writes. Must be called on the event loop.
  void Start(bool linearizable, ReadKind kind = ReadKind::kPoint) {
    Run(linearizable, kind, NextStep::kRead);
  }
  // Like Start(), but runs OnAuthorized(). Pass true if the call makes a change and the state
  // machine does not check the permissions again.
  void Authorize(bool linearizable) {
    Run(linearizable, ReadKind::kPoint, NextStep::kOnAuthorized);
  }
  // Fails the call with `error`, or restarts a read that merely exceeded the limits for small
  // reads.
  void FailOrRestart(kv::Error error);
  // Restarts a large read for which the call has reserved the response memory.
  void RestartWithMemory() {
    has_memory_ = true;
    RunFrom(Stage::kChooseThread);
  }
  void Finish() { kind_ = ReadKind::kNone; }

  // Restarts the read once this shard has caught up with `revision` (see AwaitRevision()). Returns
  // false if there are no shards, or if the call has already waited for that revision.
  bool RestartAtRevision(kv::Revision revision);
  // Returns the revision that the restart has found all shards to have reached, or 0.
  kv::Revision aligned_revision() const { return aligned_revision_; }

  // Returns whether `view` grants RequiredAccess() to the client. If not, either fails the call or
  // restarts the read with a newer view. Intended for calls that send data outside of Read().
  bool CheckAccess(const kv::ReadView& view);

  // Returns the limits of the current read. The result must not outlive this object.
  kv::ReadLimits limits() const;
  // Returns whether the client has disconnected or the read's deadline has expired. As in etcd, the
  // server's request timeout does not apply to a read that has already started.
  bool IsAbandoned() const { return IsAbandonedAt(call_.backend().Now()); }

  // Returns the view that was passed to Read(). May be called only during Read().
  std::shared_ptr<const kv::ReadView> view() const { return *view_; }

  ReadKind kind() const { return kind_; }
  bool is_small() const { return kind_ >= ReadKind::kPoint && kind_ <= ReadKind::kRange; }
  bool has_authorized() const { return has_authorized_; }  // OnAuthorized() has been called.
  // See RequestProgress.
  uint64_t round() const { return round_; }
  std::optional<MonotonicTime> first_start_time() const { return first_start_time_; }

 private:
  // The stages at which a read can start or resume.
  enum class Stage : uint8_t { kAwaitRecentState, kChooseThread, kExecute };
  enum class NextStep : uint8_t { kRead, kOnAuthorized };

  // Returns true if the read is abandoned, or is a small read that has exceeded its time limit.
  struct CancellationCheck {
    bool operator()() const;
    const ScheduledRead& read;
  };

  bool is_on_loop() const { return kind_ == ReadKind::kPoint || kind_ == ReadKind::kShortRange; }

  void Run(bool linearizable, ReadKind kind, NextStep next_step) {
    is_linearizable_ = linearizable;
    kind_ = kind;
    next_step_ = next_step;
    has_memory_ = false;
    RunFrom(Stage::kAwaitRecentState);
  }
  void RunFrom(Stage first);
  void ResumeAfterWait(group::Failure failure);

  // The stages, which CheckAccess() follows. Each returns true if the next one may run at once.
  // Otherwise, it has failed the call or continued the read by itself. The caller must then no
  // longer access this object, which another thread may be using or may have destroyed.
  bool AwaitRecentState();
  bool ChooseThread();
  bool StartTimeLimit();
  bool CheckClientRevisions(const kv::ReadView& view);

  void PostToPool();
  void RunShortRange();
  // Checks access again, because the local permissions may be stale. If no quorum is available, the
  // call fails with `denial`.
  void ReauthorizeAfterLinearizableRead(const absl::Status& denial);
  bool IsAbandonedAt(MonotonicTime now) const;
  MonotonicTime time_limit() const;  // See ClientServerOptions::max_read_duration.
  void FailWith(group::Failure failure);

  const AdmittedCall& call_;
  const CallDeadline& deadline_;
  Owner& owner_;
  const CancellationCheck is_cancelled_{*this};
  const std::shared_ptr<const kv::ReadView>* view_ = nullptr;
  ReadKind kind_ = ReadKind::kNone;
  NextStep next_step_ = NextStep::kRead;
  bool is_linearizable_ = false;
  bool has_authorized_ = false;
  bool has_memory_ = false;       // See RestartWithMemory().
  mutable std::string lost_key_;  // See kv::ReadLimits.
  // A call repeats a failed check after each of these waits only once, so that it cannot loop.
  bool awaited_linearizable_read_ = false;
  kv::Revision awaited_revision_ = 0;
  kv::Revision aligned_revision_ = 0;
  kv::Revision min_revision_ = 0;
  uint64_t round_ = 0;
  MonotonicTime start_time_;
  std::optional<MonotonicTime> first_start_time_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_SCHEDULED_READ_H_
