#include "services/replication/repair/repairer.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/storage/media.h"
#include "services/store/kv/alarms.h"

namespace synod::repair {
namespace {

constexpr absl::Duration kRepairPollInterval = absl::Milliseconds(500);
constexpr absl::Duration kSmallFilesRetryInterval = absl::Seconds(10);

// The pause after a verification is a multiple of its duration. The result is valid for as long.
constexpr int kVerificationPauseFactor = 10;
constexpr absl::Duration kMinVerificationPause = absl::Seconds(5);
constexpr absl::Duration kMaxVerificationPause = absl::Minutes(5);

// Damage is widespread if one burst has this many repairs and they take this long.
constexpr absl::Duration kBurstDuration = absl::Seconds(20);
constexpr int kWidespreadRepairs = 64;
constexpr absl::Duration kWidespreadDelay = absl::Seconds(3);

constexpr absl::Duration kRebuildBackoffUnit = absl::Seconds(2);
constexpr absl::Duration kMaxRebuildBackoff = absl::Minutes(1);

// One bad block can damage many records, so a disk counts as failing only after separate incidents.
constexpr absl::Duration kIncidentGap = absl::Minutes(10);
constexpr absl::Duration kIncidentRetention = absl::Hours(24);
constexpr size_t kIncidentsOfFailingDisk = 3;

// The page cache may still have a value that the scrubber has found damaged on the disk.
std::optional<std::string> FindCachedCopy(storage::ValueExtent address,
                                          const storage::EngineReader& reader) {
  if (!storage::UncachedReads::is_enabled()) return std::nullopt;
  const storage::UncachedReads cached(/*enable=*/false);
  const std::string record = reader.ReadValues(address).value_or("");
  const absl::StatusOr<absl::string_view> value = storage::ParseValueRecord(address, record);
  if (!value.ok()) return std::nullopt;
  return std::string(*value);
}

}  // namespace

Repairer::Repairer(const Options& options, Deps deps)
    : options_(options),
      deps_(std::move(deps)),
      min_rebuild_time_(
          deps_.clock->Monotonic() +
          std::min(kRebuildBackoffUnit * options.recent_rebuilds * options.recent_rebuilds,
                   kMaxRebuildBackoff)),
      copies_(options.fetch_timeout, {deps_.state, deps_.status, deps_.fetch_value, deps_.logger,
                                      deps_.clock, deps_.wait}),
      incidents_(static_cast<size_t>(options.recent_rebuilds), {deps_.clock->Monotonic(), 1}) {
  absl::MutexLock lock(&mutex_);
  if (options.startup_repairs > 0) CountRepairs(options.startup_repairs);
}

cluster::DamageReport Repairer::report() const {
  absl::MutexLock lock(&mutex_);
  cluster::DamageReport report = totals_;
  report.lost_values = copies_.lost_count();
  report.is_state_damaged = !state_damage_.ok();
  report.is_draining &= report.is_state_damaged;
  report.is_disk_failing |= incidents_.size() >= kIncidentsOfFailingDisk;
  for (const Incident& incident : incidents_) report.recent_repairs += incident.repairs;
  return report;
}

void Repairer::CountRepairs(uint64_t count) {
  const MonotonicTime now = deps_.clock->Monotonic();
  if (incidents_.empty() || now - incidents_.back().start_time > kIncidentGap)
    incidents_.push_back({now});
  incidents_.back().repairs += count;
  totals_.repaired_total += count;
}

void Repairer::RepairLog() {
  const storage::LogRepairStatus previous = std::exchange(log_status_, deps_.log->repair_status());
  if (log_status_.found_total > previous.found_total)
    deps_.logger->Warn("the log is damaged").With("error", log_status_.last_damage);
  if (const uint64_t count = log_status_.repaired_total - previous.repaired_total; count > 0) {
    deps_.logger->Warn("repaired the log").With("files", count);
    absl::MutexLock lock(&mutex_);
    CountRepairs(count);
  }
  {
    absl::MutexLock lock(&mutex_);
    // Damage is reported only if it persists for two polls, because the log writer may find the
    // records intact when it rereads them.
    const bool is_log_damaged = log_status_.needs_repair && previous.needs_repair;
    // A shortage or a missing permission says nothing about the files.
    const IoErrorClass cause = IoErrorClassOf(small_files_status_);
    const bool is_blocked = cause == IoErrorClass::kSpace || cause == IoErrorClass::kResources ||
                            cause == IoErrorClass::kPermission;
    totals_.has_damaged_files = is_log_damaged || (!small_files_status_.ok() && !is_blocked);
  }
  if (!log_status_.needs_repair) return;
  // While the state is damaged too, a rebuild or a recovery may need the whole log.
  const cluster::DamageReport damage = report();
  const bool is_state_intact = !damage.is_state_damaged && damage.lost_values == 0;
  deps_.repair_log(is_state_intact ? log_status_.damaged_through : Slot());
}

// --- values --------------------------------------------------------------------------------------

absl::StatusOr<std::string> Repairer::RepairValue(const kv::DamagedValue& value,
                                                  const storage::EngineReader& reader,
                                                  bool must_wait) {
  const MonotonicTime start = deps_.clock->Monotonic();
  std::optional<std::string> copy = FindCachedCopy(value.address, reader);
  if (!copy) copy = copies_.Find(value);
  if (!copy && must_wait) {
    ASSIGN_OR_RETURN(copy, copies_.Await(value));
  }
  if (!copy) return kv::LostValueError(value);
  RecordRepair(value, reader.RewriteValue(value.address, *copy));
  if (IsWidespread(deps_.clock->Monotonic() - start))
    MarkStateDamaged(absl::DataLossError("too many values are damaged"));
  return *std::move(copy);
}

absl::StatusOr<std::string> Repairer::SnapshotHandler::RepairValue(
    const kv::DamagedValue& value, const storage::EngineReader& reader, bool /*must_wait*/) {
  std::optional<std::string> copy = copies_.Find(value);
  if (!copy) {
    // The current state may have the only good copy, although reading it has just failed.
    absl::StatusOr<std::string> local = copies_.ReadLocalCopy(value.id);
    if (IoErrorClassOf(local.status()) != IoErrorClass::kNone) {
      return absl::UnavailableError(absl::StrCat(
          "a value in the snapshot is damaged, and this member cannot read its own copy (",
          local.status().message(), "); if that persists, replace the member"));
    }
    if (!local.ok() || local->size() + storage::kValueHeaderBytes != value.address.size)
      return kv::LostValueError(value);
    copy = *std::move(local);
  }
  RETURN_IF_ERROR(reader.RewriteValue(value.address, *copy));
  return *std::move(copy);
}

ValueCopy Repairer::CopyValue(const kv::VersionId& id, Slot applied) {
  const bool has_diverged = deps_.state->NewestView()->alarms().HasDiverged(deps_.status().self);
  ValueCopy copy{std::nullopt, applied, has_diverged || report().is_state_damaged};
  if (id.key.empty()) {
    copy.is_verified = RequestVerification();
  } else if (!has_diverged) {
    if (auto value = copies_.ReadLocalCopy(id); value.ok()) copy.value = *std::move(value);
  }
  return copy;
}

bool Repairer::IsWidespread(absl::Duration delay) {
  const MonotonicTime now = deps_.clock->Monotonic();
  absl::MutexLock lock(&mutex_);
  if (now - burst_.start_time > kBurstDuration) burst_ = {now};
  burst_.delay += delay;
  return ++burst_.repairs >= kWidespreadRepairs && burst_.delay >= kWidespreadDelay;
}

void Repairer::RecordRepair(const kv::DamagedValue& value, const absl::Status& rewrite_status) {
  copies_.OnFound(value.id);
  has_rewritten_value_ = true;
  // The class of the error is dropped, because a restart would verify only the tables and then keep
  // the state. The rebuild waits for a verified peer.
  if (absl::IsDataLoss(rewrite_status))
    MarkStateDamaged(absl::DataLossError(rewrite_status.message()));
  absl::MutexLock lock(&mutex_);
  if (!rewrite_status.ok()) {
    totals_.is_disk_failing |= absl::IsDataLoss(rewrite_status);
    deps_.logger->Error("cannot rewrite a damaged value").With("error", rewrite_status.message());
    return;
  }
  CountRepairs(1);
  deps_.logger->Warn("repaired a damaged value")
      .With("key", value.id.key)
      .With("revision", value.id.position.revision)
      .With("error", value.cause.message());
}

// --- the whole state -----------------------------------------------------------------------------

void Repairer::OnReadError(const absl::Status& error) {
  if (IoErrorClassOf(error) != IoErrorClass::kNone && !storage::IsCorruptOrUnreadable(error)) {
    deps_.logger->Error("a read failed").With("error", error.message());
    return;
  }
  deps_.logger->Error("a read found corrupt or unreadable data").With("error", error.message());
  // The error may be transient or provoked by a request, so only a verification may conclude that
  // the state must be discarded.
  absl::MutexLock lock(&mutex_);
  may_be_damaged_ = true;
  needs_verification_ = true;
  // A peer must not discard its state because of a verification that began before the error.
  ++read_errors_;
  verified_until_ = MonotonicTime::InfinitePast();
}

void Repairer::OnStateFailed(const absl::Status& cause) {
  has_state_failed_ = true;
  MarkStateDamaged(cause);
}

bool Repairer::RequestVerification() {
  if (copies_.MayNeedPeer()) return false;
  absl::MutexLock lock(&mutex_);
  if (deps_.clock->Monotonic() < verified_until_) return true;
  needs_verification_ = true;
  return false;
}

void Repairer::Verify(const group::State& state) {
  if (!verification_) {
    const MonotonicTime now = deps_.clock->Monotonic();
    if (now < next_verification_time_) return;
    if (!needs_verification_.exchange(false) && !report().is_state_damaged) return;
    verification_ = Verification{ScrubPass(state), now, read_errors_};
    has_rewritten_value_ = false;
  }
  const storage::UncachedReads uncached;
  const absl::Status status = verification_->pass.Step(state, /*log=*/nullptr).status();
  if (absl::IsDataLoss(status)) MarkStateDamaged(status);
  if (!verification_->pass.is_done()) return;

  const MonotonicTime now = deps_.clock->Monotonic();
  next_verification_time_ =
      now + std::clamp(kVerificationPauseFactor * (now - verification_->start_time),
                       kMinVerificationPause, kMaxVerificationPause);
  const bool has_passed = verification_->pass.has_passed();
  const uint64_t earlier_read_errors = verification_->earlier_read_errors;
  verification_.reset();
  if (!has_passed) return;
  absl::MutexLock lock(&mutex_);
  if (read_errors_ == earlier_read_errors) verified_until_ = next_verification_time_;
  // Only a pass without repairs shows that the damage is gone.
  if (has_rewritten_value_ && !totals_.is_disk_failing) next_verification_time_ = now;
  if (!has_rewritten_value_ && !has_state_failed_ && !state_damage_.ok()) {
    state_damage_ = absl::OkStatus();
    deps_.logger->Info("the state is no longer damaged");
  }
}

void Repairer::MarkStateDamaged(const absl::Status& cause) {
  SYNOD_CHECK(!cause.ok());
  absl::MutexLock lock(&mutex_);
  if (!state_damage_.ok()) return;
  state_damage_ = cause;
  may_be_damaged_ = true;
  if (has_state_failed_) {
    // If no peer can send a new state, the next process logs the command for an offline recovery.
    deps_.logger->Error("the state is damaged; the member will restart to rebuild it")
        .With("error", cause.message());
    return;
  }
  deps_.logger->Error("the state is damaged; it will be rebuilt once the other members are healthy")
      .With("error", cause.message())
      .With("advice",
            "if no member is intact, do not restart this one; save the readable keys with this "
            "command, and restore that backup")
      .With("command", "synodctl snapshot save FILE --skip-damaged-values");
}

void Repairer::MaybeRebuild(const std::shared_ptr<group::State>& state) {
  const NodeStatus status = deps_.status();
  const Slot slot = rebuild_slot_ ? rebuild_slot_ : status.chosen;
  rebuild_slot_ = status.chosen;
  // Clients can move to any intact voter, but only a verified voter is a source for the new state.
  NodeId intact_peer;
  bool has_source = false;
  // Damaged members rebuild in the order of their IDs, so that only one of them is down at a time.
  bool is_next = true;
  int voters = 0;
  int other_voters = 0;
  int other_live_voters = 0;
  for (const Member& member : status.members) {
    voters += !member.non_voting;
    if (member.id == status.self) continue;
    other_voters += !member.non_voting;
    absl::StatusOr<ValueCopy> peer = copies_.Probe(member.id);
    if (!peer.ok() || peer->applied < slot) continue;
    is_next &= !peer->is_state_damaged || member.id > status.self;
    if (member.non_voting) continue;
    ++other_live_voters;
    if (!peer->is_state_damaged) intact_peer = member.id;
    has_source |= !peer->is_state_damaged && peer->is_verified;
  }
  const MonotonicTime now = deps_.clock->Monotonic();
  next_rebuild_poll_time_ = now + kRepairPollInterval;
  absl::Status cause;
  {
    absl::MutexLock lock(&mutex_);
    const bool was_draining = totals_.is_draining;
    totals_.is_draining = intact_peer || has_state_failed_;
    // Wait for the next poll, so that balancers get one interval to move their calls.
    if (!was_draining) {
      drain_.Begin(deps_.readers(), now);
      return;
    }
    cause = state_damage_;
  }
  const bool is_drained = drain_.IsComplete(deps_.readers(), now);
  // With two voters, waiting would never avoid the outage.
  const bool can_restart = other_live_voters >= std::min(voters / 2 + 1, other_voters);
  // The missing voter may need a snapshot. Only the leader sends those, and this one's are damaged.
  if (intact_peer && !can_restart && status.leader == status.self) deps_.move_leader(intact_peer);
  const bool is_safe = has_source && is_next && can_restart && now >= min_rebuild_time_;
  // A failed state applies nothing, so waiting for a source gains nothing. Such a member waits only
  // for its clients, and not even for them if the other voters lack a quorum.
  const bool others_lack_quorum = other_live_voters <= voters / 2;
  const bool is_due = has_state_failed_ ? is_drained || others_lack_quorum : is_drained && is_safe;
  if (!is_due) return;
  next_rebuild_poll_time_ = MonotonicTime::InfiniteFuture();
  // Only this thread clears the damage, so the state cannot have become intact during the probes.
  SYNOD_CHECK(!cause.ok()) << "an intact state would be discarded";
  deps_.rebuild(state, cause);
}

void Repairer::CountCorrections(const group::State& state) {
  const uint64_t count = state.engine->corrected_pages() - corrected_pages_;
  if (count == 0) return;
  corrected_pages_ += count;
  deps_.logger->Warn("repaired a damaged database file").With("pages", count);
  absl::MutexLock lock(&mutex_);
  CountRepairs(count);
}

void Repairer::ScrubSmallFiles() {
  const storage::UncachedReads uncached;
  const absl::StatusOr<int> count = deps_.repair_files();
  small_files_status_ = count.status();
  if (!count.ok()) {
    deps_.logger->Error("cannot repair a file").With("error", count.status().message());
    small_files_retry_time_ = deps_.clock->Monotonic() + kSmallFilesRetryInterval;
  } else if (*count > 0) {
    deps_.logger->Warn("repaired the files that identify the member").With("files", *count);
    absl::MutexLock lock(&mutex_);
    CountRepairs(static_cast<uint64_t>(*count));
  }
}

void Repairer::Scrub(const group::State& state) {
  if (!scrubber_->is_in_pass() && small_files_status_.ok()) ScrubSmallFiles();
  const Scrubber::Progress progress = scrubber_->Step(state, deps_.log);
  if (!progress.error.ok()) OnReadError(progress.error);
  absl::MutexLock lock(&mutex_);
  totals_.scrubbed_bytes_total += progress.bytes;
  totals_.scrub_passes_total += progress.has_passed && small_files_status_.ok();
}

absl::Duration Repairer::RunOnce() {
  const std::shared_ptr<group::State> state = deps_.state->Get();
  const MonotonicTime now = deps_.clock->Monotonic();
  {
    absl::MutexLock lock(&mutex_);
    if (current_state_.lock() != state) {
      // Forget the findings about the previous state, which a snapshot has replaced.
      current_state_ = state;
      if (scrubber_ && !has_state_failed_) state_damage_ = absl::OkStatus();
      scrubber_.emplace(options_.scrub_interval, deps_.clock);
      verification_.reset();
      corrected_pages_ = 0;
    }
    if (state_damage_.ok() && !needs_verification_ && !verification_) may_be_damaged_ = false;
    // The flag makes the member check that it can apply a write before it proposes that write.
    SYNOD_CHECK(state_damage_.ok() || may_be_damaged_);
    while (!incidents_.empty() && now - incidents_.front().start_time > kIncidentRetention)
      incidents_.pop_front();
  }
  if (!report().is_state_damaged) {
    rebuild_slot_ = Slot();
    absl::MutexLock lock(&mutex_);
    totals_.is_draining = false;
  } else if (now >= next_rebuild_poll_time_) {
    MaybeRebuild(state);
  }
  copies_.RetryLostValues();
  if (now >= scrubber_->next_step_time()) Scrub(*state);
  Verify(*state);
  CountCorrections(*state);
  if (!small_files_status_.ok() && now >= small_files_retry_time_) ScrubSmallFiles();
  if (deps_.log != nullptr) RepairLog();
  awaits_new_state_ = deps_.state->quarantined() != nullptr;
  if (verification_) return absl::ZeroDuration();
  return std::clamp(scrubber_->next_step_time() - deps_.clock->Monotonic(), absl::ZeroDuration(),
                    kRepairPollInterval);
}

}  // namespace synod::repair
