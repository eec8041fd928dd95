#include "services/tools/ctl/cli/flag_types.h"

#include <CLI/CLI.hpp>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "common/base/byte_size.h"
#include "common/base/local_path.h"
#include "common/base/time_text.h"

namespace synod::ctl {

CLI::Option* AddDurationFlag(CLI::App& command, const std::string& name, absl::Duration& value,
                             const std::string& description, bool allow_zero) {
  const auto parse = [&value, allow_zero](const std::string& text) -> std::string {
    const std::optional<absl::Duration> parsed = ParseDurationWithDays(text);
    if (parsed && (allow_zero || *parsed > absl::ZeroDuration())) {
      value = *parsed;
      return "";
    }
    return absl::StrCat("\"", text, "\" is not a ", allow_zero ? "non-negative" : "positive",
                        " duration, such as 500ms, 5s or 2m");
  };
  return command.add_option(name)
      ->description(description)
      ->type_name("DURATION")
      ->default_str(absl::FormatDuration(value))
      ->check(parse);
}

CLI::Option* AddSizeFlag(CLI::App& command, const std::string& name, int64_t& bytes,
                         const std::string& description) {
  const auto parse = [&bytes](const std::string& text) -> std::string {
    if (absl::SimpleAtoi(text, &bytes)) return "";
    const absl::StatusOr<uint64_t> size = ParseByteSize(text);
    if (!size.ok()) return absl::StrCat("\"", text, "\" ", size.status().message());
    bytes = static_cast<int64_t>(*size);
    return "";
  };
  return command.add_option(name)
      ->description(description)
      ->type_name("SIZE")
      ->default_str(bytes > 0 ? FormatByteSize(static_cast<uint64_t>(bytes)) : "")
      ->check(parse);
}

CLI::Option* AddTimeFlag(CLI::App& command, const std::string& name,
                         std::optional<absl::Time>& value, const std::string& description) {
  const auto parse = [&value](const std::string& text) -> std::string {
    const absl::StatusOr<absl::Time> time = ParseTimeText(text, absl::Now(), absl::LocalTimeZone());
    if (!time.ok()) return std::string(time.status().message());
    value = *time;
    return "";
  };
  return command.add_option(name)->description(description)->type_name("TIME")->check(parse);
}

void RejectUrlsAsPaths(CLI::App& command) {
  for (CLI::Option* const option : command.get_options()) {
    const std::string type = option->get_type_name();
    const auto check = [type](const std::string& path) {
      const std::string error(CheckLocalPath(path).message());
      if (type != "BACKUP" || error.empty()) return error;
      return path.starts_with("s3://") ? "" : error + "; for a bucket, use s3://";
    };
    // Unlike check(), transform() runs before the validators that open the file.
    if (type == "FILE" || type == "DIR" || type == "PATH" || type == "BACKUP")
      option->transform(CLI::Validator(check, /*validator_desc=*/""));
  }
  for (CLI::App* const subcommand : command.get_subcommands(/*filter=*/nullptr))
    RejectUrlsAsPaths(*subcommand);
}

}  // namespace synod::ctl
