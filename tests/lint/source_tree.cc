#include "tests/lint/source_tree.h"

#include <filesystem>
#include <fstream>
#include <initializer_list>
#include <sstream>
#include <utility>

namespace synod::lint {
namespace {

SourceTree ReadDirectories(const std::string& root,
                           std::initializer_list<const char*> directories) {
  namespace fs = std::filesystem;
  SourceTree tree;
  for (const char* directory : directories) {
    for (const auto& entry : fs::recursive_directory_iterator(fs::path(root) / directory)) {
      if (!entry.is_regular_file()) continue;
      std::stringstream text;
      text << std::ifstream(entry.path()).rdbuf();
      tree[entry.path().lexically_relative(root).generic_string()] = text.str();
    }
  }
  return tree;
}

// Returns the header named by an #include line, or an empty string for any other line.
std::string IncludedHeader(const std::string& line) {
  size_t position = line.find_first_not_of(" \t");
  if (position == std::string::npos || line[position] != '#') return "";
  position = line.find_first_not_of(" \t", position + 1);
  if (position == std::string::npos || line.compare(position, 7, "include") != 0) return "";
  size_t open = line.find_first_of("\"<", position + 7);
  if (open == std::string::npos) return "";
  size_t close = line.find_first_of("\">", open + 1);
  if (close == std::string::npos) return "";
  return line.substr(open + 1, close - open - 1);
}

}  // namespace

SourceTree ReadAllFiles(const std::string& root) {
  return ReadDirectories(root, {"balancer", "common", "services", "tests"});
}

SourceTree ReadProductionSources(const std::string& root) {
  SourceTree tree = ReadDirectories(root, {"balancer", "common", "services"});
  std::erase_if(tree, [](const auto& file) { return !IsCppFile(file.first); });
  return tree;
}

bool IsCppFile(const std::string& path) {
  return path.ends_with(".h") || path.ends_with(".cc");
}

std::string DirectoryOf(const std::string& path) {
  return std::filesystem::path(path).parent_path().generic_string();
}

std::vector<Include> IncludesOf(const std::string& text) {
  std::vector<Include> includes;
  std::istringstream lines(text);
  std::string line;
  for (int line_number = 1; std::getline(lines, line); ++line_number) {
    std::string header = IncludedHeader(line);
    if (!header.empty()) includes.push_back({line_number, std::move(header)});
  }
  return includes;
}

}  // namespace synod::lint
