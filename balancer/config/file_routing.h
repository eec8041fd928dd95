// Reads the pools and routes of a file, so that a call can be explained without a balancer.
//
// Thread safety: the function is pure.
#ifndef SYNOD_BALANCER_CONFIG_FILE_ROUTING_H_
#define SYNOD_BALANCER_CONFIG_FILE_ROUTING_H_

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "balancer/explain/call_explanation.h"

namespace synod::balancer {

// `text` is a balancer's configuration file, or a file for `synodctl lb apply`. Its other keys are
// ignored, the files that it names are not opened, and all backends count as ready. Returns an
// InvalidArgument error that names the key. Appends to `notes` what the reader should know.
absl::StatusOr<ExplainedRouting> ReadFileRouting(absl::string_view text,
                                                 std::vector<std::string>& notes);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONFIG_FILE_ROUTING_H_
