#include "tests/balancing/simulation.h"

#include <bit>
#include <cmath>
#include <deque>
#include <list>
#include <map>
#include <numbers>
#include <tuple>

#include "absl/strings/str_cat.h"
#include "balancer/control/core/view_updater.h"
#include "balancer/policies/retry.h"
#include "balancer/view/saturation.h"
#include "tests/balancing/simulated_server.h"

namespace synod::balancing {
namespace {

using balancer::BackendGate;
using balancer::CallResult;
using balancer::FailedAttempt;

constexpr double kTickSeconds = 0.05;
constexpr absl::Duration kRoundTrip = absl::Milliseconds(1);
// How long the health checks take to notice an outage, a pause, and a recovery.
constexpr double kOutageDetectionSeconds = 1;
constexpr double kPauseDetectionSeconds = 3.5;
constexpr double kRecoveryDetectionSeconds = 0.3;

double StandardNormal(Random& random) {
  return std::sqrt(-2 * std::log(1 - random.NextDouble())) *
         std::cos(2 * std::numbers::pi * random.NextDouble());
}

struct Balancer {
  explicit Balancer(const balancer::EjectionOptions& ejection)
      : updater(/*generic=*/true, ejection) {}

  balancer::ViewUpdater updater;
  std::shared_ptr<const balancer::View> view;
  std::optional<balancer::Router> router;
  balancer::RetryBudget retry_budget;
  balancer::RetryBudget hedging_budget;
};

struct Call;

// Corresponds to a BackendCall.
struct Attempt {
  enum class State : uint8_t { kWaiting, kQueued, kSent, kEnded };

  size_t server() const { return std::stoul(route.backend->address); }
  BackendGate& gate() const { return route.backend->stats->gate; }

  Call& call;
  balancer::RetryState retries;
  State state = State::kWaiting;
  int epoch = 0;  // Changes with the state, which invalidates the pending events.
  balancer::Route route = {};
  balancer::ActiveCall stats = {};
  BackendGate::Ticket ticket = {};
  MonotonicTime send_time = {};
  SimulatedServer::Job* job = nullptr;
};

// Corresponds to a HedgedRelay.
struct Call {
  bool HasRunningAttempt() const {
    return std::ranges::any_of(attempts, [](auto& a) { return a.state != Attempt::State::kEnded; });
  }

  const Flow& flow;
  FlowResult& result;
  Balancer& balancer;
  Random random;
  BackendGate::Call request;
  ClientId client;
  std::string key = {};
  std::optional<balancer::RepeatState> repeats = {};
  std::list<Attempt> attempts = {};
  int scheduled_repeats = 0;  // Only the latest one starts.
  bool is_over = false;
};

class Simulation {
 public:
  Simulation(const Workload& workload, std::optional<Mechanism> absent)
      : workload_(workload), absent_(absent), random_(workload.seed) {
    result_.flows.resize(workload.flows.size());
    desired_.settings.policy = absent == Mechanism::kPolicy ? "round_robin" : workload.policy;
    desired_.settings.max_calls_per_backend =
        absent == Mechanism::kLimit ? kAmpleSlots : workload.fixed_limit;
    if (absent == Mechanism::kSlowStart) desired_.settings.slow_start = absl::ZeroDuration();
    if (workload.policy != "round_robin") NoteAction(Mechanism::kPolicy);

    balancer::EjectionOptions ejection;
    if (absent == Mechanism::kEjection) ejection.consecutive_failures = 0;
    for (int i = 0; i < workload.balancers; ++i) balancers_.emplace_back(ejection);

    for (const Server& server : workload.servers) {
      const size_t index = servers_.size();
      desired_.seeds.push_back(absl::StrCat(index));
      servers_.emplace_back(&server, &timeline_);
      if (server.outage.until > 0)
        timeline_.At(server.outage.from, [this, index] { Crash(index); });
    }
    std::ranges::sort(desired_.seeds);
  }

