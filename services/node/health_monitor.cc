#include "services/node/health_monitor.h"

#include <algorithm>
#include <set>
#include <string>
#include <utility>

#include "absl/strings/ascii.h"
#include "common/base/version.h"
#include "common/metrics/instruments.h"
#include "services/store/kv/alarms.h"
#include "services/store/kv/metadata_reads.h"
#include "services/store/kv/shard/placement.h"
#include "services/store/kv/standby/standby_record.h"
#include "synod/paxos/v1/peer.pb.h"

namespace synod::node {
namespace {

using cluster::v1::Condition;

// Clients wait until the cluster's time is known, so the peers are probed more often until then.
constexpr absl::Duration kMinStartupProbeInterval = absl::Milliseconds(10);
constexpr absl::Duration kMaxStartupProbeInterval = absl::Milliseconds(100);

std::string ConditionName(Condition::Kind kind) {
  return absl::AsciiStrToLower(Condition::Kind_Name(kind));
}

// Returns true if the component that detects the condition logs it in more detail.
bool IsLoggedElsewhere(Condition::Kind kind) {
  return kind == Condition::NO_LEADER || kind == Condition::PEER_UNREACHABLE ||
         kind == Condition::CERTIFICATE_EXPIRING || kind == Condition::LIMIT_REACHED ||
         kind == Condition::RELOAD_REJECTED || kind == Condition::DROPPED_OUT;
}

std::optional<NodeId> AlarmOwner(const kv::ReadView& state, kv::AlarmType type) {
  const std::vector<kv::Alarm> alarms = state.alarms().List(type);
  return alarms.empty() ? std::nullopt : std::optional(alarms.front().member);
}

}  // namespace

PeerProber::PeerProber(peers::PeerTransport* transport, cluster::CorruptionChecker* checker,
                       prometheus::Registry& registry, const Clock* clock)
    : transport_(transport),
      checker_(checker),
      clock_(clock),
      round_trips_(prometheus::BuildHistogram()
                       .Name("etcd_network_peer_round_trip_time_seconds")
                       .Help("Round-trip time to a peer, by member ID")
                       .Register(registry)),
      clock_offsets_(prometheus::BuildGauge()
                         .Name("synod_peer_clock_offset_seconds")
                         .Help("How far a peer's clock is ahead of this member's, by member ID")
                         .Register(registry)) {}

std::map<NodeId, PeerSample> PeerProber::Poll(const cluster::NodeStatus& status) {
  std::map<NodeId, bool> connected;
  std::set<NodeId> voters;
  for (const cluster::Member& member : status.members) {
    if (member.id != status.self) connected[member.id] = member.supported_versions.is_known();
    if (!member.non_voting) voters.insert(member.id);
  }
  // A node has no member list until its first snapshot is installed, so it tries all of its links.
  if (status.members.empty()) {
    for (const auto& [id, traffic] : transport_->Traffic()) connected[id] = true;
  }
  const absl::MutexLock lock(&mutex_);
  const MonotonicTime now = clock_->Monotonic();
  std::map<NodeId, PeerSample> samples;
  for (const auto& [id, is_connected] : connected) {
    Peer& peer = FindOrAdd(id);
    if (!is_connected) peer.sample = {};
    PeerSample& sample = samples[id] = peer.sample;
    sample.is_connected = is_connected;
    ExportClockOffset(id, peer);
    if (!is_connected) continue;
    sample.is_voter = voters.contains(id);
    if (peer.send_time) {
      // A peer that never responds must appear slow, so the age of its request counts.
      sample.round_trip = std::max(sample.round_trip, now - *peer.send_time);
      continue;
    }
    peer.send_time = now;
    paxos::v1::Request request;
    request.mutable_probe();
    transport_->Call(id, std::move(request), std::bind_front(&PeerProber::OnResponse, this, id));
  }
  std::erase_if(peers_, [&](const auto& entry) {
    if (samples.contains(entry.first)) return false;
    round_trips_.Remove(entry.second.round_trip_seconds);
    if (entry.second.clock_offset_seconds != nullptr)
      clock_offsets_.Remove(entry.second.clock_offset_seconds);
    return true;
  });
  return samples;
}

PeerProber::Peer& PeerProber::FindOrAdd(NodeId id) {
  const auto [entry, is_new] = peers_.try_emplace(id);
  if (is_new) {
    prometheus::Histogram::BucketBoundaries bounds;  // The same buckets as in etcd.
    for (int i = 0; i < 16; ++i) bounds.push_back(0.0001 * (1 << i));
    entry->second.round_trip_seconds = &round_trips_.Add({{"To", HexId(id)}}, bounds);
  }
  return entry->second;
}

void PeerProber::ExportClockOffset(NodeId id, Peer& peer) {
  prometheus::Gauge*& gauge = peer.clock_offset_seconds;
  if (peer.sample.clock_offset) {
    if (gauge == nullptr) gauge = &clock_offsets_.Add({{"peer", HexId(id)}});
    gauge->Set(absl::ToDoubleSeconds(*peer.sample.clock_offset));
  } else if (gauge != nullptr) {
    clock_offsets_.Remove(std::exchange(gauge, nullptr));
  }
}

void PeerProber::OnResponse(NodeId id, const absl::StatusOr<paxos::v1::Response>& response) {
  const absl::MutexLock lock(&mutex_);
  const auto entry = peers_.find(id);
  if (entry == peers_.end() || !entry->second.send_time) return;
  Peer& peer = entry->second;
  const absl::Duration round_trip = clock_->Monotonic() - *peer.send_time;
  peer.send_time.reset();
  if (!response.ok()) {
    peer.sample = {};
    return;
  }
  peer.sample = {.round_trip = round_trip};
  peer.round_trip_seconds->Observe(absl::ToDoubleSeconds(round_trip));
  const paxos::v1::ProbeResponse& probe = response->probe();
  peer.sample.chosen = Slot(probe.chosen_slot());
  peer.sample.state_stall = absl::Milliseconds(static_cast<double>(probe.stall_ms()));
  peer.sample.is_damaged = probe.is_damaged();
  peer.sample.has_dropped_out = probe.has_dropped_out();
  peer.sample.diverged_members.emplace(probe.diverged_members().begin(),
                                       probe.diverged_members().end());
  peer.sample.chosen_bytes = probe.chosen_bytes();
  peer.sample.runs_other_build = probe.build() != BuildDescription();
  // Cristian's algorithm assumes that the peer read its clock halfway through the round trip.
  const absl::Time halfway = clock_->Wall() - round_trip / 2;
  peer.sample.clock_offset = absl::FromUnixMicros(probe.unix_time_us()) - halfway;
  if (probe.cluster_time_us() != 0)
    peer.sample.cluster_clock_offset = absl::FromUnixMicros(probe.cluster_time_us()) - halfway;
  checker_->CompareLog(id, Slot(probe.applied_slot()),
                       {probe.latest_digest(), probe.interval_start_digest()});
}

HealthMonitor::HealthMonitor(const ConditionTracker::Limits& limits, Deps deps)
    : deps_(std::move(deps)),
      stall_timeout_(limits.stall_timeout),
      handover_(limits.stall_timeout),
      tracker_(limits),
      prober_(deps_.transport, &deps_.member->corruption_checker(), *deps_.registry, deps_.clock),
      free_bytes_gauge_(NewGauge(*deps_.registry, "synod_disk_free_bytes",
                                 "Free space in bytes on the volume of the data directory")) {
  auto& durations = prometheus::BuildGauge()
                        .Name("synod_condition_duration_seconds")
                        .Help("How long an abnormal condition has lasted, or 0 if it is absent")
                        .Register(*deps_.registry);
  for (int number = Condition::Kind_MIN + 1; number <= Condition::Kind_MAX; ++number) {
    const auto kind = static_cast<Condition::Kind>(number);
    duration_gauges_[kind] = &durations.Add({{"condition", ConditionName(kind)}});
  }
}

absl::Duration HealthMonitor::Poll() {
  const cluster::NodeStatus status = deps_.member->Status();
  std::map<NodeId, PeerSample> peers = prober_.Poll(status);
  const auto is_own_vote = [&](const cluster::Member& member) {
    return member.id == status.self && !member.non_voting;
  };
  deps_.cluster_clock->Update(
      peers, std::ranges::any_of(status.members, is_own_vote),
      static_cast<size_t>(std::ranges::count(status.members, false, &cluster::Member::non_voting)));

  const MonotonicTime now = deps_.clock->Monotonic();
  if (now >= next_sample_time_) {
    next_sample_time_ = now + ConditionTracker::kSampleInterval;
    TakeSample(status, std::move(peers));
  }
  if (deps_.cluster_clock->is_known()) return next_sample_time_ - now;
  // Calls wait for the time, so probe quickly at first, but not throughout a long outage.
  startup_probe_interval_ =
      std::clamp(1.2 * startup_probe_interval_, kMinStartupProbeInterval, kMaxStartupProbeInterval);
  return startup_probe_interval_;
}

void HealthMonitor::TakeSample(const cluster::NodeStatus& status,
                               std::map<NodeId, PeerSample> peers) {
  HealthSample sample{.time = deps_.clock->Monotonic(),
                      .wall_time = deps_.clock->Wall(),
                      .has_leader = static_cast<bool>(status.leader),
                      .chosen = status.chosen,
                      .applied = status.applied,
                      .log_stall = deps_.member->group().log_writer().stalled_for(),
                      .state_stall = deps_.member->StateStall(),
                      .damage = status.damage,
                      .drop_out_cause = status.drop_out_cause,
                      .totals = deps_.totals(),
                      .peers = std::move(peers),
                      .certificates = deps_.certificates(),
                      .limit_counts = deps_.logger->limit_counts(),
                      .sharding = deps_.sharding(),
                      .reload_rejection = deps_.reload_rejection()};
  const auto self = std::ranges::find(status.members, status.self, &cluster::Member::id);
  if (self != status.members.end() &&
      std::ranges::find_first_of(self->peer_urls, deps_.peer_urls) == self->peer_urls.end()) {
    sample.unlisted_peer_urls = deps_.peer_urls;
  }
  for (const paxos::MemberProgress& member : deps_.member->progress()) {
    if (const auto peer = sample.peers.find(member.id); peer != sample.peers.end())
      peer->second.is_arbiter = member.leader_priority == 0;
  }
  if (const NodeId successor = handover_.Update(sample, status.is_leader)) {
    deps_.logger
        ->Warn(status.damage.is_impaired() ? "this member is damaged; transferring leadership"
                                           : "this member is stalled; transferring leadership")
        .AsTransition()
        .With("to", successor);
    deps_.member->group().TransferLeadership(successor);
  }
  // The leader's silence does not withdraw its report.
  if (status.is_leader) {
    is_named_by_leader_ = false;
  } else if (const auto leader = sample.peers.find(status.leader);
             leader != sample.peers.end() && leader->second.diverged_members) {
    is_named_by_leader_ = std::ranges::count(*leader->second.diverged_members, status.self) > 0;
  }
  std::map<NodeId, peers::PeerTraffic> traffic = deps_.transport->Traffic();
  const std::vector<NodeId> lacking_space =
      deps_.member->group().log_retention().MembersLackingSpace(sample.time);
  std::set<NodeId> impaired_peers;
  std::set<NodeId> dropped_out_peers;
  for (auto& [id, peer] : sample.peers) {
    if (peer.is_damaged || peer.state_stall > ConditionTracker::kSampleInterval)
      impaired_peers.insert(id);
    if (peer.has_dropped_out) dropped_out_peers.insert(id);
    peer.received_bytes = traffic[id].received_bytes;
    peer.lacks_log_space = std::ranges::count(lacking_space, id) > 0;
  }
  deps_.member->SetImpairedPeers(std::move(impaired_peers));
  deps_.member->SetDroppedOutPeers(std::move(dropped_out_peers));
  const absl::MutexLock lock(&mutex_);
  sample.storage = storage_;
  const std::vector<Condition> previous = std::exchange(conditions_, tracker_.Update(sample));
  LogChanges(previous, conditions_);
  for (const auto& [kind, gauge] : duration_gauges_) {
    uint64_t longest_ms = 0;
    for (const Condition& condition : conditions_) {
      if (condition.kind() == kind) longest_ms = std::max(longest_ms, condition.duration_ms());
    }
    gauge->Set(static_cast<double>(longest_ms) / 1000);
  }
}

void HealthMonitor::SampleStorage(
    absl::FunctionRef<absl::StatusOr<storage::VolumeSpace>()> measure_volume) {
  const MonotonicTime now = deps_.clock->Monotonic();
  if (now < next_storage_sample_time_) return;
  next_storage_sample_time_ = now + ConditionTracker::kSampleInterval;
  const storage::VolumeSpace volume = measure_volume().value_or(storage::VolumeSpace());
  const auto state = deps_.member->View();
  std::vector<NodeId> diverged;
  for (const kv::Alarm& alarm : state->alarms().List(kv::AlarmType::kCorrupt))
    diverged.push_back(alarm.member);
  deps_.publish_diverged_members(std::move(diverged));
  // The root compacts all shards and records their backups.
  const bool is_root = kv::IsRoot(state->shard_state());
  StorageSample sample{.volume_bytes = volume.total_bytes,
                       .free_bytes = volume.free_bytes,
                       .database_bytes = deps_.member->Size().bytes,
                       .nospace_alarm = AlarmOwner(*state, kv::AlarmType::kNoSpace),
                       .corrupt_alarm = AlarmOwner(*state, kv::AlarmType::kCorrupt),
                       .revision = is_root ? state->revision() : 0,
                       .compact_revision = state->compact_revision()};
  sample.is_standby = state->alarms().is_standby();
  if (sample.is_standby && state->is_readable()) {
    const absl::StatusOr<kv::StandbyState> standby = kv::ReadStandbyState(state->versions());
    sample.is_switching = standby.ok() && standby->phase == kv::StandbyPhase::kSwitching;
  }
  const ClusterUuid uuid = deps_.member->Status().cluster_uuid;
  const kv::ReadResult<kv::BackupRecord> backup = kv::LastBackup(*state);
  if (is_root && uuid && backup) {
    sample.has_backup = backup->unix_time_ms != 0;
    sample.backup_time =
        sample.has_backup ? absl::FromUnixMillis(backup->unix_time_ms) : uuid.generated_at();
  }
  if (const auto archive = kv::LastBackup(*state, kv::BackupKind::kContinuous);
      archive && archive->revision != 0 && deps_.cluster_clock->is_known()) {
    sample.archive_age = deps_.cluster_clock->Wall() - absl::FromUnixMillis(archive->unix_time_ms);
  }
  if (volume.total_bytes > 0) free_bytes_gauge_.Set(static_cast<double>(volume.free_bytes));
  const absl::MutexLock lock(&mutex_);
  storage_ = sample;
  size_history_.Add(now, sample.database_bytes);
}

void HealthMonitor::AppendSizeHistory(cluster::v1::GrowthResponse& response) const {
  const absl::MutexLock lock(&mutex_);
  size_history_.AppendTo(deps_.clock->Monotonic(), response);
}

std::vector<Condition> HealthMonitor::conditions() const {
  const absl::MutexLock lock(&mutex_);
  return conditions_;
}

void HealthMonitor::LogChanges(const std::vector<Condition>& before,
                               const std::vector<Condition>& after) const {
  const auto log_if_missing = [&](const Condition& condition, const std::vector<Condition>& others,
                                  bool began) {
    const auto matches = [&](const Condition& other) {
      return other.kind() == condition.kind() && other.peer_id() == condition.peer_id() &&
             other.shard() == condition.shard();
    };
    if (IsLoggedElsewhere(condition.kind()) || std::ranges::any_of(others, matches)) return;
    LogEntry entry =
        began ? deps_.logger->Warn("condition began") : deps_.logger->Info("condition ended");
    entry.AsTransition().With("condition", ConditionName(condition.kind()));
    if (condition.peer_id() != 0) entry.With("member", NodeId(condition.peer_id()));
    if (!condition.shard().empty()) entry.With("shard", condition.shard());
    if (began && !condition.reason().empty()) entry.With("detail", condition.reason());
    if (began && condition.value() != 0) entry.With("value", condition.value());
  };
  for (const Condition& condition : before) log_if_missing(condition, after, /*began=*/false);
  for (const Condition& condition : after) log_if_missing(condition, before, /*began=*/true);
}

}  // namespace synod::node
