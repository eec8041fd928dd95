// Repairs the damage that reads, commands and the scrubber find in a member's state:
//
//   - A value is fetched from a peer and rewritten in place while the reader waits. Without a good
//     copy, the value is *lost*, and the repair is retried with backoff.
//   - If a table is damaged or a value cannot be rewritten, the whole state must be rebuilt. The
//     member keeps serving until the other members can do without it.
//   - A damaged segment of the log is deleted once the state has made its slots durable.
//
// Thread safety: RunOnce() must be called from one thread. The other methods are thread-safe.
#ifndef SYNOD_SERVICES_CLUSTER_REPAIR_REPAIRER_H_
#define SYNOD_SERVICES_CLUSTER_REPAIR_REPAIRER_H_

#include <atomic>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/synchronization/mutex.h"
#include "common/base/clock.h"
#include "common/log/logger.h"
#include "services/cluster/interface/node_status.h"
#include "services/cluster/interface/value_copy.h"
#include "services/cluster/repair/scrubber.h"
#include "services/group/pipeline/applied_state.h"
#include "services/kv/mvcc/damage.h"

namespace synod::cluster {

class Repairer final : public kv::DamageHandler {
 public:
  struct Options {
    absl::Duration scrub_interval;  // See Scrubber.
    absl::Duration fetch_timeout;  // How long a reader waits for one peer, apart from the transfer.
  };

  // All dependencies must outlive the repairer.
  struct Deps {
    const group::AppliedState* state;
    std::function<NodeStatus()> status;  // Must supply `self`, `members` and `chosen`.
    ValueFetcher fetch_value;
    // Makes the member discard its state. Called at most once.
    std::function<void(std::shared_ptr<group::State> state, absl::Status cause)> rebuild;
    Logger* logger;
    const Clock* clock;
    // Blocks the thread that waits for a good copy. Returns false to abandon the wait.
    std::function<bool(absl::Duration)> wait;
    const storage::AcceptorLog* log = nullptr;  // If null, only the state is repaired.
    std::function<void(Slot discard_through)> repair_log = nullptr;  // See Group::RepairLog().
  };

  Repairer(const Options& options, Deps deps) : options_(options), deps_(std::move(deps)) {}

  // Does the background work that is due, and returns the time until the next call. May block.
  absl::Duration RunOnce();
  // Waits for the fetches in progress, and makes later ones fail.
  void Stop();

  DamageReport report() const;

  // kv::DamageHandler implementation.
  absl::StatusOr<std::string> RepairValue(const kv::DamagedValue& value,
                                          const storage::EngineReader& reader,
                                          bool must_wait) override;
  void OnReadError(const absl::Status& error) override;

 private:
  struct LostValue {
    absl::Duration backoff;
    MonotonicTime retry_time;
  };
  // Repairs that are close in time probably have the same cause.
  struct Incident {
    MonotonicTime start_time;
    uint64_t repairs = 0;
  };

  absl::StatusOr<ValueCopy> Fetch(NodeId peer, const kv::VersionId& id, absl::Duration timeout);
  // Returns the first response that has the value, or else that of the most advanced intact peer.
  ValueCopy FetchFromAnyPeer(const kv::DamagedValue& value);
  // Returns a good copy, or records the value as lost.
  std::optional<std::string> FindCopy(const kv::DamagedValue& value);
  void RecordRepair(const kv::DamagedValue& value, const absl::Status& rewrite_status);
  void CountRepairs(uint64_t count) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void MarkStateDamaged(const absl::Status& cause);
  // Returns true if an intact peer has applied `slot`, and the cluster stays available while this
  // member restarts.
  bool CanRebuild(Slot slot);
  // Waits for a good copy. Returns DataLoss once only a new state can help.
  absl::StatusOr<std::string> AwaitCopy(const kv::DamagedValue& value);

  // The parts of RunOnce().
  void RetryLostValues();
  void RepairLog();
  void Scrub(const group::State& state);
  void ConfirmReadError(const group::State& state);

  const Options options_;
  const Deps deps_;

  // Used only by RunOnce().
  std::weak_ptr<group::State> current_state_;
  std::optional<Scrubber> scrubber_;
  storage::LogRepairStatus log_status_;
  MonotonicTime next_confirmation_time_ = MonotonicTime::InfinitePast();
  bool is_rebuilding_ = false;
  std::optional<Slot> rebuild_slot_;  // The peers must have applied it by the next call.

  absl::Mutex fetch_mutex_;  // Shared by the fetches in progress.
  std::atomic<bool> is_stopped_{false};
  std::atomic<bool> has_read_error_{false};

  mutable absl::Mutex mutex_;  // Never held during I/O.
  std::map<kv::VersionId, LostValue> lost_values_ ABSL_GUARDED_BY(mutex_);
  std::map<NodeId, MonotonicTime> skip_peer_until_ ABSL_GUARDED_BY(mutex_);
  std::deque<Incident> incidents_ ABSL_GUARDED_BY(mutex_);  // Oldest first.
  absl::Status state_damage_ ABSL_GUARDED_BY(mutex_);
  DamageReport totals_ ABSL_GUARDED_BY(mutex_);  // report() adds the derived fields.
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_CLUSTER_REPAIR_REPAIRER_H_
