#include "common/limits/resource_limits.h"

#include <sched.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <vector>

#include "absl/strings/str_split.h"

namespace synod {
namespace {

namespace fs = std::filesystem;

// Returns the number at `index` in the file. The result is not positive if the file is missing or
// states that there is no limit ("max" or -1).
int64_t ReadNumber(const fs::path& path, int index = 0) {
  std::ifstream file(path);
  int64_t number = 0;
  for (int i = 0; i <= index; ++i) file >> number;
  return file ? number : 0;
}

void ApplyCpuQuota(int64_t quota, int64_t period, ResourceLimits& limits) {
  if (quota <= 0 || period <= 0) return;
  limits.cpus = static_cast<int>(std::min<int64_t>(limits.cpus, (quota - 1) / period + 1));
}

// Many threads start only under load, so a process must stay below the limit by design.
void ApplyThreadLimit(int64_t max_threads, ResourceLimits& limits) {
  constexpr int64_t kMaxFixedThreads = 96;
  constexpr int64_t kMaxThreadsPerCpu = 2;
  if (max_threads <= 0) return;
  limits.cpus = static_cast<int>(
      std::clamp<int64_t>((max_threads - kMaxFixedThreads) / kMaxThreadsPerCpu, 1, limits.cpus));
}

void ApplyCgroup(const fs::path& dir, ResourceLimits& limits) {
  ApplyThreadLimit(ReadNumber(dir / "pids.max"), limits);
  ApplyCpuQuota(ReadNumber(dir / "cpu.max"), ReadNumber(dir / "cpu.max", 1), limits);
  ApplyCpuQuota(ReadNumber(dir / "cpu.cfs_quota_us"), ReadNumber(dir / "cpu.cfs_period_us"),
                limits);
  for (const char* name : {"memory.max", "memory.high", "memory.limit_in_bytes"}) {
    const int64_t bytes = ReadNumber(dir / name);
    if (bytes > 0)
      limits.memory_bytes = std::min(limits.memory_bytes, static_cast<uint64_t>(bytes));
  }
}

ResourceLimits MachineResources() {
  cpu_set_t cpus;
  const bool has_affinity = sched_getaffinity(0, sizeof cpus, &cpus) == 0;
  return {.cpus = has_affinity ? CPU_COUNT(&cpus) : static_cast<int>(sysconf(_SC_NPROCESSORS_ONLN)),
          .memory_bytes = static_cast<uint64_t>(sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE))};
}

}  // namespace

ResourceLimits ResourceLimits::ForProcess() {
  static const ResourceLimits kProcessLimits = MachineResources().WithinCgroup("/");
  return kProcessLimits;
}

ResourceLimits ResourceLimits::WithinCgroup(const std::string& root) const {
  ResourceLimits limits = *this;
  // Each line is ID:CONTROLLERS:PATH, and the controllers are empty for cgroup v2 (cgroups(7)).
  std::ifstream memberships(fs::path(root) / "proc/self/cgroup");
  for (std::string line; std::getline(memberships, line);) {
    const std::vector<std::string> fields = absl::StrSplit(line, absl::MaxSplits(':', 2));
    if (fields.size() != 3) continue;
    // In a container, the mount point itself is the container's cgroup, whatever the path says.
    fs::path dir = fs::path(root) / "sys/fs/cgroup" / fields[1];
    ApplyCgroup(dir, limits);
    for (const fs::path& name : fs::path(fields[2]).relative_path())
      ApplyCgroup(dir /= name, limits);
  }
  return limits;
}

}  // namespace synod
