// The applier owns the state machine's writes: it applies chosen slots in order, many to one engine
// write, and settles what this node's clients wait for. It also knows which changes of the members
// took effect, and keeps the configurations in the state, with the slot that brought them.
//
// It decides when the engine is made durable, too, so that the log can be truncated; the flush
// itself has a worker of its own. When the engine fails, nothing more is applied (host.h).
//
// Thread-safety: all public methods from any thread.
#ifndef SYNOD_SERVICES_GROUP_APPLY_APPLIER_H_
#define SYNOD_SERVICES_GROUP_APPLY_APPLIER_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "common/base/clock.h"
#include "services/group/apply/applied_state.h"
#include "services/group/host.h"
#include "services/group/inbox.h"
#include "services/group/mailbox.h"
#include "services/group/metrics.h"
#include "services/group/requests/pending_table.h"
#include "services/group/requests/read_batcher.h"
#include "services/group/stall_meter.h"
#include "services/group/worker.h"
#include "services/paxos/configuration.h"
#include "services/paxos/message.h"

namespace synod::group {

class Applier {
 public:
  struct Options {
    NodeId self;
    uint64_t window = 0;             // paxos::ReplicaOptions::window
    size_t batch_slots = 256;        // one engine write holds at most so many slots ...
    size_t batch_bytes = 1 << 20;    // ... and about so many bytes
    uint64_t flush_slots = 100'000;  // flush when so many slots ...
    size_t flush_bytes = 128 << 20;  // ... or bytes of values would be lost by a crash
    absl::Duration durable_check_interval =
        absl::Seconds(1);  // between two looks at what would be lost
  };

  // Outlive the applier.
  struct Deps {
    AppliedState* state;
    PendingTable* pending;
    ReadBatcher* reads;
    Inbox* inbox;
    Host* host;
    GroupMetrics* metrics;
    const Clock* clock;
  };

  // `configurations` are those of the state.
  Applier(Options options, const Deps& deps, paxos::ConfigurationHistory configurations,
          Workers& workers);

  void Start();
  void Stop();

  // Slots contiguous with those posted before.
  void Post(std::vector<paxos::ChosenValue> chosen);

  // How a snapshot takes the state's place, while reads go on: after Hold nothing more is applied,
  // until the state has been replaced by one that is durable and newer, or Resume. Values posted
  // before may be in the new one already. Hold returns the slot that is applied.
  Slot Pause();
  void Resume();
  // Precondition: Hold. DataLoss, with nothing changed, when the new state does not say who the
  // members are.
  absl::Status Replace(std::shared_ptr<State> state);

  // Makes a copy of the durable state in `dir`, which must not exist, and says of which slot it is.
  absl::StatusOr<Slot> Checkpoint(const std::string& dir);

  // Makes what is applied durable, and lets go of the history that only a crash could have brought
  // back into use: what lies below the compaction floor. Blocks.
  absl::Status DropHistory();

  // Of values posted and not applied yet.
  size_t backlog_bytes() const { return mailbox_.backlog(); }
  // How long it has been at the same few slots, or at a look at what is durable.
  absl::Duration stalled_for() const { return stall_.Age(); }
  Slot applied() const { return Slot(applied_.load(std::memory_order_acquire)); }

 private:
  // Of this node's own commands.
  struct Results {
    std::vector<PendingTable::Applied> local;
    std::vector<uint64_t> superseded;  // sequences of changes of the members that are void
  };

  absl::Duration RunOnce();
  std::vector<paxos::ChosenValue> TakeBatch();
  void Apply(const std::vector<paxos::ChosenValue>& slots) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // True when the configurations changed.
  bool UpdateConfigurations(const paxos::ChosenValue& chosen, Results& results)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Publish(Slot applied, Results results);
  void CheckDurable(absl::Duration now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  absl::Duration Flush();

  const Options options_;
  const Deps deps_;
  const std::unique_ptr<Worker> worker_;
  const std::unique_ptr<Worker> flusher_;
  Mailbox<paxos::ChosenValue> mailbox_;
  StallMeter stall_;
  std::atomic<uint64_t> applied_;
  std::atomic<bool> flush_due_{false};
  std::deque<paxos::ChosenValue> waiting_;  // the worker's

  absl::Mutex mutex_;  // held while something is applied or replaced
  bool paused_ ABSL_GUARDED_BY(mutex_) = false;
  bool failed_ ABSL_GUARDED_BY(mutex_) = false;
  paxos::ConfigurationHistory configurations_ ABSL_GUARDED_BY(mutex_);
  absl::Duration next_check_ ABSL_GUARDED_BY(mutex_);
  Slot durable_ ABSL_GUARDED_BY(mutex_);
  Slot flush_requested_at_ ABSL_GUARDED_BY(mutex_);  // applied slot when a flush was last asked for
  size_t bytes_since_flush_ ABSL_GUARDED_BY(mutex_) = 0;  // of values
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_APPLY_APPLIER_H_
