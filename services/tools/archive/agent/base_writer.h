// Copies a snapshot of the cluster into the archive, without a temporary file.
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_AGENT_BASE_WRITER_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_AGENT_BASE_WRITER_H_

#include "absl/status/statusor.h"
#include "services/tools/archive/agent/environment.h"
#include "services/tools/archive/layout.h"

namespace synod::archive {

// Writes a base of `cluster` and returns its manifest. The manifest is written only after the
// snapshot's hash has matched, every part has been read back, and the cluster has confirmed
// `history_mark`. Blocks.
absl::StatusOr<Object> WriteBase(const AgentEnvironment& environment, ClusterUuid cluster,
                                 Mark history_mark);

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_AGENT_BASE_WRITER_H_
