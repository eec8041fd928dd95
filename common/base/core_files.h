// Keeps passwords, tokens, private keys and the users' data out of core files.
#ifndef SYNOD_COMMON_BASE_CORE_FILES_H_
#define SYNOD_COMMON_BASE_CORE_FILES_H_

#include <fstream>

namespace synod {

// From now on a core file of this process holds none of its memory (core(5)). Unlike a limit of its
// size this also binds the programs that collect core files, and an operator can take it back
// while the process runs: echo 0x33 > /proc/PID/coredump_filter.
inline void ExcludeMemoryFromCoreDumps() {
  std::ofstream("/proc/self/coredump_filter") << 0;
}

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_CORE_FILES_H_
