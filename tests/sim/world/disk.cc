#include "tests/sim/world/disk.h"

namespace synod::sim {
namespace {

void CountDiskEvent(storage::DiskEvent event, Coverage& coverage) {
  switch (event) {
    case storage::DiskEvent::kWriteTorn:
      return coverage.Hit(CoveragePoint::kWriteTorn);
    case storage::DiskEvent::kSectorLost:
      return coverage.Hit(CoveragePoint::kSectorLost);
    case storage::DiskEvent::kDirectoryEntryLost:
      return coverage.Hit(CoveragePoint::kDirectoryEntryLost);
    case storage::DiskEvent::kWriteFailed:
      return coverage.Hit(CoveragePoint::kWriteFailed);
    case storage::DiskEvent::kSyncFailed:
      return coverage.Hit(CoveragePoint::kSyncFailed);
    case storage::DiskEvent::kDiskFull:
      return coverage.Hit(CoveragePoint::kDiskFull);
  }
}

storage::DiskOptions SimulatedDiskOptions(Coverage& coverage) {
  return {.asynchronous = true,
          .protect_last_manifest_copy = true,
          .on_event = [&coverage](storage::DiskEvent event) { CountDiskEvent(event, coverage); }};
}

}  // namespace

Disk::Disk(Random random, Coverage& coverage) : FaultEnv(SimulatedDiskOptions(coverage), random) {}

}  // namespace synod::sim
