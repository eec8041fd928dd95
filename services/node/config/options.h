// The configuration of a node. Where etcd has an equivalent flag, the name, syntax and default
// generally follow etcd.
#ifndef SYNOD_SERVICES_NODE_CONFIG_OPTIONS_H_
#define SYNOD_SERVICES_NODE_CONFIG_OPTIONS_H_

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "common/config/flags.h"
#include "common/limits/request_size.h"
#include "common/limits/resource_limits.h"
#include "common/log/logger.h"
#include "common/net/initial_cluster.h"
#include "common/net/url.h"
#include "common/tls/tls_files.h"
#include "common/tracing/tracing_options.h"
#include "services/api/auth/passwords.h"
#include "services/api/auth/tokens.h"
#include "services/api/call/server_options.h"
#include "services/node/config/listeners.h"
#include "services/store/kv/command/command.h"

namespace synod::node {

// See bootstrap.h.
struct AutoJoinOptions {
  bool enabled = false;       // --initial-cluster-state=auto
  bool read_replica = false;  // Join as a member that stays non-voting.
  bool allow_others = false;  // --allow-auto-join
  bool allow_bootstrap = true;
  std::string instance_id;  // Empty if not set.
  absl::Duration removed_data_retention = absl::Hours(7 * 24);
};

// A certificate that the node generates. See auto_tls.h.
struct SelfSignedCertificate {
  static constexpr char kCertificateFile[] = "cert.pem";
  static constexpr char kKeyFile[] = "key.pem";

  void SetPaths(TlsFiles& files) const {
    files.certificate = dir + "/" + kCertificateFile;
    files.key = dir + "/" + kKeyFile;
  }

  std::string dir;
  absl::Duration validity;
  std::set<std::string> hosts = {};  // DNS names and IP addresses.
};

inline constexpr absl::Duration kDefaultCorruptCheckTime = absl::Hours(12);

struct NodeOptions {
  api::BufferMemory buffer_memory() const {
    if (buffer_memory_bytes) return {static_cast<size_t>(*buffer_memory_bytes)};
    return api::BufferMemory::Within(ResourceLimits::ForProcess().memory_bytes);
  }

  std::string name = kDefaultMemberName;
  std::string data_dir;
  std::string wal_dir;  // If empty, the log is in the data directory. See datadir/wal_dir.h.

  ListenUrls listen;
  bool enable_gateway = true;  // Whether the client URLs serve the JSON gateway.
  std::optional<int64_t> buffer_memory_bytes;
  int64_t max_concurrent_streams = 0;  // See api::ClientServerOptions.
  absl::Duration scrub_interval = absl::Hours(24);
  absl::Duration max_read_duration = absl::Minutes(1);
  api::ProtocolLimits protocol;
  kv::CommandLimits command_limits{
      .max_auth_bytes = static_cast<int64_t>(kv::kNewestRules.max_auth_bytes),
      .max_revoked_keys = kv::kNewestRules.max_revoked_keys,
      .max_extended_logins = static_cast<int64_t>(kv::kNewestRules.max_extended_logins),
      .max_alarms = static_cast<int64_t>(kv::kNewestRules.max_alarms)};
  int64_t max_compared_keys = kv::kNewestRules.max_compared_keys;
  // A client that has been silent for `keepalive_interval` must respond to a ping within
  // `keepalive_timeout`. The flags' value of zero is stored as an infinite duration.
  absl::Duration keepalive_interval = absl::Hours(2);
  absl::Duration keepalive_timeout = absl::Seconds(20);

  TlsFiles client_tls;                 // Used for client and metrics URLs with the https scheme.
  bool client_cert_auth = false;       // Authenticate users by their client certificates.
  std::string trusted_balancer_names;  // Comma-separated common names.
  std::string trusted_proxies;         // Valid for AddressRanges::Parse().
  TlsFiles peer_tls;                   // Used for incoming peer connections.
  TlsFiles peer_client_tls;            // Used for outgoing peer connections.
  TlsFiles shard_tls;                  // Used for connections to other shards.
  bool verify_shards = true;           // False if --auto-tls is in effect and there is no CA.
  bool may_dial_tls = false;           // Whether this node may use TLS to connect to peers.
  bool verify_peers = true;            // False if --peer-auto-tls is in effect.
  std::vector<SelfSignedCertificate> self_signed_certificates;

  // Includes this node, unless the node has data or `auto_join` is enabled.
  std::vector<ClusterMember> initial_cluster;
  // Set only if `initial_cluster` does not list this node's URLs. See LocalPeerUrls().
  std::vector<Url> unlisted_peer_urls;
  bool has_advertised_peer_urls = false;  // If false, LocalPeerUrls() is only the listen address.
  AutoJoinOptions auto_join;
  std::string initial_cluster_token = kDefaultClusterToken;
  bool join_existing = false;          // --initial-cluster-state=existing
  bool force_new_cluster = false;      // See force_new_cluster.h.
  bool skip_damaged_values = false;    // Has no effect without `force_new_cluster`.
  std::vector<Url> stopped_root_urls;  // Set by --confirm-root-moved.

