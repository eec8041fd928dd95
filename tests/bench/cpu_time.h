// What the processes under a load cost.
#ifndef SYNOD_TESTS_BENCH_CPU_TIME_H_
#define SYNOD_TESTS_BENCH_CPU_TIME_H_

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"

namespace synod::bench {

// Processor time that a process has used, in user and kernel mode, all threads together, to a
// hundredth of a second. NotFound when there is no such process.
absl::StatusOr<absl::Duration> ProcessCpuTime(int pid);

// The same out of the text of /proc/PID/stat, at `ticks_per_second`; InvalidArgument when it is
// none.
absl::StatusOr<absl::Duration> ParseProcessCpuTime(absl::string_view stat,
                                                   int64_t ticks_per_second);

}  // namespace synod::bench

#endif  // SYNOD_TESTS_BENCH_CPU_TIME_H_
