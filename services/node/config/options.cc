#include "services/node/config/options.h"

#include <algorithm>
#include <filesystem>
#include <iterator>
#include <limits>
#include <set>
#include <utility>

#include "absl/hash/hash.h"
#include "absl/status/status.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/byte_size.h"
#include "common/base/escaping.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/config/reload.h"
#include "common/config/user_file.h"
#include "common/limits/resource_limits.h"
#include "common/log/log_outputs.h"
#include "common/net/address_ranges.h"
#include "common/tls/tls_context.h"
#include "services/node/config/etcd_flags.h"
#include "services/node/config/flag_error.h"
#include "services/node/config/tracing_flags.h"
#include "services/node/datadir/file_names.h"
#include "services/node/datadir/rocksdb_state_store.h"
#include "services/storage/disk_budget.h"
#include "services/storage/log/identity.h"

namespace synod::node {
namespace {

// The logging flags. They accept etcd's values in addition to Synod's.
struct LogFlags {
  std::string level = "info";
  std::string format = "text";
  absl::Duration slow_request_threshold = absl::Milliseconds(250);
  absl::Duration warning_apply_duration;
  absl::Duration warning_unary_request_duration;

  void AddTo(Flags& flags);
  LogOptions ToOptions() const;
  // Returns the threshold in effect, which is infinite if the slow-request log is disabled.
  absl::Duration SlowRequestThreshold(const Flags& flags) const;
};

void LogFlags::AddTo(Flags& flags) {
  flags.AddChoice("log-level", &level, {"debug", "info", "warn", "error", "panic", "fatal"},
                  "Minimum log level; debug is equivalent to info, and panic and fatal to error");
  flags.AddChoice("log-format", &format, {"text", "console", "json"},
                  "Log output format; console is equivalent to text");
  flags.Add(
      "slow-request-threshold", &slow_request_threshold,
      "Log requests that take at least this long, with the time of each phase; 0 disables the log");
  flags.Add(
      "warning-apply-duration", &warning_apply_duration,
      "For etcd configurations; if positive, replaces the default of --slow-request-threshold");
  flags.Add("warning-unary-request-duration", &warning_unary_request_duration,
            "Like --warning-apply-duration; if both are set, the lower value applies");
}

absl::Duration LogFlags::SlowRequestThreshold(const Flags& flags) const {
  const auto zero_to_infinite = [](absl::Duration value) {
    return value > absl::ZeroDuration() ? value : absl::InfiniteDuration();
  };
  const absl::Duration etcd_threshold = std::min(zero_to_infinite(warning_apply_duration),
                                                 zero_to_infinite(warning_unary_request_duration));
  if (etcd_threshold < absl::InfiniteDuration() &&
      flags.Find("slow-request-threshold") == nullptr) {
    return etcd_threshold;
  }
  return zero_to_infinite(slow_request_threshold);
}

LogOptions LogFlags::ToOptions() const {
  return {.level = ParseLogLevel(level).value_or(LogLevel::kError),
          .format = format == "json" ? LogFormat::kJson : LogFormat::kText};
}

// Raw values of the flags that must be converted before they are stored in NodeOptions.
struct RawOptions {
  ListenerFlags listeners;
  std::string initial_advertise_peer_urls;
  std::string initial_cluster;
  std::string stopped_root_urls;
  std::string leader_priority = "1";
  std::string initial_cluster_state = "new";
  std::string auto_compaction_mode = "periodic";
  std::string auto_compaction_retention = "0";
  std::string feature_gates;  // Parsed by CheckEtcdFlags().
  std::string metrics = "extensive";
  LogFlags log;
  NodeTracingFlags tracing;
  ServerTlsFlags client_tls{.prefix = ""};
  ServerTlsFlags peer_tls{.prefix = "peer-"};
  std::string peer_client_certificate;
  std::string peer_client_key;
  TlsFiles shard_tls;
  TlsPolicy tls_policy;
  bool auto_tls = false;
  bool peer_auto_tls = false;
  int self_signed_years = 1;
};

void AddExamples(Flags& flags) {
  flags.AddExample("Run a one-member cluster that serves clients on localhost:2379",
                   "--name=n1 --data-dir=n1.synod");
  flags.AddExample(
      "Run the first member of a three-member cluster",
      "--name=n1 --data-dir=/var/lib/synod/data --listen-client-urls=http://10.0.0.1:2379 "
      "--listen-peer-urls=http://10.0.0.1:2380 "
      "--initial-cluster=n1=http://10.0.0.1:2380,n2=http://10.0.0.2:2380,n3=http://10.0.0.3:2380");
  flags.AddExample("Limit the database to 8 GiB, and keep one hour of history",
                   "--quota-backend-bytes=8GiB --auto-compaction-retention=1h");
  flags.AddExample("Validate a configuration file",
                   "--config-file=/etc/synod/node.json --check-config");
}

void DefineMemberFlags(Flags& flags, NodeOptions& options, RawOptions& raw) {
  flags.BeginGroup("Member");
  flags.Add("name=NAME", &options.name, "Human-readable name for this member");
  flags.Add("data-dir=DIR", &options.data_dir,
            "Path to the data directory (default: <name>.synod)");
  flags.Add("wal-dir=DIR", &options.wal_dir,
            "Path to a dedicated directory for the log (default: in the data directory)");
  raw.listeners.AddTo(flags);

  flags.BeginGroup("Creating or joining a cluster");
  flags.Add("initial-cluster=NAME=URL,...", &raw.initial_cluster,
            "Initial cluster configuration for bootstrapping, as name=url,name=url (default: this "
            "member only)");
  flags.Add("initial-advertise-peer-urls=URLS", &raw.initial_advertise_peer_urls,
            "List of this member's peer URLs to advertise to the rest of the cluster (default: the "
            "listen URL)");
  flags.AddChoice(
      "initial-cluster-state", &raw.initial_cluster_state, {"new", "existing", "auto"},
      "What a node without data does: bootstrap a cluster (new), join as a member that was added "
      "(existing), or ask the members of --initial-cluster and bootstrap or join by itself (auto)");
  flags.Add("initial-cluster-token=TOKEN", &options.initial_cluster_token,
            "Initial cluster token, used to distinguish new clusters that have the same URLs; a "
            "node that joins automatically must have the same token as the members");
  flags.Add("allow-auto-join", &options.auto_join.allow_others,
            "Let nodes that run with --initial-cluster-state=auto add themselves to the cluster "
            "through this member");
  flags.Add("allow-bootstrap", &options.auto_join.allow_bootstrap,
            "Let a node without data create an empty cluster");
  flags.Add("read-replica", &options.auto_join.read_replica,
            "Join as a member that never votes; requires --initial-cluster-state=auto");
  flags.Add("instance-id=ID", &options.auto_join.instance_id,
            "Identifies this deployment of the node, such as a pod's UID; with "
            "--initial-cluster-state=auto, a removed member joins again once the ID changes");
  flags.Add("removed-data-retention", &options.auto_join.removed_data_retention,
            "How long a node with --initial-cluster-state=auto keeps its data after its removal "
            "from the cluster");
  flags.Add("force-new-cluster", &options.force_new_cluster,
            "Turn the data directory into a new one-member cluster after the quorum is permanently "
            "lost; takes effect once");
  flags.Add("skip-damaged-values", &options.skip_damaged_values,
            "With --force-new-cluster, omit and log damaged keys and the slots that need them");
  flags.Add("confirm-root-moved=URLS", &raw.stopped_root_urls,
            "Previous client URLs of the root of a sharded cluster that are silent because the "
            "original members have stopped (default: none)");

  flags.BeginGroup("Consensus and membership");
  flags.Add("heartbeat-interval=MS|DURATION", &options.heartbeat_interval,
            "Interval between leader heartbeats");
  flags.Add("election-timeout=MS|DURATION", &options.election_timeout,
            "Maximum time without a heartbeat before a follower starts an election");
  flags.Add("leader-priority=N|NAME=N,...", &raw.leader_priority,
            "The healthy voter with the highest priority becomes the leader, and one with 0 leads "
            "only if no other can; a list may serve all members, and its default is 1");
  flags.Add("max-learners", &options.max_learners,
            "Maximum number of learners (read replicas); members that await automatic promotion do "
            "not count");
  flags.Add("strict-reconfig-check", &options.strict_reconfig_check,
            "Reject membership changes that could cause a loss of quorum");
  flags.Add("quorum-stop-timeout", &options.quorum_stop_timeout,
            "Maximum time for which a stopping voter keeps running if the remaining voters would "
            "lose their quorum without it");
  flags.Add("auto-finalize-delay", &options.auto_finalize_delay,
            "Time after all members have been upgraded until the cluster version is raised, which "
            "rules out a rollback; 0 waits for 'synodctl cluster-version finalize'");
}

void DefineStorageFlags(Flags& flags, NodeOptions& options, RawOptions& raw) {
  flags.BeginGroup("Storage");
  flags.Add(
      "quota-backend-bytes", AsSize{&options.quota_backend_bytes},
      "Raise the NOSPACE alarm when the database reaches this size; 0 or less means no limit");
  flags.Add("disk-reserve-bytes", AsSizeOrAuto{&options.disk_reserve_bytes},
            "Drop out, or raise the NOSPACE alarm if the quorum needs this member, when free space "
            "on the data directory's file system falls below this size; 0 disables the check; auto "
            "is a quarter of the volume, up to 512 MiB");
  flags.Add("max-log-bytes", AsSizeOrAuto{&options.max_log_bytes},
            "Maximum log size retained for offline members; members further behind catch up from a "
            "snapshot; auto is an eighth of the volume, up to 1 GiB");
  flags.Add("storage-memory-bytes", AsSizeOrAuto{&options.storage_memory_bytes},
            "Memory for the database's caches and write buffers; auto is a quarter of the memory "
            "limit of the cgroup or the machine, up to 160 MiB");
  flags.Add("snapshot-count", &options.snapshot_count,
            "Number of applied log entries between database flushes; the log can be truncated "
            "after each flush");
  flags.AddChoice("auto-compaction-mode", &raw.auto_compaction_mode, {"periodic", "revision"},
                  "Interpret --auto-compaction-retention as a duration (periodic) or a number of "
                  "revisions (revision)");
  flags.Add(
      "auto-compaction-retention=INT|DURATION", &raw.auto_compaction_retention,
      "History to retain: a number of hours, a duration such as 30m, or a number of revisions; "
      "0 disables auto-compaction");
  flags.Add("corrupt-check-time", &options.corrupt_check_time,
            "Interval between cluster corruption checks; 0 disables them");
  flags.Add("scrub-interval", &options.scrub_interval,
            "Interval between background verifications of this member's data; 0 disables them");
  flags.Add("feature-gates=LIST", &raw.feature_gates,
            "Comma-separated list of etcd's feature gates, such as InitialCorruptCheck=true");
}

void DefineServingFlags(Flags& flags, NodeOptions& options) {
  flags.BeginGroup("Client requests");
  flags.Add("max-request-bytes", AsSize{&options.max_request_bytes}, "Maximum client request size");
  flags.Add("buffer-memory-bytes", AsSizeOrAuto{&options.buffer_memory_bytes},
            "Maximum memory for requests, responses and watches; also scales the request queues; "
            "auto is half of the memory limit, from 256 MiB (the minimum) to 960 MiB");
  flags.Add("max-txn-ops", &options.max_txn_ops,
            "Maximum number of operations permitted in a transaction");
  flags.Add("max-concurrent-streams", &options.max_concurrent_streams,
            "Maximum number of concurrent calls on each client connection; 0 allows 1000 short "
            "calls and any number of streams and lock waiters");
  flags.Add("max-read-duration", &options.max_read_duration,
            "Maximum time for which one read may occupy a thread; 0 means no limit");
  flags.Add("max-compared-keys", &options.max_compared_keys,
            "Maximum number of keys that a writing transaction compares; other writes wait for it");
  flags.Add("max-revoked-keys", &options.command_limits.max_revoked_keys,
            "Maximum number of a lease's keys that are deleted in one revision");
  flags.Add("max-alarms", &options.command_limits.max_alarms, "Maximum number of active alarms");
  flags.Add("max-compression-ratio", &options.protocol.max_compression_ratio,
            "Maximum sustained compression ratio of the requests on a stream");
  flags.Add("max-header-bytes", AsSize{&options.protocol.max_header_bytes},
            "Maximum size of a call's headers");
  flags.Add("header-timeout", &options.protocol.header_timeout,
            "Time for a client to complete its handshake or the headers of a call");
  flags.Add("max-reset-rate", &options.protocol.max_misuses_per_second,
            "Maximum immediate cancellations and invalid frames per second on a client connection");
  flags.Add("max-ping-rate", &options.protocol.max_control_frames_per_second,
            "Maximum PING, SETTINGS and empty DATA frames per second on an idle client connection");
  flags.Add("watch-progress-notify-interval", &options.watch_progress_notify_interval,
            "Interval between periodic watch progress notifications; at least 100ms");
  flags.Add("grpc-keepalive-interval", &options.keepalive_interval,
            "Time without traffic after which a client is pinged; 0 disables the pings");
  flags.Add("grpc-keepalive-timeout", &options.keepalive_timeout,
            "Time for a client to respond to a ping before it is disconnected; 0 means no limit");
  flags.Add("enable-grpc-gateway", &options.enable_gateway,
            "Serve the JSON gateway on the client URLs");
  flags.Add(
      "cors=LIST", &options.cors,
      "Comma-separated list of origins allowed to call the JSON gateway (CORS); * allows all");
  flags.Add("host-whitelist=LIST", &options.host_whitelist,
            "Comma-separated host names allowed in the Host header of plaintext HTTP requests; * "
            "allows all, but browsers need an IP address, localhost or a listed name");

  flags.BeginGroup("Authentication");
  flags.Add("auth-token=OPTIONS", &options.auth_token,
            "Authentication token type and options: \"simple\", or "
            "\"jwt,sign-method=RS256,pub-key=FILE,priv-key=FILE,ttl=5m\"");
  flags.Add("max-auth-bytes", AsSize{&options.command_limits.max_auth_bytes},
            "Maximum size of all users and roles");
  flags.Add("max-logins", &options.command_limits.max_extended_logins,
            "Maximum number of a user's simple tokens that are extended by use");
  flags.Add("auth-token-ttl=SECONDS", &options.auth_token_ttl,
            "Time in seconds for which an unused simple token stays valid");
  flags.Add("bcrypt-cost", &options.bcrypt_cost,
            "bcrypt cost factor for hashing passwords, from 4 to 31; each increment doubles "
            "hashing time");
  flags.Add("trusted-proxies=LIST", &options.trusted_proxies,
            "Comma-separated IP addresses or CIDR ranges of the balancers that may report a "
            "caller's address for the audit log, in addition to --trusted-balancer-cn");
  flags.Add("trusted-balancer-cn=LIST", &options.trusted_balancer_names,
            "Comma-separated common names of the balancers that may forward the user name from a "
            "client's certificate; requires --client-cert-auth");
}

void DefineTlsFlags(Flags& flags, RawOptions& raw) {
  flags.BeginGroup("TLS for clients");
  raw.client_tls.AddTo(flags, "clients");
  flags.Add("auto-tls", &raw.auto_tls,
            "Generate a self-signed certificate unless --cert-file is set");
  flags.Add("self-signed-cert-validity=YEARS", &raw.self_signed_years,
            "Lifetime of the certificates of --auto-tls and --peer-auto-tls");
  flags.BeginGroup("TLS for peers");
  raw.peer_tls.AddTo(flags, "peers");
  flags.Add("peer-auto-tls", &raw.peer_auto_tls,
            "Generate a self-signed certificate and trust any peer unless --peer-cert-file is set");
  flags.Add(
      "peer-client-cert-file=FILE", &raw.peer_client_certificate,
      "Path to the TLS certificate (PEM) for connecting to peers (default: --peer-cert-file)");
  flags.Add("peer-client-key-file=FILE", &raw.peer_client_key,
            "Path to the TLS private key (PEM) of --peer-client-cert-file");
  flags.BeginGroup("TLS between shards");
  flags.Add("client-cert-file=FILE", &raw.shard_tls.certificate,
            "Path to the TLS certificate (PEM) for connecting to shards (default: --cert-file)");
  flags.Add("client-key-file=FILE", &raw.shard_tls.key,
            "Path to the TLS private key (PEM) of --client-cert-file");
  flags.Add("shard-trusted-ca-file=FILE", &raw.shard_tls.trusted_ca,
            "Path to the CA certificate (PEM) used to verify shards (default: --trusted-ca-file)");
  flags.BeginGroup("TLS versions and ciphers");
  raw.tls_policy.AddTo(flags);
}

void DefineMonitoringFlags(Flags& flags, NodeOptions& options, RawOptions& raw) {
  raw.tracing.AddTo(flags);
  flags.BeginGroup("Logging and monitoring");
  raw.log.AddTo(flags);
  flags.Add("log-outputs=FILES", &options.log_outputs,
            "Comma-separated list of log destinations: stderr, stdout, or the path of a file");
  flags.Add("audit-log-outputs=FILES", &options.audit_log_outputs, kAuditLogOutputsHelp);
  flags.AddChoice(
      "metrics", &raw.metrics, {"basic", "extensive"},
      "Level of detail of /metrics; basic omits the latency histograms of client calls");
  flags.Add("max-backup-age", &options.max_backup_age,
            "Report a warning if the last 'synodctl snapshot save' is older than this; 0 disables "
            "the check");
}

// Defines all flags. Flags::Parse() stores their values in `options` and `raw`.
void DefineFlags(Flags& flags, NodeOptions& options, RawOptions& raw) {
  AddExamples(flags);
  DefineMemberFlags(flags, options, raw);
  DefineStorageFlags(flags, options, raw);
  DefineServingFlags(flags, options);
  DefineTlsFlags(flags, raw);
  DefineMonitoringFlags(flags, options, raw);
}

bool HasHttpsUrl(const std::vector<Url>& urls) {
  return std::any_of(urls.begin(), urls.end(),
                     [](const Url& url) { return url.scheme == "https"; });
}

absl::Status CheckProtocolLimits(const api::ProtocolLimits& limits) {
  if (limits.max_header_bytes < 4 << 10 || limits.max_header_bytes > 128 << 10)
    return FlagError("max-header-bytes", "must be from 4KiB to 128KiB");
  if (limits.header_timeout < absl::Seconds(1))
    return FlagError("header-timeout", "must be at least 1s");
  for (const auto& [flag, rate] :
       {std::pair("max-reset-rate", limits.max_misuses_per_second),
        std::pair("max-compression-ratio", limits.max_compression_ratio),
        std::pair("max-ping-rate", limits.max_control_frames_per_second)}) {
    if (rate < 1 || rate > 1'000'000) return FlagError(flag, "must be from 1 to 1000000");
  }
  return absl::OkStatus();
}

absl::Status CheckCommandLimits(const NodeOptions& options) {
  const kv::CommandLimits& limits = options.command_limits;
  constexpr int64_t kMin = 1 << 10;
  constexpr int64_t kMax = 1 << 30;
  for (const auto& [flag, limit] : {std::pair("max-auth-bytes", limits.max_auth_bytes),
                                    std::pair("max-compared-keys", options.max_compared_keys),
                                    std::pair("max-revoked-keys", limits.max_revoked_keys),
                                    std::pair("max-logins", limits.max_extended_logins),
                                    std::pair("max-alarms", limits.max_alarms)}) {
    if (limit < kMin || limit > kMax)
      return FlagError(flag, absl::StrCat("must be from ", kMin, " to ", kMax));
  }
  return absl::OkStatus();
}

absl::Status CheckSizeOrAuto(const char* flag, std::optional<int64_t> bytes, int64_t min_bytes) {
  if (bytes.value_or(min_bytes) >= min_bytes) return absl::OkStatus();
  return FlagError(flag, absl::StrCat("must be at least ", FormatByteSize(min_bytes), ", or auto"));
}

absl::Status ParseStoppedRootUrls(const RawOptions& raw, NodeOptions& options) {
  if (raw.stopped_root_urls.empty()) return absl::OkStatus();
  auto urls = ParseUrlList(raw.stopped_root_urls);
  if (!urls.ok()) return FlagError("confirm-root-moved", urls.status().message());
  options.stopped_root_urls = *std::move(urls);
  return absl::OkStatus();
}

absl::Status ParseLeaderPriority(const RawOptions& raw, NodeOptions& options) {
  constexpr int64_t kMaxLeaderPriority = 1000;
  const std::string entries = raw.leader_priority.contains('=')
                                  ? raw.leader_priority
                                  : absl::StrCat(options.name, "=", raw.leader_priority);
  std::set<std::string> names;
  for (const std::string& entry : SplitList(entries)) {
    const auto [name, text] = SplitAssignment(entry);
    const absl::StatusOr<int64_t> priority = ParseInteger(text, 0, kMaxLeaderPriority);
    if (!priority.ok()) return FlagError("leader-priority", priority.status().message());
    if (!names.insert(name).second)
      return FlagError("leader-priority", absl::StrCat("lists ", QuoteValue(name), " twice"));
    if (name == options.name) options.leader_priority = static_cast<uint32_t>(*priority);
    if (name != options.name &&
        std::ranges::count(options.initial_cluster, name, &ClusterMember::name) == 0) {
      options.warnings.push_back(absl::StrCat("--leader-priority lists ", QuoteValue(name),
                                              ", which is not in --initial-cluster"));
    }
  }
  return absl::OkStatus();
}

absl::Status ParseListenerFlags(const RawOptions& raw, NodeOptions& options) {
  ASSIGN_OR_RETURN(options.listen, raw.listeners.Parse(options.enable_gateway, options.warnings));
  constexpr int64_t kStreamsLimit = std::numeric_limits<uint32_t>::max();
  if (options.max_concurrent_streams < 0 || options.max_concurrent_streams > kStreamsLimit) {
    return FlagError("max-concurrent-streams", absl::StrCat("must be from 0 to ", kStreamsLimit));
  }
  RETURN_IF_ERROR(CheckSizeOrAuto("buffer-memory-bytes", options.buffer_memory_bytes,
                                  api::BufferMemory::kMinBytes));
  RETURN_IF_ERROR(CheckProtocolLimits(options.protocol));
  RETURN_IF_ERROR(CheckCommandLimits(options));
  // For these flags, zero means no limit.
  for (absl::Duration* limit :
       {&options.keepalive_interval, &options.keepalive_timeout, &options.max_read_duration}) {
    if (*limit == absl::ZeroDuration()) *limit = absl::InfiniteDuration();
  }
  return absl::OkStatus();
}

absl::Status ParseEtcdFlags(const Flags& flags, NodeOptions& options) {
  options.warnings = flags.warnings();
  ASSIGN_OR_RETURN(const FeatureGates gates, CheckEtcdFlags(flags, options.warnings));
  options.initial_corrupt_check = gates.initial_corrupt_check;
  if (gates.compact_hash_check && options.corrupt_check_time == absl::ZeroDuration()) {
    options.corrupt_check_time = kDefaultCorruptCheckTime;
  }
  return absl::OkStatus();
}

absl::Status ParseClusterFlags(const RawOptions& raw, NodeOptions& options) {
  const std::string default_peer_urls = DefaultAdvertisedPeerUrls(options.listen);
  InitialClusterFlags flags{.name = options.name,
                            .initial_cluster = raw.initial_cluster,
                            .initial_advertise_peer_urls = raw.initial_advertise_peer_urls,
                            .listen_peer_urls = default_peer_urls,
                            .is_joining = options.join_existing};
  auto members = ParseInitialCluster(flags);
  options.has_advertised_peer_urls =
      !raw.initial_advertise_peer_urls.empty() || (members.ok() && !raw.initial_cluster.empty());
  if (members.ok()) {
    options.initial_cluster = *std::move(members);
    return absl::OkStatus();
  }
  // Two kinds of nodes accept a well-formed list that does not describe them: a node that has data,
  // and a node that joins by itself and uses the list only to find the cluster.
  auto seeds = ParseCluster(raw.initial_cluster);
  flags.initial_cluster = {};
  const auto self = ParseInitialCluster(flags);
  if (!seeds.ok() || !self.ok()) return members.status();
  // An identity in an unsupported format is reported at startup, and is not an error in the flags.
  const auto identity =
      storage::ReadIdentity(storage::Env::Posix(), datadir::LogDirOf(options.data_dir));
  if (!identity.ok() && !absl::IsFailedPrecondition(identity.status())) {
    if (!options.auto_join.enabled ||
        std::ranges::count(*seeds, options.name, &ClusterMember::name) != 0) {
      return members.status();
    }
    if (raw.initial_advertise_peer_urls.empty()) {
      return FlagError(
          "initial-advertise-peer-urls",
          absl::StrCat("is required because --initial-cluster has no entry for --name=",
                       QuoteForShell(options.name)));
    }
  }
  options.initial_cluster = *std::move(seeds);
  options.unlisted_peer_urls = self->front().peer_urls;
  return absl::OkStatus();
}

absl::Status ValidateAutoJoinFlags(const NodeOptions& options) {
  constexpr size_t kMaxInstanceIdBytes = 255;
  if (options.auto_join.instance_id.size() > kMaxInstanceIdBytes) {
    return FlagError("instance-id",
                     absl::StrCat("must be at most ", kMaxInstanceIdBytes, " bytes"));
  }
  if (options.auto_join.read_replica && !options.auto_join.enabled) {
    return FlagError("read-replica", "requires --initial-cluster-state=auto");
  }
  if (options.auto_join.read_replica && options.unlisted_peer_urls.empty()) {
    return FlagError("read-replica",
                     "requires an --initial-cluster that lists voters and not this node");
  }
  if (options.auto_join.allow_others && !options.peer_tls.empty() &&
      options.peer_tls.trusted_ca.empty()) {
    return FlagError("allow-auto-join",
                     "requires --peer-trusted-ca-file when peer TLS is configured; otherwise a "
                     "node could join without a certificate");
  }
  if (options.auto_join.allow_others && !options.peer_tls.empty() &&
      !AllUseTls(options.listen.peer)) {
    return FlagError("allow-auto-join",
                     "requires https in all --listen-peer-urls when peer TLS is configured; "
                     "otherwise a node could join without a certificate");
  }
  return absl::OkStatus();
}

// Configures a generated certificate for `urls`, in the directory that etcd uses. Returns false
// without doing so if the operator has supplied a certificate.
bool UseSelfSignedCertificate(const std::vector<ServerUrl>& urls, int years, ServerTlsFlags& tls,
                              NodeOptions& options) {
  const std::string flag = absl::StrCat("--", tls.prefix, "auto-tls");
  if (!tls.files.certificate.empty() || !tls.files.key.empty()) {
    options.warnings.push_back(
        absl::StrCat("ignoring ", flag, " in favor of --", tls.prefix, "cert-file"));
    return false;
  }
  options.warnings.push_back(absl::StrCat(flag,
                                          " encrypts connections but verifies no identity; use --",
                                          tls.prefix, "cert-file in production"));
  SelfSignedCertificate certificate{
      .dir = absl::StrCat(options.data_dir, "/fixtures/", tls.prefix.empty() ? "client" : "peer"),
      .validity = years * absl::Hours(365 * 24)};
  for (const ServerUrl& url : urls) certificate.hosts.insert(url.address.host);
  certificate.SetPaths(tls.files);
  options.self_signed_certificates.push_back(std::move(certificate));
  return true;
}

absl::Status ParseAutoTlsFlags(RawOptions& raw, NodeOptions& options) {
  constexpr int kMaxYears = 1000;
  const bool uses_auto_tls = raw.auto_tls || raw.peer_auto_tls;
  if (uses_auto_tls && (raw.self_signed_years < 1 || raw.self_signed_years > kMaxYears)) {
    return FlagError("self-signed-cert-validity", absl::StrCat("must be from 1 to ", kMaxYears));
  }
  std::vector<ServerUrl> urls = options.listen.client;
  std::ranges::copy(options.listen.metrics, std::back_inserter(urls));
  if (raw.auto_tls && AnyUsesTls(urls)) {
    std::ranges::copy(options.listen.advertised_client, std::back_inserter(urls));
    if (UseSelfSignedCertificate(urls, raw.self_signed_years, raw.client_tls, options))
      options.verify_shards = !raw.shard_tls.trusted_ca.empty();
  } else if (raw.auto_tls) {
    options.warnings.push_back("ignoring --auto-tls because --listen-client-urls has no https URL");
  }
  if (raw.peer_auto_tls &&
      UseSelfSignedCertificate(options.listen.peer, raw.self_signed_years, raw.peer_tls, options)) {
    if (!raw.peer_tls.files.trusted_ca.empty()) {
      return FlagError("peer-auto-tls", "cannot verify peers; remove it or --peer-trusted-ca-file");
    }
    options.verify_peers = false;
  }
  return absl::OkStatus();
}

absl::Status ParseTlsFlags(const RawOptions& raw, NodeOptions& options) {
  const ListenUrls& urls = options.listen;
  const bool serves_tls = AnyUsesTls(urls.client) || AnyUsesTls(urls.metrics);
  const char* const tls_reason = AnyUsesTls(urls.client) ? "--listen-client-urls has an https URL"
                                                         : "--listen-metrics-urls has an https URL";
  RETURN_IF_ERROR(raw.client_tls.Check(serves_tls ? tls_reason : ""));
  if (!serves_tls && !raw.client_tls.files.empty()) {
    return FlagError("listen-client-urls", "must include an https URL when --cert-file is set");
  }
  RETURN_IF_ERROR(
      raw.peer_tls.Check(AnyUsesTls(urls.peer) ? "--listen-peer-urls has an https URL" : ""));
  if (raw.peer_client_certificate.empty() != raw.peer_client_key.empty()) {
    return absl::InvalidArgumentError(
        "--peer-client-cert-file must be set together with --peer-client-key-file");
  }

  options.client_cert_auth = raw.client_tls.client_cert_auth;
  options.client_tls = raw.client_tls.files;
  options.peer_tls = options.peer_client_tls = raw.peer_tls.files;
  if (!raw.peer_client_certificate.empty()) {
    options.peer_client_tls.certificate = raw.peer_client_certificate;
    options.peer_client_tls.key = raw.peer_client_key;
  }
  for (TlsFiles* files : {&options.client_tls, &options.peer_tls, &options.peer_client_tls}) {
    files->policy = raw.tls_policy;
    RETURN_IF_ERROR(TlsContext::Check(SuppliedTlsFiles(*files, options)));
  }

  // Each peer connection uses the scheme of that peer's URL, so http and https peers can coexist
  // during a migration to TLS.
  options.may_dial_tls = !options.peer_client_tls.empty();
  for (const ClusterMember& member : options.initial_cluster) {
    if (HasHttpsUrl(member.peer_urls)) options.may_dial_tls = true;
  }
  if (const auto ranges = AddressRanges::Parse(options.trusted_proxies); !ranges.ok()) {
    return FlagError("trusted-proxies", ranges.status().message());
  }
  if (!options.trusted_balancer_names.empty() && !options.client_cert_auth) {
    return FlagError("trusted-balancer-cn", "requires --client-cert-auth");
  }
  if (!options.client_tls.trusted_ca.empty() && !AllUseTls(options.listen.client)) {
    options.warnings.push_back(
        "--listen-client-urls has a URL without TLS, on which clients need no certificate");
  }
  return absl::OkStatus();
}

absl::Status ParseShardTlsFlags(const TlsFiles& flags, NodeOptions& options) {
  // The allowed names are omitted, because they describe clients.
  const TlsFiles& own = options.client_tls;
  TlsFiles& files = options.shard_tls;
  files = {own.certificate, own.key, own.trusted_ca, own.policy, own.crl};
  if (!flags.trusted_ca.empty()) {
    files.trusted_ca = flags.trusted_ca;
    RETURN_IF_ERROR(TlsContext::Check(SuppliedTlsFiles(files, options)));
  }
  if (flags.certificate.empty()) return absl::OkStatus();
  if (const auto status = TlsContext::Check({flags.certificate, flags.key, ""}); !status.ok())
    return FlagError("client-cert-file", status.message());
  files.certificate = flags.certificate;
  files.key = flags.key;
  return absl::OkStatus();
}

absl::Status ParseRetentionFlags(const RawOptions& raw, NodeOptions& options) {
  const std::string& text = raw.auto_compaction_retention;
  const bool is_revision_mode = raw.auto_compaction_mode == "revision";
  const absl::StatusOr<int64_t> number = ParseInteger(text, /*min=*/0);
  const auto period = number.ok() ? absl::Hours(*number) : ParseDuration(text);
  if (is_revision_mode && number.ok()) {
    options.retention_revisions = *number;
  } else if (!is_revision_mode && period.ok()) {
    options.retention_period = *period;
  } else {
    return FlagError(
        "auto-compaction-retention",
        absl::StrCat(QuoteValue(text), " is not a number of ",
                     is_revision_mode ? "revisions" : "hours or a duration such as 30m"));
  }
  return absl::OkStatus();
}

absl::Status ValidateStorageSizes(const NodeOptions& options) {
  RETURN_IF_ERROR(CheckSizeOrAuto("disk-reserve-bytes", options.disk_reserve_bytes, 0));
  // The limit must cover two log segments, because truncation removes only whole segments.
  constexpr int64_t kMinLogBytes = 2 * storage::kLargeSegmentBytes;
  RETURN_IF_ERROR(CheckSizeOrAuto("max-log-bytes", options.max_log_bytes, kMinLogBytes));
  if (!options.storage_memory_bytes) return absl::OkStatus();
  const uint64_t memory_limit = ResourceLimits::ForProcess().memory_bytes;
  if (std::cmp_less(*options.storage_memory_bytes, datadir::kMinStorageMemoryBytes) ||
      std::cmp_greater(*options.storage_memory_bytes, memory_limit)) {
    return FlagError(
        "storage-memory-bytes",
        absl::StrCat("must be between ", FormatByteSize(datadir::kMinStorageMemoryBytes),
                     " and the memory limit (", memory_limit >> 20, " MiB), or auto"));
  }
  return absl::OkStatus();
}

void ValidateAndClampNumericOptions(NodeOptions& options, ConfigErrors& errors) {
  if (options.heartbeat_interval < absl::Milliseconds(1)) {
    errors.Add(FlagError("heartbeat-interval", "must be at least 1ms"));
  }
  // The election timeout has the same lower and upper bounds as in etcd.
  if (options.election_timeout < 5 * options.heartbeat_interval) {
    errors.Add(FlagError("election-timeout",
                         absl::StrCat("must be at least five times --heartbeat-interval, i.e. ",
                                      absl::FormatDuration(5 * options.heartbeat_interval))));
  }
  if (options.election_timeout > absl::Seconds(50)) {
    errors.Add(FlagError("election-timeout", "must be at most 50s"));
  }
  constexpr int kLearnersLimit = 64;  // Leaves room for the voters in a paxos::Configuration.
  if (options.max_learners < 0 || options.max_learners > kLearnersLimit) {
    errors.Add(FlagError("max-learners", absl::StrCat("must be from 0 to ", kLearnersLimit)));
  }
  if (options.snapshot_count < 1) errors.Add(FlagError("snapshot-count", "must be at least 1"));
  options.quota_backend_bytes = std::max<int64_t>(0, options.quota_backend_bytes);
  // As in etcd, an interval below the minimum is silently raised to the minimum.
  options.watch_progress_notify_interval =
      std::max(options.watch_progress_notify_interval, absl::Milliseconds(100));
  if (options.auth_token_ttl < 1) errors.Add(FlagError("auth-token-ttl", "must be at least 1"));
  if (options.bcrypt_cost < api::kMinPasswordCost || options.bcrypt_cost > api::kMaxPasswordCost) {
    errors.Add(FlagError("bcrypt-cost", absl::StrCat("must be from ", api::kMinPasswordCost, " to ",
                                                     api::kMaxPasswordCost)));
  }
  if (options.max_txn_ops < 1) errors.Add(FlagError("max-txn-ops", "must be at least 1"));
  if (options.max_request_bytes < 1)
    errors.Add(FlagError("max-request-bytes", "must be at least 1"));
  if (options.max_request_bytes > kRequestBytesLimit) {
    options.max_request_bytes = kRequestBytesLimit;
    options.warnings.push_back(absl::StrCat("--max-request-bytes is lowered to its maximum, ",
                                            FormatByteSize(kRequestBytesLimit),
                                            "; larger requests are rejected"));
  }
}

// Extends the snapshot of `flags` by what can change without a change of any flag's value.
ConfigSnapshot TakeSnapshot(const Flags& flags, const NodeOptions& options, const RawOptions& raw) {
  ConfigSnapshot snapshot = flags.snapshot();
  // Setting this flag to its default disables etcd's flags for the same purpose.
  absl::StrAppend(&snapshot.values.at("slow-request-threshold"), " ",
                  absl::FormatDuration(raw.log.SlowRequestThreshold(flags)));
  // Unlike certificates, the keys of tokens are read only at startup. A pipe can be read only once.
  for (const std::string& item : SplitList(options.auth_token)) {
    const auto [name, path] = SplitAssignment(item);
    std::error_code error;
    if (!name.ends_with("-key") || !std::filesystem::is_regular_file(path, error)) continue;
    absl::StrAppend(&snapshot.values.at("auth-token"), " ",
                    absl::HashOf(ReadUserFile(path).value_or("")));
  }
  return snapshot;
}

}  // namespace

absl::StatusOr<ParsedOptions> ParseNodeOptions(
    int argc, const char* const* argv, const std::map<std::string, std::string>& environment,
    const ConfigSnapshot* running) {
  RawOptions raw;
  Flags flags("synod-node", "SYNOD_NODE",
              "Runs one member of a Synod cluster and serves the etcd v3 API. Also accepts etcd's "
              "flags, ETCD_* variables and configuration file; see docs/reference/etcd-flags.md.",
              EtcdSyntax());
  ParsedOptions parsed;
  NodeOptions& options = parsed.options;
  DefineFlags(flags, options, raw);
  const absl::StatusOr<FlagsOutcome> outcome = flags.Parse(argc, argv, environment);
  ConfigErrors errors;
  if (!errors.Add(outcome.status()) && flags.settings().empty()) return errors.status();
  parsed.outcome = outcome.value_or(FlagsOutcome::kRun);
  if (parsed.outcome == FlagsOutcome::kExit) return parsed;
  if (outcome.ok()) parsed.snapshot = TakeSnapshot(flags, options, raw);
  if (outcome.ok() && running != nullptr)
    RETURN_IF_ERROR(
        CheckReload(*running, parsed.snapshot, [](const std::string&) { return false; }));

  if (const absl::Status status = CheckMemberName(options.name); !status.ok())
    return FlagError("name", status.message());
  if (options.data_dir.empty()) options.data_dir = DefaultDataDir(options.name);
  options.join_existing = raw.initial_cluster_state == "existing";
  options.auto_join.enabled = raw.initial_cluster_state == "auto";
  options.log = raw.log.ToOptions();
  options.slow_request_threshold = raw.log.SlowRequestThreshold(flags);
  options.extensive_metrics = raw.metrics == "extensive";
  errors.Add(ParseEtcdFlags(flags, options));
  if (auto tracing = raw.tracing.Parse(environment, options.name, options.warnings);
      errors.Add(tracing.status()))
    options.tracing = *std::move(tracing);
  errors.Add(ParseStoppedRootUrls(raw, options));
  // A step is skipped if it needs the result of one that has failed.
  if (errors.Add(ParseListenerFlags(raw, options))) {
    const bool has_members = errors.Add(ParseClusterFlags(raw, options));
    const bool has_tls =
        errors.Add(ParseAutoTlsFlags(raw, options)) && errors.Add(ParseTlsFlags(raw, options));
    if (has_tls) errors.Add(ParseShardTlsFlags(raw.shard_tls, options));
    if (has_tls && has_members) errors.Add(ValidateAutoJoinFlags(options));
  }
  errors.Add(ParseLeaderPriority(raw, options));
  errors.Add(ParseRetentionFlags(raw, options));
  errors.Add(ValidateStorageSizes(options));
  ValidateAndClampNumericOptions(options, errors);
  RETURN_IF_ERROR(errors.status());
  return parsed;
}

TlsFiles SuppliedTlsFiles(TlsFiles files, const NodeOptions& options) {
  for (const SelfSignedCertificate& certificate : options.self_signed_certificates) {
    if (files.certificate.starts_with(certificate.dir + "/")) files.certificate = files.key = {};
  }
  return files;
}

}  // namespace synod::node
