#include "services/tools/ctl/output/table.h"

#include <algorithm>
#include <cmath>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"

namespace synod::ctl {
namespace {

std::string BorderLine(const std::vector<size_t>& widths) {
  std::string line = "+";
  for (const size_t width : widths) absl::StrAppend(&line, std::string(width + 2, '-'), "+");
  return line + "\n";
}

std::string FormatTableRow(const Row& row, const std::vector<size_t>& widths, bool centered) {
  std::string line = "|";
  for (size_t i = 0; i < widths.size(); ++i) {
    const size_t padding = widths[i] - row[i].size();
    const size_t left_padding = centered ? padding / 2 : padding;
    absl::StrAppend(&line, std::string(left_padding + 1, ' '), row[i],
                    std::string(padding - left_padding + 1, ' '), "|");
  }
  return line + "\n";
}

}  // namespace

std::string FormatTable(const Row& header, const std::vector<Row>& rows) {
  std::vector<size_t> widths;
  for (size_t i = 0; i < header.size(); ++i) {
    size_t width = header[i].size();
    for (const Row& row : rows) width = std::max(width, row[i].size());
    widths.push_back(width);
  }
  std::string table =
      BorderLine(widths) + FormatTableRow(header, widths, true) + BorderLine(widths);
  for (const Row& row : rows) table += FormatTableRow(row, widths, false);
  return table + BorderLine(widths);
}

std::string FormatColumns(const Row& header, const std::vector<Row>& rows) {
  std::vector<std::string> lines(rows.size() + 1);
  for (size_t column = 0, end = 0; column < header.size(); ++column) {
    if (std::ranges::all_of(rows, [&](const Row& row) { return row[column].empty(); })) continue;
    for (size_t i = 0, start = end; i < lines.size(); ++i) {
      lines[i].resize(start, ' ');
      lines[i] += (i == 0 ? header : rows[i - 1])[column];
      end = std::max(end, lines[i].size() + 2);
    }
  }
  std::string text;
  for (const std::string& line : lines)
    absl::StrAppend(&text, absl::StripTrailingAsciiWhitespace(line), "\n");
  return rows.empty() ? "" : text;
}

std::string FormatBytes(uint64_t bytes) {
  constexpr const char* kUnits[] = {"B", "kB", "MB", "GB", "TB", "PB", "EB"};
  if (bytes < 10) return absl::StrCat(bytes, " B");
  auto size = static_cast<double>(bytes);
  size_t unit = 0;
  for (; size >= 1000; size /= 1000) ++unit;
  size = std::floor(size * 10 + 0.5) / 10;
  return absl::StrFormat("%.*f %s", size < 10 ? 1 : 0, size, kUnits[unit]);
}

}  // namespace synod::ctl
