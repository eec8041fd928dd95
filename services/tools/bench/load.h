// Load generator for etcd's KV service. It sends concurrent calls over several connections. Latency
// is measured from the scheduled start of a call (see schedule.h) until the response has been read.
#ifndef SYNOD_SERVICES_TOOLS_BENCH_LOAD_H_
#define SYNOD_SERVICES_TOOLS_BENCH_LOAD_H_

#include <array>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "common/tls/tls_files.h"
#include "services/tools/bench/histogram.h"
#include "services/tools/bench/workload.h"

namespace synod::bench {

struct LoadOptions {
  std::vector<std::string> endpoints;  // host:port. Connections are assigned round-robin.
  TlsFiles tls;                        // Without a CA file, TLS is disabled.
  std::string user;                    // NAME:PASSWORD, or empty.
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
  absl::Duration progress_interval = absl::Seconds(1);

  int watchers = 3;                    // Only if `mix` contains Operation::kKubernetes.
  absl::Duration compaction_interval;  // Zero disables compaction.

  std::vector<int> pids;  // Processes whose CPU time is measured.
  // If set, the writes to this directory's disk are measured. The measurement of disk writes and
  // CPU time then continues after the load until `pids` are idle, to include their deferred work.
  std::string disk_directory;
  int seed = 1;
};

struct Progress {
  absl::Duration elapsed;   // Time since the start of the warm-up.
  absl::Duration interval;  // Time since the previous report.
  Histogram latency;        // Calls that succeeded during the interval.
  uint64_t failures = 0;    // Failed calls since the start of the warm-up.

  double CallsPerSecond() const {
    return static_cast<double>(latency.count()) / absl::ToDoubleSeconds(interval);
  }
};

struct KubernetesResult {
  uint64_t conflicts = 0;    // Updates with an outdated revision. They do not count as calls.
  uint64_t events = 0;       // Total across all watchers, including the warm-up.
  absl::Duration watch_lag;  // Time from the last response to the last event.
};

// Covers the warm-up and the measurement, but not the preloading of keys.
struct DiskResult {
  uint64_t written_bytes = 0;
  uint64_t put_bytes = 0;      // Total size of the values.
  absl::Duration settle_time;  // Time after the load until the processes and the disk were idle.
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
  uint64_t compactions = 0;
  std::optional<KubernetesResult> kubernetes;
  std::optional<DiskResult> disk;

  double CallsPerSecond() const {
    return static_cast<double>(latency.count()) / absl::ToDoubleSeconds(measured_duration);
  }
};

// Runs the benchmark and blocks until the last call has ended. Calls `progress`, if set, once per
// `options.progress_interval`. Returns InvalidArgument for a malformed endpoint or CA file,
// NotFound if a process or the disk does not exist, Unavailable if a host name cannot be resolved
// or the keys cannot be preloaded or listed, and DeadlineExceeded if the processes do not become
// idle.
absl::StatusOr<LoadResult> RunLoad(const LoadOptions& options,
                                   const std::function<void(const Progress&)>& progress = nullptr);

}  // namespace synod::bench

#endif  // SYNOD_SERVICES_TOOLS_BENCH_LOAD_H_
