// Drives etcd's KV service and measures it: calls kept in flight over several connections, each
// latency from when the call was due (schedule.h) to when its answer was read.
#ifndef SYNOD_TESTS_BENCH_LOAD_H_
#define SYNOD_TESTS_BENCH_LOAD_H_

#include <array>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "tests/bench/report/histogram.h"
#include "tests/bench/workload.h"

namespace synod::bench {

struct LoadOptions {
  std::vector<std::string> endpoints;  // host:port; connections go round them
  std::string trusted_ca;              // a file: who signs their certificates; empty: without TLS
  std::vector<WeightedOperation> mix = {{Operation::kPut, 1}};
  Dataset dataset;
  bool fill = true;     // put every key first, outside the measurement; reads need them
  int connections = 8;  // in all
  int in_flight = 32;   // per connection
  int threads = 1;      // no more than connections

  double rate = 0;  // calls per second over all connections; 0: a closed loop

  absl::Duration warmup = absl::Seconds(2);
  absl::Duration duration = absl::Seconds(10);
  absl::Duration call_timeout = absl::Seconds(10);
  std::vector<int> processes;  // whose processor time to measure
  uint64_t seed = 1;
};

// How far a run is.
struct Progress {
  absl::Duration elapsed;  // since the warm-up began
  uint64_t calls = 0;      // that have ended since then
  uint64_t failures = 0;   // of these
};

struct LoadResult {
  absl::Duration measured;
  Histogram latency;  // of the calls that succeeded
  std::array<Histogram, kOperations> by_operation;
  std::map<std::string, uint64_t> failures;  // by status text
  uint64_t not_started = 0;                  // due, but all places were taken to the end
  // By process, this one among them; to a hundredth of a second over all calls.
  std::map<int, absl::Duration> cpu_time_per_call;

  double CallsPerSecond() const {
    return static_cast<double>(latency.count()) / absl::ToDoubleSeconds(measured);
  }
};

// Blocks until the last call has ended. `progress`, if any, hears of it once a second.
// InvalidArgument for an endpoint that is no address, or a file that is no authority; NotFound for
// a process that does not exist; Unavailable when a name has no address, or a key cannot be put.
absl::StatusOr<LoadResult> RunLoad(const LoadOptions& options,
                                   const std::function<void(const Progress&)>& progress = nullptr);

}  // namespace synod::bench

#endif  // SYNOD_TESTS_BENCH_LOAD_H_
