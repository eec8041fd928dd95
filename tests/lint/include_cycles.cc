#include "tests/lint/include_cycles.h"

#include <algorithm>
#include <map>
#include <set>
#include <utility>

namespace synod::lint {
namespace {

// The graph has an edge from directory `from` to directory `to` if a file in `from` includes a
// header in `to`. graph[from][to] describes the first such #include. Every directory that contains
// a C++ file has an entry.
using DirectoryGraph = std::map<std::string, std::map<std::string, std::string>>;

DirectoryGraph BuildDirectoryGraph(const SourceTree& tree) {
  DirectoryGraph graph;
  for (const auto& [path, text] : tree) {
    if (!IsCppFile(path)) continue;
    const std::string from = DirectoryOf(path);
    auto& edges = graph[from];
    for (const auto& [line_number, header] : IncludesOf(text)) {
      const std::string to = DirectoryOf(header);
      if (to == from || !IsCppFile(header) || !tree.contains(header)) continue;
      edges.emplace(to, path + ":" + std::to_string(line_number) + ": includes " + header);
    }
  }
  return graph;
}

// Finds cycles by depth-first search. Each back edge is reported as one cycle.
class CycleSearch {
 public:
  explicit CycleSearch(DirectoryGraph graph) : graph_(std::move(graph)) {}

  std::vector<std::string> Run() {
    for (const auto& entry : graph_) Visit(entry.first);
    return cycles_;
  }

 private:
  void Visit(const std::string& directory) {
    if (const auto start = std::find(path_.begin(), path_.end(), directory); start != path_.end()) {
      std::vector<std::string> cycle(start, path_.end());
      cycle.push_back(directory);
      cycles_.push_back(Describe(cycle));
      return;
    }
    if (!visited_.insert(directory).second) return;
    path_.push_back(directory);
    for (const auto& edge : graph_.at(directory)) Visit(edge.first);
    path_.pop_back();
  }

  // `cycle` begins and ends with the same directory.
  std::string Describe(const std::vector<std::string>& cycle) const {
    std::string summary = "include cycle: " + cycle.front();
    std::string examples;
    for (size_t i = 1; i < cycle.size(); ++i) {
      summary += " -> " + cycle[i];
      examples += "\n  " + graph_.at(cycle[i - 1]).at(cycle[i]);
    }
    return summary + examples;
  }

  const DirectoryGraph graph_;
  std::set<std::string> visited_;
  std::vector<std::string> path_;
  std::vector<std::string> cycles_;
};

}  // namespace

std::vector<std::string> IncludeCycles(const SourceTree& tree) {
  return CycleSearch(BuildDirectoryGraph(tree)).Run();
}

}  // namespace synod::lint
