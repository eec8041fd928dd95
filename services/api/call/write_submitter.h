// Submits the writes of one RPC. For each write, it checks alarms and permissions against the local
// state, waits for the write scheduler (scheduling/write_scheduler.h), and proposes the command.
// RunFrom() shows these stages in order.
//
// The command carries the caller's principal. The state machine checks permissions when it applies
// the write (see kv/auth/access.h). The local checks are only an optimization: they avoid logging
// writes that would be rejected anyway. Only the state machine rejects a write for belonging to
// another shard, because an earlier attempt may still be in flight.
//
// Thread safety: used by one thread at a time.
#ifndef SYNOD_SERVICES_API_CALL_WRITE_SUBMITTER_H_
#define SYNOD_SERVICES_API_CALL_WRITE_SUBMITTER_H_

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <utility>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "services/api/call/call_audit.h"
#include "services/api/call/scheduled_read.h"
#include "services/api/scheduling/write_scheduler.h"
#include "services/api/telemetry/phases.h"
#include "services/replication/group/requests/outcome.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/model/types.h"

namespace synod::api {

// Receives the result of a write that has been applied locally without an error, or else the error
// for the client.
using WriteCallback = std::function<void(absl::StatusOr<kv::Result>)>;

class WriteSubmitter {
 public:
  // `call` must own this object.
  explicit WriteSubmitter(Call* call) : call_(*call) {}

  // Reads the metadata that deduplicates the next write: synod-request-id, which the client
  // chooses, and synod-session, which a balancer assigns. Returns InvalidArgument if it is
  // malformed.
  absl::Status ParseMetadata();

  // Sets the session that the next write belongs to, and returns the previous setting.
  std::optional<kv::SessionWrite> ExchangeSession(std::optional<kv::SessionWrite> session) {
    return std::exchange(header_.session, session);
  }

  // Causes all later writes to be submitted on behalf of this member rather than the client. Such
  // writes are exempt from permission checks.
  void ActAsMember();

  // Makes the next write record the range deletes of `request`, which must outlive it.
  template <class Request>
  void AuditRangeDeletes(const Request& request) {
    range_deletes_ = RangeDeleteAudit(&request);
  }

  // Makes `handler` receive the result of the next write if that is applied after it has failed.
  void SetLateResultHandler(group::LateResultHandler handler) {
    late_handler_ = std::make_unique<group::LateResultHandler>(std::move(handler));
  }

  // Proposes `request`, unless an alarm blocks it or the caller lacks permission. The local state
  // may be stale, so a failed check is repeated after a linearizable read. The write is rejected
  // only if the check fails again. Once a write of the RPC has passed these checks, the later ones
  // skip them. `then` runs once, on any thread.
  void Submit(kv::Request request, WriteCallback then);

  // Returns whether any write of this RPC has been proposed.
  bool has_proposed() const { return has_proposed_; }
  // Returns whether any write of this RPC has been applied.
  bool has_written() const { return has_written_; }
  // Returns nullopt until the backend has completed or rejected a write.
  const std::optional<WriteProgress>& progress() const { return progress_; }

 private:
  enum class Stage : uint8_t {
    kAdmit,
    kCheckKeySize,
    kConsultShards,
    kCheckForDamage,
    kEstimateCost,
    kAwaitTurn,
    kPropose,
  };
  // A read that prepares the write. Returns Cancelled if it exceeds its limits, and otherwise the
  // status with which the write must fail, or OK.
  using Preparation = absl::Status (WriteSubmitter::*)(const kv::ReadView&, kv::ReadLimits);

  void RunFrom(Stage first);
  // Continues after the stage that was waiting.
  void Resume();

  // The stages. Each returns true if the next one may run at once. Otherwise, it has completed the
  // write, or a callback will complete it or call Resume(). The caller must then no longer access
  // this object, which another thread may be using or may have destroyed.
  bool Admit();
  bool CheckKeySize();
  bool ConsultShards();
  bool CheckForDamage();
  bool EstimateCost();
  bool AwaitTurn();
  void Propose();

  // Returns an error if the local state shows that the write would be rejected. Also identifies the
  // caller if the write requires a principal.
  absl::Status Precheck();
  // Completes a deduplicated write without proposing it. If an earlier attempt of the write was
  // applied, responds with the stored result. Otherwise, fails with `rejection`. Must be called
  // after a linearizable read.
  void RejectUnlessApplied(kv::Error rejection);
  // Rejects a transaction that compares too many deleted keys. Their number varies over time and
  // between members, so an earlier attempt may have been applied. A retry then gets its result.
  void RejectForDeadKeys();
  // Gives a revocation an allowance for the keys that its lease has now, so that it usually needs
  // no unbounded follow-up write.
  void CountLeaseKeys(int64_t lease);

  // Runs `preparation` as a read of `kind`, which is kPoint, kRange or kLarge. A read that is too
  // slow starts again as the next of these kinds. Both methods return what a stage returns.
  bool Prepare(Preparation preparation, ReadKind kind);
  bool PrepareOnThisThread(Preparation preparation, ReadKind kind);
  // Rejects a write that this member could not apply, because all members may share the damage.
  absl::Status ProbeAndCheckValues(const kv::ReadView& view, kv::ReadLimits limits);
  // See kv::CheckValues().
  absl::Status CheckValues(const kv::ReadView& view, kv::ReadLimits limits);

  // Returns whether the client has canceled the write. A write on behalf of this member cannot be
  // canceled, because it cleans up after a client that may have disconnected.
  bool IsCancelled() const;
  void OnOutcome(group::ProposeOutcome&& outcome);
  // Passes the result of a successful write to `then_`, once the other shards are aligned to it.
  void Acknowledge(kv::Result&& result);
  void Fail(const absl::Status& status);
  void FailWith(group::Failure failure);
  void FailWithTooManyComparedKeys();

  Call& call_;
  WriteCallback then_;  // Null unless a write is pending.
  RangeDeleteAudit range_deletes_;
  std::unique_ptr<group::LateResultHandler> late_handler_;
  std::optional<kv::Request> request_;  // Moved into the command by Propose().
  kv::CommandHeader header_;
  Stage stage_ = Stage::kAdmit;
  bool has_proposed_ = false;
  WriteQueue::Write write_;  // Describes the latest write.
  std::optional<WriteProgress> progress_;
  bool has_written_ = false;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_WRITE_SUBMITTER_H_
