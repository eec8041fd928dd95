// A queueing simulation of balancers in front of a pool of generic backends. It runs the real
// router, policies, scoring and ejection in virtual time. All times are in seconds.
//
// Deterministic and thread-safe.
#ifndef SYNOD_TESTS_BENCH_QUEUEING_SIMULATION_H_
#define SYNOD_TESTS_BENCH_QUEUEING_SIMULATION_H_

#include <cstdint>
#include <limits>
#include <string>
#include <vector>

namespace synod::queueing {

inline constexpr double kForever = std::numeric_limits<double>::infinity();

// A first-come, first-served queue.
struct Server {
  double service_time = 0.02;
  int workers = 1000;
  int open_streams = 0;  // Per balancer. A stream sends nothing and occupies no worker.
  // These faults last from `fault_start` to `fault_end`.
  double error_rate = 0;  // Errors are returned at once.
  double slowdown = 1;
  double paused_fraction = 0;  // The fraction of every 50 ms in which the server is stopped.
  double fault_start = 0;
  double fault_end = kForever;
};

struct Method {
  double frequency = 1;   // The frequencies of all methods add up to 1.
  double cost = 1;        // Multiplies the service time.
  double error_rate = 0;  // On every server.
};

struct Pool {
  std::vector<Server> servers;
  std::vector<Method> methods = {{}};
  double calls_per_second = 200;  // Poisson arrivals.
  double sigma = 0.05;            // The shape parameter of the log-normal service time.
  int balancers = 1;
  double warm_up = 0;  // The result excludes the calls that start earlier.
  double duration = 60;
};

struct Result {
  double mean = 0;  // The latencies are those of the successful calls.
  double p99 = 0;
  double error_rate = 0;
  std::vector<double> shares;
  std::vector<bool> was_ejected;
};

// `policy` is a value of --policy, or one of these references, which share the real ejection:
//   least_connections   HAProxy's leastconn: a full scan that rotates over ties.
//   peak_ewma           Finagle's and Linkerd's: the better of two random backends.
Result Simulate(const Pool& pool, const std::string& policy, uint64_t seed = 1);

// Draws 2 to 500 servers, a load of 10% to 90%, and 1 to 8 balancers. Service times start from
// 100 us to 2 s, and are scaled to keep the call rate within what can be simulated.
Pool RandomPool(uint64_t seed);

}  // namespace synod::queueing

#endif  // SYNOD_TESTS_BENCH_QUEUEING_SIMULATION_H_