  Result Run() {
    Tick();
    for (size_t i = 0; i < workload_.flows.size(); ++i) ScheduleCalls(i);
    timeline_.At(workload_.duration, [this] {
      for (const Balancer& balancer : balancers_) {
        for (const auto& backend : balancer.view->backends)
          result_.limited_backends += backend.stats->gate.limit() > 0 ? 1 : 0;
      }
    });
    timeline_.Run();
    return result_;
  }

 private:
  MonotonicTime Now() const { return timeline_.now(); }
  void NoteAction(Mechanism mechanism) { result_.has_acted[static_cast<size_t>(mechanism)] = true; }

  // --- The control plane ---

  balancer::ObservedBackend Observe(const Server& server) const {
    const auto is_noticed = [now = timeline_.seconds()](const Period& period, double delay) {
      return period.until - period.from > delay &&
             Period{period.from + delay, period.until + kRecoveryDetectionSeconds}.Contains(now);
    };
    balancer::ObservedBackend observed;
    observed.timed_out = is_noticed(server.pause, kPauseDetectionSeconds);
    observed.unreachable = observed.timed_out || is_noticed(server.outage, kOutageDetectionSeconds);
    observed.connected = !observed.unreachable;
    if (observed.unreachable) observed.error = "down";
    return observed;
  }

  void Tick() {
    balancer::ObservedBackends observed;
    for (size_t i = 0; i < servers_.size(); ++i)
      observed[absl::StrCat(i)] = Observe(workload_.servers[i]);
    for (Balancer& balancer : balancers_) {
      const auto view = balancer.updater.Update(desired_, observed, Now());
      if (balancer.view == nullptr) balancer.router.emplace(view, random_.Next());
      if (balancer.view == nullptr || view->version != balancer.view->version)
        Publish(balancer, view);
    }
    if (timeline_.seconds() < workload_.duration || open_calls_ > 0)
      timeline_.At(timeline_.seconds() + kTickSeconds, [this] { Tick(); });
  }

  void Publish(Balancer& balancer, const std::shared_ptr<const balancer::View>& view) {
    for (const balancer::Backend& backend : view->backends) {
      if (backend.slow_start_time) NoteAction(Mechanism::kSlowStart);
      if (backend.state != balancer::BackendState::kEjected) continue;
      NoteAction(Mechanism::kEjection);
      result_.ejections += balancer.view->Find(backend.address)->state != backend.state ? 1 : 0;
    }
    balancer.view = view;
    balancer.router->SetView(view);
  }

  // --- Clients ---

  void ScheduleCalls(size_t index) {
    const Flow& flow = workload_.flows[index];
    const auto schedule = [&](double time) {
      timeline_.At(time, [this, index, seed = random_.Next()] { StartCall(index, Random(seed)); });
    };
    for (const auto& [time, calls] : flow.bursts) {
      for (int i = 0; i < calls; ++i) schedule(time);
    }

    // Thinning (Lewis and Shedler, 1979) gives a Poisson process with a varying rate.
    double max_rate = 0;
    for (const auto& [time, rate] : flow.rate.points) max_rate = std::max(max_rate, rate);
    for (double time = 0; max_rate > 0;) {
      time -= std::log(1 - random_.NextDouble()) / max_rate;
      if (time >= workload_.duration) break;
      if (random_.Chance(flow.rate.At(time) / max_rate)) schedule(time);
    }
  }

  void StartCall(size_t index, Random random) {
    const Flow& flow = workload_.flows[index];
    const std::string& path =
        paths_.try_emplace(flow.method, absl::StrCat("/s.S/M", flow.method)).first->second;
    const bool is_counted = timeline_.seconds() >= workload_.count_from;
    Call& call =
        calls_.emplace_back(flow, is_counted ? result_.flows[index] : ignored_,
                            balancers_[random.Below(balancers_.size())], random.Fork(),
                            BackendGate::Call{path, absl::Seconds(flow.timeout), Now()},
                            ClientId{flow.client.value_or(index), random.Below(flow.connections)});
    if (flow.keys > 0 && !call.balancer.view->hash_metadata_key.empty())
      call.key = absl::StrCat("key", flow.first_key + random.Below(flow.keys));
    if (flow.repeat && absent_ != RepeatMechanism(flow)) call.repeats.emplace(*flow.repeat);

    ++call.result.calls;
    ++open_calls_;
    timeline_.After(call.request.timeout,
                    [this, &call] { EndCall(call, CallResult::kDeadlineExceeded); });
    StartAttempt(call);
  }

