#include "services/cluster/repair/repairer.h"

#include <algorithm>
#include <utility>

#include "common/base/status_macros.h"

namespace synod::cluster {
namespace {

constexpr absl::Duration kRepairPollInterval = absl::Milliseconds(500);
constexpr absl::Duration kMinRepairBackoff = absl::Milliseconds(100);
constexpr absl::Duration kMaxRepairBackoff = absl::Seconds(10);
// Further lost values are not counted, and are retried only when they are read.
constexpr size_t kMaxLostValues = 4096;

constexpr double kMinFetchBytesPerSecond = 512 << 10;
// Readers skip a peer for this long after it has timed out.
constexpr absl::Duration kSilentPeerPause = absl::Seconds(5);
// Minimum time between two unpaced verifications of the tables.
constexpr absl::Duration kConfirmationPause = absl::Seconds(30);

constexpr absl::Duration kIncidentGap = absl::Minutes(10);
constexpr absl::Duration kIncidentRetention = absl::Hours(24);
constexpr size_t kIncidentsOfFailingDisk = 3;

}  // namespace

void Repairer::Stop() {
  is_stopped_ = true;
  absl::MutexLock lock(&fetch_mutex_);
}

DamageReport Repairer::report() const {
  absl::MutexLock lock(&mutex_);
  DamageReport report = totals_;
  report.lost_values = lost_values_.size();
  report.is_state_damaged = !state_damage_.ok();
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
  if (!log_status_.needs_repair) return;
  // While the state is damaged too, the log may hold the only good copy of a value.
  const DamageReport damage = report();
  const bool is_state_intact = !damage.is_state_damaged && damage.lost_values == 0;
  deps_.repair_log(is_state_intact ? log_status_.damaged_through : Slot());
}

// --- values --------------------------------------------------------------------------------------

absl::StatusOr<std::string> Repairer::RepairValue(const kv::DamagedValue& value,
                                                  const storage::EngineReader& reader,
                                                  bool must_wait) {
  std::optional<std::string> copy = FindCopy(value);
  if (!copy && must_wait) {
    ASSIGN_OR_RETURN(copy, AwaitCopy(value));
  }
  if (!copy) return kv::LostValueError(value);
  RecordRepair(value, reader.RewriteValue(value.address, *copy));
  return *std::move(copy);
}

absl::StatusOr<std::string> Repairer::AwaitCopy(const kv::DamagedValue& value) {
  while (!is_stopped_ && deps_.wait(kMinRepairBackoff)) {
    const Slot chosen = deps_.status().chosen;  // At least the slot that is being applied.
    if (!deps_.wait(kRepairPollInterval)) break;
    // The error may have been transient.
    if (auto local = deps_.state->View()->ReadVersion(value.id, /*repair=*/false); local.ok())
      return local;
    ValueCopy copy = FetchFromAnyPeer(value);
    if (copy.value) return *std::move(copy.value);
    // A peer has applied the command and no longer has the value.
    if (copy.applied && copy.applied >= chosen) return value.cause;
  }
  return kv::LostValueError(value);
}

std::optional<std::string> Repairer::FindCopy(const kv::DamagedValue& value) {
  // The error may be transient, a small value has a second copy, and `value` may belong to an
  // incoming snapshot.
  absl::StatusOr<std::string> local = deps_.state->View()->ReadVersion(value.id, /*repair=*/false);
  if (local.ok()) return *std::move(local);
  absl::Duration backoff = kMinRepairBackoff;
  {
    absl::MutexLock lock(&mutex_);
    if (const auto lost = lost_values_.find(value.id); lost != lost_values_.end()) {
      if (deps_.clock->Monotonic() < lost->second.retry_time) return std::nullopt;
      backoff = std::min(2 * lost->second.backoff, kMaxRepairBackoff);
    }
  }
  std::optional<std::string> copy = FetchFromAnyPeer(value).value;
  if (copy || absl::IsNotFound(local.status())) return copy;
  absl::MutexLock lock(&mutex_);
  if (!lost_values_.contains(value.id)) {
    deps_.logger->Error("a value is damaged and no member has a good copy")
        .With("key", value.id.key)
        .With("revision", value.id.position.revision)
        .With("error", value.cause.message());
    if (lost_values_.size() == kMaxLostValues) return std::nullopt;
  }
  lost_values_[value.id] = {backoff, deps_.clock->Monotonic() + backoff};
  return std::nullopt;
}

ValueCopy Repairer::FetchFromAnyPeer(const kv::DamagedValue& value) {
  const absl::Duration timeout =
      options_.fetch_timeout + absl::Seconds(value.address.size / kMinFetchBytesPerSecond);
  const NodeStatus status = deps_.status();
  ValueCopy result;
  for (const Member& member : status.members) {
    if (member.id == status.self) continue;
    absl::StatusOr<ValueCopy> copy = Fetch(member.id, value.id, timeout);
    // An earlier release can send only a whole state.
    if (absl::IsUnimplemented(copy.status())) result.applied = status.chosen;
    if (!copy.ok()) continue;
    if (copy->value && copy->value->size() + storage::kValueHeaderBytes == value.address.size)
      return *std::move(copy);
    if (!copy->is_state_damaged) result.applied = std::max(result.applied, copy->applied);
  }
  return result;
}

absl::StatusOr<ValueCopy> Repairer::Fetch(NodeId peer, const kv::VersionId& id,
                                          absl::Duration timeout) {
  absl::ReaderMutexLock fetch_lock(&fetch_mutex_);
  if (is_stopped_) return absl::CancelledError();
  {
    absl::MutexLock lock(&mutex_);
    const MonotonicTime now = deps_.clock->Monotonic();
    std::erase_if(skip_peer_until_, [now](const auto& entry) { return entry.second <= now; });
    if (skip_peer_until_.contains(peer)) return absl::UnavailableError("the peer is unresponsive");
  }
  absl::StatusOr<ValueCopy> copy = deps_.fetch_value(peer, id, timeout);
  if (absl::IsDeadlineExceeded(copy.status())) {
    absl::MutexLock lock(&mutex_);
    skip_peer_until_[peer] = deps_.clock->Monotonic() + kSilentPeerPause;
  }
  return copy;
}

void Repairer::RecordRepair(const kv::DamagedValue& value, const absl::Status& rewrite_status) {
  if (absl::IsDataLoss(rewrite_status)) MarkStateDamaged(rewrite_status);
  absl::MutexLock lock(&mutex_);
  lost_values_.erase(value.id);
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

void Repairer::RetryLostValues() {
  std::vector<kv::VersionId> due;
  {
    absl::MutexLock lock(&mutex_);
    const MonotonicTime now = deps_.clock->Monotonic();
    for (const auto& [id, lost] : lost_values_) {
      if (lost.retry_time <= now) due.push_back(id);
    }
  }
  for (const kv::VersionId& id : due) {
    const absl::Status status = deps_.state->View()->ReadVersion(id, /*repair=*/true).status();
    absl::MutexLock lock(&mutex_);
    if (status.ok() || absl::IsNotFound(status)) lost_values_.erase(id);
  }
}

// --- the whole state -----------------------------------------------------------------------------

void Repairer::OnReadError(const absl::Status& error) {
  deps_.logger->Error("a read found corrupt or unreadable data").With("error", error.message());
  has_read_error_ = true;
}

// A transient error, or one that a request can provoke, must not cost the state.
void Repairer::ConfirmReadError(const group::State& state) {
  if (deps_.clock->Monotonic() < next_confirmation_time_ || !has_read_error_.exchange(false))
    return;
  for (const std::string& table : state.engine->ListTables()) {
    if (is_stopped_ || report().is_state_damaged) break;
    const absl::Status status = state.engine->VerifyTable(table).status();
    if (absl::IsDataLoss(status)) MarkStateDamaged(status);
  }
  next_confirmation_time_ = deps_.clock->Monotonic() + kConfirmationPause;
}

void Repairer::MarkStateDamaged(const absl::Status& cause) {
  absl::MutexLock lock(&mutex_);
  if (!state_damage_.ok()) return;
  state_damage_ = cause;
  deps_.logger->Error("the state is damaged; it will be rebuilt once the other members are healthy")
      .With("error", cause.message());
}

bool Repairer::CanRebuild(Slot slot) {
  const NodeStatus status = deps_.status();
  bool has_source = false;
  int voters = 0;
  int other_live_voters = 0;
  for (const Member& member : status.members) {
    voters += !member.non_voting;
    if (member.id == status.self) continue;
    const absl::StatusOr<ValueCopy> peer = Fetch(member.id, {}, options_.fetch_timeout);
    if (!peer.ok() || peer->applied < slot) continue;
    // Damaged members take turns.
    if (peer->is_state_damaged && member.id < status.self) return false;
    other_live_voters += !member.non_voting;
    has_source |= !peer->is_state_damaged;
  }
  return has_source && other_live_voters > voters / 2;
}

void Repairer::Scrub(const group::State& state) {
  const Scrubber::Progress progress = scrubber_->Step(state, deps_.log);
  if (!progress.error.ok()) OnReadError(progress.error);
  absl::MutexLock lock(&mutex_);
  totals_.scrubbed_bytes_total += progress.bytes;
  totals_.scrub_passes_total += progress.has_passed;
}

absl::Duration Repairer::RunOnce() {
  const std::shared_ptr<group::State> state = deps_.state->Get();
  const MonotonicTime now = deps_.clock->Monotonic();
  absl::Status damage;
  {
    absl::MutexLock lock(&mutex_);
    if (std::exchange(current_state_, state).lock() != state) {
      if (scrubber_) state_damage_ = absl::OkStatus();  // A snapshot has been installed.
      scrubber_.emplace(options_.scrub_interval, deps_.clock);
      rebuild_slot_.reset();
    }
    while (!incidents_.empty() && now - incidents_.front().start_time > kIncidentRetention)
      incidents_.pop_front();
    damage = state_damage_;
  }
  if (!damage.ok() && !is_rebuilding_) {
    is_rebuilding_ = rebuild_slot_ && CanRebuild(*rebuild_slot_);
    if (is_rebuilding_) deps_.rebuild(state, damage);
    rebuild_slot_ = deps_.status().chosen;
  }
  RetryLostValues();
  if (now >= scrubber_->next_step_time()) Scrub(*state);
  ConfirmReadError(*state);
  if (deps_.log != nullptr) RepairLog();
  return std::clamp(scrubber_->next_step_time() - deps_.clock->Monotonic(), absl::ZeroDuration(),
                    kRepairPollInterval);
}

}  // namespace synod::cluster
