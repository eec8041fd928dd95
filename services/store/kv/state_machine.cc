#include "services/store/kv/state_machine.h"

#include <xxhash.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <deque>
#include <map>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/strings/str_cat.h"
#include "absl/synchronization/mutex.h"
#include "common/base/check.h"
#include "common/base/format.h"
#include "common/base/status_macros.h"
#include "services/store/kv/alarms.h"
#include "services/store/kv/command/converted.h"
#include "services/store/kv/command/first_revision.h"
#include "services/store/kv/command_runner.h"
#include "services/store/kv/mvcc/buckets.h"
#include "services/store/kv/mvcc/format.h"
#include "services/store/kv/mvcc/sweeper.h"
#include "services/store/kv/mvcc/version_cache.h"
#include "services/store/kv/mvcc/versions.h"
#include "services/store/kv/mvcc/write_set.h"
#include "services/store/kv/repair_reads.h"
#include "services/store/kv/snapshot_view.h"

namespace synod::kv {
namespace {

using storage::Column;

constexpr size_t kMaxBatchBytes = 8 << 20;
constexpr size_t kPrefetchedCommands = 16;
constexpr size_t kMaxRetainedViews = 16;
// A defragmentation waits for the retained views, and etcdctl's default timeout is 5 s.
constexpr absl::Duration kMaxDefragmentationGrace = absl::Seconds(1);
constexpr int kSweepsSkippedAfterDamage = 60;  // An idle applier calls Sweep() once per second.

size_t TotalCommandBytes(absl::Span<const SlotCommands> slots) {
  size_t bytes = 0;
  for (const SlotCommands& slot : slots) {
    for (const absl::string_view command : slot.commands) bytes += command.size();
  }
  return bytes;
}

class MvccStateMachine final : public StateMachine {
 public:
  // Replicated state outside the key space.
  struct Metadata {
    Alarms alarms;
    AuthStore auth;
    std::shared_ptr<const ShardRecord> shard;
    std::string configurations;
  };

  MvccStateMachine(storage::Engine* engine, const Options& options, State state, Buckets buckets,
                   Metadata metadata)
      : engine_(*engine),
        dropped_revision_(std::make_shared<std::atomic<Revision>>(state.compact_revision - 1)),
        options_(options),
        buckets_(std::move(buckets)),
        cache_(std::make_shared<VersionCache>(options.cache_bytes)),
        state_(state),
        alarms_(std::make_shared<const Alarms>(std::move(metadata.alarms))),
        active_alarms_(alarms_->active()),
        auth_(std::make_shared<const AuthStore>(std::move(metadata.auth))),
        auth_enabled_(auth_->enabled()),
        shard_(std::move(metadata.shard)),
        configurations_(std::move(metadata.configurations)),
        newest_state_(MakeMemoryState(state)),
        next_state_(newest_state_) {
    if (CompletedPurges() > 0) sweeper_->RequestCollection();  // A restart may have interrupted it.
  }

  Slot applied() const override { return state_.applied; }
  std::pair<Slot, LogDigest> applied_log() const override {
    absl::MutexLock lock(&applied_log_mutex_);
    return applied_log_;
  }
  ClusterVersion cluster_version() const override {
    return cluster_version_.load(std::memory_order_relaxed);
  }
  const std::string& configurations() const override { return configurations_; }

  absl::StatusOr<std::vector<Result>> Apply(absl::Span<const SlotCommands> slots,
                                            ResponseFilter should_keep) override {
    size_t command_count = 0;
    for (const SlotCommands& slot : slots) command_count += slot.commands.size();
    std::vector<Result> results;
    results.reserve(command_count);
    while (!slots.empty()) {
      RETURN_IF_ERROR(ApplyBatch(slots, should_keep, results));
    }
    return results;
  }

  std::shared_ptr<const ReadView> View() const override {
    absl::MutexLock lock(&mutex_);
    if (view_ == nullptr || view_->open_error() == Error::kReadFailed)
      view_ = OpenView(engine_, newest_state_, next_state_, dropped_revision_);
    return view_;
  }

