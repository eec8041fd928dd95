#include "services/node/config/etcd_flags.h"

#include <map>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/etcd/etcd_version.h"

namespace synod::node {
namespace {

using enum EtcdFlag::Support;

constexpr absl::string_view kNoBolt = "Synod stores its data in RocksDB, not bbolt";
constexpr absl::string_view kNoDiscovery =
    "Synod has no discovery service; list the members in --initial-cluster";
constexpr absl::string_view kOnlyForDiscovery =
    "it applies only to discovery, which Synod does not use";
constexpr absl::string_view kOnlyForProxy = "it applies only to etcd's v2 proxy";
constexpr absl::string_view kNoV2 = "Synod serves only the v3 API";
constexpr absl::string_view kLogRetention =
    "the log is truncated automatically; see --max-log-bytes";
constexpr absl::string_view kNoRaftHttp = "peer connections are monitored with pings";
constexpr absl::string_view kSlowLog =
    "Sets the default of --slow-request-threshold; the lower of the two flags applies";
constexpr absl::string_view kCompactionPace = "Synod paces compaction itself";
constexpr absl::string_view kLeaseCheckpoints =
    "Synod always replicates and stores the remaining TTL of leases";
constexpr absl::string_view kObsolete = "etcd ignores it too";

constexpr EtcdFlag kEtcdFlags[] = {
    // Member.
    {"name", kImplemented},
    {"data-dir", kImplemented, "The default is <name>.synod"},
    {"wal-dir", kImplemented, "Holds the Paxos log; <data-dir>/log becomes a symbolic link to it"},
    {"config-file", kImplemented,
     "Flags override the file, and ETCD_* variables must agree with it; etcd ignores both"},
    {"version", kImplemented},
    {"heartbeat-interval", kImplemented},
    {"election-timeout", kImplemented},
    {"snapshot-count", kImplemented},
    {"quota-backend-bytes", kImplemented, "0 means no limit instead of 2 GiB"},
    {"max-txn-ops", kImplemented},
    {"max-request-bytes", kImplemented, "A value above 10 MiB is lowered to that, with a warning"},
    {"watch-progress-notify-interval", kImplemented},
    {"feature-gates", kImplemented},
    {"initial-election-tick-advance", kNoEffect,
     "Synod chooses the time of its first election itself", "false"},
    {"pre-vote", kNoEffect, "Synod always holds a pre-vote", "true"},

    // Listeners.
    {"listen-client-urls", kImplemented},
    {"listen-client-http-urls", kImplemented,
     "Additional client URLs; gRPC and HTTP are not separated. Without the gateway, they serve "
     "only metrics and health"},
    {"listen-peer-urls", kImplemented},
    {"listen-metrics-urls", kImplemented},
    {"advertise-client-urls", kImplemented, "The default is --listen-client-urls"},
    {"enable-grpc-gateway", kImplemented},
    {"max-concurrent-streams", kImplemented, "By default, short calls beyond 1000 wait"},
    {"grpc-keepalive-interval", kImplemented, "Checked every 10 s"},
    {"grpc-keepalive-timeout", kImplemented, "Checked every 10 s"},
    {"grpc-keepalive-min-time", kNoEffect, "See --max-ping-rate"},
    {"socket-reuse-address", kNoEffect, "Synod always sets SO_REUSEADDR", "true"},
    {"socket-reuse-port", kNoEffect, "a node never shares its ports with another process", "false"},
    {"raft-read-timeout", kNoEffect, kNoRaftHttp},
    {"raft-write-timeout", kNoEffect, kNoRaftHttp},

    // Cluster.
    {"initial-advertise-peer-urls", kImplemented,
     "Unix domain sockets cannot be advertised to peers"},
    {"initial-cluster", kImplemented},
    {"initial-cluster-state", kImplemented},
    {"initial-cluster-token", kImplemented},
    {"force-new-cluster", kImplemented},
    {"max-learners", kImplemented},
    {"strict-reconfig-check", kImplemented},
    {"downgrade-check-time", kNoEffect, "Synod does not use etcd's downgrade procedure"},

    // Discovery.
    {"discovery", kRejected, kNoDiscovery},
    {"discovery-srv", kRejected, kNoDiscovery},
    {"discovery-endpoints", kRejected, kNoDiscovery},
    {"discovery-token", kRejected, kNoDiscovery},
    {"discovery-cacert", kNoEffect, kOnlyForDiscovery},
    {"discovery-cert", kNoEffect, kOnlyForDiscovery},
    {"discovery-dial-timeout", kNoEffect, kOnlyForDiscovery},
    {"discovery-fallback", kNoEffect, kOnlyForDiscovery},
    {"discovery-insecure-skip-tls-verify", kNoEffect, kOnlyForDiscovery, "false"},
    {"discovery-insecure-transport", kNoEffect, kOnlyForDiscovery, "true"},
    {"discovery-keepalive-time", kNoEffect, kOnlyForDiscovery},
    {"discovery-keepalive-timeout", kNoEffect, kOnlyForDiscovery},
    {"discovery-key", kNoEffect, kOnlyForDiscovery},
    {"discovery-password", kNoEffect, kOnlyForDiscovery},
    {"discovery-proxy", kNoEffect, kOnlyForDiscovery},
    {"discovery-request-timeout", kNoEffect, kOnlyForDiscovery},
    {"discovery-srv-name", kNoEffect, kOnlyForDiscovery},
    {"discovery-user", kNoEffect, kOnlyForDiscovery},

    // Security.
    {"cert-file", kImplemented},
    {"key-file", kImplemented},
    {"client-cert-auth", kImplemented},
    {"trusted-ca-file", kImplemented},
    {"client-crl-file", kImplemented},
    {"client-cert-allowed-hostname", kImplemented},
    {"peer-cert-file", kImplemented},
    {"peer-key-file", kImplemented},
    {"client-cert-file", kImplemented, "Presented to other shards. The JSON gateway needs none."},
    {"client-key-file", kImplemented},
    {"peer-client-cert-file", kImplemented},
    {"peer-client-key-file", kImplemented},
    {"peer-client-cert-auth", kImplemented},
    {"peer-trusted-ca-file", kImplemented},
    {"peer-crl-file", kImplemented},
    {"peer-cert-allowed-cn", kImplemented},
    {"peer-cert-allowed-hostname", kImplemented},
    {"cipher-suites", kImplemented},
    {"tls-min-version", kImplemented},
    {"tls-max-version", kImplemented},
    {"auth-token", kImplemented},
    {"auth-token-ttl", kImplemented},
    {"bcrypt-cost", kImplemented},
    {"host-whitelist", kImplemented},
    {"cors", kImplemented, "The default allows no other origin instead of all"},
    {"auto-tls", kImplemented},
    {"peer-auto-tls", kImplemented, "Cannot be combined with --peer-trusted-ca-file"},
    {"self-signed-cert-validity", kImplemented, "Certificates are renewed before they expire"},
    {"peer-skip-client-san-verification", kRejected,
     "Synod never compares a peer's certificate with its source address; restrict peers with "
     "--peer-cert-allowed-cn or --peer-cert-allowed-hostname",
     "true"},

    // Storage.
    {"auto-compaction-mode", kImplemented},
    {"auto-compaction-retention", kImplemented},
    {"corrupt-check-time", kImplemented, "The default is 12h instead of 0"},
    {"unsafe-no-fsync", kRejected,
     "Paxos is safe only if every vote is durable, so Synod always syncs its log", "false"},
    {"compact-hash-check-time", kNoEffect, "Synod compares hashes every --corrupt-check-time"},
    {"compaction-batch-limit", kNoEffect, kCompactionPace},
    {"compaction-sleep-interval", kNoEffect, kCompactionPace},
    {"max-snapshots", kNoEffect, kLogRetention},
    {"max-wals", kNoEffect, kLogRetention},
    {"snapshot-catchup-entries", kNoEffect, kLogRetention},
    {"backend-batch-interval", kNoEffect, kNoBolt},
    {"backend-batch-limit", kNoEffect, kNoBolt},
    {"backend-bbolt-freelist-type", kNoEffect, kNoBolt},
    {"bootstrap-defrag-threshold-megabytes", kNoEffect, kNoBolt},
    {"memory-mlock", kNoEffect, kNoBolt, "false"},

    // Logs, metrics and traces.
    {"log-level", kImplemented, "panic and fatal mean error"},
    {"log-format", kImplemented, "The default is text, for which console is another name"},
    {"log-outputs", kImplemented, "default and systemd/journal mean stderr"},
    {"metrics", kImplemented, "The default is extensive"},
    {"logger", kNoEffect, "see --log-format", "zap"},
    {"enable-log-rotation", kNoEffect,
     "Synod does not rotate log files; log to stderr, or use logrotate with copytruncate", "false"},
    {"log-rotation-config-json", kNoEffect, "it applies only to --enable-log-rotation"},
    {"warning-apply-duration", kImplemented, kSlowLog},
    {"warning-unary-request-duration", kImplemented, kSlowLog},
    {"enable-pprof", kNoEffect, "Synod is not a Go program; profile it with perf", "false"},
    {"enable-distributed-tracing", kImplemented},
    {"distributed-tracing-address", kImplemented},
    {"distributed-tracing-instance-id", kImplemented},
    {"distributed-tracing-sampling-rate", kImplemented},
    {"distributed-tracing-service-name", kImplemented},

    // The v2 API.
    {"enable-v2", kNoEffect, kNoV2, "false"},
    {"experimental-enable-v2v3", kNoEffect, kNoV2},
    {"v2-deprecation", kNoEffect, kNoV2},
    {"proxy", kRejected, "Synod has no v2 proxy; use synod-balancer", "off"},
    {"proxy-dial-timeout", kNoEffect, kOnlyForProxy},
    {"proxy-failure-wait", kNoEffect, kOnlyForProxy},
    {"proxy-read-timeout", kNoEffect, kOnlyForProxy},
    {"proxy-refresh-interval", kNoEffect, kOnlyForProxy},
    {"proxy-write-timeout", kNoEffect, kOnlyForProxy},

    // Feature gates.
    {"InitialCorruptCheck", kImplemented,
     "The member exits at startup if its data differs from that of its peers"},
    {"CompactHashCheck", kImplemented,
     "Enables the periodic corruption check even if --corrupt-check-time is 0"},
    {"LeaseCheckpoint", kNoEffect, kLeaseCheckpoints, "true"},
    {"LeaseCheckpointPersist", kNoEffect, kLeaseCheckpoints, "true"},
    {"StopGRPCServiceOnDefrag", kNoEffect, "a member keeps serving during defragmentation",
     "false"},
    {"TxnModeWriteWithSharedBuffer", kNoEffect, kNoBolt, "true"},
    {"FastLeaseKeepAlive", kNoEffect, "it tunes etcd's implementation of lease renewal", "true"},
    {"PriorityRequest", kNoEffect, "it tunes etcd's overload protection", "false"},
    {"SetMemberLocalAddr", kRejected,
     "the routing table chooses the source address of peer connections", "false"},
    {"AllAlpha", kRejected, "it includes SetMemberLocalAddr; enable the gates individually",
     "false"},
    {"AllBeta", kNoEffect, "none of the beta gates applies to Synod", "true"},

    // Names that etcd 3.7 has removed.
    {"experimental-bootstrap-defrag-threshold-megabytes", kAlias,
     "bootstrap-defrag-threshold-megabytes"},
    {"experimental-compact-hash-check-enabled", kAlias, "CompactHashCheck"},
    {"experimental-compact-hash-check-time", kAlias, "compact-hash-check-time"},
    {"experimental-compaction-batch-limit", kAlias, "compaction-batch-limit"},
    {"experimental-compaction-sleep-interval", kAlias, "compaction-sleep-interval"},
    {"experimental-corrupt-check-time", kAlias, "corrupt-check-time"},
    {"experimental-distributed-tracing-address", kAlias, "distributed-tracing-address"},
    {"experimental-distributed-tracing-instance-id", kAlias, "distributed-tracing-instance-id"},
    {"experimental-distributed-tracing-sampling-rate", kAlias, "distributed-tracing-sampling-rate"},
    {"experimental-distributed-tracing-service-name", kAlias, "distributed-tracing-service-name"},
    {"experimental-downgrade-check-time", kAlias, "downgrade-check-time"},
    {"experimental-enable-distributed-tracing", kAlias, "enable-distributed-tracing"},
    {"experimental-enable-lease-checkpoint", kAlias, "LeaseCheckpoint"},
    {"experimental-enable-lease-checkpoint-persist", kAlias, "LeaseCheckpointPersist"},
    {"experimental-initial-corrupt-check", kAlias, "InitialCorruptCheck"},
    {"experimental-memory-mlock", kAlias, "memory-mlock"},
    {"experimental-peer-skip-client-san-verification", kAlias, "peer-skip-client-san-verification"},
    {"experimental-snapshot-catchup-entries", kAlias, "snapshot-catchup-entries"},
    {"experimental-stop-grpc-service-on-defrag", kAlias, "StopGRPCServiceOnDefrag"},
    {"experimental-txn-mode-write-with-shared-buffer", kAlias, "TxnModeWriteWithSharedBuffer"},
    {"experimental-warning-apply-duration", kAlias, "warning-apply-duration"},
    {"experimental-warning-unary-request-duration", kAlias, "warning-unary-request-duration"},
    {"experimental-watch-progress-notify-interval", kAlias, "watch-progress-notify-interval"},

    // Settings of etcd 3.3 and 3.4 that remain in many files, where later releases ignore them.
    {"ca-file", kRejected, "use --trusted-ca-file and --client-cert-auth"},
    {"peer-ca-file", kRejected, "use --peer-trusted-ca-file and --peer-client-cert-auth"},
    {"debug", kNoEffect, "see --log-level", "false"},
    {"log-output", kNoEffect, "see --log-outputs", "default"},
    {"log-package-levels", kNoEffect, "see --log-level"},
    {"experimental-backend-bbolt-freelist-type", kNoEffect, kNoBolt},

    // Flags of etcd 0.4 and of test builds, which etcd parses as switches.
    {"cluster-active-size", kNoEffect, kObsolete, "false"},
    {"cluster-remove-delay", kNoEffect, kObsolete, "false"},
    {"cluster-sync-interval", kNoEffect, kObsolete, "false"},
    {"config", kNoEffect, kObsolete, "false"},
    {"force", kNoEffect, kObsolete, "false"},
    {"max-result-buffer", kNoEffect, kObsolete, "false"},
    {"max-retry-attempts", kNoEffect, kObsolete, "false"},
    {"peer-election-timeout", kNoEffect, kObsolete, "false"},
    {"peer-heartbeat-interval", kNoEffect, kObsolete, "false"},
    {"retry-interval", kNoEffect, kObsolete, "false"},
    {"snapshot", kNoEffect, kObsolete, "false"},
    {"test.coverprofile", kNoEffect, kObsolete, "false"},
    {"test.outputdir", kNoEffect, kObsolete, "false"},
    {"v", kNoEffect, kObsolete, "false"},
    {"vv", kNoEffect, kObsolete, "false"},
};

using Support = EtcdFlag::Support;
using GateSettings = std::map<absl::string_view, Flags::Setting>;  // Keyed by the gate's name.

// Returns the gate that `flag` stands for, or null if `flag` is not an alias of a gate.
const EtcdFlag* AliasedGate(const EtcdFlag& flag) {
  const EtcdFlag* const target =
      flag.support == Support::kAlias ? FindEtcdFlag(flag.note) : nullptr;
  return target != nullptr && target->is_gate() ? target : nullptr;
}

// Rewrites the value of a boolean setting as "true" or "false".
absl::Status NormalizeBool(Flags::Setting& setting) {
  bool value = false;
  if (const absl::Status status = SetFlagValue(setting.value, {}, &value); !status.ok()) {
    return absl::InvalidArgumentError(
        absl::StrCat(setting.source, ": ", QuoteValue(setting.value), " ", status.message()));
  }
  setting.value = FlagValueText(&value);
  return absl::OkStatus();
}

absl::Status CheckSetting(const EtcdFlag& flag, Flags::Setting setting,
                          std::vector<std::string>& warnings) {
  if (flag.support == Support::kImplemented || setting.value.empty()) return absl::OkStatus();
  if (flag.is_switch()) {
    // A flag without an effect needs no valid value. It then causes the warning below.
    const absl::Status status = NormalizeBool(setting);
    if (!status.ok() && flag.support == Support::kRejected) return status;
  }
  if (setting.value == flag.matching_value) return absl::OkStatus();
  if (flag.support == Support::kRejected) {
    return absl::InvalidArgumentError(
        absl::StrCat(setting.source, " is not supported: ", flag.note));
  }
  warnings.push_back(absl::StrCat(setting.source, " has no effect: ", flag.note));
  return absl::OkStatus();
}

absl::Status UnknownGateError(const Flags::Setting& list, absl::string_view name) {
  std::vector<absl::string_view> allowed;
  for (const EtcdFlag& flag : EtcdFlagTable()) {
    if (flag.is_gate()) allowed.push_back(flag.name);
  }
  return absl::InvalidArgumentError(absl::StrCat(list.source, ": unknown feature gate ",
                                                 QuoteValue(name),
                                                 "; allowed: ", absl::StrJoin(allowed, ", ")));
}

// Parses a list of the form Name=true,Name=false.
absl::Status ParseGateList(const Flags::Setting& list, GateSettings& gates) {
  for (const std::string& item : SplitList(list.value)) {
    const auto [name, value] = SplitAssignment(item);
    const EtcdFlag* const gate = FindEtcdFlag(name);
    if (gate == nullptr || !gate->is_gate()) return UnknownGateError(list, name);
    Flags::Setting setting{value, absl::StrCat(list.source, ": ", name)};
    RETURN_IF_ERROR(NormalizeBool(setting));
    gates[gate->name] = std::move(setting);
  }
  return absl::OkStatus();
}

// Collects the gates from --feature-gates and from the flags that preceded them.
absl::StatusOr<GateSettings> FindGates(const Flags& flags) {
  GateSettings gates;
  if (const Flags::Setting* const list = flags.Find("feature-gates")) {
    RETURN_IF_ERROR(ParseGateList(*list, gates));
  }
  for (const EtcdFlag& flag : EtcdFlagTable()) {
    const EtcdFlag* const gate = AliasedGate(flag);
    const Flags::Setting* const found = flags.Find(std::string(flag.name));
    if (gate == nullptr || found == nullptr) continue;
    Flags::Setting setting = *found;
    RETURN_IF_ERROR(NormalizeBool(setting));
    const Flags::Setting& existing = gates.emplace(gate->name, setting).first->second;
    if (existing.value != setting.value) {
      return absl::InvalidArgumentError(absl::StrCat(setting.source, ": conflicts with ",
                                                     existing.source, "; set only one of them"));
    }
  }
  return gates;
}

// Returns the keys of etcd's configuration file that differ from the names of their flags.
std::map<std::string, std::string> EtcdFileKeys() {
  std::map<std::string, std::string> keys = {
      {"experimental-snapshot-catch-up-entries", "snapshot-catchup-entries"},
      {"peer-transport-security.skip-client-san-verification", "peer-skip-client-san-verification"},
      {"peer-transport-security.peer-client-cert-auth", "peer-client-cert-auth"},
      {"socket-options.reuse-address", "socket-reuse-address"},
      {"socket-options.reuse-port", "socket-reuse-port"}};
  for (const std::string key : {"cert-file", "key-file", "client-cert-file", "client-key-file",
                                "client-cert-auth", "trusted-ca-file", "auto-tls", "ca-file"}) {
    keys["client-transport-security." + key] = key;
    keys["peer-transport-security." + key] = "peer-" + key;
  }
  for (const std::string key : {"allowed-cn", "allowed-hostname"}) {
    keys["client-transport-security." + key] = "client-cert-" + key;
    keys["peer-transport-security." + key] = "peer-cert-" + key;
  }
  return keys;
}

}  // namespace

absl::Span<const EtcdFlag> EtcdFlagTable() {
  return kEtcdFlags;
}

const EtcdFlag* FindEtcdFlag(absl::string_view name) {
  for (const EtcdFlag& flag : kEtcdFlags) {
    if (flag.name == name) return &flag;
  }
  return nullptr;
}

ForeignSyntax EtcdSyntax() {
  ForeignSyntax syntax;
  syntax.environment_prefix = "ETCD";
  syntax.version_lines = absl::StrCat("etcd Version: ", kEtcdVersion, "\n");  // For installers.
  // Without one of these flags, the node would start with less protection than intended.
  syntax.security_flags = {"auth-token",
                           "auth-token-ttl",
                           "cipher-suites",
                           "client-cert-allowed-hostname",
                           "client-cert-auth",
                           "client-crl-file",
                           "host-whitelist",
                           "peer-cert-allowed-cn",
                           "peer-cert-allowed-hostname",
                           "peer-client-cert-auth",
                           "peer-crl-file",
                           "peer-trusted-ca-file",
                           "tls-min-version",
                           "trusted-ca-file"};
  syntax.repeatable_flags = {"feature-gates"};
  syntax.file_keys = EtcdFileKeys();
  // etcd decodes these keys as Go durations. The heartbeat and election keys are in milliseconds.
  syntax.nanosecond_flags = {
      "corrupt-check-time",     "grpc-keepalive-interval",        "grpc-keepalive-timeout",
      "warning-apply-duration", "warning-unary-request-duration", "watch-progress-notify-interval"};
  for (const EtcdFlag& flag : EtcdFlagTable()) {
    if (flag.is_gate() || flag.support == Support::kImplemented) continue;
    if (flag.is_switch() || AliasedGate(flag) != nullptr) {
      syntax.switches.emplace(flag.name);
    } else if (flag.support == Support::kAlias) {
      syntax.aliases.emplace(flag.name, flag.note);
    } else {
      syntax.value_flags.emplace(flag.name);
    }
  }
  return syntax;
}

absl::StatusOr<FeatureGates> CheckEtcdFlags(const Flags& flags,
                                            std::vector<std::string>& warnings) {
  ConfigErrors errors;
  const absl::StatusOr<GateSettings> found = FindGates(flags);
  const GateSettings gates = errors.Add(found.status()) ? *found : GateSettings();
  for (const auto& [name, setting] : gates) {
    errors.Add(CheckSetting(*FindEtcdFlag(name), setting, warnings));
  }
  for (const EtcdFlag& flag : EtcdFlagTable()) {
    const Flags::Setting* const setting = flags.Find(std::string(flag.name));
    if (setting == nullptr || flag.support == Support::kAlias) continue;
    errors.Add(CheckSetting(flag, *setting, warnings));
  }
  RETURN_IF_ERROR(errors.status());
  const auto is_enabled = [&](absl::string_view name) {
    return gates.contains(name) && gates.at(name).value == "true";
  };
  return FeatureGates{.initial_corrupt_check = is_enabled("InitialCorruptCheck"),
                      .compact_hash_check = is_enabled("CompactHashCheck")};
}

}  // namespace synod::node
