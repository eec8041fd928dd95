// The configuration and the checks that `restore`, `snapshot restore` and `migrate` share. Each of
// them imports a database in etcd's format into the data directory of a new member.
//
// The functions keep no state, and block on disk I/O.
#ifndef SYNOD_SERVICES_TOOLS_CTL_COMMANDS_IMPORT_H_
#define SYNOD_SERVICES_TOOLS_CTL_COMMANDS_IMPORT_H_

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "services/node/bootstrap.h"
#include "services/node/migration/data_limits.h"
#include "services/node/recovery/restore.h"
#include "services/store/etcd_snapshot/backup_file.h"
#include "services/tools/ctl/output/json.h"
#include "services/tools/ctl/output/progress_meter.h"

namespace CLI {
class App;
}

namespace synod::ctl {

inline constexpr char kBumpRevisionHelp[] =
    "Amount to add to the latest revision (default: enough to exceed earlier restores too)";

struct Import {
  // Adds the flags that override the checks, and --config-file.
  void AddFlags(CLI::App& command);
  // Adds the flags of synod-node that an import needs, such as --name. They override the file.
  void AddMemberFlags(CLI::App& command);

  // Reads the configuration as synod-node does, from the file, its variables and `node_flags`, and
  // takes the member and its limits from it.
  absl::StatusOr<node::NodeOptions> LoadConfiguration(const std::vector<std::string>& node_flags);
  // Calls LoadConfiguration() if there is a file. `command` is that of AddMemberFlags().
  absl::Status ApplyConfigFile(const CLI::App& command);

  // Stops `progress` to print what exceeds a limit. Returns FailedPrecondition for that, and for
  // etcd's CORRUPT alarm, unless the respective flag is set. The limits apply to Synod's own
  // backups only with `always_checks_limits`, so that data which a cluster has held can always be
  // restored.
  absl::Status Check(const etcd_snapshot::BoltFile& database, ProgressMeter& progress,
                     ResultPrinter& result) const;

  // Formats the nonempty settings of the member as flags of synod-node.
  std::string FormatMemberFlags() const;

  std::string config_file;
  recovery::RestoreOptions member;
  migration::DataLimits limits;  // Check() derives `data_dir` from `member`.
  bool always_checks_limits = false;
  bool ignore_limits = false;
  bool ignore_corrupt_alarm = false;
};

// For every command that builds a cluster from a backup or from a survivor.
inline constexpr char kBalancerSettingsNote[] =
    "The balancers' stored settings are not restored. If you use stored routes, run "
    "'synodctl lb apply' again.\n";

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_COMMANDS_IMPORT_H_
