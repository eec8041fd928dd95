// The hidden command `synodctl __record-bootstrap`, which the Helm chart runs in a pod of its own.
//
// Pods that have all lost their volumes look like those of a new installation, so the fact that a
// cluster has existed must be stored elsewhere. Once a StatefulSet has a ready pod, the command
// adds allow-bootstrap=false to the cluster's ConfigMap, from which the nodes take the flag of that
// name. The chart does not render that key, so Helm, Argo CD and kubectl leave it in place.
//
// The command connects only to the Kubernetes API, and never removes the key.
#ifndef SYNOD_SERVICES_TOOLS_CTL_KUBERNETES_BOOTSTRAP_RECORDER_H_
#define SYNOD_SERVICES_TOOLS_CTL_KUBERNETES_BOOTSTRAP_RECORDER_H_

#include "absl/types/span.h"
#include "services/tools/ctl/client/session.h"

namespace synod::ctl {

// Runs the command. `words` is the command's name, followed by its flags.
ExitCode RecordBootstrap(absl::Span<const char* const> words);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_KUBERNETES_BOOTSTRAP_RECORDER_H_
