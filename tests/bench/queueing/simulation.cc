#include "tests/bench/queueing/simulation.h"

#include <algorithm>
#include <cmath>
#include <map>
#include <memory>
#include <numbers>
#include <numeric>
#include <queue>

#include "balancer/control/core/ejection.h"
#include "balancer/control/core/scoring.h"
#include "balancer/policies/router.h"

namespace synod::queueing {
namespace {

using balancer::ActiveCall;
using balancer::BackendState;
using balancer::CallResult;
using balancer::MethodClass;
using balancer::MethodId;

constexpr double kTickInterval = 0.05;
constexpr double kPausePeriod = 0.05;
constexpr double kEwmaDecayTime = 10;

MonotonicTime At(double time) {
  return MonotonicTime::FromOrigin(absl::Nanoseconds(static_cast<int64_t>(time * 1e9)));
}

class Balancer {
 public:
  Balancer(const Pool& pool, const std::string& policy, uint64_t seed)
      : policy_(policy), random_(seed) {
    view_->generic = true;
    view_->policy = balancer::MakePolicy(policy).ok() ? policy : "random";
    for (const Server& server : pool.servers) {
      balancer::Backend& backend = view_->backends.emplace_back();
      backend.address = std::to_string(view_->backends.size());
      backend.state = BackendState::kReady;
      backend.stats = std::make_shared<balancer::BackendStats>();
      for (int i = 0; i < server.open_streams; ++i)
        streams_.emplace_back(backend.stats, MethodClass::kRead, MethodId::kOther);
      loads_.push_back({.streams = server.open_streams});
    }
    router_.emplace(view_, seed);
    last_pick_ = random_.Below(loads_.size());
  }

  void Tick(double now, std::vector<bool>& was_ejected) {
    scorer_.Update(At(now), *view_);
    // Ejection dominates the run time, and has nothing to do before the first error.
    if (!has_errors_) return;
    std::vector<balancer::OutlierDetector::Candidate> candidates;
    for (const balancer::Backend& b : view_->backends)
      candidates.push_back({b.address, b.stats, true, b.score.current_excess_error_rate});
    detector_.UpdateEjections(candidates, MinActiveBackends(*view_), At(now));
    for (size_t i = 0; i < loads_.size(); ++i) {
      const bool is_ejected = detector_.IsEjected(view_->backends[i].address);
      view_->backends[i].state = is_ejected ? BackendState::kEjected : BackendState::kReady;
      if (is_ejected) was_ejected[i] = true;
    }
  }

  // Returns the index of the server.
  size_t Start(MethodId method, double now, ActiveCall& call) {
    MethodClass load_class = MethodClass::kRead;
    if (policy_ == view_->policy) {
      const balancer::Route route = router_->Pick({.path = "", .method = method}, At(now));
      last_pick_ = static_cast<size_t>(route.backend - view_->backends.data());
      load_class = route.load_class;
    } else {
      last_pick_ = policy_ == "peak_ewma" ? PickByPeakEwma(now) : PickByConnections();
    }
    call = ActiveCall(view_->backends[last_pick_].stats, load_class, method);
    call.StartLatencyTimer(At(now));
    ++loads_[last_pick_].calls;
    return last_pick_;
  }

  void Finish(size_t server, double latency, bool failed, double now) {
    Load& load = loads_[server];
    --load.calls;
    has_errors_ |= failed;
    const double weight = std::exp((load.time - now) / kEwmaDecayTime);
    load.ewma = std::max(latency, load.ewma * weight + latency * (1 - weight));
    load.time = now;
  }

 private:
  struct Load {
    int streams = 0;
    int calls = 0;
    double ewma = 0;
    double time = 0;
  };

  bool IsReady(size_t i) const { return view_->backends[i].state == BackendState::kReady; }

  size_t PickByConnections() const {
    size_t best = 0;
    int fewest = std::numeric_limits<int>::max();
    for (size_t n = 0, i = last_pick_; n < loads_.size(); ++n) {
      if (++i == loads_.size()) i = 0;
      if (loads_[i].calls + loads_[i].streams >= fewest || !IsReady(i)) continue;
      fewest = loads_[i].calls + loads_[i].streams;
      best = i;
    }
    return best;
  }

