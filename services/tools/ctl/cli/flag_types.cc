#include "services/tools/ctl/cli/flag_types.h"

#include <CLI/CLI.hpp>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "common/base/byte_size.h"
#include "common/base/local_path.h"
#include "common/base/parse.h"
#include "common/base/time_text.h"

namespace synod::ctl {
namespace {

// Rewrites a value in the one form that CLI11 converts correctly. It would read 010 as octal, and
// any positive number as true.
template <class T>
CLI::Validator CanonicalValue(absl::StatusOr<T> (*parse)(absl::string_view)) {
  const auto rewrite = [parse](std::string& text) -> std::string {
    const absl::StatusOr<T> value = parse(text);
    if (!value.ok()) return absl::StrCat(QuoteValue(text), " ", value.status().message());
    text = absl::StrCat(*value);
    return "";
  };
  return {rewrite, /*validator_desc=*/""};
}

absl::StatusOr<int64_t> ParseWholeSeconds(absl::string_view text) {
  const absl::StatusOr<int64_t> seconds = ParseInteger(text);
  if (seconds.ok()) return seconds;
  return absl::InvalidArgumentError("is not a whole number of seconds, such as 60");
}

}  // namespace

CLI::Option* AddDurationFlag(CLI::App& command, const std::string& name, absl::Duration& value,
                             const std::string& description, bool allow_zero) {
  const auto parse = [&value, allow_zero](const std::string& text) -> std::string {
    const absl::StatusOr<absl::Duration> parsed = ParseDuration(text);
    if (!parsed.ok()) return absl::StrCat(QuoteValue(text), " ", parsed.status().message());
    if (!allow_zero && *parsed == absl::ZeroDuration()) {
      return QuoteValue(text) + " is not a positive duration";
    }
    value = *parsed;
    return "";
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
    const absl::StatusOr<int64_t> size = ParseSize(text);
    if (!size.ok()) return absl::StrCat(QuoteValue(text), " ", size.status().message());
    bytes = *size;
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

void UseCommonReaders(CLI::App& command) {
  for (CLI::Option* const option : command.get_options()) {
    const std::string type = option->get_type_name();
    const std::string base_type = type.substr(0, type.find(':'));  // Omits the validators.
    if (base_type == "INT" || base_type == "UINT") {
      option->transform(CanonicalValue(+[](absl::string_view text) { return ParseInteger(text); }));
    } else if (base_type == "SECONDS") {
      option->transform(CanonicalValue(&ParseWholeSeconds));
    } else if (option->get_expected_min() == 0 && option->nonpositional()) {
      option->transform(CanonicalValue(&ParseBool));
    }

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
    UseCommonReaders(*subcommand);
}

}  // namespace synod::ctl
