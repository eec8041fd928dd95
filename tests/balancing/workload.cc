#include "tests/balancing/workload.h"

#include <algorithm>
#include <cmath>

#include "absl/strings/str_format.h"
#include "balancer/policies/policy.h"
#include "common/base/random.h"

namespace synod::balancing {
namespace {

constexpr double kRandomDuration = 60;

template <class T>
T OneOf(Random& random, std::initializer_list<T> values) {
  return values.begin()[random.Below(values.size())];
}

double RandomTime(Random& random) {
  return 1 + (kRandomDuration - 2) * random.NextDouble();
}

Period RandomPeriod(Random& random, std::initializer_list<double> durations) {
  const double from = RandomTime(random);
  return {from, from + OneOf(random, durations)};
}

// Returns a curve that starts at the first of `levels`, and steps or ramps to some others.
Curve RandomCurve(Random& random, double unit, std::initializer_list<double> levels,
                  int max_changes) {
  std::vector<double> times(random.Between(0, max_changes));
  for (double& time : times) time = RandomTime(random);
  std::ranges::sort(times);

  Curve curve = unit * *levels.begin();
  for (const double time : times) {
    if (random.Chance(0.5)) curve.points.emplace_back(time, curve.points.back().second);
    curve.points.emplace_back(time, unit * OneOf(random, levels));
  }
  return curve;
}

balancer::RepeatPolicy RandomRepeatPolicy(Random& random, double timeout) {
  balancer::RepeatPolicy policy{.max_attempts = random.Between(2, 4)};
  policy.codes.set(static_cast<size_t>(absl::StatusCode::kUnavailable));
  if (random.Chance(0.5)) {
    policy.hedging_delay = absl::Seconds(timeout * OneOf(random, {0.1, 0.25}));
  } else {
    policy.initial_backoff = absl::Milliseconds(10);
    policy.max_backoff = absl::Milliseconds(100);
    policy.backoff_multiplier = 2;
  }
  return policy;
}

Flow RandomFlow(Random& random, int method, double rate) {
  Flow flow{.timeout = OneOf(random, {0.5, 1., 2., 5.}), .method = method};
  flow.rate = RandomCurve(random, rate, {1, 1, 0.3, 3}, /*max_changes=*/2);
  flow.work = RandomCurve(random, flow.timeout, {0.05, 0.01, 0.1, 0.2, 0.4, 0.7, 2}, 5);
  flow.spread = OneOf(random, {0.05, 0.3, 1.});
  for (uint64_t bursts = random.Below(4); bursts > 0; --bursts)
    flow.bursts.emplace_back(RandomTime(random), static_cast<int>(rate * OneOf(random, {2, 8})));
  if (random.Chance(0.4)) flow.repeat = RandomRepeatPolicy(random, flow.timeout);
  return flow;
}

Server RandomServer(Random& random, Server server, bool is_unequal) {
  if (is_unequal) {
    server.slowdown = OneOf(random, {0.5, 1., 1., 3.});
    if (server.slots != kAmpleSlots) server.slots = server.slots * OneOf(random, {1, 2, 4}) / 2;
  }
  if (random.Chance(0.15)) server.pause = RandomPeriod(random, {0.3, 2, 8});
  if (random.Chance(0.15)) {
    server.outage = RandomPeriod(random, {1, 5, 15});
    server.cold_slowdown = OneOf(random, {1., 3., 10.});
  }
  if (random.Chance(0.15)) {
    server.errors = RandomPeriod(random, {1, 10, 40});
    server.error_rate = OneOf(random, {0.05, 0.2, 1.});
  }
  return server;
}

std::string DescribeCurve(const Curve& curve) {
  std::string text;
  for (const auto& [time, value] : curve.points)
    absl::StrAppendFormat(&text, " %.0f:%g", time, value);
  return text;
}

std::string DescribePeriod(absl::string_view name, const Period& period) {
  if (period.from == period.until) return "";
  return absl::StrFormat(", %s %.1f-%.1f", name, period.from, period.until);
}

}  // namespace

double Curve::At(double time) const {
  const auto next = std::ranges::upper_bound(points, time, {}, &std::pair<double, double>::first);
  if (next == points.begin()) return next->second;
  const auto& [start, value] = *(next - 1);
  if (next == points.end()) return value;
  return std::lerp(value, next->second, (time - start) / (next->first - start));
}

std::string Workload::Describe() const {
  std::string text = absl::StrFormat("seed %d: %d balancers with %s\n", seed, balancers, policy);
  for (const Server& server : servers) {
    constexpr const char* kOnCancel[] = {"stops", "finishes started", "executes"};
    absl::StrAppendFormat(
        &text, "  backend: %d slots, slowdown %g, %s canceled calls%s%s%s\n", server.slots,
        server.slowdown, kOnCancel[static_cast<size_t>(server.on_cancel)],
        DescribePeriod("pause", server.pause),
        DescribePeriod(absl::StrFormat("cold factor %g after outage", server.cold_slowdown),
                       server.outage),
        DescribePeriod(absl::StrFormat("error rate %g", server.error_rate), server.errors));
  }
  for (const Flow& flow : flows) {
    absl::StrAppendFormat(&text, "  method %d: timeout %g, rate%s, work%s, spread %g", flow.method,
                          flow.timeout, DescribeCurve(flow.rate), DescribeCurve(flow.work),
                          flow.spread);
    for (const auto& [time, calls] : flow.bursts)
      absl::StrAppendFormat(&text, ", burst %.0f:%d", time, calls);
    if (flow.repeat) text += flow.repeat->hedging_delay ? ", hedged" : ", retried";
    text += "\n";
  }
  return text;
}

Workload RandomWorkload(uint64_t seed) {
  Random random(seed);
  Workload workload{
      .balancers = OneOf(random, {1, 1, 2, 3, 8}), .duration = kRandomDuration, .seed = seed};
  const std::vector<std::string> policies = balancer::PolicyNames();
  if (random.Chance(0.6)) workload.policy = policies[random.Below(policies.size())];

  const Server typical{.slots = OneOf(random, {kAmpleSlots, kAmpleSlots, 8, 32}),
                       .on_cancel = static_cast<Server::OnCancel>(random.Below(3))};
  const bool is_unequal = random.Chance(0.4);
  for (int count = OneOf(random, {1, 2, 3, 3, 6}); count > 0; --count)
    workload.servers.push_back(RandomServer(random, typical, is_unequal));

  const int methods = OneOf(random, {1, 1, 2, 3, 12});
  for (int method = 0; method < methods; ++method) {
    const double rate = OneOf(random, {5., 20., 60.}) / (methods > 3 ? 4 : 1);
    Flow flow = RandomFlow(random, method, rate);
    if (workload.policy == "ring_hash") flow.keys = 100;
    workload.flows.push_back(flow);
    if (!random.Chance(0.2)) continue;

    // Another client of the same method has a much shorter or longer timeout.
    flow.timeout *= OneOf(random, {0.1, 4.});
    flow.bursts.clear();
    workload.flows.push_back(flow);
  }
  return workload;
}

}  // namespace synod::balancing
