// Protects the files in a data directory from other users of the machine.
#ifndef SYNOD_COMMON_PROCESS_PRIVATE_FILES_H_
#define SYNOD_COMMON_PROCESS_PRIVATE_FILES_H_

#include <sys/stat.h>

namespace synod {

// Makes the process create directories with mode 0700 and files with mode 0600. The umask is needed
// because no RocksDB option controls the mode of all the files that RocksDB creates.
inline void SetPrivateUmask() {
  umask(S_IRWXG | S_IRWXO);
}

}  // namespace synod

#endif  // SYNOD_COMMON_PROCESS_PRIVATE_FILES_H_
