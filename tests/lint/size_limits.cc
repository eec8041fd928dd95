#include "tests/lint/size_limits.h"

#include <algorithm>
#include <map>

namespace synod::lint {
namespace {

constexpr int kMaxFilesPerDirectory = 40;
constexpr int kMaxLinesPerFile = 800;

int CountLines(const std::string& text) {
  const int newlines = static_cast<int>(std::count(text.begin(), text.end(), '\n'));
  return text.empty() || text.back() == '\n' ? newlines : newlines + 1;
}

}  // namespace

std::vector<std::string> OversizedDirectories(const SourceTree& tree) {
  std::map<std::string, int> file_counts;
  for (const auto& file : tree) ++file_counts[DirectoryOf(file.first)];
  std::vector<std::string> violations;
  for (const auto& [directory, count] : file_counts) {
    if (count <= kMaxFilesPerDirectory) continue;
    violations.push_back(directory + ": " + std::to_string(count) + " files (limit " +
                         std::to_string(kMaxFilesPerDirectory) +
                         "); split the directory by responsibility");
  }
  return violations;
}

std::vector<std::string> OversizedFiles(const SourceTree& tree) {
  std::vector<std::string> violations;
  for (const auto& [path, text] : tree) {
    if (!IsCppFile(path)) continue;
    const int count = CountLines(text);
    if (count <= kMaxLinesPerFile) continue;
    violations.push_back(path + ": " + std::to_string(count) + " lines (limit " +
                         std::to_string(kMaxLinesPerFile) + "); split the file by responsibility");
  }
  return violations;
}

}  // namespace synod::lint