  size_t PickByPeakEwma(double now) {
    const auto cost = [&](size_t i) {
      const Load& load = loads_[i];
      if (!IsReady(i)) return kForever;
      if (load.ewma == 0) return 1e6 * load.calls;
      return load.ewma * std::exp((load.time - now) / kEwmaDecayTime) * (load.calls + 1);
    };
    while (true) {
      const size_t a = random_.Below(loads_.size());
      const size_t b = (a + 1 + random_.Below(loads_.size() - 1)) % loads_.size();
      if (IsReady(a) || IsReady(b)) return cost(a) <= cost(b) ? a : b;
    }
  }

  const std::string policy_;
  Random random_;
  const std::shared_ptr<balancer::View> view_ = std::make_shared<balancer::View>();
  std::optional<balancer::Router> router_;
  balancer::Scorer scorer_;
  balancer::OutlierDetector detector_;
  std::vector<ActiveCall> streams_;
  std::vector<Load> loads_;
  size_t last_pick_ = 0;
  bool has_errors_ = false;
};

class Simulation {
 public:
  Simulation(const Pool& pool, const std::string& policy, uint64_t seed)
      : pool_(pool), random_(seed) {
    for (int i = 0; i < pool.balancers; ++i)
      balancers_.push_back(std::make_unique<Balancer>(pool, policy, random_.Next()));
    for (const Server& server : pool.servers)
      free_times_.emplace_back(std::greater<>(), std::vector<double>(server.workers));
    result_.shares.resize(pool.servers.size());
    result_.was_ejected.resize(pool.servers.size());
  }

  Result Run() {
    double tick = 0;
    for (double now = 0; now < pool_.duration; now += Exponential() / pool_.calls_per_second) {
      for (; tick <= now; tick += kTickInterval) {
        FinishCalls(tick);
        for (const auto& balancer : balancers_) balancer->Tick(tick, result_.was_ejected);
      }
      FinishCalls(now);
      StartCall(now);
    }
    const double total = std::reduce(result_.shares.begin(), result_.shares.end());
    const auto successes = static_cast<double>(latencies_.size());
    for (double& share : result_.shares) share /= total;
    result_.error_rate = 1 - successes / total;
    result_.mean = std::reduce(latencies_.begin(), latencies_.end()) / successes;
    const auto p99 = latencies_.begin() + std::ssize(latencies_) * 99 / 100;
    std::ranges::nth_element(latencies_, p99);
    result_.p99 = *p99;
    return result_;
  }

 private:
  struct Call {
    Balancer* balancer;
    double start_time;
    size_t server = 0;
    bool failed = false;
    ActiveCall stats = {};
  };

  double Exponential() { return -std::log(1 - random_.NextDouble()); }

  // Draws the same random numbers under every policy, so that all see the same calls.
  void StartCall(double now) {
    size_t index = 0;
    for (double x = random_.NextDouble();
         index + 1 < pool_.methods.size() && x > pool_.methods[index].frequency;)
      x -= pool_.methods[index++].frequency;
    const Method& method = pool_.methods[index];
    const double radius = std::sqrt(2 * Exponential());
    const double normal = radius * std::cos(2 * std::numbers::pi * random_.NextDouble());
    const double work = method.cost * std::exp(pool_.sigma * (normal - pool_.sigma / 2));

    Call call{balancers_[random_.Below(balancers_.size())].get(), now};
    const auto id = static_cast<MethodId>(static_cast<size_t>(MethodId::kFirstGeneric) + index);
    call.server = call.balancer->Start(id, now, call.stats);
    const Server& server = pool_.servers[call.server];
    const Server faults = now >= server.fault_start && now < server.fault_end ? server : Server();
    call.failed = random_.NextDouble() < method.error_rate + faults.error_rate;
    double end = now + server.service_time / 100;
    if (!call.failed) {
      auto& free_times = free_times_[call.server];
      end = std::max(now, free_times.top()) + work * server.service_time * faults.slowdown;
      if (faults.paused_fraction > 0)
        end += std::max(0., faults.paused_fraction * kPausePeriod - std::fmod(end, kPausePeriod));
      free_times.pop();
      free_times.push(end);
    }
    if (now >= pool_.warm_up) {
      ++result_.shares[call.server];
      if (!call.failed) latencies_.push_back(end - now);
    }
    calls_.emplace(end, std::move(call));
  }

