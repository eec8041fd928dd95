// The environment variables that supply synodctl's flags.
//
// Not thread-safe, because the environment is not.
#ifndef SYNOD_SERVICES_TOOLS_CTL_CLI_ENVIRONMENT_H_
#define SYNOD_SERVICES_TOOLS_CTL_CLI_ENVIRONMENT_H_

#include "absl/status/status.h"
#include "absl/types/span.h"

namespace CLI {
class App;
}  // namespace CLI

namespace synod::ctl {

// Makes etcdctl's variables the defaults, so that both tools reach the same cluster. They are
// ignored if synodctl has endpoints of its own, which must not receive another cluster's
// credentials. `words` is the command line.
void ImportEtcdctlVariables(absl::Span<const char* const> words);

// Returns InvalidArgument for a variable that was meant to have an effect but has none, so that the
// command would go to the default endpoint. Call this after `app` has parsed the command line.
absl::Status CheckVariables(const CLI::App& app);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_CLI_ENVIRONMENT_H_
