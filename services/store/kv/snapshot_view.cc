#include "services/store/kv/snapshot_view.h"

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "services/store/kv/alarms.h"
#include "services/store/kv/auth/logins.h"
#include "services/store/kv/dedup/lookup.h"
#include "services/store/kv/lease/leases.h"
#include "services/store/kv/mvcc/format.h"
#include "services/store/kv/mvcc/versions.h"
#include "services/store/kv/probe_write.h"
#include "services/store/kv/read/range.h"
#include "services/store/kv/read/state_hash.h"
#include "services/store/kv/shard/command_placement.h"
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
  SnapshotView(std::shared_ptr<const storage::EngineReader> snapshot, const State* state,
               const MemoryState& memory,
               std::shared_ptr<const std::atomic<Revision>> dropped_revision)
      : snapshot_(std::move(snapshot)),
        buckets_(memory.buckets),
        auth_(memory.auth),
        shard_(memory.shard),
        cache_(memory.cache),
        history_cache_(memory.history_cache),
        history_pin_(memory.history_pin),
        before_compaction_(memory.before_compaction),
        cluster_version_(memory.cluster_version),
        dropped_revision_(std::move(dropped_revision)),
        state_(state == nullptr ? State() : *state),
        is_readable_(state != nullptr) {
    versions_.set_damage_handler(memory.damage_handler);
    if (shard_ != nullptr) versions_.set_ownership(&shard_->ownership());
    if (!is_readable_) ToReadError(CorruptRecordError("state", kStateKey));
  }

  Slot applied() const override { return state_.applied; }
  Revision revision() const override { return state_.revision; }
  Revision compact_revision() const override { return state_.compact_revision; }
  ClusterVersion cluster_version() const override { return cluster_version_; }

  const shardpb::ShardState* shard_state() const override {
    return shard_ == nullptr ? nullptr : &shard_->state();
  }

  Error ReadVersions(ReadLimits limits,
                     absl::FunctionRef<absl::Status(const Versions&)> read) const override {
    if (!is_readable_) return Error::kUnreadable;
    const absl::Status status = read(CancellableVersions(versions_, limits));
    return status.ok() ? Error::kNone : ToReadError(status);
  }

  ReadResult<RangeResponse> Range(const RangeRequest& request, ReadLimits limits,
                                  KeyValueSink sink) const override {
    if (const Error error = CheckReadable(request); error != Error::kNone) return {error, {}};
    const CancellableVersions versions(versions_, limits);
    RequestBudget budget(limits.max_response_bytes);
    return ToReadResult(ExecuteRange(versions, request, state_.revision, budget, sink), budget);
  }

  ReadResult<RangeResponse> BeginRange(RangeCursor& cursor, ReadLimits limits,
                                       RangeSinks sinks) const override {
    if (const Error error = CheckReadable(cursor.request); error != Error::kNone)
      return {error, {}};
    const CancellableVersions versions(versions_, limits);
    RequestBudget budget(limits.max_response_bytes);
    return ToReadResult(kv::BeginRange(versions, state_.revision, budget, sinks, cursor), budget);
  }

  Error ContinueRange(RangeCursor& cursor,
                      absl::FunctionRef<bool(const KeyValueView&)> sink) const override {
    if (const Error error = CheckReadable(cursor.request); error != Error::kNone) return error;
    const auto never = [] { return false; };
    const CancellableVersions versions(versions_, never, &cursor.lost_key);
    const absl::Status status = kv::ContinueRange(versions, state_.revision, sink, cursor);
    return status.ok() ? Error::kNone : ToReadError(status);
  }

  int64_t DeadKeysIn(KeyRange range, bool is_historical) const override {
    const Span span = SpanOf(range);
    if (span.empty()) return 0;
    const Buckets::CoveredRange covered = buckets_->FindCoveredRange(span.lower, span.upper);
    return is_historical ? covered.dead_keys : covered.unskippable_dead_keys;
  }

  ReadResult<TxnResponse> TxnAt(Revision revision, const TxnRequest& request,
                                ReadLimits limits) const override {
    if (!is_readable_) return {Error::kUnreadable, {}};
    if (revision < state_.compact_revision) return {Error::kCompacted, {}};
    if (revision > state_.revision) return {Error::kFutureRevision, {}};
    const CancellableVersions versions(versions_, limits);
    RequestBudget budget(limits.max_response_bytes);
    CompareEvaluator evaluator(versions, budget);
    if (revision < state_.revision) evaluator.set_read_bound(ReadBoundAfter(revision));
    const absl::StatusOr<TxnPath> path = ChooseBranches(request, evaluator);
    if (!path.ok()) return {ToReadError(path.status()), {}};
    const absl::StatusOr<Error> error = CheckTxn(versions, request, *path, bounds());
    if (!error.ok()) return {ToReadError(error.status()), {}};
    if (*error != Error::kNone) return {*error, {}};
    std::optional<TxnRequest> pinned;
    if (revision < state_.revision) SetDefaultRevision(revision, pinned.emplace(request));
    absl::StatusOr<TxnResponse> response =
        RunReadOnlyTxn(versions, pinned ? *pinned : request, *path, bounds(), budget);
    if (!response.ok()) return {ToReadError(response.status()), {}};
    return {Error::kNone, *std::move(response)};
  }

  ReadResult<HashResponse> Hash(Revision revision, ReadLimits limits) const override {
    if (!is_readable_) return {Error::kUnreadable, {}};
    if (revision <= 0) revision = state_.revision;
    if (revision < state_.compact_revision) return {Error::kCompacted, {}};
    if (revision > state_.revision) return {Error::kFutureRevision, {}};
    const CancellableVersions versions(versions_, limits);
    OmittedValues omitted;
    const absl::StatusOr<uint32_t> hash = HashStore(versions, {state_.compact_revision, revision},
                                                    limits.omits_lost_values ? &omitted : nullptr);
    if (!hash.ok()) return {ToReadError(hash.status()), {}};
    return {Error::kNone,
            {*hash, state_.compact_revision, revision, std::move(omitted),
             MapVersionOf(versions_.ownership())}};
  }

  Error Walk(const Span& span, Revision revision, VersionVisitor visit, IsCancelled is_cancelled,
             SkippedKeys* skipped) const override {
    if (const Error error = CheckReadable({.revision = revision}); error != Error::kNone)
      return error;
    const ReadOptions options{revision < state_.revision ? ReadBoundAfter(revision) : kNewest};
    const CancellableVersions versions(versions_, is_cancelled);
    ValueReader values(versions);
    absl::Status fetch_status;
    std::string next_key = span.lower;
    const auto visit_version = [&](absl::string_view key, Version version) {
      next_key.assign(key.data(), key.size()).push_back('\0');
      const absl::Status status = values.Fetch(key, &version);
      if (status.ok()) return visit(key, version);
      if (!IsLostValue(status) && !absl::IsDataLoss(status)) {
        fetch_status = status;
        return false;
      }
      ToReadError(status);
      skipped->keys.emplace_back(key);
      return true;
    };
    do {
      absl::Status status =
          WalkLiveKeysInSpan(versions, {next_key, span.upper}, options, visit_version);
      status.Update(fetch_status);
      if (status.ok()) break;
      if (const Error error = ToReadError(status); !absl::IsDataLoss(status)) return error;
      if (is_cancelled()) return Error::kCancelled;
      std::vector<Span>& ranges = skipped->ranges;
      if (ranges.empty() || ranges.back().upper != next_key) ranges.push_back({next_key, ""});
      next_key = ranges.back().upper = Intersect(span, buckets_->SpanAt(next_key)).upper;
    } while (next_key != span.upper);
    return Error::kNone;
  }

  ReadResult<std::string> ProbeWrite(const Request& request,
                                     IsCancelled is_cancelled) const override {
    if (!is_readable_) return {Error::kUnreadable, {}};
    const CancellableVersions versions(versions_, is_cancelled);
    std::string key;
    const absl::Status status = kv::ProbeWrite(versions, bounds(), request, &key);
    return {status.ok() ? Error::kNone : ToReadError(status), std::move(key)};
  }

  absl::StatusOr<uint64_t> ScrubValues(ScrubCursor& cursor) const override {
    if (!is_readable_) return CorruptRecordError("state", kStateKey);
    return kv::ScrubValues(versions_, bounds(), cursor);
  }

  absl::StatusOr<std::string> ReadVersion(const VersionId& id, bool repair) const override {
    return kv::ReadVersion(versions_, bounds(), id, repair);
  }

  ReadResult<ChangeCursor> Changes(const ChangeCursor& from, ChangeReader& reader) const override {
    if (!is_readable_) return {Error::kUnreadable, {}};
    absl::StatusOr<ChangeCursor> end =
        WalkChanges(versions_, from, state_.revision, state_.compact_revision, reader);
    if (!end.ok()) return {ToReadError(end.status()), {}};
    return {Error::kNone, *std::move(end)};
  }

  std::shared_ptr<const ReadView> BeforeCompaction() const override {
    return before_compaction_.lock();
  }

  ReadResult<AlarmResponse> Alarms(AlarmType type) const override {
    const absl::StatusOr<kv::Alarms> alarms = kv::Alarms::Load(*snapshot_);
    if (!alarms.ok()) return {ToReadError(alarms.status()), {}};
    return {Error::kNone, {alarms->List(type)}};
  }

  ReadResult<BackupRecord> LastBackup() const override {
    std::string bytes;
    const absl::StatusOr<bool> found = versions_.GetMeta(kLastBackupKey, &bytes);
    BackupRecord backup;
    if (!found.ok() || (*found && !DecodeBackupRecord(bytes, &backup)))
      return {Error::kUnreadable, {}};
    return {Error::kNone, backup};
  }

  const AuthStore& auth() const override { return *auth_; }

  ReadResult<int64_t> LoginExpiry(absl::string_view user, int64_t signed_expiry) const override {
    const absl::StatusOr<int64_t> expiry = FindLoginExpiry(versions_, user, signed_expiry);
    if (!expiry.ok()) return {ToReadError(expiry.status()), signed_expiry};
    return {Error::kNone, *expiry};
  }

  Error Authorize(const Principal& principal, const RequiredAccess& access,
                  IsCancelled is_cancelled) const override {
    const CancellableVersions versions(versions_, is_cancelled);
    const absl::StatusOr<Error> error = CheckAccess(*auth_, principal, access, versions);
    return error.ok() ? *error : ToReadError(error.status());
  }

  ReadResult<std::optional<Result>> FindRetryResult(const Command& command) const override {
    if (!is_readable_) return {Error::kUnreadable, {}};
    auto retry = kv::FindRetryResult(versions_, *auth_, state_.revision, command);
    if (!retry.ok()) return {ToReadError(retry.status()), {}};
    if (!retry->has_value()) {
      if (shard_ == nullptr || CheckPlacement(shard_->state(), command) != Error::kRequestIdTooOld)
        return {Error::kNone, std::nullopt};
      return {Error::kNone,
              Result{.error = Error::kRequestIdTooOld, .response = {}, .revision = revision()}};
    }
    if (shard_ != nullptr) AddPlacement(shard_->state(), command.request, (*retry)->result);
    return {Error::kNone, std::move((*retry)->result)};
  }

  ReadResult<std::vector<Lease>> Leases(int64_t after_id, size_t limit) const override {
    absl::StatusOr<std::vector<Lease>> leases = ListLeases(versions_, after_id, limit);
    if (!leases.ok()) return {ToReadError(leases.status()), {}};
    return {Error::kNone, *std::move(leases)};
  }

  ReadResult<std::optional<Lease>> FindLease(int64_t id) const override {
    const absl::StatusOr<std::optional<Lease>> lease = kv::FindLease(versions_, id);
    if (!lease.ok()) return {ToReadError(lease.status()), {}};
    return {Error::kNone, *lease};
  }

  ReadResult<std::vector<std::string>> KeysOfLease(int64_t id, ReadLimits limits) const override {
    const CancellableVersions versions(versions_, limits);
    RequestBudget budget(limits.max_response_bytes);
    std::vector<std::string> keys;
    const absl::Status status = WalkLeaseKeys(versions, id, [&](absl::string_view key) {
      keys.emplace_back(key);
      return budget.ChargeResponse(key, /*value_bytes=*/0);
    });
    if (!status.ok()) return {ToReadError(status), {}};
    return ToReadResult<std::vector<std::string>>(std::move(keys), budget);
  }

 private:
  Error CheckReadable(const RangeRequest& request) const {
    return is_readable_ ? CheckRevision(request, bounds()) : Error::kUnreadable;
  }

  RevisionBounds bounds() const { return {state_.revision, state_.compact_revision}; }

  template <class T>
  ReadResult<T> ToReadResult(absl::StatusOr<T> response, const RequestBudget& budget) const {
    if (budget.error() != Error::kNone) return {budget.error(), {}};
    if (response.ok()) return {Error::kNone, *std::move(response)};
    return {ToReadError(response.status()), {}};
  }

  // Also reports damage.
  Error ToReadError(const absl::Status& status) const {
    if (DamageHandler* handler = versions_.damage_handler(); handler && absl::IsDataLoss(status))
      handler->OnReadError(status);
    if (absl::IsOutOfRange(status)) return Error::kCompacted;
    return absl::IsCancelled(status) ? Error::kCancelled : Error::kUnreadable;
  }

  const std::shared_ptr<const storage::EngineReader> snapshot_;
  const std::shared_ptr<const Buckets> buckets_;
  const std::shared_ptr<const AuthStore> auth_;
  const std::shared_ptr<const ShardRecord> shard_;
  const std::shared_ptr<const VersionCache> cache_;
  const std::shared_ptr<HistoryCache> history_cache_;
  const std::shared_ptr<const Revision> history_pin_;
  const std::weak_ptr<const ReadView> before_compaction_;
  const ClusterVersion cluster_version_;
  const std::shared_ptr<const std::atomic<Revision>> dropped_revision_;  // See EngineVersions.
  const State state_;  // The store's applied slot and revisions, as of the snapshot.
  EngineVersions versions_{*snapshot_,
                           *buckets_,
                           *dropped_revision_,
                           {cache_.get(), state_.batch_number, history_cache_.get()}};
  const bool is_readable_;  // False if the State record is missing or corrupt.
};

}  // namespace

std::shared_ptr<const ReadView> OpenView(
    storage::Engine& engine, const MemoryState& newest, const MemoryState& next,
    std::shared_ptr<const std::atomic<Revision>> dropped_revision) {
  std::shared_ptr<const storage::EngineReader> snapshot = engine.Snapshot();
  std::string bytes;
  const absl::StatusOr<bool> found = snapshot->Get(storage::Column::kMeta, kStateKey, &bytes);
  State state;
  const bool is_readable = found.ok() && *found && DecodeState(bytes, &state);
  const MemoryState& memory = state.batch_number == next.batch ? next : newest;
  return std::make_shared<SnapshotView>(std::move(snapshot), is_readable ? &state : nullptr, memory,
                                        std::move(dropped_revision));
}

}  // namespace synod::kv
