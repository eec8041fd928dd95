// Repairs the damage that reads, commands and the scrubber find in a member's data:
//
//   - A value is fetched from a peer and rewritten in place while the reader waits. Without a good
//     copy, the value is *lost*, and the repair is retried with backoff.
//   - The *state* is damaged if a table cannot be corrected, a value cannot be rewritten, or the
//     repairs delay readers for too long. It is rebuilt once a peer has verified its own state and
//     the cluster can do without this member, unless a later verification finds no damage.
//   - A damaged segment of the log is deleted once the state has made its slots durable.
//   - The files that identify the member and its cluster are rewritten.
//
// A reader waits for a repair as it would for a slow disk, so lists, watches, backups and commands
// need no retry logic, and all members can have different damage at once. Tables differ between
// members, so the engine corrects them from local parity instead. If no member is intact, each
// keeps its files and logs the command that saves the readable keys.
//
// Repair attaches to the member at these points:
//
//   kv::DamageHandler   A read or a command has found damage.
//   snapshot_handler()  The verification of an incoming snapshot has found a damaged value.
//   SuspectPeer()       A peer has sent a snapshot that is too damaged to install.
//   OnStateFailed()     The applier has stopped (group::Host::OnStateFailure()).
//   CopyValue()         A peer needs a value, or is about to discard its own state.
//   Deps::repair_log    The repairer asks the group to rewrite or discard a part of the log.
//   Deps::move_leader   The repairer asks a damaged leader to let an intact member lead.
//   Deps::rebuild       The repairer asks the member to restart without its state.
//
// Thread safety: RunOnce() must be called from one thread. The other methods are thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_REPAIR_REPAIRER_H_
#define SYNOD_SERVICES_REPLICATION_REPAIR_REPAIRER_H_

#include <atomic>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "absl/synchronization/mutex.h"
#include "common/base/clock.h"
#include "common/log/logger.h"
#include "services/replication/group/pipeline/applied_state.h"
#include "services/replication/interface/node_status.h"
#include "services/replication/interface/value_copy.h"
#include "services/replication/repair/copy_finder.h"
#include "services/replication/repair/drain.h"
#include "services/replication/repair/scrubber.h"
#include "services/store/kv/mvcc/damage.h"

namespace synod::repair {

class Repairer final : public kv::DamageHandler {
 public:
  // Rewrites the damaged small files outside of the state, and returns their number.
  using FileRepair = std::function<absl::StatusOr<int>()>;

  struct Options {
    absl::Duration scrub_interval;  // See Scrubber.
    absl::Duration fetch_timeout;  // How long a reader waits for one peer, apart from the transfer.
    // The number of recent rebuilds by earlier processes. Each one delays the next rebuild further,
    // so that a failing disk does not cause a tight loop of restarts.
    int recent_rebuilds = 0;
    uint64_t startup_repairs = 0;  // Files that were repaired before the member started.
  };

  // All dependencies must outlive the repairer.
  struct Deps {
    const group::AppliedState* state;
    std::function<NodeStatus()> status;  // Must supply `self`, `members` and `chosen`.
    cluster::ValueFetcher fetch_value;
    // Makes the member discard its state. Called at most once.
    std::function<void(std::shared_ptr<group::State> state, absl::Status cause)> rebuild;
    Logger* logger;
    const Clock* clock;
    // Blocks the thread that waits for a good copy. Returns false to abandon the wait.
    std::function<bool(absl::Duration)> wait;
    const storage::AcceptorLog* log = nullptr;  // If null, only the state is repaired.
    std::function<void(Slot discard_through)> repair_log = nullptr;  // See Group::RepairLog().
    std::function<Readers()> readers = [] { return Readers(); };     // Must not block.
    FileRepair repair_files = [] { return 0; };
    // Starts a transfer of leadership to a peer. Does nothing unless this member is the leader.
    std::function<void(NodeId)> move_leader = [](NodeId) {};
  };

  Repairer(const Options& options, Deps deps);

  // Does the background work that is due, and returns the time until the next call. May block.
  absl::Duration RunOnce();
  // Waits for the fetches in progress, and makes later ones fail.
  void Stop() { copies_.Stop(); }

  // Returns the current damage and the totals since startup. Does no I/O.
  cluster::DamageReport report() const;

  // Reports that nothing more can be applied to the state. The rebuild then waits only for clients.
  void OnStateFailed(const absl::Status& cause);
  bool has_state_failed() const { return has_state_failed_; }

  // Serves the ValueFetcher of a peer. `applied` is this member's applied slot. Blocks on disk I/O,
  // but never on another member, so two damaged members cannot wait for each other.
  ValueCopy CopyValue(const kv::VersionId& id, Slot applied);

