#include "services/tools/ctl/commands/import.h"

#include <CLI/CLI.hpp>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/escaping.h"
#include "common/base/status_macros.h"
#include "common/net/initial_cluster.h"
#include "services/node/etcd_data_dir.h"
#include "services/node/migration/etcd_source.h"
#include "services/tools/ctl/cli/flag_types.h"
#include "services/tools/ctl/output/table.h"

namespace synod::ctl {
namespace {

using recovery::RestoreOptions;

constexpr char kIgnoreCorruptAlarmFlag[] = "--ignore-corrupt-alarm";

struct MemberFlag {
  const char* name;
  const char* type;
  std::string RestoreOptions::* value;
};
constexpr MemberFlag kMemberFlags[] = {
    {"--name", "NAME", &RestoreOptions::name},
    {"--data-dir", "DIR", &RestoreOptions::data_dir},
    {"--initial-cluster", "NAME=URL,...", &RestoreOptions::initial_cluster},
    {"--initial-cluster-token", "TOKEN", &RestoreOptions::initial_cluster_token},
    {"--initial-advertise-peer-urls", "URLS", &RestoreOptions::initial_advertise_peer_urls},
};

struct LimitFlag {
  const char* name;
  int64_t migration::DataLimits::* bytes;
};
constexpr LimitFlag kLimitFlags[] = {
    {"--max-request-bytes", &migration::DataLimits::max_request_bytes},
    {"--quota-backend-bytes", &migration::DataLimits::quota_backend_bytes},
};

// Alarms are not imported, so nothing would show later that the data may be wrong.
absl::Status CheckCorruptAlarms(const etcd_snapshot::BoltFile& database, bool is_ignored,
                                ProgressMeter& progress) {
  ASSIGN_OR_RETURN(const std::vector<NodeId> members, migration::CorruptMembers(database));
  if (members.empty()) return absl::OkStatus();
  std::string problem = "etcd had a CORRUPT alarm";
  for (const NodeId member : members) {
    if (member)
      absl::StrAppend(&problem, member == members[0] ? "" : " and", " for member ", HexId(member));
  }
  if (is_ignored) {
    progress.Note("Warning: " + problem);
    return absl::OkStatus();
  }
  return absl::FailedPreconditionError(absl::StrCat(
      problem, ", so this data may be wrong; take it from a member that 'etcdctl endpoint hashkv' ",
      "shows to be intact, and add ", kIgnoreCorruptAlarmFlag));
}

}  // namespace

void Import::AddFlags(CLI::App& command) {
  command.add_option("--config-file", config_file, "The member's configuration")->type_name("FILE");
  command.add_flag("--ignore-limits", ignore_limits, "Accept etcd data that exceeds a limit");
  command.add_flag(kIgnoreCorruptAlarmFlag, ignore_corrupt_alarm,
                   "Accept data with etcd's CORRUPT alarm, if it comes from an intact member");
}

void Import::AddMemberFlags(CLI::App& command) {
  const auto help = [](const char* name) {
    return absl::StrCat("Value of the restored member's ", name, " flag");
  };
  for (const MemberFlag& flag : kMemberFlags)
    command.add_option(flag.name, member.*flag.value, help(flag.name))->type_name(flag.type);
  for (const LimitFlag& flag : kLimitFlags)
    AddSizeFlag(command, flag.name, limits.*flag.bytes, help(flag.name));
}

absl::StatusOr<node::NodeOptions> Import::LoadConfiguration(
    const std::vector<std::string>& node_flags) {
  const std::string config_flag = "--config-file=" + config_file;
  std::vector<const char*> argv = {"synod-node"};
  if (!config_file.empty()) argv.push_back(config_flag.c_str());
  for (const std::string& flag : node_flags) argv.push_back(flag.c_str());
  ASSIGN_OR_RETURN(
      const node::ParsedOptions parsed,
      node::ParseNodeOptions(static_cast<int>(argv.size()), argv.data(), ProcessEnvironment()));
  const node::NodeOptions& options = parsed.options;
  if (parsed.outcome != FlagsOutcome::kRun ||
      (argv.size() == 1 && options.name == kDefaultMemberName)) {
    return absl::InvalidArgumentError(
        "the member's configuration is required; pass --config-file, or its flags after --");
  }

  node::SetRestoredMember(options, member);
  limits.max_request_bytes = options.max_request_bytes;
  limits.quota_backend_bytes = options.quota_backend_bytes;
  return options;
}

absl::Status Import::ApplyConfigFile(const CLI::App& command) {
  if (config_file.empty()) return absl::OkStatus();
  std::vector<std::string> flags;
  for (const MemberFlag& flag : kMemberFlags) {
    if (command.count(flag.name) > 0)
      flags.push_back(absl::StrCat(flag.name, "=", member.*flag.value));
  }
  for (const LimitFlag& flag : kLimitFlags) {
    if (command.count(flag.name) > 0)
      flags.push_back(absl::StrCat(flag.name, "=", limits.*flag.bytes));
  }
  return LoadConfiguration(flags).status();
}

absl::Status Import::Check(const etcd_snapshot::BoltFile& database, ProgressMeter& progress,
                           ResultPrinter& result) const {
  RETURN_IF_ERROR(CheckCorruptAlarms(database, ignore_corrupt_alarm, progress));
  ASSIGN_OR_RETURN(const std::string origin, etcd_snapshot::ReadClusterUuid(database));
  if (!origin.empty() && !always_checks_limits) return absl::OkStatus();

  migration::DataLimits member_limits = limits;
  member_limits.data_dir = member.data_dir.empty() ? "." : member.data_dir;
  ASSIGN_OR_RETURN(const auto report, migration::CheckDataLimits(database, member_limits));
  if (always_checks_limits || !report.violations.empty()) progress.Stop();
  if (always_checks_limits) {
    result.Add({{"keys", report.key_count},
                {"estimated_bytes", report.estimated_bytes},
                {"violations", Json::array()}},
               absl::StrCat("Keys: ", report.key_count, " (about ",
                            FormatBytes(report.estimated_bytes), ")\n"));
  }
  for (const std::string& violation : report.violations)
    result.Append("violations", violation, "Exceeds a limit: " + violation + "\n");
  if (report.violations.empty() || (report.can_import && ignore_limits)) return absl::OkStatus();
  return absl::FailedPreconditionError(
      absl::StrCat("the data exceeds Synod's limits, so nothing was written; change it in etcd",
                   report.can_import ? ", or add --ignore-limits to import it as it is" : ""));
}

std::string Import::FormatMemberFlags() const {
  std::vector<std::string> flags;
  for (const MemberFlag& flag : kMemberFlags) {
    const std::string& value = member.*flag.value;
    if (!value.empty()) flags.push_back(absl::StrCat(flag.name, "=", QuoteForShell(value)));
  }
  return absl::StrJoin(flags, " ");
}

}  // namespace synod::ctl
