#include "services/tools/ctl/commands/process_tree.h"

#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <map>
#include <sstream>
#include <string>
#include <system_error>

#include "absl/strings/numbers.h"

namespace synod::ctl {
namespace {

std::map<pid_t, std::vector<pid_t>> ReadChildrenByParent() {
  std::map<pid_t, std::vector<pid_t>> children;
  std::error_code error;
  // The /proc of another PID namespace would name the wrong processes.
  if (std::filesystem::read_symlink("/proc/self", error) != std::to_string(getpid())) return {};
  for (std::filesystem::directory_iterator entry("/proc", error), end; !error && entry != end;
       entry.increment(error)) {
    pid_t pid = 0;
    std::string stat;
    if (!absl::SimpleAtoi(entry->path().filename().string(), &pid) ||
        !std::getline(std::ifstream(entry->path() / "stat"), stat, '\0')) {
      continue;
    }
    // The format is "PID (NAME) STATE PARENT ...", and the name may contain any character.
    char state = 0;
    pid_t parent = 0;
    if (std::istringstream(stat.substr(stat.rfind(')') + 1)) >> state >> parent)
      children[parent].push_back(pid);
  }
  return children;
}

}  // namespace

ProcessTree::ProcessTree() {
  if (siginfo_t child{}; waitid(P_ALL, 0, &child, WEXITED | WNOHANG | WNOWAIT) == 0)
    unrelated_ = List();
  prctl(PR_SET_CHILD_SUBREAPER, 1);
}

ProcessTree::~ProcessTree() {
  prctl(PR_SET_CHILD_SUBREAPER, 0);
}

std::vector<pid_t> ProcessTree::List() const {
  std::map<pid_t, std::vector<pid_t>> children = ReadChildrenByParent();
  std::vector<pid_t> tree = {getpid()};
  for (size_t i = 0; i < tree.size(); ++i) {
    for (const pid_t child : children[tree[i]]) {
      if (std::ranges::count(unrelated_, child) == 0) tree.push_back(child);
    }
    children.erase(tree[i]);  // A reused process ID must not cause a cycle.
  }
  tree.erase(tree.begin());
  return tree;
}

}  // namespace synod::ctl
