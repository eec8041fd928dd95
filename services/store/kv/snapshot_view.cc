#include "services/store/kv/snapshot_view.h"

#include <optional>
#include <string>
#include <utility>

#include "services/store/kv/mvcc/format.h"
#include "services/store/kv/mvcc/versions.h"
#include "services/store/kv/read/range.h"
#include "services/store/kv/txn.h"

namespace synod::kv {
namespace {

constexpr int kKeysPerCancellationCheck = 256;

// Wraps a Versions object (the read interface to the stored key versions, see mvcc/versions.h) for
// the duration of one read. Once the read is canceled, walks and reads of values return a
// Cancelled status. The other lookups do not check for cancellation, because the check would cost
// more than the lookup.
class CancellableVersions final : public Versions {
 public:
  CancellableVersions(const Versions& versions, IsCancelled is_cancelled,
                      std::string* lost_key = nullptr)
      : versions_(versions), is_cancelled_(is_cancelled), lost_key_(lost_key) {}
  CancellableVersions(const Versions& versions, const ReadLimits& limits)
      : versions_(versions),
        is_cancelled_(limits.is_cancelled),
        lost_key_(limits.lost_key),
        may_repair_(limits.may_repair) {}

  absl::StatusOr<bool> GetNewest(absl::string_view key, std::string* bytes) const override {
    return versions_.GetNewest(key, bytes);
  }

  absl::Status WalkNewest(absl::string_view lower, absl::string_view upper,
                          BytesVisitor visit) const override {
    bool aborted = false;
    absl::Status status =
        versions_.WalkNewest(lower, upper, [&](absl::string_view key, absl::string_view bytes) {
          aborted = ++visited_key_count_ % kKeysPerCancellationCheck == 0 && is_cancelled_();
          return !aborted && visit(key, bytes);
        });
    return aborted ? absl::CancelledError("read canceled") : status;
  }

  absl::Status GetHistory(Position position, absl::string_view key,
                          std::string* bytes) const override {
    return versions_.GetHistory(position, key, bytes);
  }

  absl::StatusOr<std::string> ReadValues(storage::ValueExtent extent) const override {
    if (is_cancelled_()) return absl::CancelledError("read canceled");
    return versions_.ReadValues(extent);
  }

  bool PrefetchValues(storage::ValueExtent extent) const override {
    return versions_.PrefetchValues(extent);
  }

  absl::StatusOr<std::string> RepairValue(const DamagedValue& value,
                                          bool must_wait) const override {
    if (!may_repair_) return absl::CancelledError("the read needs a repair");
    absl::StatusOr<std::string> copy = versions_.RepairValue(value, must_wait);
    if (!copy.ok() && lost_key_ != nullptr) *lost_key_ = value.id.key;
    return copy;
  }

  absl::Status WalkHistory(Position from, Position to, HistoryVisitor visit) const override {
    bool aborted = false;
    absl::Status status = versions_.WalkHistory(
        from, to, [&](Position position, absl::string_view key, const HistoryRecord& record) {
          aborted = ++visited_key_count_ % kKeysPerCancellationCheck == 0 && is_cancelled_();
          return !aborted && visit(position, key, record);
        });
    return aborted ? absl::CancelledError("read canceled") : status;
  }

  absl::StatusOr<bool> GetMeta(absl::string_view key, std::string* bytes) const override {
    return versions_.GetMeta(key, bytes);
  }

  absl::Status WalkMeta(absl::string_view lower, absl::string_view upper,
                        BytesVisitor visit) const override {
    if (is_cancelled_()) return absl::CancelledError("read canceled");
    return versions_.WalkMeta(lower, upper, visit);
  }

  const Buckets& buckets() const override { return versions_.buckets(); }
  HistoryCache* history_cache() const override { return versions_.history_cache(); }
  const KeyOwnership* ownership() const override { return versions_.ownership(); }

