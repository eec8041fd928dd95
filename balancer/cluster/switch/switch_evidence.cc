#include "balancer/cluster/switch/switch_evidence.h"

#include <algorithm>
#include <utility>

#include "common/etcd/switching.h"
#include "common/log/logger.h"

namespace synod::balancer {
namespace {

using cluster::v1::StandbyStatus;

// A proof is renewed early enough for another member to respond if the first one is stalled.
constexpr absl::Duration kProofRenewalAge = absl::Milliseconds(200);
static_assert(kProofRenewalAge < etcd::kMinFenceTime);
// Each probe is an entry in etcd's log.
constexpr absl::Duration kMinEtcdProbeInterval = absl::Milliseconds(50);
// An abort is recorded before its fence is lifted.
constexpr absl::Duration kMaxLiftingTime = absl::Seconds(5);
// After this much silence, an operator who disarms the alarms has given the standby up.
constexpr absl::Duration kMaxStandbySilence = absl::Seconds(5);
// A new balancer waits this long for its standby, which may have taken over already.
constexpr absl::Duration kMaxFirstPhaseDelay = absl::Seconds(1);
// An etcd that has not responded for this long since the balancer's start counts as stopped.
constexpr absl::Duration kMaxFirstEtcdDelay = absl::Seconds(2);

constexpr char kUnfencedEtcdConflict[] =
    "the cluster at --backends has taken over from an etcd, but the etcd at --etcd-endpoints "
    "accepts writes, so it is another cluster, or its alarms were disarmed; restart the balancer "
    "with the addresses of the cluster that has the current data";
constexpr char kForeignFenceConflict[] =
    "etcd has a CORRUPT alarm that is not from the standby at --backends, so its data may be "
    "stale; "
    "if another standby has taken over, restart the balancer with that one in --backends";

}  // namespace

bool SwitchEvidence::TakeEtcdProbeTurn(bool is_urgent, MonotonicTime now) {
  const absl::MutexLock lock(&mutex_);
  if (now < last_probe_time_ + kMinEtcdProbeInterval) return false;
  if (!is_urgent && now < std::max(write_time_, fence_time_) + kProofRenewalAge) return false;
  first_probe_time_ = std::min(first_probe_time_, now);
  last_probe_time_ = now;
  return true;
}

void SwitchEvidence::OnPhase(const cluster::v1::GetPhaseResponse& response, MonotonicTime start,
                             MonotonicTime now) {
  const absl::MutexLock lock(&mutex_);
  const bool is_commit = response.phase() == StandbyStatus::SWITCHED;
  if (standby_.phase() == StandbyStatus::SWITCHED || (start < standby_time_ && !is_commit)) return;
  standby_ = response;
  standby_time_ = start;

  if (is_commit) commit_time_ = now;
  if (response.phase() == StandbyStatus::FOLLOWING || response.phase() == StandbyStatus::SWITCHING)
    outlook_.uncommitted_time = start;
  outlook_.switching_until = is_commit || response.phase() == StandbyStatus::SWITCHING
                                 ? MonotonicTime::InfiniteFuture()
                                 : std::min(outlook_.switching_until, start + kMaxLiftingTime);
  MatchFence();
}

void SwitchEvidence::OnWritable(const etcdserverpb::ResponseHeader& header, MonotonicTime start,
                                MonotonicTime now) {
  const absl::MutexLock lock(&mutex_);
  if (start < write_time_) return;
  write_time_ = start;
  etcd_cluster_id_ = header.cluster_id();
  outlook_.revision = header.revision();
  exclusive_time_ = std::max(exclusive_time_, start);
  has_outlived_commit_ |= start > commit_time_ && !HasSeenCurrentFence();
  if (HoldsWrites(now)) return;

  outlook_.writable_time = start;
  if (now >= standby_time_ + kMaxStandbySilence)
    outlook_.switching_until = std::min(outlook_.switching_until, start);
}

void SwitchEvidence::OnFenced(Fences fences, MonotonicTime start, MonotonicTime now) {
  const absl::MutexLock lock(&mutex_);
  if (start < fence_time_) return;
  if (!is_fenced()) fenced_since_ = now;
  fence_time_ = start;
  fences_ = std::move(fences);
  MatchFence();
}

void SwitchEvidence::OnEtcdFailure(MonotonicTime now) {
  const absl::MutexLock lock(&mutex_);
  failure_time_ = now;
}

void SwitchEvidence::MatchFence() {
  if (!is_fenced() || standby_.phase() == StandbyStatus::PHASE_UNSPECIFIED) return;
  const uint64_t own = standby_.fence_id();
  // A standby that does not name its fence leaves the balancer as uncertain as an etcd that does
  // not.
  if (own == 0) fences_.reset();
  if (!fences_) {
    if (standby_.phase() != StandbyStatus::FOLLOWING && !FollowsOtherCluster())
      matched_fence_ = own;
    return;
  }

  if (std::ranges::contains(*fences_, own)) matched_fence_ = own;
  const auto is_own = [own](uint64_t fence) { return etcd::AreFencesOfOneStandby(fence, own); };
  if (std::ranges::all_of(*fences_, is_own))
    exclusive_time_ = std::max(exclusive_time_, fence_time_);
}

bool SwitchEvidence::HasSeenCurrentFence() const {
  return matched_fence_ == standby_.fence_id();
}

bool SwitchEvidence::HoldsWrites(MonotonicTime now) const {
  if (standby_.phase() == StandbyStatus::SWITCHED) return true;
  return standby_.phase() == StandbyStatus::SWITCHING && HasSeenCurrentFence() &&
         now < standby_time_ + kMaxStandbySilence;
}

bool SwitchEvidence::FollowsOtherCluster() const {
  return etcd_cluster_id_ != 0 && standby_.etcd_cluster_id() != 0 &&
         etcd_cluster_id_ != standby_.etcd_cluster_id();
}

bool SwitchEvidence::HasForeignFence(MonotonicTime now) const {
  // The standby must have responded since the fence appeared, or it may have just begun a switch.
  if (!is_fenced() ||
      (standby_time_ < fenced_since_ && standby_.phase() != StandbyStatus::SWITCHED))
    return false;
  if (fences_) return exclusive_time_ < fence_time_;
  return now >= outlook_.switching_until || FollowsOtherCluster();
}

cluster::v1::GetPhaseRequest SwitchEvidence::MakePhaseRequest(MonotonicTime now) const {
  const absl::MutexLock lock(&mutex_);
  cluster::v1::GetPhaseRequest request;
  if (now < write_time_ + etcd::kMinFenceTime) {
    const absl::Duration age = std::max(now - write_time_, absl::ZeroDuration());
    request.set_etcd_write_age_ms(static_cast<uint32_t>(absl::ToInt64Milliseconds(age)));
  }
  return request;
}

SwitchOutlook SwitchEvidence::Conclude(MonotonicTime now, Logger* log) {
  const absl::MutexLock lock(&mutex_);
  if (outlook_.has_switched) return outlook_;

  // Rule 1.
  if (standby_time_ != kNever || now >= first_probe_time_ + kMaxFirstPhaseDelay) {
    outlook_.current_until =
        std::max(outlook_.writable_time + etcd::kMinFenceTime,
                 std::min(exclusive_time_ + etcd::kMinFenceTime, outlook_.uncommitted_time));
  }
  // A write that etcd accepted before the balancer learned of the commit proves nothing.
  if (standby_.phase() == StandbyStatus::SWITCHED)
    outlook_.current_until = std::min(outlook_.current_until, outlook_.uncommitted_time);

  // Rule 2.
  const bool is_etcd_stopped = std::max(write_time_, fence_time_) == kNever &&
                               failure_time_ >= first_probe_time_ + kMaxFirstEtcdDelay;
  outlook_.has_switched = standby_.phase() == StandbyStatus::SWITCHED && !has_outlived_commit_ &&
                          (HasSeenCurrentFence() || is_etcd_stopped);
  outlook_.conflict.reset();
  if (has_outlived_commit_) {
    outlook_.conflict = kUnfencedEtcdConflict;
  } else if (!outlook_.has_switched && HasForeignFence(now)) {
    outlook_.conflict = kForeignFenceConflict;
  }

  outlook_.holds_writes = HoldsWrites(now);
  outlook_.is_fenced = is_fenced();
  // Only under a fence is the standby's revision known to be one of this etcd.
  if (HasSeenCurrentFence()) outlook_.revision = std::max(outlook_.revision, standby_.revision());
  // A standby that is silent keeps its last revision, so that the lag grows.
  outlook_.lag.reset();
  if (standby_.revision() != 0 && write_time_ != kNever)
    outlook_.lag = std::max<int64_t>(outlook_.revision - standby_.revision(), 0);
  if (log != nullptr) LogChange(*log);
  return outlook_;
}

SwitchOutlook SwitchEvidence::outlook() const {
  const absl::MutexLock lock(&mutex_);
  return outlook_;
}

void SwitchEvidence::LogChange(Logger& log) {
  const auto is_new = [this](absl::string_view state) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    return std::exchange(logged_state_, state) != state;
  };
  if (standby_time_ == kNever) return;
  if (outlook_.has_switched) {
    log.Info("switched from etcd; --etcd-endpoints is no longer needed")
        .With("has_seen_fence", HasSeenCurrentFence());
  } else if (outlook_.conflict) {
    if (is_new(*outlook_.conflict))
      log.Error("rejecting the calls to etcd").With("reason", *outlook_.conflict);
  } else if (standby_.phase() == StandbyStatus::PHASE_UNSPECIFIED) {
    if (is_new("no standby"))
      log.Warn("passing calls through to etcd, but the cluster at --backends is not a standby");
  } else if (FollowsOtherCluster()) {
    if (is_new("other cluster"))
      log.Warn("passing calls through to etcd, but the standby follows another etcd cluster");
  } else if (const bool is_switching = standby_.phase() != StandbyStatus::FOLLOWING;
             is_new(is_switching ? "switching" : "following")) {
    log.Info("passing calls through to etcd").With("switching", is_switching);
  }
}

}  // namespace synod::balancer
