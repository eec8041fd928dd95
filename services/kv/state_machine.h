// The replicated state: etcd's MVCC store over an Engine. Deterministic: the same commands at the
// same slots give the same state and the same results on every replica.
//
// Invariants:
//   1. An atomic engine write holds the effects of whole slots, and the last one as applied.
//   2. A view shows the state after some such write, never between.
//   3. Apply of a slot at or below applied() changes nothing (replay after a crash).
//
// Thread-safety: View, Refuses and Hash from any thread; the first two never wait for an Apply. All
// else from one.
#ifndef SYNOD_SERVICES_KV_STATE_MACHINE_H_
#define SYNOD_SERVICES_KV_STATE_MACHINE_H_

#include <cstddef>
#include <cstdint>
#include <limits>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/types/span.h"
#include "common/base/clock.h"
#include "common/base/ids.h"
#include "services/kv/auth/access.h"
#include "services/kv/auth/auth_store.h"
#include "services/kv/command/command.h"
#include "services/kv/read/changes.h"
#include "services/kv/types.h"
#include "services/storage/engine/engine.h"

namespace synod::kv {

// A read that failed: etcd's refusals only; a failing disk is kCorrupt.
template <class T>
struct ReadResult {
  Error error = Error::kNone;
  T response;
};

// Whether nobody waits for a read any more. Asked every few hundred keys that it looks at, on the
// thread that reads; true ends it with kGivenUp.
using IsCancelled = absl::FunctionRef<bool()>;

struct ReadLimits {
  IsCancelled cancelled;
  size_t max_response_bytes =
      std::numeric_limits<size_t>::max();  // more ends it with kAnswerTooLarge
};

// The store frozen after one Apply. Thread-safe; cheap to hold for the length of a request, not
// longer (it pins engine files).
class ReadView {
 public:
  virtual ~ReadView() = default;
  virtual Slot applied() const = 0;
  virtual Revision revision() const = 0;
  virtual Revision compact_revision() const = 0;

  // The pairs go to `take`, the rest into the response; when there is an error, all of it is worth
  // nothing. Precondition: Validate(request) is kNone.
  virtual ReadResult<RangeResponse> Range(const RangeRequest& request, ReadLimits limits,
                                          KeyValueSink sink) const = 0;
  // The same with the pairs in the response.
  ReadResult<RangeResponse> Range(const RangeRequest& request, ReadLimits limits) const;
  ReadResult<RangeResponse> Range(const RangeRequest& request) const {
    return Range(request, {[] { return false; }});
  }

  // Precondition: Validate is kNone and IsReadOnly(request).
  virtual ReadResult<TxnResponse> Txn(const TxnRequest& request, ReadLimits limits) const = 0;
  ReadResult<TxnResponse> Txn(const TxnRequest& request) const {
    return Txn(request, {[] { return false; }});
  }

  // Over the keys as they were at `revision`, or the newest for 0 and less, and over every change
  // from the compaction floor up to it. Equal on replicas that were asked for the same revision and
  // have the same floor, whatever they have applied since; not etcd's number. Reads everything, in
  // constant memory. kCompacted also when a compaction came while it read.
  virtual ReadResult<HashResponse> Hash(Revision revision, IsCancelled cancelled) const = 0;

  // Visits all live keys, ascending, until `visit` returns false. `sub` tells the changes of one
  // revision apart. Reads the newest revision alone, in constant memory.
  using KeyValueVisitor = absl::FunctionRef<bool(const KeyValue& kv, uint32_t sub)>;
  virtual Error Walk(KeyValueVisitor visit, IsCancelled cancelled) const = 0;

  // WalkChanges (changes.h) up to revision(). What lies below compact_revision() may still be there
  // for a while; kCompacted when it is not.
  virtual ReadResult<ChangeCursor> Changes(const ChangeCursor& from,
                                           ChangeReader& reader) const = 0;

  // The alarms of `type`, or all for kNone; by member.
  virtual ReadResult<AlarmResponse> Alarms(AlarmType type) const = 0;

