// `migrate --follow`, with --verify, --switch and --abort.
#ifndef SYNOD_SERVICES_TOOLS_CTL_FOLLOW_FOLLOW_COMMAND_H_
#define SYNOD_SERVICES_TOOLS_CTL_FOLLOW_FOLLOW_COMMAND_H_

#include <string>

#include "common/tls/tls_files.h"
#include "services/tools/ctl/client/session.h"

namespace CLI {
class App;
class Option;
}  // namespace CLI

namespace synod::ctl {

struct FollowArguments {
  // Returns the option --follow, which all other added flags need.
  CLI::Option* AddFlags(CLI::App& command);

  std::string etcd_endpoints;
  TlsFiles etcd_tls;
  bool verifies = false;
  bool switches = false;
  bool aborts = false;
};

ExitCode RunFollowCommand(const Session& session, const FollowArguments& arguments);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_FOLLOW_FOLLOW_COMMAND_H_
