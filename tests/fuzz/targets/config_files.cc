// Fuzzes the --config-file JSON parser and the parser for each flag type. Every accepted value must
// round-trip through the format that --help prints.
#include <sys/mman.h>
#include <unistd.h>

#include <array>
#include <cstdint>

#include "absl/strings/str_cat.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/base/check.h"
#include "common/config/flags.h"
#include "tests/fuzz/target.h"

namespace synod::fuzz {
namespace {

struct Options {
  std::string name;
  bool pre_vote = false;
  int64_t quota = 0;
  absl::Duration timeout;
};

template <class T>
void CheckRoundTrip(absl::string_view text) {
  T value{};
  if (!SetFlagValue(text, {}, &value).ok()) return;
  T reparsed{};
  SYNOD_CHECK(SetFlagValue(FlagValueText(&value), {}, &reparsed).ok() && reparsed == value) << text;
}

void ReadConfigFile(absl::string_view text) {
  const int fd = memfd_create("config", MFD_CLOEXEC);
  SYNOD_CHECK(write(fd, text.data(), text.size()) == static_cast<ssize_t>(text.size()));
  Options options;
  Flags flags("fuzz", "SYNOD_FUZZ", "");
  flags.Add("name", &options.name, "");
  flags.Add("pre-vote", &options.pre_vote, "");
  flags.Add("quota", &options.quota, "");
  flags.Add("timeout", &options.timeout, "");
  const std::string config_flag = absl::StrCat("--config-file=/proc/self/fd/", fd);
  const std::array<const char*, 2> arguments = {"fuzz", config_flag.c_str()};
  if (const auto outcome = flags.Parse(arguments.size(), arguments.data(), {}); outcome.ok()) {
    SYNOD_CHECK(*outcome == FlagsOutcome::kRun);
    SYNOD_CHECK(flags.ReadFile().ok());
  }
  close(fd);
}

void Run(absl::string_view input) {
  CheckRoundTrip<std::string>(input);
  CheckRoundTrip<bool>(input);
  CheckRoundTrip<int>(input);
  CheckRoundTrip<int64_t>(input);
  CheckRoundTrip<absl::Duration>(input);
  ReadConfigFile(input);
}

std::vector<std::string> Seeds() {
  return {
      R"({"name": "n1", "pre-vote": true, "quota": 8589934592, "timeout": "1.5s"})",
      "{ // why\n \"name\": \"\\u00e4\", /* so */ \"timeout\": 100 }",
      R"({"name": [1, {"name": null}], "name": -1.5e300})",
      "1h2m3.5s",
      "-9223372036854775808",
      "true",
  };
}

}  // namespace

const Target kConfigFiles{"config_files", Run, Seeds};

}  // namespace synod::fuzz
