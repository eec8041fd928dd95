// The replicated state machine, which implements etcd's MVCC store on an Engine. It is
// deterministic, so the same commands in the same slots produce the same state and results on every
// replica.
//
// Invariants:
//   1. Each atomic engine write covers whole log slots and includes the new value of applied().
//   2. A view shows the state after such a write, never an intermediate state.
//   3. Applying a slot at or below applied() is a no-op, so replay after a crash is safe.
//   4. A change of the cluster version is durable when Apply() returns.
//
// Thread safety: View(), Precheck(), Hash() and garbage_bytes() are thread-safe. View() and
// Precheck() never wait for Apply(). All other methods require external synchronization.
#ifndef SYNOD_SERVICES_STORE_KV_STATE_MACHINE_H_
#define SYNOD_SERVICES_STORE_KV_STATE_MACHINE_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <limits>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/types/span.h"
#include "common/base/clock.h"
#include "common/base/ids.h"
#include "services/storage/engine/engine.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/model/log_digest.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/read_view.h"

namespace synod::kv {

// The commands in one slot of the Paxos log, in order. `commands` is empty if the slot holds a
// no-op or a membership change.
struct SlotCommands {
  Slot slot;
  std::vector<absl::string_view> commands;

  // The value of StateMachine::configurations() from this slot on. Empty means unchanged.
  absl::string_view configurations = {};
};

class StateMachine {
 public:
  struct Options {
    // These options affect only performance.
    size_t cache_bytes = 16 << 20;   // capacity of the cache of recently written versions
    uint32_t max_bucket_keys = 512;  // maximum number of keys per bucket (mvcc/buckets.h)
    // A delete that copies at most this much to the history always removes its keys individually,
    // because bulk deletes would split the buckets into too many parts.
    size_t small_delete_bytes = 32 << 10;
    // All values are stored in the value log. The newest version of a key also holds a copy of a
    // value of up to this many bytes, which saves a read.
    size_t small_value_threshold = 128;
    uint64_t value_file_bytes = 32 << 20;  // size at which a file of the value log is sealed
    // Returns how much disk space garbage collection may currently use for copies of values.
    std::function<uint64_t()> spare_disk_bytes = std::numeric_limits<uint64_t>::max;
    // Garbage collection leaves less garbage as the engine approaches this size. 0 means no limit.
    uint64_t quota_bytes = 0;

    // Replaces the limits of the cluster version. They affect results and must be the same on all
    // replicas. Only tests set this option.
    std::optional<DedupLimits> dedup{};

    // Measures Result::apply_time and `compaction_grace`. It never affects the state. May be null.
    const Clock* clock = nullptr;
    // How long the last view before a compaction remains available to change_feed.h. This delays
    // only the release of disk space. A defragmentation cuts it to 1 s. Ignored without `clock`.
    absl::Duration compaction_grace = absl::Seconds(3);  // Several polls of the backup agent.

    // Lets Open() succeed if the end of the history is unreadable. A replica must not set this.
    bool tolerates_lost_history = false;
  };

  // Loads the state from `engine`, which must outlive the state machine. Returns DataLoss if the
  // stored state is inconsistent, and FailedPrecondition if its format is not supported.
  static absl::StatusOr<std::unique_ptr<StateMachine>> Open(storage::Engine* engine,
                                                            const Options& options);
  static absl::StatusOr<std::unique_ptr<StateMachine>> Open(storage::Engine* engine) {
    return Open(engine, Options());
  }

  virtual ~StateMachine() = default;

  virtual Slot applied() const = 0;  // Returns the last applied slot.
  // Returns that slot with its digest. Thread-safe. Unlike View(), never waits for the disk.
  virtual std::pair<Slot, LogDigest> applied_log() const = 0;

  // Returns the cluster version. Thread-safe, and never waits for the disk.
  virtual ClusterVersion cluster_version() const = 0;

  // Returns the cluster membership, which the state machine stores as opaque bytes. Empty until a
  // slot sets it.
  virtual const std::string& configurations() const = 0;

  // Applies consecutive slots. The first slot must be at most applied() + 1, and slots that are
  // already applied are skipped. Returns one result per applied command, in order. Returns
  // FailedPrecondition if a command cannot be decoded. Engine errors are passed through. After an
  // error, the failed slot is not applied and the state machine must not be used again.
  //
  // `should_keep` lets the caller limit the memory used by large responses. For each result that
  // contains key-value pairs, the filter receives the result's index and size. If it returns false,
  // the response is discarded and the result's error is set to kResponseDropped.
  using ResponseFilter = absl::FunctionRef<bool(size_t result_index, size_t bytes)>;
  virtual absl::StatusOr<std::vector<Result>> Apply(absl::Span<const SlotCommands> slots,
                                                    ResponseFilter should_keep) = 0;
  absl::StatusOr<std::vector<Result>> Apply(absl::Span<const SlotCommands> slots) {
    return Apply(slots, [](size_t, size_t) { return true; });
  }

  virtual std::shared_ptr<const ReadView> View() const = 0;

  // Returns an error if an active alarm blocks `request` or if credentials are missing
  // (kUserEmpty). This cheap check lets the caller reject such writes before they enter the log.
  // Alarms do not block a request that this shard does not serve, so that it can be redirected.
  virtual Error Precheck(const Request& request, const CommandHeader& header) const = 0;

  // Returns the last applied slot that would survive a crash. As a side effect, drops the history
  // below the most recent durable compaction revision, unless a view needs it. Call it
  // periodically.
  virtual absl::StatusOr<Slot> DurableAppliedSlot() = 0;

  // Returns the lowest compaction revision of any view, as of the last DurableAppliedSlot().
  virtual Revision min_viewed_compact_revision() const = 0;

  // Garbage-collects one batch of the data that compaction has made unreachable. Returns true if
  // there is more to collect.
  virtual absl::StatusOr<bool> Sweep() = 0;

  // Sweep() normally leaves garbage in files that hold mostly live values. SetDefragmenting(true)
  // makes it also rewrite those files once. is_defragmenting() returns true until that pass has
  // ended or has been canceled with SetDefragmenting(false).
  virtual void SetDefragmenting(bool enable) = 0;
  virtual bool is_defragmenting() const = 0;

  // Returns the size of the garbage that the last pass of Sweep() left in place.
  virtual uint64_t garbage_bytes() const = 0;

  // Makes commands and future views use `handler`, which must outlive them. May be null.
  virtual void SetDamageHandler(DamageHandler* /*handler*/) {}

  // Returns HashStore() of the newest revision. For tests and the simulator.
  virtual absl::StatusOr<uint32_t> Hash() const = 0;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_STATE_MACHINE_H_