  Error Precheck(const Request& request, const CommandHeader& header) const override {
    // Only the log rejects a write to a standby, because this member may lag behind a switch.
    ActiveAlarms alarms = active_alarms_.load(std::memory_order_relaxed);
    alarms.standby = false;
    const Error error = CheckAlarms(alarms, request);
    if (error != Error::kNone && IsLocal(request)) return error;
    if (auth_enabled_.load(std::memory_order_relaxed) && !header.is_internal() &&
        header.principal.user.empty()) {
      return Error::kUserEmpty;
    }
    return Error::kNone;
  }

  absl::StatusOr<Slot> DurableAppliedSlot() override {
    while (!retained_views_.empty() && retained_views_.front().expiry <= Now())
      retained_views_.pop_front();
    std::string bytes;
    ASSIGN_OR_RETURN(const bool found, engine_.GetDurableMeta(kStateKey, &bytes));
    if (!found) return Slot();
    State durable_state;
    if (!DecodeState(bytes, &durable_state)) return CorruptRecordError("durable state", kStateKey);
    RETURN_IF_ERROR(DropHistory(durable_state.compact_revision));
    return durable_state.applied;
  }

  Revision min_viewed_compact_revision() const override { return history_pins_.begin()->first; }

  absl::StatusOr<bool> Sweep() override {
    if (sweeps_to_skip_ > 0 && !is_defragmenting()) {
      if (--sweeps_to_skip_ > 0) return false;
    }
    WriteSet writes = NewWriteSet();
    const absl::StatusOr<bool> has_more =
        sweeper_->Sweep({state_.revision, state_.compact_revision}, writes);
    // Report damage and pause sweeping instead of failing. No command needs the damaged records
    // yet, so the state remains usable until its repair.
    if (DamageHandler* handler = stored_versions_.damage_handler();
        handler != nullptr && absl::IsDataLoss(has_more.status())) {
      handler->OnReadError(has_more.status());
      buckets_ = *frozen_buckets_;  // The discarded writes have updated the buckets in place.
      sweeper_ = NewSweeper();
      sweeps_to_skip_ = kSweepsSkippedAfterDamage;
      return false;
    }
    garbage_bytes_.store(sweeper_->garbage_bytes(), std::memory_order_relaxed);
    if (!has_more.ok() || writes.empty()) return has_more;
    if (writes.has_history()) history_cache_ = std::make_shared<HistoryCache>();
    RETURN_IF_ERROR(Write(writes, state_));
    return has_more;
  }

  void SetDefragmenting(bool enable) override {
    if (!enable) return sweeper_->CancelDefragmentation();
    sweeper_->RequestDefragmentation(state_.compact_revision);
    for (RetainedView& retained : retained_views_)
      retained.expiry = std::min(retained.expiry, GraceExpiry());
  }
  bool is_defragmenting() const override { return sweeper_->is_defragmenting(); }
  uint64_t garbage_bytes() const override { return garbage_bytes_.load(std::memory_order_relaxed); }

  void SetDamageHandler(DamageHandler* handler) override {
    stored_versions_.set_damage_handler(handler);
    retained_views_.clear();
    absl::MutexLock lock(&mutex_);
    newest_state_.damage_handler = next_state_.damage_handler = handler;
    view_ = nullptr;
  }

  absl::StatusOr<uint32_t> Hash() const override {
    std::shared_ptr<const ReadView> view;
    {
      absl::MutexLock lock(&mutex_);
      view = OpenView(engine_, newest_state_, next_state_, dropped_revision_);
    }
    const ReadResult<HashResponse> result = HashStore(*view, 0, {[] { return false; }});
    if (result) return result->hash;
    return ToReadStatus(result.error());
  }

 private:
  struct RetainedView {  // See Options::compaction_grace.
    std::shared_ptr<const ReadView> view;
    MonotonicTime expiry;
  };

  MonotonicTime Now() const {
    return options_.clock != nullptr ? options_.clock->Monotonic() : MonotonicTime();
  }

  bool IsLocal(const Request& request) const {
    const std::shared_ptr<const ReadView> view = View();
    return view->shard_state() == nullptr || Locate(*view->shard_state(), request).is_local();
  }

