// The processes that a child of this process has started, directly or indirectly.
//
// A process group would not do. It misses the jobs of a shell with job control, and a new group
// would be cut off from the terminal and from the signals that are sent to synodctl's own group.
//
// Not thread-safe. While the object exists, nothing else may start or wait for a child.
#ifndef SYNOD_SERVICES_TOOLS_CTL_COMMANDS_PROCESS_TREE_H_
#define SYNOD_SERVICES_TOOLS_CTL_COMMANDS_PROCESS_TREE_H_

#include <sys/types.h>

#include <vector>

namespace synod::ctl {

class ProcessTree {
 public:
  // Must precede the start of the child. From now on, this process inherits the child's orphans,
  // and the caller must wait for them.
  ProcessTree();
  ~ProcessTree();
  ProcessTree(const ProcessTree&) = delete;
  ProcessTree& operator=(const ProcessTree&) = delete;

  // Returns the processes, parents first, including those that have exited and were not waited for.
  // The list can lack a new process, but is then not empty. It is always empty without /proc.
  std::vector<pid_t> List() const;

 private:
  std::vector<pid_t> unrelated_;  // Inherited from a shell that has executed this program.
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_COMMANDS_PROCESS_TREE_H_
