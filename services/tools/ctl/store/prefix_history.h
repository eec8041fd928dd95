// Implements `synodctl history --prefix`, which lists the revisions that changed a prefix.
#ifndef SYNOD_SERVICES_TOOLS_CTL_STORE_PREFIX_HISTORY_H_
#define SYNOD_SERVICES_TOOLS_CTL_STORE_PREFIX_HISTORY_H_

#include <cstdint>
#include <string>

#include "services/tools/ctl/client/session.h"

namespace synod::ctl {

// Returns the width of a column that holds its header and the revisions up to `newest`.
int RevisionColumnWidth(int64_t newest);

// Prints up to `limit` revisions, from `newest` backward, and a command that undoes the latest
// range delete. A value of 0 selects all revisions and the current one, respectively.
absl::Status PrintPrefixHistory(const Session& session, const std::string& prefix, int64_t newest,
                                uint32_t limit);

// Returns " --prefix" if `undo` requires that flag for `prefix`, which could also be meant as one
// key. Otherwise, returns an empty string.
std::string UndoPrefixFlag(const std::string& prefix);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_STORE_PREFIX_HISTORY_H_