  void EndCall(Call& call, CallResult result) {
    if (std::exchange(call.is_over, true)) return;
    --open_calls_;
    for (Attempt& attempt : call.attempts) EndAttempt(attempt, result);
  }

  // --- Retry and hedging policies ---

  static Mechanism RepeatMechanism(const Flow& flow) {
    return flow.repeat->hedging_delay ? Mechanism::kHedging : Mechanism::kRetries;
  }

  void StartAttempt(Call& call) {
    const balancer::RetryRules rules{.timeout = call.request.timeout,
                                     .max_backend_wait = absl::Seconds(5)};
    Attempt& attempt =
        call.attempts.emplace_back(call, balancer::RetryState(rules, call.request.start_time));
    attempt.ticket.client = call.client;
    for (const Attempt& other : call.attempts) {
      if (other.route.backend != nullptr) attempt.retries.Avoid(*other.route.backend);
    }
    if (call.repeats) {
      call.repeats->OnAttemptStarted();
      if (const auto& delay = call.repeats->hedging_delay()) ScheduleRepeat(call, *delay);
    }
    Route(attempt);
  }

  void ScheduleRepeat(Call& call, absl::Duration delay) {
    timeline_.After(delay, [this, &call, number = ++call.scheduled_repeats] {
      if (call.is_over || number != call.scheduled_repeats || !call.repeats->has_attempts_left())
        return;
      if (call.HasRunningAttempt()) {
        if (call.attempts.back().state == Attempt::State::kQueued)
          return ScheduleRepeat(call, *call.repeats->hedging_delay());
        if (!call.balancer.retry_budget.allows_retry() ||
            !call.balancer.hedging_budget.allows_retry() || IsSaturated(*call.balancer.view))
          return;
      }
      NoteAction(RepeatMechanism(call.flow));
      StartAttempt(call);
    });
  }

  void OnSuccess(Attempt& winner, double work) {
    Call& call = winner.call;
    EndAttempt(winner, CallResult::kCompleted);
    ++call.result.successes;
    call.result.useful_work += work;
    call.balancer.retry_budget.OnSuccess();
    if (call.repeats && call.repeats->hedging_delay()) call.balancer.hedging_budget.OnSuccess();
    for (auto later = call.attempts.rbegin(); &*later != &winner; ++later) {
      if (later->state != Attempt::State::kEnded) call.balancer.hedging_budget.OnFailure();
    }
    EndCall(call, CallResult::kCancelled);
  }

  // Precondition: the attempt has ended.
  void OnFailure(Call& call, const balancer::RepeatState::Failure& failure) {
    if (!call.repeats) return EndCall(call, CallResult::kCancelled);
    const absl::Duration time_left = call.request.start_time + call.request.timeout - Now();
    const auto verdict =
        call.repeats->OnFailure(failure, time_left, call.balancer.retry_budget, call.random);
    if (verdict.delay) return ScheduleRepeat(call, *verdict.delay);
    if (verdict.ends_call || !call.HasRunningAttempt()) EndCall(call, CallResult::kCancelled);
  }

  // --- Attempts ---

  // Runs `event` unless the attempt's state changes first.
  void After(absl::Duration delay, Attempt& attempt, std::function<void()> event) {
    timeline_.After(delay, [&attempt, epoch = attempt.epoch, event = std::move(event)] {
      if (attempt.epoch == epoch) event();
    });
  }

  static void SetState(Attempt& attempt, Attempt::State state) {
    attempt.state = state;
    ++attempt.epoch;
  }

  static balancer::MethodId MethodOf(const Call& call) {
    return static_cast<balancer::MethodId>(static_cast<int>(balancer::MethodId::kFirstGeneric) +
                                           call.flow.method);
  }

