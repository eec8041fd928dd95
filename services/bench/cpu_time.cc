#include "services/bench/cpu_time.h"

#include <unistd.h>

#include <fstream>
#include <sstream>
#include <string>
#include <vector>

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
  constexpr size_t kUserTimeIndex =
      14 - 3;  // utime is field 14 in proc(5), and `fields` starts at field 3.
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

}  // namespace synod::bench
