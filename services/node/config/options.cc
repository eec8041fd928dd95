#include "services/node/config/options.h"

#include <algorithm>
#include <limits>
#include <utility>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "common/base/byte_size.h"
#include "common/limits/resource_limits.h"
#include "services/datadir/state_sizes.h"
#include "services/node/config/etcd_flags.h"
#include "services/node/config/flag_definitions.h"
#include "services/storage/disk_budget.h"
#include "services/storage/log/identity.h"

namespace synod::node {
namespace {

absl::Status FlagError(absl::string_view flag, absl::string_view problem) {
  return absl::InvalidArgumentError(absl::StrCat("--", flag, ": ", problem));
}

bool HasHttpsUrl(const std::vector<Url>& urls) {
  return std::any_of(urls.begin(), urls.end(),
                     [](const Url& url) { return url.scheme == "https"; });
}

absl::Status ParseListenerFlags(const RawOptions& raw, NodeOptions& options) {
  auto urls = raw.listeners.Parse(options.enable_gateway, options.warnings);
  if (!urls.ok()) return urls.status();
  options.listen = *std::move(urls);
  constexpr int64_t kStreamsLimit = std::numeric_limits<uint32_t>::max();
  if (options.max_concurrent_streams < 0 || options.max_concurrent_streams > kStreamsLimit) {
    return FlagError("max-concurrent-streams", absl::StrCat("must be from 0 to ", kStreamsLimit));
  }
  // For these three flags, zero means no limit, as in etcd.
  if (options.max_concurrent_streams == 0) options.max_concurrent_streams = kStreamsLimit;
  for (absl::Duration* limit : {&options.keepalive_interval, &options.keepalive_timeout}) {
    if (*limit == absl::ZeroDuration()) *limit = absl::InfiniteDuration();
  }
  return absl::OkStatus();
}

absl::Status ParseEtcdFlags(const Flags& flags, NodeOptions& options) {
  options.warnings = flags.warnings();
  const absl::StatusOr<FeatureGates> gates = CheckEtcdFlags(flags, options.warnings);
  if (!gates.ok()) return gates.status();
  options.initial_corrupt_check = gates->initial_corrupt_check;
  if (gates->compact_hash_check && options.corrupt_check_time == absl::ZeroDuration()) {
    options.corrupt_check_time = kDefaultCorruptCheckTime;
  }
  return absl::OkStatus();
}

absl::Status ParseClusterFlags(const RawOptions& raw, NodeOptions& options) {
  const std::string default_peer_urls = DefaultAdvertisedPeerUrls(options.listen);
  InitialClusterFlags flags{.name = options.name,
                            .initial_cluster = raw.initial_cluster,
                            .initial_advertise_peer_urls = raw.initial_advertise_peer_urls,
                            .listen_peer_urls = default_peer_urls};
  auto members = ParseInitialCluster(flags);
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
  if (!storage::ReadIdentity(storage::Env::Posix(), options.data_dir + "/log").ok()) {
    if (!options.auto_join.enabled ||
        std::ranges::count(*seeds, options.name, &ClusterMember::name) != 0) {
      return members.status();
    }
    if (raw.initial_advertise_peer_urls.empty()) {
      return FlagError(
          "initial-advertise-peer-urls",
          absl::StrCat("is required because --initial-cluster has no entry for --name=",
                       options.name));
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

absl::Status ParseTlsFlags(const RawOptions& raw, NodeOptions& options) {
  if (auto status = raw.tls.Check(options.listen); !status.ok()) return status;
  options.client_tls = raw.tls.ClientFiles();
  options.client_cert_auth = raw.tls.client_cert_auth();
  options.peer_tls = raw.tls.PeerFiles();
  options.peer_client_tls = raw.tls.PeerClientFiles();
  // Each peer connection uses the scheme of that peer's URL, so http and https peers can coexist
  // during a migration to TLS.
  options.may_dial_tls = !options.peer_client_tls.empty();
  for (const ClusterMember& member : options.initial_cluster) {
    if (HasHttpsUrl(member.peer_urls)) options.may_dial_tls = true;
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

absl::Status ParseRetentionFlags(const RawOptions& raw, NodeOptions& options) {
  const std::string& text = raw.auto_compaction_retention;
  const bool is_revision_mode = raw.auto_compaction_mode == "revision";
  int64_t number = 0;
  if (absl::SimpleAtoi(text, &number) && number >= 0) {
    if (is_revision_mode) {
      options.retention_revisions = number;
    } else {
      options.retention_period = absl::Hours(number);
    }
    return absl::OkStatus();
  }
  const bool is_valid_duration = !is_revision_mode &&
                                 absl::ParseDuration(text, &options.retention_period) &&
                                 options.retention_period >= absl::ZeroDuration();
  if (is_valid_duration) return absl::OkStatus();
  return FlagError(
      "auto-compaction-retention",
      absl::StrCat("\"", text, "\" is not a number of ",
                   is_revision_mode ? "revisions" : "hours or a duration such as 30m"));
}

absl::Status ValidateStorageSizes(const NodeOptions& options) {
  if (options.disk_reserve_bytes.value_or(0) < 0) {
    return FlagError("disk-reserve-bytes", "must be at least 0, or auto");
  }
  // The limit must be at least the size of two log segments, because truncation removes only whole
  // segments.
  constexpr int64_t kMinLogBytes = 2 * storage::kLargeSegmentBytes;
  if (options.max_log_bytes.value_or(kMinLogBytes) < kMinLogBytes) {
    return FlagError("max-log-bytes",
                     absl::StrCat("must be at least ", FormatByteSize(kMinLogBytes), ", or auto"));
  }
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

absl::Status ValidateAndClampNumericOptions(NodeOptions& options) {
  if (options.heartbeat_interval < absl::Milliseconds(1)) {
    return FlagError("heartbeat-interval", "must be at least 1ms");
  }
  // The election timeout has the same lower and upper bounds as in etcd.
  if (options.election_timeout < 5 * options.heartbeat_interval) {
    return FlagError("election-timeout",
                     absl::StrCat("must be at least five times --heartbeat-interval, i.e. ",
                                  absl::FormatDuration(5 * options.heartbeat_interval)));
  }
  if (options.election_timeout > absl::Seconds(50)) {
    return FlagError("election-timeout", "must be at most 50s");
  }
  constexpr int kLearnersLimit = 64;  // Leaves room for the voters in a paxos::Configuration.
  if (options.max_learners < 0 || options.max_learners > kLearnersLimit) {
    return FlagError("max-learners", absl::StrCat("must be from 0 to ", kLearnersLimit));
  }
  if (options.snapshot_count < 1) return FlagError("snapshot-count", "must be at least 1");
  options.quota_backend_bytes = std::max<int64_t>(0, options.quota_backend_bytes);
  // As in etcd, an interval below the minimum is silently raised to the minimum.
  options.watch_progress_notify_interval =
      std::max(options.watch_progress_notify_interval, absl::Milliseconds(100));
  if (options.auth_token_ttl < 1) return FlagError("auth-token-ttl", "must be at least 1");
  if (options.bcrypt_cost < api::kMinPasswordCost || options.bcrypt_cost > api::kMaxPasswordCost) {
    return FlagError("bcrypt-cost", absl::StrCat("must be from ", api::kMinPasswordCost, " to ",
                                                 api::kMaxPasswordCost));
  }
  if (options.max_txn_ops < 1) return FlagError("max-txn-ops", "must be at least 1");
  // A request must fit in a single Paxos value. Both the log and the peer protocol limit the size
  // of a value.
  constexpr int64_t kRequestBytesLimit = 10 << 20;
  if (options.max_request_bytes < 1 || options.max_request_bytes > kRequestBytesLimit) {
    return FlagError("max-request-bytes",
                     absl::StrCat("must be from 1 to ", FormatByteSize(kRequestBytesLimit)));
  }
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<ParsedOptions> ParseNodeOptions(
    int argc, const char* const* argv, const std::map<std::string, std::string>& environment) {
  RawOptions raw;
  Flags flags("synod-node", "SYNOD_NODE",
              "Runs one member of a Synod cluster and serves the etcd v3 API. Also accepts etcd's "
              "flags, ETCD_* variables and configuration file; see docs/operating/etcd-flags.md.",
              EtcdSyntax());
  ParsedOptions parsed;
  NodeOptions& options = parsed.options;
  DefineFlags(flags, options, raw);
  const auto outcome = flags.Parse(argc, argv, environment);
  if (!outcome.ok()) return outcome.status();
  parsed.outcome = *outcome;
  if (parsed.outcome == FlagsOutcome::kExit) return parsed;

  if (options.name.empty()) return FlagError("name", "must not be empty");
  if (options.data_dir.empty()) options.data_dir = DefaultDataDir(options.name);
  options.join_existing = raw.initial_cluster_state == "existing";
  options.auto_join.enabled = raw.initial_cluster_state == "auto";
  options.log = raw.log.ToOptions();
  options.slow_request_threshold = raw.log.SlowRequestThreshold(flags);
  options.extensive_metrics = raw.metrics == "extensive";
  if (auto status = ParseEtcdFlags(flags, options); !status.ok()) return status;
  if (auto status = ParseListenerFlags(raw, options); !status.ok()) return status;
  if (auto status = ParseClusterFlags(raw, options); !status.ok()) return status;
  if (auto status = ParseTlsFlags(raw, options); !status.ok()) return status;
  if (auto status = ValidateAutoJoinFlags(options); !status.ok()) return status;
  if (auto status = ParseRetentionFlags(raw, options); !status.ok()) return status;
  if (auto status = ValidateStorageSizes(options); !status.ok()) return status;
  if (auto status = ValidateAndClampNumericOptions(options); !status.ok()) return status;
  return parsed;
}

}  // namespace synod::node