  void FinishCalls(double now) {
    for (; !calls_.empty() && calls_.begin()->first <= now; calls_.erase(calls_.begin())) {
      auto& [end, call] = *calls_.begin();
      call.stats.Finish(call.failed ? CallResult::kServerError : CallResult::kCompleted, At(end));
      call.balancer->Finish(call.server, end - call.start_time, call.failed, end);
    }
  }

  const Pool& pool_;
  Random random_;
  std::vector<std::unique_ptr<Balancer>> balancers_;
  // For each server, the times at which its workers become free.
  std::vector<std::priority_queue<double, std::vector<double>, std::greater<>>> free_times_;
  std::multimap<double, Call> calls_;  // By end time.
  std::vector<double> latencies_;
  Result result_;
};

}  // namespace

Result Simulate(const Pool& pool, const std::string& policy, uint64_t seed) {
  return Simulation(pool, policy, seed).Run();
}

Pool RandomPool(uint64_t seed) {
  Random random(seed);
  const auto draw = [&](double low, double high) {
    return low * std::pow(high / low, random.NextDouble());
  };
  Pool pool;
  pool.servers.resize(static_cast<size_t>(random.Chance(0.9) ? draw(2, 30) : draw(30, 501)));
  pool.balancers = static_cast<int>(draw(1, 9));
  pool.sigma = draw(0.05, 1.2);
  pool.methods.resize(random.Between(1, 4));
  double frequencies = 0;
  double costs = 0;
  for (Method& method : pool.methods) {
    method = {.frequency = draw(1, 30), .cost = draw(1, 30)};
    frequencies += method.frequency;
    costs += method.frequency * method.cost;
  }
  for (Method& method : pool.methods)
    method = {method.frequency / frequencies, method.cost * frequencies / costs};

  const double service_time = draw(1e-4, 2);
  const double workers = draw(1, 32);
  const double speed_spread = random.Chance(0.3) ? 1 : draw(1.2, 10);
  const double size_spread = random.Chance(0.5) ? 1 : 4;
  const bool has_streams = random.Chance(0.25);
  const double fault_chance = random.Chance(0.3) ? 0.4 : 0;
  double capacity = 0;  // During the faults.
  for (size_t i = 0; i < pool.servers.size(); ++i) {
    Server& server = pool.servers[i];
    server.service_time = service_time * draw(1, speed_spread);
    server.workers = static_cast<int>(workers * draw(1, size_spread));
    server.open_streams = has_streams ? static_cast<int>(random.Below(4)) : 0;
    if (i % 2 == 1 && random.Chance(fault_chance)) {
      if (random.Chance(0.5)) {
        server.error_rate = draw(0.1, 1.5);
      } else {
        server.slowdown = draw(2, 20);
      }
    }
    if (server.error_rate == 0)
      capacity += server.workers / (server.service_time * server.slowdown);
  }
  // Scale the time if the run would need too many calls or too many ticks.
  const auto count = static_cast<double>(pool.servers.size());
  const double rate = capacity * (0.1 + 0.8 * random.NextDouble());
  pool.calls_per_second = std::clamp(rate, 2 * count * pool.balancers, 10'000.);
  pool.duration = std::max({5., (10'000 + 100 * count * pool.balancers) / pool.calls_per_second,
                            50 * service_time * rate / pool.calls_per_second});
  pool.warm_up = pool.duration / 5;
  for (Server& server : pool.servers) {
    server.service_time *= rate / pool.calls_per_second;
    server.fault_start = pool.duration * random.NextDouble() / 2;
    server.fault_end = server.fault_start + pool.duration * draw(0.2, 1);
  }
  return pool;
}

}  // namespace synod::queueing
