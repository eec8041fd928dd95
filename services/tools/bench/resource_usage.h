// Measures the CPU time and the disk writes of the processes under test.
#ifndef SYNOD_SERVICES_TOOLS_BENCH_RESOURCE_USAGE_H_
#define SYNOD_SERVICES_TOOLS_BENCH_RESOURCE_USAGE_H_

#include <cstdint>
#include <string>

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

// Syncs the file system that contains `directory`, so that no writeback is left out. Then returns
// the number of bytes that all processes have written to its block device since boot, as in
// /proc/diskstats. Returns NotFound if the directory does not exist or is not on a block device.
absl::StatusOr<uint64_t> SyncAndCountDiskBytes(const std::string& directory);

}  // namespace synod::bench

#endif  // SYNOD_SERVICES_TOOLS_BENCH_RESOURCE_USAGE_H_