  int64_t CompletedPurges() const {
    return shard_ == nullptr ? 0 : shard_->state().completed_purges();
  }

  // A purge erases keys without a compaction, so nothing else would free their space.
  void ReclaimPurgedSpace() {
    sweeper_->RequestCollection();
    for (const Column column : {Column::kMeta, Column::kCurrent}) engine_.OnColumnShrunk(column);
  }

  std::unique_ptr<Sweeper> NewSweeper() const {
    return std::make_unique<Sweeper>(
        engine_, ValueCollector::Options{options_.value_file_bytes, options_.spare_disk_bytes,
                                         options_.quota_bytes});
  }

  WriteSet NewWriteSet() {
    return WriteSet(engine_, stored_versions_, buckets_,
                    {.small_delete_bytes = options_.small_delete_bytes,
                     .small_value_threshold = options_.small_value_threshold});
  }

  // Applies as many slots as possible in one engine batch, and removes them from the front of
  // `slots`. The batch size limit counts the bytes written rather than the size of the commands,
  // because a small command can write a lot of data.
  absl::Status ApplyBatch(absl::Span<const SlotCommands>& slots, ResponseFilter should_keep,
                          std::vector<Result>& results) {
    // Run the commands on copies of the state, and buffer their writes.
    State state = state_;
    Alarms alarms = *alarms_;
    std::shared_ptr<const AuthStore> auth = auth_;
    std::shared_ptr<const ShardRecord> shard = shard_;
    WriteSet writes = NewWriteSet();
    if (shard != nullptr) writes.set_ownership(&shard->ownership());
    writes.ReserveValueBytes(std::min(TotalCommandBytes(slots), kMaxBatchBytes));
    absl::string_view configurations;
    for (; !slots.empty() && writes.bytes() < kMaxBatchBytes; slots.remove_prefix(1)) {
      const SlotCommands& slot = slots.front();
      if (slot.slot <= state.applied) continue;
      SYNOD_CHECK(slot.slot == state.applied.next())
          << "slot " << slot.slot.value() << " does not follow applied slot "
          << state.applied.value();
      const DedupLimits& dedup =
          options_.dedup ? *options_.dedup : RulesOf(state.cluster_version).dedup;
      CommandRunner runner({writes, state, alarms, auth, shard, dedup, dedup_cache_});
      RETURN_IF_ERROR(RunSlot(slot, runner, should_keep, results));
      if (!slot.configurations.empty()) configurations = slot.configurations;
      MarkApplied(slot, state);
    }
    if (state.applied == state_.applied) return absl::OkStatus();

    // Commit the batch. Write() publishes the state in memory to new views, so set that first.
    if (!configurations.empty()) writes.PutMeta(kConfigurationsKey, std::string(configurations));
    const int64_t previous_purges = CompletedPurges();
    const ClusterVersion previous_version = state_.cluster_version;
    const bool follows_restore =
        state_.applied.next() == kFirstRevisionSlot && state_.compact_revision > 0;
    auth_ = std::move(auth);
    shard_ = std::move(shard);
    if (alarms != *alarms_) alarms_ = std::make_shared<const Alarms>(std::move(alarms));
    RETURN_IF_ERROR(Write(writes, state));
    active_alarms_.store(alarms_->active(), std::memory_order_relaxed);
    auth_enabled_.store(auth_->enabled(), std::memory_order_relaxed);
    cluster_version_.store(state.cluster_version, std::memory_order_relaxed);

    // Follow up on the rare commands: membership changes, a shard's purges, and upgrades.
    if (!configurations.empty()) configurations_ = std::string(configurations);
    if (CompletedPurges() > previous_purges) ReclaimPurgedSpace();
    if (state.cluster_version == previous_version && !follows_restore) return absl::OkStatus();
    // Make the new format number durable now, so that an older release rejects the data directory
    // at startup even after a crash. Likewise, an older release must not replay the first revision.
    return engine_.Flush();
  }

