// Keeps passwords, tokens, private keys, and user data from leaking through data files and core
// dumps.
#ifndef SYNOD_COMMON_PROCESS_PRIVATE_FILES_H_
#define SYNOD_COMMON_PROCESS_PRIVATE_FILES_H_

#include <sys/stat.h>

#include <fstream>

namespace synod {

// Makes the process create directories with mode 0700 and files with mode 0600. The umask is needed
// because no RocksDB option controls the mode of all the files that RocksDB creates.
inline void SetPrivateUmask() {
  umask(S_IRWXG | S_IRWXO);
}

// Excludes all process memory from core dumps (see core(5)). Unlike RLIMIT_CORE, this also works
// when dumps are piped to another program. An operator can restore the default at runtime with
//   echo 0x33 > /proc/PID/coredump_filter
inline void ExcludeMemoryFromCoreDumps() {
  std::ofstream("/proc/self/coredump_filter") << 0;
}

}  // namespace synod

#endif  // SYNOD_COMMON_PROCESS_PRIVATE_FILES_H_
