// Measures the CPU time of the processes under test.
#ifndef SYNOD_SERVICES_BENCH_CPU_TIME_H_
#define SYNOD_SERVICES_BENCH_CPU_TIME_H_

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"

namespace synod::bench {

// Returns the user and system CPU time of all threads of a process, with a resolution of 10 ms.
// Returns NotFound if the process does not exist.
absl::StatusOr<absl::Duration> ProcessCpuTime(int pid);

// Parses the CPU time from the contents of /proc/PID/stat. Returns InvalidArgument if `stat` is
// malformed.
absl::StatusOr<absl::Duration> ParseProcessCpuTime(absl::string_view stat,
                                                   int64_t ticks_per_second);

}  // namespace synod::bench

#endif  // SYNOD_SERVICES_BENCH_CPU_TIME_H_
