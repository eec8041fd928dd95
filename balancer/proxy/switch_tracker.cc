#include "balancer/proxy/switch_tracker.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/etcd/errors.h"
#include "common/etcd/metadata.h"
#include "common/etcd/switching.h"
#include "common/grpc/message_reader.h"
#include "synod/cluster/v1/standby.pb.h"

namespace synod::balancer {
namespace {

constexpr absl::Duration kIdleProbeInterval = absl::Milliseconds(250);
static_assert(kIdleProbeInterval < etcd::kSwitchNoticeTime);
constexpr absl::Duration kUrgentProbeInterval = absl::Milliseconds(10);
constexpr absl::Duration kProbeTimeout = absl::Seconds(3);
// A call that has waited this long for Synod's response does not depend on it any longer.
constexpr absl::Duration kMaxPhaseDelay = absl::Milliseconds(50);
// An abort is recorded before its fence is lifted.
constexpr absl::Duration kMaxLiftingTime = absl::Seconds(5);

}  // namespace

SwitchTracker::SwitchTracker(PoolContext* synod, PoolContext* etcd, const Clock* clock)
    : synod_(*synod), etcd_(*etcd), clock_(*clock), loop_(synod->worker.loop) {
  timer_ = loop_.AddTimer(absl::ZeroDuration(), [this] { Tick(); });
}

SwitchTracker::~SwitchTracker() {
  loop_.CancelTimer(timer_);
}

std::string SwitchTracker::DescribeUncertainty() const {
  if (synod_probe_.error.empty() && IsSwitching()) {
    return "etcd is fenced for a switch to Synod; if 'synodctl migrate --switch' has ended, repeat "
           "it, or run it with --abort";
  }
  return absl::StrCat(
      "cannot tell whether Synod has taken over from etcd (Synod: ", synod_probe_.error,
      "; etcd: ", etcd_probe_.error, "); if it has, remove --etcd-endpoints");
}

void SwitchTracker::Remove(Listener* listener) {
  listeners_.erase(listener);
  waiters_.erase(listener);
}

void SwitchTracker::Await(Listener* listener) {
  waiters_.insert(listener);
  last_wait_time_ = Now();
  ScheduleTick(absl::ZeroDuration());
}

void SwitchTracker::WithdrawAfterSwitch(std::string key) {
  abandoned_keys_.Add(std::move(key), revision_, Now());
}

void SwitchTracker::Tick() {
  const MonotonicTime now = Now();
  abandoned_keys_.DropBefore(writable_time_);
  if (has_switched_) abandoned_keys_.Withdraw();
  Notify(waiters_);
  if (now >= next_notification_time_) {
    next_notification_time_ = now + kIdleProbeInterval;
    Notify(listeners_);
  }
  if (has_switched_ && listeners_.empty()) return;

  // A probe that fails at once schedules an earlier tick.
  ScheduleTick(interval());
  if (has_switched_) return;
  if (IsDue(synod_probe_, now)) {
    Start(synod_probe_, synod_, etcd::Method::kGetPhase, GrpcFrame(cluster::v1::GetPhaseRequest()),
          &SwitchTracker::OnPhase);
  }
  const bool is_synod_silent =
      !synod_probe_.error.empty() ||
      (synod_probe_.is_running && now - synod_probe_.start_time >= kMaxPhaseDelay);
  if (is_synod_silent && now > current_until_ && !listeners_.empty() && IsDue(etcd_probe_, now)) {
    Start(etcd_probe_, etcd_, etcd::Method::kDeleteRange, GrpcFrame(etcd::MakeFenceProbe()),
          &SwitchTracker::OnEmptyWrite);
  }
}

void SwitchTracker::ScheduleTick(absl::Duration delay) {
  loop_.CancelTimer(timer_);
  timer_ = loop_.AddTimer(delay, [this] { Tick(); });
}

absl::Duration SwitchTracker::interval() const {
  return !waiters_.empty() || IsSwitching() ? kUrgentProbeInterval : kIdleProbeInterval;
}

bool SwitchTracker::IsDue(Probe& probe, MonotonicTime now) {
  if (probe.is_running && now - probe.start_time >= kProbeTimeout) {
    probe.call->Cancel();
    probe.is_running = false;
    probe.error = "no response";
  }
  return !probe.is_running &&
         (last_wait_time_ > probe.start_time || now - probe.start_time >= interval());
}

void SwitchTracker::Start(Probe& probe, PoolContext& pool, etcd::Method method, std::string message,
                          ResultHandler handler) {
  probe.start_time = Now();
  probe.is_running = true;
  probe.call = std::make_unique<InternalCall>(
      &pool, MakeOwnRequestHeaders(pool, method), std::move(message),
      /*max_wait=*/absl::ZeroDuration(),
      [this, &probe, handler](const absl::StatusOr<std::string>& response) {
        probe.is_running = false;
        probe.error = std::string(response.status().message());
        (this->*handler)(response);
        ScheduleTick(absl::ZeroDuration());
      });
  probe.call->Start();
}

void SwitchTracker::OnPhase(const absl::StatusOr<std::string>& response) {
  using cluster::v1::StandbyStatus;
  cluster::v1::GetPhaseResponse status;
  if (!response.ok() || !status.ParseFromString(*response)) return;

  PublishPhase(status.phase());
  revision_ = std::max(revision_, status.revision());
  const MonotonicTime time = synod_probe_.start_time;
  if (status.phase() == StandbyStatus::FOLLOWING) {
    current_until_ = std::max(current_until_, time + etcd::kSwitchNoticeTime);
    RecordWritable(time);
  } else if (status.phase() == StandbyStatus::SWITCHING) {
    current_until_ = std::max(current_until_, time);
    switching_until_ = MonotonicTime::InfiniteFuture();
  } else if (status.phase() == StandbyStatus::SWITCHED) {
    has_switched_ = true;
    next_notification_time_ = time;
  } else {
    synod_probe_.error = "the cluster is not a standby";
  }
}

void SwitchTracker::PublishPhase(int phase) {
  using cluster::v1::StandbyStatus;
  int previous = synod_.stats->standby_phase;
  Logger* const log = synod_.worker.options.log;
  if (previous == phase || previous == StandbyStatus::SWITCHED ||
      !synod_.stats->standby_phase.compare_exchange_strong(previous, phase) || log == nullptr)
    return;
  if (phase == StandbyStatus::PHASE_UNSPECIFIED) {
    log->Warn("passing calls through to etcd, but the cluster at --backends is not a standby");
  } else if (phase == StandbyStatus::SWITCHED) {
    log->Info("switched from etcd; --etcd-endpoints is no longer needed");
  } else {
    log->Info("passing calls through to etcd").With("switching", phase == StandbyStatus::SWITCHING);
  }
}

// etcd checks its alarms before the credentials, so the probe needs none.
void SwitchTracker::OnEmptyWrite(const absl::StatusOr<std::string>& response) {
  const auto error = etcd::ErrorOf(response.status());
  if (!response.ok() && error != etcd::Error::kUserEmpty && error != etcd::Error::kPermissionDenied)
    return;
  current_until_ = std::max(current_until_, etcd_probe_.start_time);
  RecordWritable(etcd_probe_.start_time);
}

void SwitchTracker::RecordWritable(MonotonicTime time) {
  writable_time_ = std::max(writable_time_, time);
  switching_until_ = std::min(switching_until_, time + kMaxLiftingTime);
}

void SwitchTracker::Notify(const absl::flat_hash_set<Listener*>& listeners) {
  for (Listener* const listener : std::vector(listeners.begin(), listeners.end())) {
    if (listeners.contains(listener)) listener->OnSwitchProgress();
  }
}

}  // namespace synod::balancer