  void Route(Attempt& attempt) {
    Call& call = attempt.call;
    SetState(attempt, Attempt::State::kWaiting);
    attempt.route = attempt.retries.Pick(*call.balancer.router, call.request.path, Now(), call.key,
                                         MethodOf(call));
    if (attempt.route.backend == nullptr) return WaitOrFail(attempt);
    if (attempt.gate().TryEnter(call.request)) return Send(attempt);

    attempt.ticket.on_dequeued = [this, &attempt](BackendGate::Admission admission) {
      After(absl::ZeroDuration(), attempt, [=, this, &attempt] { Proceed(attempt, admission); });
    };
    Proceed(attempt, attempt.gate().Enter(attempt.ticket, call.request, Now()));
  }

  void Proceed(Attempt& attempt, BackendGate::Admission admission) {
    using enum BackendGate::Admission::Kind;
    Call& call = attempt.call;
    if (admission.kind == kAdmitted) return Send(attempt);
    // A call is judged when it arrives. Its later rejection follows from the same decision.
    const bool is_justified =
        attempt.state == Attempt::State::kQueued || CheckIntervention(attempt);
    if (admission.kind == kQueued) {
      ++call.result.delays;
      SetState(attempt, Attempt::State::kQueued);
      return After(admission.delay + absl::Milliseconds(1), attempt, [this, &attempt] {
        EndAttempt(attempt, CallResult::kCancelled);
        Route(attempt);
      });
    }

    if (is_justified) RecordRejection(call);
    ++call.result.rejections;
    EndAttempt(attempt, CallResult::kCancelled);
    const bool is_shed = admission.kind == kOverloaded;
    if (is_shed && call.repeats) call.repeats->OnShed();
    OnFailure(call,
              {is_shed ? absl::StatusCode::kResourceExhausted : absl::StatusCode::kUnavailable});
  }

  void WaitOrFail(Attempt& attempt) {
    if (attempt.retries.CanWait(Now())) {
      SetState(attempt, Attempt::State::kWaiting);
      return After(attempt.retries.NextWait(Now()) + kRoundTrip, attempt,
                   [this, &attempt] { Route(attempt); });
    }
    EndAttempt(attempt, CallResult::kCancelled);
    OnFailure(attempt.call, {absl::StatusCode::kUnavailable});
  }

  void Send(Attempt& attempt) {
    Call& call = attempt.call;
    SetState(attempt, Attempt::State::kSent);
    attempt.send_time = Now();
    attempt.stats = balancer::ActiveCall(attempt.route.backend->stats, attempt.route.load_class,
                                         MethodOf(call), call.key);
    attempt.stats.StartLatencyTimer(Now());

    const double noise = std::exp(call.flow.spread * StandardNormal(call.random));
    const double luck = call.random.NextDouble();
    After(kRoundTrip, attempt, [=, this, &attempt] { Deliver(attempt, noise, luck); });
  }

  void Deliver(Attempt& attempt, double noise, double luck) {
    const Server& server = workload_.servers[attempt.server()];
    if (server.outage.Contains(timeline_.seconds()))
      return OnConnectionFailed(attempt, FailedAttempt::Kind::kUnprocessed);
    if (attempt.call.flow.always_fails ||
        (server.errors.Contains(timeline_.seconds()) && luck < server.error_rate)) {
      EndAttempt(attempt, CallResult::kServerError);
      return OnFailure(attempt.call, {absl::StatusCode::kUnavailable, /*has_response=*/true});
    }

    attempt.job = &jobs_.emplace_back(&attempt.call.flow.work, noise,
                                      [this, &attempt](double work) { OnSuccess(attempt, work); });
    servers_[attempt.server()].Submit(*attempt.job);
  }

  void Crash(size_t server) {
    std::vector<Attempt*> lost;
    for (Call& call : calls_) {
      for (Attempt& attempt : call.attempts) {
        if (attempt.job == nullptr || attempt.server() != server) continue;
        servers_[server].Cancel(*attempt.job, /*has_crashed=*/true);
        lost.push_back(&attempt);
      }
    }
    for (Attempt* attempt : lost) {
      if (attempt->state == Attempt::State::kSent)
        OnConnectionFailed(*attempt, FailedAttempt::Kind::kConnectionLost);
    }
  }

