// The standard process_* metrics of Prometheus client libraries.
//
// Thread safety: thread-safe.
#ifndef SYNOD_COMMON_METRICS_PROCESS_METRICS_H_
#define SYNOD_COMMON_METRICS_PROCESS_METRICS_H_

#include <prometheus/metric_family.h>

#include <vector>

#include "absl/time/time.h"

namespace synod {

// Returns the user and system CPU time that this process has used.
absl::Duration ProcessCpuTime();

// Appends the CPU time, memory, file descriptors and start time of this process. A metric is
// omitted if its source in /proc cannot be read.
void AppendProcessMetrics(std::vector<prometheus::MetricFamily>& families);

}  // namespace synod

#endif  // SYNOD_COMMON_METRICS_PROCESS_METRICS_H_
