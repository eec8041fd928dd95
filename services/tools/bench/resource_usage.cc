#include "services/tools/bench/resource_usage.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <cerrno>
#include <fstream>
#include <sstream>
#include <vector>

#include "absl/cleanup/cleanup.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"

namespace synod::bench {

absl::StatusOr<absl::Duration> ParseProcessCpuTime(absl::string_view stat,
                                                   int64_t ticks_per_second) {
  // The second field is the command name in parentheses, which may contain any character.
  const size_t name_end = stat.rfind(')');
  if (name_end == absl::string_view::npos)
    return absl::InvalidArgumentError("malformed stat line: missing command name");
  const std::vector<absl::string_view> fields =
      absl::StrSplit(stat.substr(name_end + 1), ' ', absl::SkipEmpty());
  // utime is field 14 in proc(5), and `fields` starts at field 3.
  constexpr size_t kUserTimeIndex = 14 - 3;
  int64_t user_ticks = 0;
  int64_t system_ticks = 0;
  if (fields.size() <= kUserTimeIndex + 1 ||
      !absl::SimpleAtoi(fields[kUserTimeIndex], &user_ticks) ||
      !absl::SimpleAtoi(fields[kUserTimeIndex + 1], &system_ticks)) {
    return absl::InvalidArgumentError("malformed stat line: missing CPU time");
  }
  return absl::Seconds(1) * (user_ticks + system_ticks) / ticks_per_second;
}

absl::StatusOr<absl::Duration> ProcessCpuTime(int pid) {
  std::ifstream file(absl::StrCat("/proc/", pid, "/stat"));
  if (!file) return absl::NotFoundError(absl::StrCat("no such process: ", pid));
  std::stringstream text;
  text << file.rdbuf();
  return ParseProcessCpuTime(text.str(), sysconf(_SC_CLK_TCK));
}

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
