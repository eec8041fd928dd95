// The hidden command `synodctl __update-pods`, which the Helm chart runs in a pod of its own.
//
// It performs the rolling updates of the members' StatefulSets, whose strategy is OnDelete. The
// rolling update of Kubernetes cannot protect a quorum: since 1.37, it replaces all unready pods of
// a parallel StatefulSet at once, and without a quorum no member is ready.
//
// Invariant: a pod is evicted only while all other pods of its StatefulSet are ready. A template
// that does not work therefore reaches at most one pod, which the next template replaces first.
//
// The command connects only to the Kubernetes API.
#ifndef SYNOD_SERVICES_TOOLS_CTL_KUBERNETES_POD_UPDATER_H_
#define SYNOD_SERVICES_TOOLS_CTL_KUBERNETES_POD_UPDATER_H_

#include "absl/types/span.h"
#include "services/tools/ctl/client/session.h"

namespace synod::ctl {

// Runs the command. `words` is the command's name, followed by its flags.
ExitCode UpdatePods(absl::Span<const char* const> words);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_KUBERNETES_POD_UPDATER_H_
