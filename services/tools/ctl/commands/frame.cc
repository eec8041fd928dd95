#include "services/tools/ctl/commands/frame.h"

#include <algorithm>
#include <iterator>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "common/diagnosis/findings.h"
#include "services/tools/ctl/output/table.h"
#include "services/tools/ctl/output/terminal.h"

namespace synod::ctl {
namespace {

// The values are the parameters of the SGR escape sequence (ECMA-48, section 8.3.117).
enum class TextStyle { kPlain = 0, kBold = 1, kRed = 31, kGreen = 32, kYellow = 33 };

TextStyle StyleOfSeverity(const std::string& name) {
  const diagnosis::Severity severity = diagnosis::ParseSeverity(name);
  if (severity == diagnosis::Severity::kHealthy) return TextStyle::kGreen;
  return severity == diagnosis::Severity::kCritical ? TextStyle::kRed : TextStyle::kYellow;
}

struct MemberColumn {
  const char* heading;
  bool is_numeric;
};
constexpr MemberColumn kMemberColumns[] = {
    {"MEMBER", false}, {"ROLE", false},    {"REQ/S", true},    {"ERR/S", true},
    {"LAG", true},     {"CPU", true},      {"DB SIZE", true},  {"IN FLIGHT", true},
    {"APPLIED", true}, {"RELEASE", false}, {"ADDRESS", false},
};

template <class T>
std::string ValueOrDash(const std::optional<T>& value) {
  return value ? absl::StrCat(*value) : "-";
}

// A low rate keeps one decimal place, so that occasional errors do not appear as 0.
std::string RateOrDash(std::optional<double> rate) {
  return rate ? absl::StrFormat("%.*f", *rate > 0 && *rate < 10 ? 1 : 0, *rate) : "-";
}

Row MemberCells(const MemberSample& member) {
  return {member.name,
          member.role,
          RateOrDash(member.requests_per_second),
          RateOrDash(member.errors_per_second),
          ValueOrDash(member.lag_slots),
          member.cpu_utilization ? absl::StrFormat("%.0f%%", 100 * *member.cpu_utilization) : "-",
          member.db_size_bytes ? FormatBytes(*member.db_size_bytes) : "-",
          ValueOrDash(member.requests_in_flight),
          ValueOrDash(member.applied_slot),
          ValueOrDash(member.release),
          member.address};
}

// Returns the heading, followed by one line per member.
std::vector<std::string> MemberLines(const std::vector<MemberSample>& members, size_t max_width) {
  constexpr size_t kMinColumnWidth = 5;  // Keeps the columns in place while numbers fluctuate.
  std::vector<Row> rows(1);
  for (const MemberColumn& column : kMemberColumns) rows.front().emplace_back(column.heading);
  for (const MemberSample& member : members) rows.push_back(MemberCells(member));
  std::vector<std::string> lines(rows.size());
  for (size_t column = 0; column < std::size(kMemberColumns); ++column) {
    size_t width = kMinColumnWidth;
    for (const Row& row : rows) width = std::max(width, row[column].size());
    if (column > 0 && lines.front().size() + width > max_width) break;
    for (size_t i = 0; i < rows.size(); ++i) {
      const std::string& cell = rows[i][column];
      const std::string padding(width - cell.size(), ' ');
      lines[i] += (kMemberColumns[column].is_numeric ? padding + cell : cell + padding) + "  ";
    }
  }
  return lines;
}

std::string TotalsLine(const ClusterSample& sample) {
  std::optional<double> requests_per_second;
  for (const MemberSample& member : sample.members) {
    if (!member.requests_per_second) continue;
    requests_per_second = requests_per_second.value_or(0) + *member.requests_per_second;
  }
  return absl::StrCat(absl::FormatTime("%H:%M:%S", sample.time, absl::LocalTimeZone()),
                      " - requests/s ", RateOrDash(requests_per_second), ", revisions/s ",
                      RateOrDash(sample.revisions_per_second), ", revision ",
                      ValueOrDash(sample.revision), ", ballot ", ValueOrDash(sample.ballot));
}

}  // namespace

std::vector<std::string> FormatFrame(const ClusterSample& sample, const FrameOptions& options) {
  std::vector<std::string> frame;
  const auto add_line = [&](absl::string_view text, TextStyle style = TextStyle::kPlain) {
    const std::string line =
        ToSingleLine(absl::StripTrailingAsciiWhitespace(text.substr(0, options.width)));
    frame.push_back(options.color
                        ? absl::StrCat("\033[", static_cast<int>(style), "m", line, "\033[0m")
                        : line);
  };
  const auto add_paragraph = [&](size_t indent, const std::string& text, TextStyle style) {
    for (const std::string& line :
         WrapWords(text, options.width - std::min(indent, options.width))) {
      add_line(std::string(indent, ' ') + line, style);
    }
  };

  add_paragraph(0, sample.diagnosis.summary(), StyleOfSeverity(sample.diagnosis.verdict()));
  add_paragraph(0, TotalsLine(sample), TextStyle::kPlain);
  add_line("");
  const std::vector<std::string> table = MemberLines(sample.members, options.width);
  add_line(table.front(), TextStyle::kBold);
  for (size_t i = 0; i < sample.members.size(); ++i) {
    add_line(table[i + 1], sample.members[i].responded ? TextStyle::kPlain : TextStyle::kRed);
  }
  for (const cluster::v1::Problem& problem : sample.diagnosis.problems()) {
    add_line("");
    add_paragraph(0, absl::StrCat("[", problem.severity(), "] ", problem.title()),
                  StyleOfSeverity(problem.severity()));
    if (!problem.detail().empty())
      add_paragraph(2, "Detail: " + problem.detail(), TextStyle::kPlain);
    add_paragraph(2, "Remedy: " + problem.remedy(), TextStyle::kPlain);
  }
  return frame;
}

}  // namespace synod::ctl
