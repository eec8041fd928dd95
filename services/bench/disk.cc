#include "services/bench/disk.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <cerrno>
#include <fstream>

#include "absl/cleanup/cleanup.h"
#include "absl/strings/str_cat.h"

namespace synod::bench {

absl::StatusOr<uint64_t> SyncAndCountDiskBytes(const std::string& directory) {
  const int fd = open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (fd < 0) return absl::ErrnoToStatus(errno, "cannot open " + directory);
  const absl::Cleanup close_directory = [fd] { close(fd); };
  struct stat info;
  if (fstat(fd, &info) != 0 || syncfs(fd) != 0) {
    return absl::ErrnoToStatus(errno, "cannot sync " + directory);
  }
  // See Documentation/block/stat.rst in the Linux sources.
  constexpr int kWriteSectorsField = 7;
  constexpr uint64_t kSectorBytes = 512;
  std::ifstream file(
      absl::StrCat("/sys/dev/block/", major(info.st_dev), ":", minor(info.st_dev), "/stat"));
  uint64_t field = 0;
  for (int i = 0; i < kWriteSectorsField; ++i) file >> field;
  if (!file) return absl::NotFoundError(directory + " is not on a block device");
  return field * kSectorBytes;
}

}  // namespace synod::bench
