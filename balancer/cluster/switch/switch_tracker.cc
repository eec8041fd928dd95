#include "balancer/cluster/switch/switch_tracker.h"

#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/etcd/errors.h"
#include "common/etcd/switching.h"
#include "common/grpc/message_reader.h"
#include "etcd/kv.pb.h"
#include "etcd/maintenance.pb.h"
#include "synod/cluster/v1/standby.pb.h"

namespace synod::balancer {
namespace {

constexpr absl::Duration kIdleTickInterval = absl::Milliseconds(100);
constexpr absl::Duration kUrgentTickInterval = absl::Milliseconds(10);
// The interval of the standby's probes outside a switch, and of the notifications of all calls.
constexpr absl::Duration kIdleProbeInterval = absl::Milliseconds(200);
// A probe of the standby that takes longer is overtaken by one to the next member.
constexpr absl::Duration kMaxPhaseDelay = absl::Milliseconds(50);
constexpr absl::Duration kProbeTimeout = absl::Seconds(3);

}  // namespace

SwitchTracker::SwitchTracker(PoolContext* synod, PoolContext* etcd, SwitchEvidence* evidence,
                             const Clock* clock)
    : synod_{*synod},
      etcd_{*etcd},
      evidence_(*evidence),
      clock_(*clock),
      loop_(synod->worker.loop) {
  timer_ = loop_.AddTimer(absl::ZeroDuration(), [this] { Tick(); });
}

SwitchTracker::~SwitchTracker() {
  loop_.CancelTimer(timer_);
}

std::string SwitchTracker::DescribeUncertainty() const {
  if (outlook_.conflict) return std::string(*outlook_.conflict);
  if (synod_.error.empty() && etcd_.error.empty() && IsSwitching()) {
    return "etcd is fenced for a switch to Synod; if 'synodctl migrate --switch' has ended, repeat "
           "it, or run it with --abort";
  }
  const auto describe = [](const Target& target, const char* otherwise) {
    return target.error.empty() ? otherwise : target.error;
  };
  return absl::StrCat(
      "cannot tell whether Synod has taken over from etcd (Synod: ", describe(synod_, "responds"),
      "; etcd: ", describe(etcd_, outlook_.is_fenced ? "fenced" : "responds"),
      "); if it has, remove --etcd-endpoints");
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
  abandoned_keys_.Add(std::move(key), outlook_.revision, Now());
}

void SwitchTracker::Tick() {
  const MonotonicTime now = Now();
  const bool had_switched = has_switched();
  outlook_ = evidence_.Conclude(now, synod().worker.options.log);
  abandoned_keys_.DropBefore(outlook_.writable_time);
  Notify(waiters_);
  if (now >= next_notification_time_ || has_switched() != had_switched) {
    next_notification_time_ = now + kIdleProbeInterval;
    Notify(listeners_);
  }

  RemoveEndedProbes(synod_, now);
  RemoveEndedProbes(etcd_, now);
  if (has_switched()) {
    abandoned_keys_.Withdraw();
    if (!listeners_.empty() || !synod_.probes.empty() || !etcd_.probes.empty())
      ScheduleTick(kUrgentTickInterval);
    return;
  }

  // A probe that fails at once schedules an earlier tick. A conflict lasts until an operator acts.
  const bool is_urgent = IsUrgent() && !outlook_.conflict;
  ScheduleTick(is_urgent ? kUrgentTickInterval : kIdleTickInterval);
  if (IsPhaseProbeDue(now, is_urgent)) {
    phase_probe_time_ = Now();
    Start(synod_, etcd::Method::kGetPhase, evidence_.MakePhaseRequest(phase_probe_time_),
          phase_probe_time_, &SwitchTracker::OnPhase);
  }
  if (evidence_.TakeEtcdProbeTurn(is_urgent, now))
    Start(etcd_, etcd::Method::kTxn, etcd::MakeFenceProbe(), Now(), &SwitchTracker::OnEmptyWrite);
}

void SwitchTracker::ScheduleTick(absl::Duration delay) {
  loop_.CancelTimer(timer_);
  timer_ = loop_.AddTimer(delay, [this] { Tick(); });
}

bool SwitchTracker::IsPhaseProbeDue(MonotonicTime now, bool is_urgent) const {
  if (!synod_.probes.empty() && now < synod_.probes.back().start_time + kMaxPhaseDelay)
    return false;
  return last_wait_time_ > phase_probe_time_ ||
         now >= phase_probe_time_ + (is_urgent ? kUrgentTickInterval : kIdleProbeInterval);
}

void SwitchTracker::RemoveEndedProbes(Target& target, MonotonicTime now) {
  for (Probe& probe : target.probes) {
    if (!probe.is_running || now < probe.start_time + kProbeTimeout) continue;
    probe.call->Cancel();
    probe.is_running = false;
    target.error = "no response";
    if (&target == &etcd_) evidence_.OnEtcdFailure(now);
  }
  target.probes.remove_if([](const Probe& probe) { return !probe.is_running; });
}

void SwitchTracker::Start(Target& target, etcd::Method method,
                          const google::protobuf::MessageLite& request, MonotonicTime start,
                          ResultHandler handler) {
  Probe& probe = target.probes.emplace_back(Probe{.call = nullptr, .start_time = start});
  probe.call = std::make_unique<InternalCall>(
      &target.pool, MakeOwnRequestHeaders(target.pool, method), GrpcFrame(request),
      /*max_wait=*/absl::ZeroDuration(),
      [this, &target, &probe, handler](const Response& response) {
        probe.is_running = false;
        target.error = std::string(response.status().message());
        (this->*handler)(response, probe.start_time);
        ScheduleTick(absl::ZeroDuration());
      });
  probe.call->PreferBackend(target.turn++);
  probe.call->Start();
}

void SwitchTracker::OnPhase(const Response& response, MonotonicTime start) {
  cluster::v1::GetPhaseResponse status;
  if (!response.ok() || !status.ParseFromString(*response)) return;
  evidence_.OnPhase(status, start, Now());
  if (status.phase() == cluster::v1::StandbyStatus::PHASE_UNSPECIFIED)
    synod_.error = "the cluster is not a standby";
}

void SwitchTracker::OnEmptyWrite(const Response& response, MonotonicTime start) {
  if (etcdserverpb::TxnResponse result; response.ok() && result.ParseFromString(*response))
    return evidence_.OnWritable(result.header(), start, Now());
  if (etcd::ErrorOf(response.status()) != etcd::Error::kCorrupt)
    return evidence_.OnEtcdFailure(Now());

  etcd_.error.clear();
  etcdserverpb::AlarmRequest request;
  request.set_action(etcdserverpb::AlarmRequest::GET);
  request.set_alarm(etcdserverpb::CORRUPT);
  Start(etcd_, etcd::Method::kAlarm, request, start, &SwitchTracker::OnAlarms);
}

void SwitchTracker::OnAlarms(const Response& response, MonotonicTime start) {
  const auto error = etcd::ErrorOf(response.status());
  if (error == etcd::Error::kUserEmpty || error == etcd::Error::kPermissionDenied) {
    etcd_.error.clear();
    return evidence_.OnFenced(std::nullopt, start, Now());
  }

  // An empty list means that the fence has just been lifted.
  etcdserverpb::AlarmResponse list;
  if (!response.ok() || !list.ParseFromString(*response) || list.alarms().empty()) return;
  std::vector<uint64_t> fences;
  for (const etcdserverpb::AlarmMember& alarm : list.alarms()) fences.push_back(alarm.memberid());
  evidence_.OnFenced(std::move(fences), start, Now());
}

void SwitchTracker::Notify(const absl::flat_hash_set<Listener*>& listeners) {
  for (Listener* const listener : std::vector(listeners.begin(), listeners.end())) {
    if (listeners.contains(listener)) listener->OnSwitchProgress();
  }
}

}  // namespace synod::balancer
