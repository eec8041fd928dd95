// Measures the writes to the disk that the processes under test use.
#ifndef SYNOD_SERVICES_BENCH_DISK_H_
#define SYNOD_SERVICES_BENCH_DISK_H_

#include <cstdint>
#include <string>

#include "absl/status/statusor.h"

namespace synod::bench {

// Syncs the file system that contains `directory`, so that no writeback is left out. Then returns
// the number of bytes that all processes have written to its block device since boot, as in
// /proc/diskstats. Returns NotFound if the directory does not exist or is not on a block device.
absl::StatusOr<uint64_t> SyncAndCountDiskBytes(const std::string& directory);

}  // namespace synod::bench

#endif  // SYNOD_SERVICES_BENCH_DISK_H_
