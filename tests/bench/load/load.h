// Load generator for etcd's KV service. It sends concurrent calls over several connections. Latency
// is measured from the scheduled start of a call (see schedule.h) until the response has been read.
#ifndef SYNOD_TESTS_BENCH_LOAD_LOAD_H_
#define SYNOD_TESTS_BENCH_LOAD_LOAD_H_

#include <array>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "tests/bench/load/histogram.h"
#include "tests/bench/load/workload.h"

namespace synod::bench {

struct LoadOptions {
  std::vector<std::string> endpoints;  // host:port. Connections are assigned round-robin.
  std::string trusted_ca_file;         // Path of the CA file. Empty disables TLS.
  std::vector<WeightedOperation> mix = {{Operation::kPut, 1}};
  Dataset dataset;
  bool preload_keys = true;  // Write all keys first, so that reads find them.
  int connections = 8;       // Total across all threads.
  int in_flight_per_connection = 32;
  int threads = 1;  // Must not exceed `connections`.

  double rate = 0;  // Total calls per second, or 0 for a closed loop (see schedule.h).

  absl::Duration warmup = absl::Seconds(2);
  absl::Duration duration = absl::Seconds(10);
  absl::Duration call_timeout = absl::Seconds(10);
  std::vector<int> pids;  // Processes whose CPU time is measured.
  uint64_t seed = 1;
};

struct Progress {
  absl::Duration elapsed;  // Time since the start of the warm-up.
  uint64_t calls = 0;      // Completed calls, including failed ones.
  uint64_t failures = 0;   // Failed calls.
};

struct LoadResult {
  absl::Duration measured_duration;
  Histogram latency;  // Successful calls only.
  std::array<Histogram, kOperationCount> latency_by_operation;
  std::map<std::string, uint64_t> failures;  // Number of failures per error message.
  uint64_t skipped_calls = 0;  // Calls that never started because of the in-flight limit.
  // Mean CPU time per call, keyed by PID. Includes this process. The mean is derived from the
  // process's total CPU time, which has a resolution of 10 ms.
  std::map<int, absl::Duration> cpu_time_per_call;

  double CallsPerSecond() const {
    return static_cast<double>(latency.count()) / absl::ToDoubleSeconds(measured_duration);
  }
};

// Runs the benchmark and blocks until the last call has ended. Calls `progress`, if set, once per
// second. Returns InvalidArgument for a malformed endpoint or CA file, NotFound if a process in
// `options.pids` does not exist, and Unavailable if a host name cannot be resolved or the keys
// cannot be preloaded.
absl::StatusOr<LoadResult> RunLoad(const LoadOptions& options,
                                   const std::function<void(const Progress&)>& progress = nullptr);

}  // namespace synod::bench

#endif  // SYNOD_TESTS_BENCH_LOAD_LOAD_H_
