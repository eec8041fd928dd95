#include "services/node/config/flag_definitions.h"

#include "common/log/log_outputs.h"

namespace synod::node {
namespace {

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
            "Initial cluster token, used to distinguish new clusters that have the same URLs; not "
            "checked when a node joins");
  flags.Add("allow-auto-join", &options.auto_join.allow_others,
            "Let nodes that run with --initial-cluster-state=auto add themselves to the cluster "
            "through this member");
  flags.Add("read-replica", &options.auto_join.read_replica,
            "Join as a member that never votes; requires --initial-cluster-state=auto");
  flags.Add("instance-id=ID", &options.auto_join.instance_id,
            "Identifies this deployment of the node, such as a pod's UID; with "
            "--initial-cluster-state=auto, a removed member joins again once the ID changes");
  flags.Add("force-new-cluster", &options.force_new_cluster,
            "Turn the data directory into a new one-member cluster after the quorum is permanently "
            "lost; takes effect once");

  flags.BeginGroup("Consensus and membership");
  flags.Add("heartbeat-interval", &options.heartbeat_interval,
            "Interval between leader heartbeats");
  flags.Add("election-timeout", &options.election_timeout,
            "Maximum time without a heartbeat before a follower starts an election");
  flags.Add("max-learners", &options.max_learners,
            "Maximum number of learners (read replicas); members that await automatic promotion do "
            "not count");
  flags.Add("strict-reconfig-check", &options.strict_reconfig_check,
            "Reject membership changes that could cause a loss of quorum");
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
            "Raise the NOSPACE alarm when free space on the data directory's file system falls "
            "below this size; 0 disables the check; auto is a quarter of the volume, up to "
            "512 MiB");
  flags.Add("max-log-bytes", AsSizeOrAuto{&options.max_log_bytes},
            "Maximum log size retained for lagging members; members further behind catch up from a "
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
  flags.Add("feature-gates=LIST", &raw.feature_gates,
            "Comma-separated list of etcd's feature gates, such as InitialCorruptCheck=true");
}

void DefineServingFlags(Flags& flags, NodeOptions& options, RawOptions& raw) {
  flags.BeginGroup("Client requests");
  flags.Add("max-request-bytes", AsSize{&options.max_request_bytes}, "Maximum client request size");
  flags.Add("max-txn-ops", &options.max_txn_ops,
            "Maximum number of operations permitted in a transaction");
  flags.Add("max-concurrent-streams", &options.max_concurrent_streams,
            "Maximum number of concurrent calls on each client connection");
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
            "allows all");

  flags.BeginGroup("Authentication");
  flags.Add("auth-token=OPTIONS", &options.auth_token,
            "Authentication token type and options: \"simple\", or "
            "\"jwt,sign-method=RS256,pub-key=FILE,priv-key=FILE,ttl=5m\"");
  flags.Add("auth-token-ttl=SECONDS", &options.auth_token_ttl,
            "Lifetime of simple tokens in seconds");
  flags.Add("bcrypt-cost", &options.bcrypt_cost,
            "bcrypt cost factor for hashing passwords, from 4 to 31; each increment doubles "
            "hashing time");
  flags.Add("trusted-balancer-cn=LIST", &options.trusted_balancer_names,
            "Comma-separated common names of the balancers that may forward the user name from a "
            "client's certificate; requires --client-cert-auth");
  raw.tls.AddTo(flags);
}

void DefineMonitoringFlags(Flags& flags, NodeOptions& options, RawOptions& raw) {
  flags.BeginGroup("Logging and monitoring");
  raw.log.AddTo(flags);
  flags.Add("log-outputs=LIST", &options.log_outputs,
            "Comma-separated list of log destinations: stderr, stdout, or the path of a file");
  flags.Add("audit-log-outputs=LIST", &options.audit_log_outputs, kAuditLogOutputsHelp);
  flags.AddChoice(
      "metrics", &raw.metrics, {"basic", "extensive"},
      "Level of detail of /metrics; basic omits the latency histograms of client calls");
  flags.Add("max-backup-age", &options.max_backup_age,
            "Report a warning if the last 'synodctl snapshot save' is older than this; 0 disables "
            "the check");
}

}  // namespace

void DefineFlags(Flags& flags, NodeOptions& options, RawOptions& raw) {
  AddExamples(flags);
  DefineMemberFlags(flags, options, raw);
  DefineStorageFlags(flags, options, raw);
  DefineServingFlags(flags, options, raw);
  DefineMonitoringFlags(flags, options, raw);
}

}  // namespace synod::node
