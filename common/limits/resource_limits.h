// The CPU and memory that this process may use. In a container or a systemd unit, these are usually
// less than the machine has.
//
// Thread safety: all functions are thread-safe.
#ifndef SYNOD_COMMON_LIMITS_RESOURCE_LIMITS_H_
#define SYNOD_COMMON_LIMITS_RESOURCE_LIMITS_H_

#include <cstdint>
#include <string>

namespace synod {

struct ResourceLimits {
  // Returns the resources of the machine, reduced by the CPU affinity and by WithinCgroup(). They
  // are determined at the first call.
  static ResourceLimits ForProcess();

  // Returns these limits, reduced by those of the process's cgroup (v1 or v2) and its ancestors.
  // `root` is the directory that contains proc/ and sys/. Unreadable files impose no limit.
  ResourceLimits WithinCgroup(const std::string& root) const;

  int cpus = 1;  // A fractional quota is rounded up. A low limit on threads reduces this number.
  uint64_t memory_bytes = 0;
};

}  // namespace synod

#endif  // SYNOD_COMMON_LIMITS_RESOURCE_LIMITS_H_