  // A sample of the slot suffices for the digest, because two leaders do not propose similar slots.
  static void MarkApplied(const SlotCommands& slot, State& state) {
    constexpr size_t kSampleBytes = 128;
    const absl::string_view sample =
        slot.commands.empty() ? "" : slot.commands.front().substr(0, kSampleBytes);
    LogDigest& digest = state.log_digest;
    state.applied = slot.slot;
    if (digest.latest == kConvertedLogDigest.latest &&
        std::ranges::all_of(slot.commands, IsConverted)) {
      return;
    }
    digest.latest = XXH3_64bits_withSeed(sample.data(), sample.size(),
                                         digest.latest + static_cast<uint64_t>(state.revision));
    if (slot.slot.value() % LogDigest::kIntervalSlots == 0) digest.interval_start = digest.latest;
  }

  // Runs the commands of `slot`, and appends one result for each to `results`.
  absl::Status RunSlot(const SlotCommands& slot, CommandRunner& runner, ResponseFilter should_keep,
                       std::vector<Result>& results) const {
    MonotonicTime start = Now();
    for (size_t i = 0; i < slot.commands.size(); ++i) {
      if (i % kPrefetchedCommands == 0)
        PrefetchKeys(absl::MakeConstSpan(slot.commands).subspan(i, kPrefetchedCommands));
      absl::StatusOr<Result> result = runner.Run(slot.commands[i]);
      if (!result.ok()) return result.status();
      result->apply_time = Now() - start;
      start += result->apply_time;
      if (result->error == Error::kNone && runner.response_bytes() > 0 &&
          !should_keep(results.size(), runner.response_bytes())) {
        result->response = {};
        result->error = Error::kResponseDropped;
      }
      results.push_back(*std::move(result));
    }
    return runner.Finish();
  }

  void PrefetchKeys(absl::Span<const absl::string_view> commands) const {
    if (commands.size() == 1) return;  // There is nothing to overlap with.
    std::array<absl::string_view, kPrefetchedCommands> keys;
    std::ranges::transform(commands, keys.begin(), PeekKey);
    cache_->Prefetch({keys.data(), commands.size()});
  }

  // Commits `writes` and `state` to the engine. A view that is opened during the commit may see
  // either the old or the new state, so the buckets (see mvcc/buckets.h) of both states must be
  // available.
  absl::Status Write(WriteSet& writes, State state) {
    SYNOD_CHECK(state.applied >= state_.applied && state.cluster_version >= state_.cluster_version);
    SYNOD_CHECK(state.revision >= state_.revision) << "revision=" << state.revision;
    SYNOD_CHECK(state.compact_revision >= state_.compact_revision &&
                state.compact_revision <= state.revision)
        << "compact_revision=" << state.compact_revision;
    if (state.compact_revision != state_.compact_revision) RetainView();
    ++state.batch_number;
    const bool buckets_changed = buckets_.has_changes();
    ASSIGN_OR_RETURN(const auto batch, writes.MakeBatch(state, options_.max_bucket_keys));
    if (buckets_changed) frozen_buckets_ = buckets_.Freeze();
    const MemoryState next = MakeMemoryState(state);
    {
      absl::MutexLock lock(&mutex_);
      next_state_ = next;
    }
    writes.UpdateCache(*cache_, state.batch_number);
    RETURN_IF_ERROR(engine_.Write(*batch));
    if (engine_.value_log_tail().size >= options_.value_file_bytes) engine_.SealValueLogTail();
    state_ = state;
    {
      absl::MutexLock lock(&applied_log_mutex_);
      applied_log_ = {state.applied, state.log_digest};
    }
    // The next View() call opens a new view. Release the old view now, because it prevents the
    // engine from deleting obsolete files. `old_view` is destroyed after the lock is released.
    std::shared_ptr<const ReadView> old_view;
    absl::MutexLock lock(&mutex_);
    newest_state_ = next;
    old_view.swap(view_);
    return absl::OkStatus();
  }

  // Combines `state` with the current in-memory structures.
  MemoryState MakeMemoryState(const State& state) {
    return {.batch = state.batch_number,
            .applied = state.applied,
            .bounds = {state.revision, state.compact_revision},
            .buckets = frozen_buckets_,
            .auth = auth_,
            .alarms = alarms_,
            .shard = shard_,
            .cache = cache_,
            .cluster_version = state.cluster_version,
            .history_cache = history_cache_,
            .history_pin = PinHistory(state.compact_revision),
            .damage_handler = stored_versions_.damage_handler(),
            .before_compaction = retained_views_.empty() ? nullptr : retained_views_.back().view};
  }

