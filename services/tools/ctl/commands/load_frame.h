// Formats one refresh of `synodctl top --by`. The functions are thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CTL_COMMANDS_LOAD_FRAME_H_
#define SYNOD_SERVICES_TOOLS_CTL_COMMANDS_LOAD_FRAME_H_

#include <string>
#include <vector>

#include "absl/time/time.h"
#include "services/tools/ctl/commands/frame.h"
#include "services/tools/ctl/output/json.h"
#include "synod/store/v1/store.pb.h"

namespace synod::ctl {

struct LoadSample {
  absl::Time time;
  store::v1::LoadRequest::Dimension by;
  store::v1::LoadResponse load;
};

// Returns a heading and a table. Names are escaped, and rows are cut off at the width.
std::vector<std::string> FormatFrame(const LoadSample& sample, const FrameOptions& options);

// Each entry has an escaped `name`. A prefix also appears in base64, as `prefix`.
Json SampleToJson(const LoadSample& sample);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_COMMANDS_LOAD_FRAME_H_
