// Keeps a node from starting empty when its data is one directory further up or down. That happens
// if a restore and the node disagree about /var/lib/synod and /var/lib/synod/data.
//
// Thread safety: keeps no shared state.
#ifndef SYNOD_SERVICES_NODE_NESTED_DATA_DIR_H_
#define SYNOD_SERVICES_NODE_NESTED_DATA_DIR_H_

#include <string>

#include "absl/status/status.h"

namespace synod::node {

// Returns FailedPrecondition if `data_dir` has no log, but a directory above it or its subdirectory
// `data` holds a store. Modifies no file.
absl::Status CheckNotNestedDataDir(const std::string& data_dir);

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_NESTED_DATA_DIR_H_
