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
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <variant>

#include "absl/status/status.h"
#include "common/base/monotonic_time.h"
#include "services/replication/group/requests/outcome.h"
#include "services/store/kv/auth/access.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/read_view.h"

namespace synod::api {

class Call;

enum class ReadKind : uint8_t {
  kNone,        // The call has no current read.
  kPoint,       // A cheap read, such as a single-key lookup. Runs on the event loop.
  kShortRange,  // Tries the event loop if that has time to spare, and continues as kRange.
  kRange,       // Runs on a thread pool, which bounds the number of concurrent reads.
  kLarge,       // A kPoint or kRange read that was restarted. See scheduling/large_reads.h.
  kFullScan,    // Reads the entire store. Only one runs at a time.
};

struct ReadOptions {
  kv::RequiredAccess access = {};  // By default, the root role.
  // If true, or if the view is older than the client's synod-min-revision, the read first waits
  // until the view reflects all acknowledged writes.
  bool linearizable = true;
  ReadKind kind = ReadKind::kPoint;
  // Receives any error of the read or of sending its response, and must end the call. If null, the
  // call fails with the error.
  std::function<void(const absl::Status&)> on_error = nullptr;
};

// Each run gets a fresh copy of the function, so state that must survive a restart lives elsewhere.
using ReadFunction = std::function<void(const kv::ReadView&)>;

class ScheduledRead {
 public:
  // `call` must own this object.
  explicit ScheduledRead(Call* call) : call_(*call) {}

  // Reads the synod-min-revision metadata. Returns InvalidArgument if it is malformed.
  absl::Status ParseMetadata();

  // These methods implement Call::Read() and Call::ReadKeys().
  void Start(ReadOptions options, ReadFunction read);
  void StartOnKeys(const kv::RangeRequest* range, ReadKind kind, ReadFunction read);
  void StartOnKeys(const kv::TxnRequest* txn, ReadKind kind, ReadFunction read);
  // Runs the latest read again, on a thread pool and without waiting for a quorum. Must be called
  // on the event loop.
  void Repeat() { Run(/*linearizable=*/false, ReadKind::kRange); }

  // Passes `status` to ReadOptions::on_error, or fails the call with it.
  void Fail(const absl::Status& status);
  // Like Fail(), but restarts a read that merely exceeded the limits for small reads.
  void FailOrRestart(kv::Error error);
  // Restarts a large read for which the call has reserved the response memory.
  void RestartWithMemory() {
    has_memory_ = true;
    RunFrom(Stage::kChooseThread);
  }
  // Ends the current read, so that later errors neither restart it nor go to its `on_error`.
  void Finish() {
    kind_ = ReadKind::kNone;
    on_error_ = nullptr;
  }

  // Restarts the read once this shard has caught up with `revision` (see AwaitRevision()). Returns
  // false if there are no shards, or if the call has already waited for that revision.
  bool RestartAtRevision(kv::Revision revision);
  // Returns the revision that the restart has found all shards to have reached, or 0.
  kv::Revision aligned_revision() const { return aligned_revision_; }

  // Must be called if the function of Call::ReadKeys() finds no key. Clients learn the current
  // revision from such a result, so it may need a newer view. Returns true if the read has been
  // restarted for that reason.
  bool RestartEmptyRead(const kv::ReadView& view);

  // Returns whether `view` grants the permissions of the latest read. If not, either fails that
  // read or restarts it with a newer view. Intended for calls that send data between reads.
  bool CheckAccess(const kv::ReadView& view);

  // Returns the limits of the current read. The result must not outlive this object.
  kv::ReadLimits limits() const;
  // Returns whether the client has disconnected or the read's deadline has expired. As in etcd, the
  // server's request timeout does not apply to a read that has already started.
  bool IsAbandoned() const;

  // These two methods may be called only while the read's function runs. They return its view, and
  // the revision that its response must report. That revision is older than the view in a replay,
  // and if the keys are leaving this shard.
  std::shared_ptr<const kv::ReadView> view() const { return *view_; }
  kv::Revision revision() const { return revision_; }

  ReadKind kind() const { return kind_; }
  bool is_small() const { return kind_ >= ReadKind::kPoint && kind_ <= ReadKind::kRange; }
  // See RequestProgress.
  uint64_t round() const { return round_; }
  std::optional<MonotonicTime> first_start_time() const { return first_start_time_; }

 private:
  // The stages at which a read can start or resume.
  enum class Stage : uint8_t { kAwaitRecentState, kChooseThread, kExecute };
  // What is read. The permissions for keys are computed only if authentication is enabled.
  using Subject = std::variant<const kv::RangeRequest*, const kv::TxnRequest*, kv::RequiredAccess>;

  // Returns true if the read is abandoned, or is a small read that has exceeded its time limit.
  // While the read runs, several threads may call it at once.
  struct CancellationCheck {
    bool operator()() const;
    const ScheduledRead& read;
  };

  bool is_on_loop() const { return kind_ == ReadKind::kPoint || kind_ == ReadKind::kShortRange; }

  void Run(bool linearizable, ReadKind kind);
  void RunFrom(Stage first);
  void ResumeAfterWait(group::Failure failure);

  // The stages, besides CheckAccess(). Each returns true if the next one may run at once.
  // Otherwise, it has failed the call or continued the read by itself. The caller must then no
  // longer access this object, which another thread may be using or may have destroyed.
  bool AwaitRecentState();
  bool ChooseThread();
  bool StartTimeLimit();
  bool CheckClientRevisions(const kv::ReadView& view);
  bool PlaceKeys(const kv::ReadView& view);

  kv::RequiredAccess RequiredAccess() const;
  void PostToPool();
  void RunShortRange();
  // Checks access again, because the local permissions may be stale. If no quorum is available, the
  // call fails with `denial`.
  void ReauthorizeAfterLinearizableRead(const absl::Status& denial);
  bool IsAbandonedAt(MonotonicTime now) const;
  MonotonicTime time_limit() const;  // See ClientServerOptions::max_read_duration.
  void FailWith(group::Failure failure);

  Call& call_;
  Subject subject_;
  ReadFunction read_;
  std::function<void(const absl::Status&)> on_error_;
  const CancellationCheck is_cancelled_{*this};
  const std::shared_ptr<const kv::ReadView>* view_ = nullptr;
  ReadKind kind_ = ReadKind::kNone;
  kv::Revision revision_ = 0;
  bool is_linearizable_ = false;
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