  // Keeps the last view before a compaction. See Options::compaction_grace.
  void RetainView() {
    if (options_.clock == nullptr) return;
    if (retained_views_.size() == kMaxRetainedViews) retained_views_.pop_front();
    retained_views_.push_back({View(), GraceExpiry()});
  }

  MonotonicTime GraceExpiry() const {
    const absl::Duration grace = options_.compaction_grace;
    return Now() + (is_defragmenting() ? std::min(grace, kMaxDefragmentationGrace) : grace);
  }

  // Returns a token that keeps DropHistory() from deleting the history from `compact_revision` on.
  std::shared_ptr<const Revision> PinHistory(Revision compact_revision) {
    std::weak_ptr<const Revision>& entry = history_pins_[compact_revision];
    std::shared_ptr<const Revision> pin = entry.lock();
    if (pin == nullptr) entry = pin = std::make_shared<Revision>(compact_revision);
    return pin;
  }

  // Deletes the history below the compaction revision. The compaction must already be durable.
  // Otherwise the node could restart from a state before the compaction. Reads and replayed
  // transactions would then need the dropped records. The changes made at the compaction revision
  // are kept, because a watch may start there.
  absl::Status DropHistory(Revision durable_compact_revision) {
    std::erase_if(history_pins_, [](const auto& entry) { return entry.second.expired(); });
    const Revision first_kept = std::min(durable_compact_revision, min_viewed_compact_revision());
    if (first_kept < 0) return absl::OkStatus();
    SYNOD_CHECK(first_kept <= state_.compact_revision) << "readable history would be dropped";
    dropped_revision_->store(std::max(dropped_revision_->load(), first_kept - 1));
    // Repeat the drop even if the compaction revision is unchanged. An earlier call may have
    // skipped files that the engine was rewriting at the time.
    return engine_.DropRange(Column::kHistory, "", HistoryKey({first_kept, 0}));
  }

  storage::Engine& engine_;
  // Highest revision whose history may have been dropped. This value must be increased before any
  // records are dropped. A restarted node does not know how much was dropped, so it assumes that
  // everything below the compaction revision was dropped.
  const std::shared_ptr<std::atomic<Revision>> dropped_revision_;
  const Options options_;
  Buckets buckets_;
  std::shared_ptr<const Buckets> frozen_buckets_ = buckets_.Freeze();
  const std::shared_ptr<VersionCache> cache_;
  std::shared_ptr<HistoryCache> history_cache_ = std::make_shared<HistoryCache>();
  EngineVersions stored_versions_{engine_, buckets_, *dropped_revision_, {cache_.get()}};
  std::unique_ptr<Sweeper> sweeper_ = NewSweeper();
  int sweeps_to_skip_ = 0;
  std::atomic<uint64_t> garbage_bytes_{0};  // mirrors sweeper_->garbage_bytes()
  // See MemoryState::history_pin. Never empty, because `newest_state_` holds a pin.
  std::map<Revision, std::weak_ptr<const Revision>> history_pins_;
  std::deque<RetainedView> retained_views_;  // the oldest first
  DedupCache dedup_cache_;
  State state_;
  std::atomic<ClusterVersion> cluster_version_{state_.cluster_version};  // mirrors `state_`
  std::shared_ptr<const Alarms> alarms_;
  std::atomic<ActiveAlarms> active_alarms_;  // mirrors alarms_->active()
  std::shared_ptr<const AuthStore> auth_;
  std::atomic<bool> auth_enabled_;  // mirrors auth_->enabled()
  std::shared_ptr<const ShardRecord> shard_;
  std::string configurations_;  // encoded paxos::ConfigurationHistory

  mutable absl::Mutex mutex_;
  MemoryState newest_state_ ABSL_GUARDED_BY(mutex_);                      // the last batch written
  MemoryState next_state_ ABSL_GUARDED_BY(mutex_);                        // the batch being written
  mutable std::shared_ptr<const ReadView> view_ ABSL_GUARDED_BY(mutex_);  // null if stale