  void OnConnectionFailed(Attempt& attempt, FailedAttempt::Kind kind) {
    using enum balancer::RetryState::Verdict;
    EndAttempt(attempt, CallResult::kFailed);
    const auto verdict =
        attempt.retries.OnFailure({kind}, attempt.route, attempt.call.balancer.retry_budget, Now());
    if (verdict == kRetry) return Route(attempt);
    if (verdict == kWait) return WaitOrFail(attempt);
    OnFailure(attempt.call, {.code = absl::StatusCode::kUnavailable,
                             .maybe_executed = attempt.retries.maybe_executed()});
  }

  void EndAttempt(Attempt& attempt, CallResult result) {
    const Attempt::State state = attempt.state;
    SetState(attempt, Attempt::State::kEnded);
    if (state == Attempt::State::kQueued) attempt.gate().Leave(attempt.ticket, Now());
    if (state != Attempt::State::kSent) return;

    const bool is_miss = result == CallResult::kDeadlineExceeded;
    if (is_miss) HarmTime(attempt.call, attempt.server()) = timeline_.seconds();
    if (result != CallResult::kCompleted && !is_miss) {
      attempt.gate().Leave(attempt.ticket, Now());
    } else if (attempt.gate().Finish(
                   attempt.ticket, attempt.call.request,
                   {is_miss, Now() - attempt.send_time, attempt.stats.concurrency()}, Now())) {
      result = CallResult::kClientCancelled;
    }
    attempt.stats.Finish(result, Now());
    if (attempt.job != nullptr) servers_[attempt.server()].Cancel(*attempt.job);
  }

  // --- The check of each intervention ---

  // Returns when a call of the same method and a similar timeout last missed its deadline there.
  double& HarmTime(const Call& call, size_t server) {
    const auto milliseconds =
        static_cast<uint64_t>(absl::ToInt64Milliseconds(call.request.timeout));
    const std::tuple key(&call.balancer, server, call.flow.method, std::bit_width(milliseconds));
    return harm_times_.try_emplace(key, -kForever).first->second;
  }

  // Similar timeouts differ by a factor of up to 2.
  bool IsRecent(const Call& call, double time) const {
    return timeline_.seconds() - time < 2 * 3 * call.flow.timeout + kTickSeconds;
  }

  // A limit that works turns misses into rejections. A rejection therefore continues the misses on
  // each backend that still has recent ones, but never starts them.
  void RecordRejection(const Call& call) {
    for (size_t server = 0; server < servers_.size(); ++server) {
      double& time = HarmTime(call, server);
      if (IsRecent(call, time)) time = timeline_.seconds();
    }
  }

  bool CheckIntervention(const Attempt& attempt) {
    NoteAction(Mechanism::kLimit);
    if (workload_.fixed_limit > 0 ||
        IsRecent(attempt.call, HarmTime(attempt.call, attempt.server())))
      return true;
    ++result_.unjustified_interventions;
    return false;
  }

  const Workload& workload_;
  const std::optional<Mechanism> absent_;
  Random random_;
  Timeline timeline_;
  balancer::DesiredState desired_;
  std::deque<Balancer> balancers_;
  std::deque<SimulatedServer> servers_;
  std::map<int, std::string> paths_;
  std::deque<Call> calls_;
  std::deque<SimulatedServer::Job> jobs_;
  int open_calls_ = 0;
  std::map<std::tuple<const Balancer*, size_t, int, int>, double> harm_times_;
  Result result_;
  FlowResult ignored_;
};

}  // namespace

FlowResult Result::Total() const {
  FlowResult total;
  for (const FlowResult& flow : flows) {
    total.calls += flow.calls;
    total.successes += flow.successes;
    total.rejections += flow.rejections;
    total.delays += flow.delays;
    total.useful_work += flow.useful_work;
  }
  return total;
}

Result Simulate(const Workload& workload, std::optional<Mechanism> absent) {
  return Simulation(workload, absent).Run();
}

double MeasureLoss(const Workload& workload, const Result& result, Mechanism mechanism) {
  if (!result.has_acted[static_cast<size_t>(mechanism)]) return 0;
  return Simulate(workload, mechanism).Total().success_rate() - result.Total().success_rate();
}

}  // namespace synod::balancing
