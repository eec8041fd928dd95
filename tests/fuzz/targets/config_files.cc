// Fuzzes the JSON and YAML parsers for --config-file, and the parser for each flag type. Every
// accepted value must round-trip through the format that --help prints, and YAML aliases must not
// expand beyond the size limit.
#include <sys/mman.h>
#include <unistd.h>

#include <array>
#include <cstdint>

#include "absl/strings/str_cat.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/base/check.h"
#include "common/config/config_file.h"
#include "common/config/flags.h"
#include "tests/fuzz/target.h"

namespace synod::fuzz {
namespace config_files {

struct Options {
  std::string name;
  bool pre_vote = false;
  int64_t quota = 0;
  absl::Duration timeout;
};

template <class T, class FlagType = T*>
void CheckRoundTrip(absl::string_view text) {
  T value{};
  if (!SetFlagValue(text, {}, FlagType{&value}).ok()) return;
  T reparsed{};
  SYNOD_CHECK(SetFlagValue(FlagValueText(FlagType{&value}), {}, FlagType{&reparsed}).ok() &&
              reparsed == value)
      << text;
}

void ReadConfigFile(absl::string_view text) {
  const int fd = memfd_create("config", MFD_CLOEXEC);
  SYNOD_CHECK(write(fd, text.data(), text.size()) == static_cast<ssize_t>(text.size()));
  Options options;
  Flags flags("fuzz", "SYNOD_FUZZ", "",
              {.environment_prefix = "ETCD",
               .security_flags = {"client-cert-auth"},
               .switches = {"auto-tls"},
               .value_flags = {"log-outputs"},
               .repeatable_flags = {},
               .aliases = {{"old-name", "name"}},
               .file_keys = {{"security.auto-tls", "auto-tls"}},
               .nanosecond_flags = {"timeout"}});
  flags.Add("name", &options.name, "");
  std::string pools;
  flags.AddStructured("pools", &pools, "");
  flags.Add("pre-vote", &options.pre_vote, "");
  flags.Add("quota", AsSize{&options.quota}, "");
  flags.Add("timeout", &options.timeout, "");
  const std::string config_flag = absl::StrCat("--config-file=/proc/self/fd/", fd);
  const std::array<const char*, 2> arguments = {"fuzz", config_flag.c_str()};
  if (const auto outcome = flags.Parse(arguments.size(), arguments.data(), {}); outcome.ok()) {
    SYNOD_CHECK(*outcome == FlagsOutcome::kRun);
  }
  close(fd);
}

void CheckExpansionIsBounded(absl::string_view text) {
  const absl::StatusOr<ConfigFile> file = ParseConfigFile(text);
  if (!file.ok() || !file->is_yaml) return;
  size_t bytes = 0;
  for (const ConfigFile::Entry& entry : file->entries) bytes += entry.value.size();
  SYNOD_CHECK(bytes <= kMaxConfigFileBytes) << bytes;
}

// Returns a short document whose aliases expand to 2^40 values.
std::string AliasBomb() {
  std::string text = "k0: &a0 x\n";
  for (int i = 1; i <= 40; ++i) {
    absl::StrAppend(&text, "k", i, ": &a", i, " [*a", i - 1, ", *a", i - 1, "]\n");
  }
  return text;
}

void Run(absl::string_view input) {
  CheckRoundTrip<std::string>(input);
  CheckRoundTrip<bool>(input);
  CheckRoundTrip<int>(input);
  CheckRoundTrip<int64_t>(input);
  CheckRoundTrip<int64_t, AsSize>(input);
  CheckRoundTrip<absl::Duration>(input);
  ReadConfigFile(input);
  CheckExpansionIsBounded(input);
}

std::vector<std::string> Seeds() {
  return {
      R"({"name": "n1", "pre-vote": true, "quota": 8589934592, "timeout": "1.5s"})",
      "{ // why\n \"name\": \"\\u00e4\", /* so */ \"timeout\": 100 }",
      R"({"name": [1, {"name": null}], "name": -1.5e300})",
      "# why\nold-name: &n 'n1'\nquota:\ntimeout: 5000000000\nlog-outputs: [stderr, *n]\n",
      "---\nsecurity:\n  auto-tls: yes\nname: >-\n  a\n  b\nlog-outputs:\n- !!str a\n...\n",
      AliasBomb(),
      "name: " + std::string(2000, '['),
      "1h2m3.5s",
      "-9223372036854775808",
      "true",
      "1.5GiB",
  };
}

}  // namespace config_files

const Target kConfigFiles{"config_files", config_files::Run, config_files::Seeds};

}  // namespace synod::fuzz