 private:
  const Versions& versions_;
  const IsCancelled is_cancelled_;
  std::string* const lost_key_;
  const bool may_repair_ = true;
  mutable int64_t visited_key_count_ = 0;  // Keys visited by all walks of this read.
};

// Sets the revision of each range in `txn` that would read the newest state.
void SetDefaultRevision(Revision revision, TxnRequest& txn) {
  for (auto* branch : {&txn.success, &txn.failure}) {
    for (Operation& operation : *branch) {
      if (auto* nested = std::get_if<TxnRequest>(&operation)) SetDefaultRevision(revision, *nested);
      auto* range = std::get_if<RangeRequest>(&operation);
      if (range != nullptr && range->revision <= 0) range->revision = revision;
    }
  }
}

class SnapshotView final : public ReadView {
 public:
  SnapshotView(std::shared_ptr<const storage::EngineReader> snapshot,
               const absl::Status& open_status, const MemoryState& memory,
               std::shared_ptr<const std::atomic<Revision>> dropped_revision)
      : snapshot_(std::move(snapshot)),
        buckets_(memory.buckets),
        auth_(memory.auth),
        alarms_(memory.alarms),
        shard_(memory.shard),
        cache_(memory.cache),
        history_cache_(memory.history_cache),
        history_pin_(memory.history_pin),
        before_compaction_(memory.before_compaction),
        dropped_revision_(std::move(dropped_revision)),
        versions_(*snapshot_, *buckets_, *dropped_revision_,
                  {cache_.get(), memory.batch, history_cache_.get()}) {
    set_contents({.applied = memory.applied,
                  .bounds = memory.bounds,
                  .cluster_version = memory.cluster_version,
                  .open_error = open_status.ok() ? Error::kNone : ClassifyReadError(open_status),
                  .auth = memory.auth.get(),
                  .alarms = memory.alarms.get(),
                  .shard_state = memory.shard == nullptr ? nullptr : &memory.shard->state(),
                  .versions = &versions_});
    versions_.set_damage_handler(memory.damage_handler);
    if (shard_ != nullptr) versions_.set_ownership(&shard_->ownership());
    if (!is_readable()) ToReadError(open_status);
  }

  Error ReadVersions(ReadLimits limits,
                     absl::FunctionRef<absl::Status(const Versions&)> read) const override {
    if (!is_readable()) return open_error();
    const absl::Status status = read(CancellableVersions(versions_, limits));
    return status.ok() ? Error::kNone : ToReadError(status);
  }

  ReadResult<RangeResponse> Range(const RangeRequest& request, ReadLimits limits,
                                  KeyValueSink sink) const override {
    if (const Error error = CheckCanServe(request); error != Error::kNone)
      return std::unexpected(error);
    const CancellableVersions versions(versions_, limits);
    RequestBudget budget(limits.max_response_bytes);
    return FinishRead(ExecuteRange(versions, request, revision(), budget, sink), budget);
  }

  ReadResult<RangeResponse> BeginRange(RangeCursor& cursor, ReadLimits limits,
                                       RangeSinks sinks) const override {
    if (const Error error = CheckCanServe(cursor.request); error != Error::kNone)
      return std::unexpected(error);
    const CancellableVersions versions(versions_, limits);
    RequestBudget budget(limits.max_response_bytes);
    return FinishRead(kv::BeginRange(versions, revision(), budget, sinks, cursor), budget);
  }

  Error ContinueRange(RangeCursor& cursor,
                      absl::FunctionRef<bool(const KeyValueView&)> sink) const override {
    if (const Error error = CheckCanServe(cursor.request); error != Error::kNone) return error;
    const auto never = [] { return false; };
    const CancellableVersions versions(versions_, never, &cursor.lost_key);
    const absl::Status status = kv::ContinueRange(versions, revision(), sink, cursor);
    return status.ok() ? Error::kNone : ToReadError(status);
  }