  // Limit on the members that stay non-voting (read replicas). The leader's value applies.
  int max_learners = 1;
  bool strict_reconfig_check = true;  // See cluster/membership/membership_rules.h.

  uint32_t leader_priority = 1;        // See paxos/leader_placement.h.
  absl::Duration quorum_stop_timeout;  // See Node::WaitUntilDispensable().

  absl::Duration heartbeat_interval = absl::Milliseconds(100);

  // Maximum time that a follower waits for the leader before starting an election. The actual
  // timeout is randomized between two-thirds of this value and the full value.
  absl::Duration election_timeout = absl::Seconds(1);

  // Maximum number of slots (log entries) applied between two flushes of the storage engine. A
  // flush allows the log to be truncated and shortens the log replay after a restart.
  int64_t snapshot_count = 100'000;

  // Database size at which the member raises the NOSPACE alarm. Zero means no limit. (etcd's
  // default of 2 GiB reflects the limits of its own storage engine.)
  int64_t quota_backend_bytes = 0;

  // If set, these replace the sizes that are derived from the volume (storage/disk_budget.h). A
  // reserve of zero disables the check of the free space.
  std::optional<int64_t> disk_reserve_bytes;
  std::optional<int64_t> max_log_bytes;
  // If set, replaces the size that is derived from the memory limit (rocksdb_state_store.h).
  std::optional<int64_t> storage_memory_bytes;

  // Interval between corruption checks (cluster/maintenance/corruption_checker.h). Zero disables
  // the checks. (In etcd, they are disabled by default.) A check costs each member about four CPU
  // seconds per gigabyte of data.
  absl::Duration corrupt_check_time = kDefaultCorruptCheckTime;
  bool initial_corrupt_check = false;  // See cluster/maintenance/corruption_checker.h.

  // How long all members must have supported a newer cluster version before the leader raises the
  // version (cluster/maintenance/upgrade_finalizer.h). Zero leaves it to the operator.
  absl::Duration auto_finalize_delay = absl::Hours(24);

  // The age at which the last backup is reported as stale. Zero disables the check.
  absl::Duration max_backup_age = absl::Hours(25);

  // How much history auto-compaction keeps (cluster/maintenance/compactor.h). If both are zero, all
  // history is kept.
  absl::Duration retention_period;
  int64_t retention_revisions = 0;

  // Interval between progress notifications to watchers that request them.
  absl::Duration watch_progress_notify_interval = absl::Minutes(10);

  std::string auth_token = "simple";                                     // See api/auth/tokens.h.
  int64_t auth_token_ttl = absl::ToInt64Seconds(api::kDefaultTokenTtl);  // In seconds.
  int bcrypt_cost = api::kDefaultPasswordCost;

  // Comma-separated lists. See common/http/server/origin_policy.h.
  std::string host_whitelist = "*";
  std::string cors;

  int max_txn_ops = 128;
  int64_t max_request_bytes = kDefaultMaxRequestBytes;

  LogOptions log;
  absl::Duration slow_request_threshold = absl::InfiniteDuration();
  std::optional<tracing::TracingOptions> tracing;
  std::string log_outputs = "stderr";  // See common/log/log_outputs.h.
  std::string audit_log_outputs;
  bool extensive_metrics = true;  // Whether to export the latency histograms of client calls.

  // One line for each setting that is accepted but may not do what the operator expects.
  std::vector<std::string> warnings;
};

// Returns `files` without a certificate that the node generates, which may not exist yet.
TlsFiles SuppliedTlsFiles(TlsFiles files, const NodeOptions& options);

struct ParsedOptions {
  FlagsOutcome outcome = FlagsOutcome::kRun;
  NodeOptions options;  // Filled in and validated unless `outcome` is kExit.
  ConfigSnapshot snapshot;
};

// Parses the flags, the environment (SYNOD_NODE_* and ETCD_*) and the configuration file. Returns
// InvalidArgument for unknown, malformed or conflicting options, and for etcd flags that Synod does
// not support. The message has one line per problem, which says how to fix it.
//
// For a reload, `running` is the snapshot of the options in effect. Any change then results in the
// error of CheckReload() (common/config/reload.h).
absl::StatusOr<ParsedOptions> ParseNodeOptions(
    int argc, const char* const* argv, const std::map<std::string, std::string>& environment,
    const ConfigSnapshot* running = nullptr);

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_CONFIG_OPTIONS_H_
