// Keeps passwords, tokens, private keys, and user data out of core dumps.
#ifndef SYNOD_COMMON_PROCESS_CORE_FILES_H_
#define SYNOD_COMMON_PROCESS_CORE_FILES_H_

#include <fstream>

namespace synod {

// Excludes all process memory from core dumps (see core(5)). Unlike RLIMIT_CORE, this also works
// when dumps are piped to another program. An operator can restore the default at runtime with
//   echo 0x33 > /proc/PID/coredump_filter
inline void ExcludeMemoryFromCoreDumps() {
  std::ofstream("/proc/self/coredump_filter") << 0;
}

}  // namespace synod

#endif  // SYNOD_COMMON_PROCESS_CORE_FILES_H_