  mutable absl::Mutex applied_log_mutex_;
  std::pair<Slot, LogDigest> applied_log_ ABSL_GUARDED_BY(applied_log_mutex_){state_.applied,
                                                                              state_.log_digest};
};

// Reads the format record and the state record, or creates them if the engine is empty.
absl::StatusOr<State> LoadState(storage::Engine* engine) {
  std::string format_bytes;
  std::string state_bytes;
  ASSIGN_OR_RETURN(const bool has_format, engine->Get(Column::kMeta, kFormatKey, &format_bytes));
  ASSIGN_OR_RETURN(const bool has_state, engine->Get(Column::kMeta, kStateKey, &state_bytes));

  State state;
  if (!has_format && !has_state) {
    const std::unique_ptr<storage::EngineBatch> batch = engine->NewBatch();
    batch->Put(Column::kMeta, kFormatKey, EncodeFormat(state.cluster_version));
    batch->Put(Column::kMeta, kStateKey, EncodeState(state));
    RETURN_IF_ERROR(engine->Write(*batch));
    return state;
  }
  uint32_t format = 0;
  if (!has_format || !DecodeFormat(format_bytes, &format)) {
    return CorruptRecordError("format number", kFormatKey);
  }
  // Find the version that has this format. If there is none, the closest one is reported.
  while (state.cluster_version < kNewestClusterVersion &&
         RulesOf(state.cluster_version).state_format < format) {
    ++state.cluster_version;
  }
  const uint32_t supported_format = RulesOf(state.cluster_version).state_format;
  RETURN_IF_ERROR(CheckFormat("state", format, supported_format));
  if (!has_state || !DecodeState(state_bytes, &state))
    return CorruptRecordError("state", kStateKey);
  return state;
}

// Checks that the newest history record matches the revision in `state`. Records at or below the
// compaction revision may have been dropped, and a revision that changed no key has no record.
absl::Status CheckHistoryEnd(const storage::Engine& engine, const State& state,
                             bool tolerates_lost_history) {
  const auto it = engine.NewIterator(Column::kHistory, "", "");
  it->SeekToLast();
  if (!it->status().ok()) return tolerates_lost_history ? absl::OkStatus() : it->status();
  Position last_position{.revision = State().revision};
  absl::string_view key;
  if (it->Valid() && !DecodeHistoryKey(it->key(), &last_position, &key)) {
    return CorruptRecordError("history key", it->key());
  }
  const bool may_be_missing =
      state.revision == state.compact_revision || state.revision == state.last_empty_revision;
  if (last_position.revision == state.revision ||
      (may_be_missing && last_position.revision < state.revision)) {
    return absl::OkStatus();
  }
  return absl::DataLossError(absl::StrCat("state is at revision ", state.revision,
                                          ", but history ends at revision ",
                                          last_position.revision));
}

}  // namespace

absl::StatusOr<std::unique_ptr<StateMachine>> StateMachine::Open(storage::Engine* engine,
                                                                 const Options& options) {
  ASSIGN_OR_RETURN(State state, LoadState(engine));
  RETURN_IF_ERROR(CheckHistoryEnd(*engine, state, options.tolerates_lost_history));
  ASSIGN_OR_RETURN(Buckets buckets, Buckets::Load(*engine));
  ASSIGN_OR_RETURN(Alarms alarms, Alarms::Load(*engine));
  ASSIGN_OR_RETURN(AuthStore auth, AuthStore::Load(*engine));
  ASSIGN_OR_RETURN(std::shared_ptr<const ShardRecord> shard, ShardRecord::Load(*engine));
  std::string configurations;
  RETURN_IF_ERROR(engine->Get(Column::kMeta, kConfigurationsKey, &configurations).status());
  return std::make_unique<MvccStateMachine>(
      engine, options, state, std::move(buckets),
      MvccStateMachine::Metadata{std::move(alarms), std::move(auth), std::move(shard),
                                 std::move(configurations)});
}

}  // namespace synod::kv