  ReadResult<TxnResponse> TxnAt(Revision read_revision, const TxnRequest& request,
                                ReadLimits limits) const override {
    if (!is_readable()) return std::unexpected(open_error());
    if (read_revision < compact_revision()) return std::unexpected(Error::kCompacted);
    if (read_revision > revision()) return std::unexpected(Error::kFutureRevision);
    const CancellableVersions versions(versions_, limits);
    RequestBudget budget(limits.max_response_bytes);
    CompareEvaluator evaluator(versions, budget);
    if (read_revision < revision()) evaluator.set_read_bound(ReadBoundAfter(read_revision));
    const absl::StatusOr<TxnPath> path = ChooseBranches(request, evaluator);
    if (!path.ok()) return std::unexpected(ToReadError(path.status()));
    const absl::StatusOr<Error> error = CheckTxn(versions, request, *path, bounds());
    if (!error.ok()) return std::unexpected(ToReadError(error.status()));
    if (*error != Error::kNone) return std::unexpected(*error);
    std::optional<TxnRequest> pinned;
    if (read_revision < revision()) SetDefaultRevision(read_revision, pinned.emplace(request));
    absl::StatusOr<TxnResponse> response =
        RunReadOnlyTxn(versions, pinned ? *pinned : request, *path, bounds(), budget);
    if (!response.ok()) return std::unexpected(ToReadError(response.status()));
    return *std::move(response);
  }

  std::shared_ptr<const ReadView> BeforeCompaction() const override {
    return before_compaction_.lock();
  }

  Error Authorize(const Principal& principal, const RequiredAccess& access,
                  IsCancelled is_cancelled) const override {
    const CancellableVersions versions(versions_, is_cancelled);
    const absl::StatusOr<Error> error = CheckAccess(*auth_, principal, access, versions);
    return error.ok() ? *error : ToReadError(error.status());
  }

 private:
  Error CheckCanServe(const RangeRequest& request) const {
    return is_readable() ? CheckRevision(request, bounds()) : open_error();
  }

  template <class T>
  ReadResult<T> FinishRead(absl::StatusOr<T> response, const RequestBudget& budget) const {
    if (budget.error() != Error::kNone) return std::unexpected(budget.error());
    if (response.ok()) return *std::move(response);
    return std::unexpected(ToReadError(response.status()));
  }

  const std::shared_ptr<const storage::EngineReader> snapshot_;
  const std::shared_ptr<const Buckets> buckets_;
  const std::shared_ptr<const AuthStore> auth_;
  const std::shared_ptr<const Alarms> alarms_;
  const std::shared_ptr<const ShardRecord> shard_;
  const std::shared_ptr<const VersionCache> cache_;
  const std::shared_ptr<HistoryCache> history_cache_;
  const std::shared_ptr<const Revision> history_pin_;
  const std::weak_ptr<const ReadView> before_compaction_;
  const std::shared_ptr<const std::atomic<Revision>> dropped_revision_;  // See EngineVersions.
  EngineVersions versions_;
};

}  // namespace

std::shared_ptr<const ReadView> OpenView(
    storage::Engine& engine, const MemoryState& newest, const MemoryState& next,
    std::shared_ptr<const std::atomic<Revision>> dropped_revision) {
  std::shared_ptr<const storage::EngineReader> snapshot = engine.Snapshot();
  std::string bytes;
  const absl::StatusOr<bool> found = snapshot->Get(storage::Column::kMeta, kStateKey, &bytes);
  State state;
  absl::Status status = found.status();
  if (found.ok() && !(*found && DecodeState(bytes, &state)))
    status = CorruptRecordError("state", kStateKey);
  // Even a view that cannot be read must not pass for an empty store.
  const MemoryState& memory = status.ok() && state.batch_number == next.batch ? next : newest;
  return std::make_shared<SnapshotView>(std::move(snapshot), status, memory,
                                        std::move(dropped_revision));
}

}  // namespace synod::kv