  // Who may do what.
  virtual const AuthStore& auth() const = 0;
  // Whether `asker` may, while authentication is on: kNone, or why not. Only access to the keys of
  // leases reads the engine; `give_up` is called before each seek.
  virtual Error Authorize(const Principal& principal, const RequiredAccess& access,
                          IsCancelled cancelled) const = 0;

  // The result that applying `command` to this state would return without executing it, or nullopt
  // if its write has not executed yet (dedup/lookup.h). Precondition: the header is deduplicated().
  virtual ReadResult<std::optional<Result>> FindRetryResult(const Command& command) const = 0;

  // The leases behind `after` by their ids as unsigned numbers (none is 0), at most so many.
  virtual ReadResult<std::vector<Lease>> Leases(int64_t after, size_t limit) const = 0;
  virtual ReadResult<std::optional<Lease>> FindLease(int64_t id) const = 0;
  // Ascending.
  virtual ReadResult<std::vector<std::string>> KeysOfLease(int64_t id, ReadLimits limits) const = 0;
};

// The commands of one slot, in order. Empty for no-ops and configurations.
struct SlotCommands {
  Slot slot;
  std::vector<absl::string_view> commands;

  // What StateMachine::configurations() is from this slot on; empty: what it was.
  absl::string_view configurations = {};
};

class StateMachine {
 public:
  struct Options {
    // These affect only speed.
    size_t cache_bytes = 16 << 20;  // of recently written versions
    uint32_t bucket_keys = 512;     // at most, in a bucket (buckets.h)
    size_t large_value = 4096;  // bytes; one with more lies apart, written once and never copied

    // Not this: replicas must agree on it. Others than these are for tests.
    DedupLimits dedup{};

    // Measures Result::apply_time and never affects the state. May be null.
    const Clock* clock = nullptr;
  };

  // Loads what the engine holds. DataLoss when that does not add up; FailedPrecondition when it has
  // another format. The engine outlives the state machine.
  static absl::StatusOr<std::unique_ptr<StateMachine>> Open(storage::Engine* engine,
                                                            const Options& options);
  static absl::StatusOr<std::unique_ptr<StateMachine>> Open(storage::Engine* engine) {
    return Open(engine, Options());
  }

  virtual ~StateMachine() = default;

  virtual Slot applied() const = 0;

  // The members of the cluster, part of the state, as bytes that the state machine does not read.
  // Empty until they were given.
  virtual const std::string& configurations() const = 0;

  // Applies consecutive slots, the first being applied()+1 or lower (replays are skipped). Results
  // in order, one per command of the slots that were not skipped. Returns FailedPrecondition if a
  // command cannot be decoded, or the error of the engine. After an error the caller must stop: the
  // failed slot is not applied, and the state machine must not be used again.
  //
  // Responses may be large. `keep(i, bytes)` says whether there is a use and room for the i-th,
  // whose pairs take so much; without it that result is kAnswerDropped. It is not asked about those
  // without pairs.
  using KeepResponse = absl::FunctionRef<bool(size_t result, size_t bytes)>;
  virtual absl::StatusOr<std::vector<Result>> Apply(absl::Span<const SlotCommands> slots,
                                                    KeepResponse keep) = 0;
  absl::StatusOr<std::vector<Result>> Apply(absl::Span<const SlotCommands> slots) {
    return Apply(slots, [](size_t, size_t) { return true; });
  }

  virtual std::shared_ptr<const ReadView> View() const = 0;

  // What Apply would answer now because of an alarm, or because nobody says who asks (kUserEmpty);
  // kNone when neither stands against it. Cheap, so that a write that is bound to be refused need
  // not take room in the log first.
  virtual Error Precheck(const Request& request, const CommandHeader& header) const = 0;

  // The applied slot that would survive a crash now. Also lets go of the history below a compaction
  // floor that would survive; call it now and then, from the thread that applies.
  virtual absl::StatusOr<Slot> DurableApplied() = 0;

  // Erases some of what a compaction has left without a reader. True when there is more. From the
  // thread that applies.
  virtual absl::StatusOr<bool> Sweep() = 0;

  // ReadView::Hash of the newest revision, for tests and the simulator.
  virtual absl::StatusOr<uint32_t> Hash() const = 0;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_STATE_MACHINE_H_