  // Returns true if the state has just passed a verification. Otherwise, schedules one. The caller
  // is about to discard its state, so lost values delay the result until they have been retried.
  bool RequestVerification();
  // Asks `peer` to do the same. Blocks for up to the fetch timeout.
  void SuspectPeer(NodeId peer) { copies_.Probe(peer).IgnoreError(); }

  // Returns true after a restart for a rebuild, until the new state has overtaken the old one.
  bool awaits_new_state() const { return awaits_new_state_; }

  // See Backend::may_be_damaged().
  bool may_be_damaged() const { return may_be_damaged_; }

  // Repairs the values of an incoming snapshot, whose damage is not caused by the local disk.
  kv::DamageHandler& snapshot_handler() { return snapshot_handler_; }

  // kv::DamageHandler implementation.
  absl::StatusOr<std::string> RepairValue(const kv::DamagedValue& value,
                                          const storage::EngineReader& reader,
                                          bool must_wait) override;
  void OnReadError(const absl::Status& error) override;

 private:
  class SnapshotHandler final : public kv::DamageHandler {
   public:
    explicit SnapshotHandler(CopyFinder* copies) : copies_(*copies) {}
    absl::StatusOr<std::string> RepairValue(const kv::DamagedValue& value,
                                            const storage::EngineReader& reader,
                                            bool must_wait) override;
    void OnReadError(const absl::Status&) override {}

   private:
    CopyFinder& copies_;
  };
  // An unpaced pass over the state.
  struct Verification {
    ScrubPass pass;
    MonotonicTime start_time;
    uint64_t earlier_read_errors;
  };
  // The value repairs since `start_time`.
  struct Burst {
    MonotonicTime start_time = MonotonicTime::InfinitePast();
    int repairs = 0;
    absl::Duration delay = {};
  };
  // Repairs that are close in time probably have the same cause.
  struct Incident {
    MonotonicTime start_time;
    uint64_t repairs = 0;
  };

  void RecordRepair(const kv::DamagedValue& value, const absl::Status& rewrite_status);
  void CountRepairs(uint64_t count) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void MarkStateDamaged(const absl::Status& cause);
  // Records how long a repair took. Returns true if a rebuild would be faster than such repairs.
  bool IsWidespread(absl::Duration delay);

  // The parts of RunOnce().
  void RepairLog();
  void ScrubSmallFiles();
  void Scrub(const group::State& state);
  // Advances the verification, or starts one if it has been requested or the state is damaged.
  void Verify(const group::State& state);
  // Counts the pages that the engine has corrected from parity as repairs.
  void CountCorrections(const group::State& state);
  // Probes the peers, and calls `rebuild` once the damaged state can safely be discarded.
  void MaybeRebuild(const std::shared_ptr<group::State>& state);

  const Options options_;
  const Deps deps_;
  const MonotonicTime min_rebuild_time_;
  CopyFinder copies_;
  SnapshotHandler snapshot_handler_{&copies_};

  // Used only by RunOnce().
  std::weak_ptr<group::State> current_state_;
  std::optional<Scrubber> scrubber_;
  storage::LogRepairStatus log_status_;
  absl::Status small_files_status_;
  MonotonicTime small_files_retry_time_;
  uint64_t corrected_pages_ = 0;
  std::optional<Verification> verification_;
  MonotonicTime next_verification_time_ = MonotonicTime::InfinitePast();
  MonotonicTime next_rebuild_poll_time_ = MonotonicTime::InfinitePast();
  Drain drain_;
  // The chosen slot at the previous poll. A peer that has applied it counts as live. The current
  // slot would be too strict, because a peer under load always lags slightly.
  Slot rebuild_slot_;

  std::atomic<bool> awaits_new_state_{false};
  std::atomic<bool> has_state_failed_{false};
  std::atomic<bool> may_be_damaged_{false};  // Modified only under `mutex_`.
  std::atomic<bool> needs_verification_{false};
  std::atomic<uint64_t> read_errors_{0};          // Modified only under `mutex_`.
  std::atomic<bool> has_rewritten_value_{false};  // Since the last verification began.

  mutable absl::Mutex mutex_;                               // Never held during I/O.
  std::deque<Incident> incidents_ ABSL_GUARDED_BY(mutex_);  // Oldest first.
  absl::Status state_damage_ ABSL_GUARDED_BY(mutex_);
  Burst burst_ ABSL_GUARDED_BY(mutex_);
  MonotonicTime verified_until_ ABSL_GUARDED_BY(mutex_) = MonotonicTime::InfinitePast();
  cluster::DamageReport totals_ ABSL_GUARDED_BY(mutex_);  // report() adds the derived fields.
};

}  // namespace synod::repair

#endif  // SYNOD_SERVICES_REPLICATION_REPAIR_REPAIRER_H_
