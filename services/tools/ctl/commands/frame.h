// Lays out one refresh of `synodctl top`. The function is thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CTL_COMMANDS_FRAME_H_
#define SYNOD_SERVICES_TOOLS_CTL_COMMANDS_FRAME_H_

#include <cstddef>
#include <limits>
#include <string>
#include <vector>

#include "services/tools/ctl/commands/sample.h"

namespace synod::ctl {

struct FrameOptions {
  size_t width = std::numeric_limits<size_t>::max();
  bool color = false;
};

// Returns the lines for the verdict, the totals, the members and the problems. Text wraps at
// `width`. The table drops the columns that do not fit, starting from the right.
std::vector<std::string> FormatFrame(const ClusterSample& sample, const FrameOptions& options);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_COMMANDS_FRAME_H_
