// Reads the repository into memory for the lint checks. The checks take a SourceTree instead of a
// directory, so that they can be tested on small synthetic trees.
//
// All functions are thread-safe.
#ifndef SYNOD_TESTS_LINT_SOURCE_TREE_H_
#define SYNOD_TESTS_LINT_SOURCE_TREE_H_

#include <map>
#include <string>
#include <vector>

namespace synod::lint {

// Maps the path of each file to its contents. Paths are relative to the repository root and use
// forward slashes.
using SourceTree = std::map<std::string, std::string>;

// Reads all files of any type in balancer/, common/, services/ and tests/ under `root`.
SourceTree ReadAllFiles(const std::string& root);

// Reads all .h and .cc files in balancer/, common/ and services/ under `root`.
SourceTree ReadProductionSources(const std::string& root);

// Returns true if `path` names a .h or .cc file.
bool IsCppFile(const std::string& path);

// Returns the directory that directly contains `path`, without a trailing slash.
std::string DirectoryOf(const std::string& path);

struct Include {
  int line_number = 0;  // Starts at 1.
  std::string header;   // Without the quotes or angle brackets.
};

// Returns the #include directives in `text`, in order of appearance.
std::vector<Include> IncludesOf(const std::string& text);

}  // namespace synod::lint

#endif  // SYNOD_TESTS_LINT_SOURCE_TREE_H_
