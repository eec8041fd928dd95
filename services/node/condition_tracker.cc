#include "services/node/condition_tracker.h"

#include <algorithm>

#include "absl/strings/str_join.h"
#include "common/diagnosis/diagnose.h"

namespace synod::node {
namespace {

using cluster::v1::Condition;

// docs/operating/runbooks.md states these thresholds.
constexpr absl::Duration kSlowSyncTime = absl::Milliseconds(50);
constexpr absl::Duration kMinSlowRoundTrip = absl::Milliseconds(100);
constexpr absl::Duration kMaxClockOffset = absl::Seconds(1);
constexpr size_t kCatchUpSamples = 10;
constexpr double kMinReceivedFraction = 0.95;
constexpr uint64_t kMinTransferBytes = 1 << 20;  // Less is received while no transfer is running.
constexpr uint64_t kFullVolumeFreeBytes = 16 << 20;
constexpr double kMaxSlowFraction = 0.01;
constexpr double kMaxFailedFraction = 0.05;
constexpr double kMinQuotaHeadroomFraction = 0.2;
constexpr absl::Duration kMaxShardSilence = absl::Seconds(5);  // Longer than an election.
constexpr absl::Duration kMaxFreezeTime = absl::Seconds(10);
constexpr absl::Duration kLimitRetention = absl::Minutes(5);
constexpr int64_t kLongHistoryRevisions = 100'000;
constexpr int64_t kMinHistoryRevisions = 1'000;  // Applies to a large database.
constexpr uint64_t kLargeDatabaseBytes = 1 << 30;
// Kubernetes compacts every five minutes. Once a compaction was seen, allow for a daily schedule.
constexpr absl::Duration kFirstCompactionTimeout = absl::Minutes(15);
constexpr absl::Duration kNextCompactionTimeout = absl::Hours(25);

// An idle node takes no measurements of its disk and requests. It keeps reporting a condition for
// twice the interval between the last two abnormal measurements, within these limits.
constexpr absl::Duration kMinIdleRetention = absl::Seconds(15);
constexpr absl::Duration kMaxIdleRetention = absl::Minutes(5);

// Returns the score at which a condition begins.
int ActivationScore(Condition::Kind kind) {
  switch (kind) {
    case Condition::LAGGING:
    case Condition::CATCH_UP_TOO_SLOW:
    case Condition::CATCH_UP_DISK_FULL:
    case Condition::SLOW_DISK:
    case Condition::SLOW_LINK:
    case Condition::CLOCK_SKEW:
      return 3;
    case Condition::SLOW_REQUESTS:
    case Condition::HIGH_ERROR_RATE:
      return 4;
    default:
      return 1;
  }
}

Condition MakeCondition(Condition::Kind kind, absl::Duration duration, double value) {
  Condition condition;
  condition.set_kind(kind);
  condition.set_duration_ms(static_cast<uint64_t>(absl::ToInt64Milliseconds(duration)));
  condition.set_value(value);
  return condition;
}

void AppendShardConditions(const ShardSample& sample, std::vector<Condition>& conditions) {
  for (const auto& [name, duration] : sample.unreachable_shards) {
    if (duration < kMaxShardSilence) continue;
    conditions.push_back(MakeCondition(Condition::SHARD_UNREACHABLE, duration, 0));
    conditions.back().set_shard(name);
  }
  if (sample.root_unreachable >= kMaxShardSilence)
    conditions.push_back(MakeCondition(Condition::ROOT_UNREACHABLE, sample.root_unreachable, 0));
  if (sample.frozen >= kMaxFreezeTime)
    conditions.push_back(MakeCondition(Condition::RANGE_FROZEN, sample.frozen, 0));
}

}  // namespace

uint64_t MinVolumeHeadroom(uint64_t volume_bytes) {
  constexpr uint64_t kAmpleHeadroomBytes = uint64_t{4} << 30;
  return std::min(volume_bytes / 10, kAmpleHeadroomBytes);
}

std::vector<Condition> ConditionTracker::Update(const HealthSample& sample) {
  Readings readings;
  ReadFaults(sample, readings);
  ReadActivity(sample, readings);
  ReadReplication(sample, readings);
  ReadCatchUp(sample, readings);
  ReadStorage(sample.storage, readings);
  ReadHistory(sample, readings);
  if (sample.sharding.has_stopped) readings[{Condition::SHARD_STOPPED, NodeId()}] = 0;
  if (!sample.unlisted_peer_urls.empty()) readings[{Condition::PEER_URL_CHANGED, NodeId()}] = 0;
  Debounce(readings, sample.time);

  // The durations for certificates and backups follow from dates, so they survive a restart.
  std::vector<Condition> conditions =
      diagnosis::CertificateConditions(sample.certificates, sample.wall_time);
  if (sample.storage.backup_time && limits_.max_backup_age > absl::ZeroDuration()) {
    const absl::Duration age = sample.wall_time - *sample.storage.backup_time;
    if (age > limits_.max_backup_age) {
      conditions.push_back(
          MakeCondition(Condition::STALE_BACKUP, age - limits_.max_backup_age,
                        sample.storage.has_backup ? absl::ToDoubleSeconds(age) : 0));
    }
  }
  constexpr absl::Duration kMaxArchiveAge = absl::Minutes(3);  // The agent reports every minute.
  if (const absl::Duration age = sample.storage.archive_age; age > kMaxArchiveAge) {
    conditions.push_back(
        MakeCondition(Condition::STALE_ARCHIVE, age - kMaxArchiveAge, absl::ToDoubleSeconds(age)));
  }
  for (const auto& [key, entry] : entries_) {
    if (!entry.is_active || sample.time > entry.visible_until) continue;
    conditions.push_back(MakeCondition(key.first, sample.time - entry.start_time, entry.value));
    conditions.back().set_peer_id(key.second.value());
    if (key.first == Condition::PEER_URL_CHANGED)
      conditions.back().set_reason(absl::StrJoin(sample.unlisted_peer_urls, ","));
    if (key.first == Condition::DROPPED_OUT) {
      conditions.back().set_reason(sample.drop_out_cause == cluster::Shortage::kDescriptors
                                       ? "file descriptors"
                                       : "disk space");
    }
  }
  if (const std::optional<ReloadRejection>& rejection = sample.reload_rejection) {
    const absl::Duration age = std::max(sample.time - rejection->start_time, absl::Milliseconds(1));
    conditions.push_back(MakeCondition(Condition::RELOAD_REJECTED, age, 0));
    conditions.back().set_reason(rejection->reason);
  }
  AppendLimits(sample, conditions);
  AppendShardConditions(sample.sharding, conditions);
  return conditions;
}

void ConditionTracker::AppendLimits(const HealthSample& sample,
                                    std::vector<Condition>& conditions) {
  for (size_t i = 0; i < limit_entries_.size(); ++i) {
    LimitEntry& entry = limit_entries_[i];
    if (entry.last_hit_time + kLimitRetention < sample.time) {
      entry.start_time = sample.time;
      entry.count_at_start = entry.count;
    }
    if (sample.limit_counts[i] > entry.count) entry.last_hit_time = sample.time;
    entry.count = sample.limit_counts[i];
    if (entry.count == entry.count_at_start) continue;
    conditions.push_back(MakeCondition(Condition::LIMIT_REACHED, sample.time - entry.start_time,
                                       static_cast<double>(entry.count - entry.count_at_start)));
    conditions.back().set_limit(kLimits[i].name);
  }
}

// Reports a history that keeps growing. A client such as Kubernetes may compact the store by
// itself, so the lack of auto-compaction is a problem only once a compaction is overdue.
void ConditionTracker::ReadHistory(const HealthSample& sample, Readings& readings) {
  const StorageSample& storage = sample.storage;
  if (limits_.has_auto_compaction || storage.revision == 0) return;
  if (!history_ || history_->compact_revision != storage.compact_revision) {
    history_ = {storage.revision, storage.compact_revision,
                sample.time + (history_ ? kNextCompactionTimeout : kFirstCompactionTimeout)};
  }
  if (storage.revision == history_->revision || sample.time < history_->compaction_due_time) return;
  const int64_t revisions = storage.revision - std::max<int64_t>(storage.compact_revision, 0);
  const bool is_large =
      storage.database_bytes >= kLargeDatabaseBytes ||
      (limits_.quota_bytes > 0 && storage.database_bytes >= limits_.quota_bytes / 2);
  if (revisions >= (is_large ? kMinHistoryRevisions : kLongHistoryRevisions)) {
    readings[{Condition::UNCOMPACTED_HISTORY, {}}] = static_cast<double>(revisions);
  }
}

void ConditionTracker::ReadFaults(const HealthSample& sample, Readings& readings) const {
  if (sample.state_stall > limits_.stall_timeout) {
    readings[{Condition::STALLED, {}}] = absl::ToDoubleSeconds(sample.state_stall);
  }
  // A member whose client threads are stuck cannot report its own stall.
  for (const auto& [id, peer] : sample.peers) {
    if (peer.state_stall > limits_.stall_timeout) readings[{Condition::STALLED, id}] = 0;
  }
  if (sample.drop_out_cause) readings[{Condition::DROPPED_OUT, {}}] = 0;
  const cluster::DamageReport& damage = sample.damage;
  if (damage.lost_values > 0 || damage.is_state_damaged) {
    readings[{Condition::DAMAGED, {}}] = static_cast<double>(damage.lost_values);
  }
  // A rebuild is counted when it begins, so it is not reported as a repair until it has finished.
  if (damage.recent_repairs > 0 && !damage.is_state_damaged) {
    readings[{Condition::REPAIRED, {}}] = static_cast<double>(damage.recent_repairs);
  }
  if (damage.has_damaged_files) readings[{Condition::DAMAGED_FILES, {}}] = 0;
  if (damage.is_disk_failing) readings[{Condition::FAILING_DISK, {}}] = 0;
}

void ConditionTracker::ReadActivity(const HealthSample& sample, Readings& readings) {
  const ActivityTotals& totals = sample.totals;
  const ActivityTotals previous = std::exchange(previous_totals_, totals);
  const auto read_mean = [&](Condition::Kind kind, double sum, uint64_t count, double limit) {
    if (count == 0) {
      readings[{kind, {}}] = std::nullopt;
    } else if (const double mean = sum / static_cast<double>(count); mean > limit) {
      readings[{kind, {}}] = mean;
    }
  };
  read_mean(Condition::SLOW_DISK,
            absl::ToDoubleSeconds(totals.log_sync_time - previous.log_sync_time),
            totals.log_syncs - previous.log_syncs, absl::ToDoubleSeconds(kSlowSyncTime));
  if (sample.log_stall >= kSampleInterval) {  // A hung disk completes no syncs.
    readings[{Condition::SLOW_DISK, {}}] = absl::ToDoubleSeconds(sample.log_stall);
  }
  // These conditions already explain failed and slow requests.
  if (!sample.has_leader || sample.storage.nospace_alarm || sample.storage.corrupt_alarm) return;
  const uint64_t requests = totals.requests - previous.requests;
  // An occasional large read on a quiet node is not a problem.
  const uint64_t slow_requests = totals.slow_requests - previous.slow_requests;
  read_mean(Condition::SLOW_REQUESTS, slow_requests > 1 ? static_cast<double>(slow_requests) : 0,
            requests, kMaxSlowFraction);
  read_mean(Condition::HIGH_ERROR_RATE,
            static_cast<double>(totals.failed_requests - previous.failed_requests), requests,
            kMaxFailedFraction);
  // Writes are also judged separately, because reads may far outnumber them.
  if (const uint64_t failed = totals.failed_writes - previous.failed_writes; failed > 0) {
    read_mean(Condition::HIGH_ERROR_RATE, static_cast<double>(failed),
              std::max(failed, totals.proposals - previous.proposals), kMaxFailedFraction);
  }
}

void ConditionTracker::ReadReplication(const HealthSample& sample, Readings& readings) {
  if (!sample.has_leader) readings[{Condition::NO_LEADER, {}}] = 0;
  Slot chosen = sample.chosen;
  for (const auto& [id, peer] : sample.peers) {
    chosen = std::max(chosen, peer.chosen);
    if (!peer.is_connected) readings[{Condition::PEER_UNREACHABLE, id}] = 0;
    if (peer.runs_other_build) readings[{Condition::MIXED_VERSIONS, {}}] = 0;
    if (peer.round_trip > std::max(kMinSlowRoundTrip, limits_.heartbeat_interval)) {
      readings[{Condition::SLOW_LINK, id}] = absl::ToDoubleSeconds(peer.round_trip);
    }
    if (peer.clock_offset &&
        absl::AbsDuration(*peer.clock_offset) - peer.round_trip / 2 > kMaxClockOffset) {
      readings[{Condition::CLOCK_SKEW, id}] = absl::ToDoubleSeconds(*peer.clock_offset);
    }
  }
  // Lag is judged by time, because the number of slots in flight grows with the load.
  if (sample.applied < std::min(chosen, previous_chosen_) && !sample.drop_out_cause) {
    readings[{Condition::LAGGING, {}}] =
        static_cast<double>(chosen.value() - sample.applied.value());
  }
  previous_chosen_ = chosen;
}

// Determines why a member cannot catch up. Must follow ReadReplication().
void ConditionTracker::ReadCatchUp(const HealthSample& sample, Readings& readings) {
  for (const auto& [id, peer] : sample.peers) {
    if (peer.lacks_log_space) readings[{Condition::LOG_NOT_RETAINED, id}] = 0;
  }
  if (!readings.contains({Condition::LAGGING, {}})) return lagging_samples_.clear();
  if (sample.storage.volume_bytes > 0 && sample.storage.free_bytes < kFullVolumeFreeBytes) {
    readings[{Condition::CATCH_UP_DISK_FULL, {}}] = 0;
    return lagging_samples_.clear();
  }
  // A member that receives fewer bytes than the cluster writes will never catch up.
  lagging_samples_.push_back(sample.peers);
  if (lagging_samples_.size() <= kCatchUpSamples) return;
  uint64_t received_bytes = 0;
  uint64_t written_bytes = 0;
  Slot max_chosen;
  for (const auto& [id, before] : lagging_samples_.front()) {
    const auto entry = sample.peers.find(id);
    if (entry == sample.peers.end()) continue;
    const PeerSample& after = entry->second;
    received_bytes += after.received_bytes - std::min(after.received_bytes, before.received_bytes);
    // Only the most advanced peer shows the write rate. The others may be catching up too.
    if (before.chosen > max_chosen && after.chosen_bytes >= before.chosen_bytes) {
      max_chosen = before.chosen;
      written_bytes = after.chosen_bytes - before.chosen_bytes;
    }
  }
  lagging_samples_.pop_front();
  if (received_bytes < kMinTransferBytes || written_bytes == 0) return;
  const double fraction = static_cast<double>(received_bytes) / static_cast<double>(written_bytes);
  if (fraction < kMinReceivedFraction) readings[{Condition::CATCH_UP_TOO_SLOW, {}}] = fraction;
}

void ConditionTracker::ReadStorage(const StorageSample& storage, Readings& readings) const {
  if (storage.nospace_alarm) readings[{Condition::NOSPACE_ALARM, *storage.nospace_alarm}] = 0;
  if (storage.corrupt_alarm) readings[{Condition::CORRUPT_ALARM, *storage.corrupt_alarm}] = 0;
  if (storage.is_standby) readings[{Condition::STANDBY, {}}] = 0;
  if (storage.is_switching) readings[{Condition::SWITCHING, {}}] = 0;
  const auto read_headroom = [&](Condition::Kind kind, uint64_t high, uint64_t low, double limit) {
    const auto headroom = static_cast<double>(high - std::min(high, low));
    if (headroom < limit) readings[{kind, {}}] = headroom;
  };
  read_headroom(Condition::LOW_DISK_SPACE, storage.free_bytes, limits_.reserve_bytes,
                static_cast<double>(MinVolumeHeadroom(storage.volume_bytes)));
  read_headroom(Condition::NEAR_QUOTA, limits_.quota_bytes, storage.database_bytes,
                kMinQuotaHeadroomFraction * static_cast<double>(limits_.quota_bytes));
}

void ConditionTracker::Debounce(const Readings& readings, MonotonicTime now) {
  for (const auto& [key, value] : readings) {
    if (!value) continue;
    Entry& entry = entries_.try_emplace(key, Entry{now, now}).first->second;
    entry.visible_until = now + std::max(kMinIdleRetention, 2 * (now - entry.last_abnormal_time));
    entry.last_abnormal_time = now;
    entry.value = *value;
    entry.score = std::min(entry.score + 1, ActivationScore(key.first));
    if (entry.score == ActivationScore(key.first)) entry.is_active = true;
  }
  for (auto& [key, entry] : entries_) {
    if (!readings.contains(key)) --entry.score;
    if (now - entry.last_abnormal_time > kMaxIdleRetention) entry.score = 0;
  }
  std::erase_if(entries_, [](const auto& entry) { return entry.second.score == 0; });
}

}  // namespace synod::node
