// Describes the clients, balancers and backends of one simulated pool. All times are in seconds.
#ifndef SYNOD_TESTS_BALANCING_WORKLOAD_H_
#define SYNOD_TESTS_BALANCING_WORKLOAD_H_

#include <cstdint>
#include <limits>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "balancer/policies/route_table.h"

namespace synod::balancing {

inline constexpr double kForever = std::numeric_limits<double>::infinity();
inline constexpr int kAmpleSlots = 1'000'000;

// A function of the time that is linear between its points, and constant outside of them.
struct Curve {
  // NOLINTNEXTLINE(google-explicit-constructor): A number is a constant curve.
  Curve(double value) : points{{0, value}} {}
  Curve(std::initializer_list<std::pair<double, double>> list) : points(list) {}

  double At(double time) const;

  std::vector<std::pair<double, double>> points;  // Times in ascending order, and their values.
};

struct Period {
  bool Contains(double time) const { return from <= time && time < until; }

  double from = 0;
  double until = 0;
};

// The calls of one client to one method. They start at random times, whatever their results.
struct Flow {
  Curve rate = 0;                                   // Calls per second.
  Curve work = 0.2;                                 // The median time that a call occupies a slot.
  double timeout = 1;                               // May be kForever.
  double spread = 0.02;                             // Deviation of the logarithm of the work.
  std::vector<std::pair<double, int>> bursts = {};  // The time and the number of further calls.
  int method = 0;
  std::optional<uint64_t> client = {};  // By default, each flow has its own.
  int connections = 1;
  int keys = 0;  // If positive, each call has one of this many consecutive hash keys.
  int first_key = 0;
  bool always_fails = false;  // On every backend.
  std::optional<balancer::RepeatPolicy> repeat = {};
};

// A backend executes calls in a fixed number of slots, and queues the others in order.
struct Server {
  enum class OnCancel : uint8_t { kStops, kFinishesIfStarted, kExecutes };

  int slots = kAmpleSlots;
  OnCancel on_cancel = OnCancel::kFinishesIfStarted;
  double slowdown = 1;       // A factor on all work.
  Period pause = {};         // The server makes no progress.
  Period outage = {};        // The server loses its calls, and refuses connections.
  double cold_slowdown = 1;  // A further factor after the outage, which fades within seconds.
  Period errors = {};        // The server fails calls at once, with the following probability.
  double error_rate = 1;
};

struct Workload {
  std::string Describe() const;

  std::vector<Flow> flows = {};
  std::vector<Server> servers = {};
  int balancers = 1;
  std::string policy = "performance";
  int fixed_limit = 0;
  double duration = 30;
  double count_from = 0;  // The results omit the calls that start earlier.
  uint64_t seed = 1;
};

// Returns a workload with latency that steps, ramps and has long tails, with bursts, pauses and
// outages, methods on shared workers, short and long timeouts, unequal backends, and up to eight
// balancers.
Workload RandomWorkload(uint64_t seed);

}  // namespace synod::balancing

#endif  // SYNOD_TESTS_BALANCING_WORKLOAD_H_
