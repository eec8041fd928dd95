// The flags and the loop of the hidden commands that the Helm chart runs with access to the
// Kubernetes API. They keep no state, so they can be stopped at any time.
#ifndef SYNOD_SERVICES_TOOLS_CTL_KUBERNETES_CONTROL_LOOP_H_
#define SYNOD_SERVICES_TOOLS_CTL_KUBERNETES_CONTROL_LOOP_H_

#include <string>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "absl/types/span.h"
#include "services/tools/ctl/client/session.h"
#include "services/tools/ctl/kubernetes/kubernetes_api.h"

namespace synod::ctl {

struct ControlLoop {
  const char* command = nullptr;
  const char* description = nullptr;
  // The flag that lists the StatefulSets, each with an argument for `step`.
  const char* list_flag = nullptr;
  // Returns OK if the StatefulSet needs no more steps, and otherwise what it is waiting for.
  absl::Status (*step)(KubernetesApi& api, const std::string& stateful_set,
                       const std::string& argument) = nullptr;
  const char* done_message = nullptr;
  // Time between rounds in which every step returns OK.
  absl::Duration idle_interval;
};

// Repeats the step for each StatefulSet, and prints every change of its result. With --once, it
// ends when all steps of a round return OK. `words` is the command's name, followed by its flags.
ExitCode RunControlLoop(const ControlLoop& loop, absl::Span<const char* const> words);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_KUBERNETES_CONTROL_LOOP_H_
