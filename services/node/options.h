// What a node is told: its flags, with etcd's names, syntax and defaults wherever the idea is the
// same.
#ifndef SYNOD_SERVICES_NODE_OPTIONS_H_
#define SYNOD_SERVICES_NODE_OPTIONS_H_

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "common/config/flags.h"
#include "common/log/logger.h"
#include "common/net/url.h"
#include "common/tls/tls_files.h"
#include "services/api/auth/passwords.h"
#include "services/api/auth/tokens.h"

namespace synod::node {

struct NodeOptions {
  std::string name = "default";
  std::string data_dir;

  std::vector<Url> listen_client_urls;
  std::vector<Url> advertise_client_urls;
  Url listen_peer_url;
  std::vector<Url> listen_metrics_urls;  // empty: no HTTP listener

  TlsFiles client_tls;            // for the https URLs among those above
  bool client_cert_auth = false;  // the certificates of clients name users
  TlsFiles peer_tls;              // of both ends of the links between members
  bool may_dial_tls = false;      // https peer URLs can be dialed, using peer_tls

  std::vector<ClusterMember> initial_cluster;  // contains this node
  std::string initial_cluster_token = "etcd-cluster";
  bool join_existing = false;  // --initial-cluster-state=existing

  absl::Duration heartbeat_interval = absl::Milliseconds(100);

  // The longest a follower waits for its leader before it looks for another one. The shortest is
  // two thirds of it.
  absl::Duration election_timeout = absl::Seconds(1);

  // The state engine is flushed at the latest after so many applied slots, so that the log can be
  // truncated and a restart has little to replay.
  int64_t snapshot_count = 100'000;

  // The member raises NOSPACE when its database is as large; zero: no limit. (etcd's default is
  // 2 GiB, for the sake of its engine.)
  int64_t quota_backend_bytes = 0;

  // ... or when the data directory's file system has less room for it; zero: never. Enough for two
  // segments of the log, a flush of the engine and its compactions, and what comes in between two
  // looks.
  int64_t disk_reserve_bytes = 512 << 20;

  // A log beyond this is truncated to half of it even though an absent member may still need the
  // rest: that one gets a snapshot.
  int64_t max_log_bytes = 1 << 30;

  // Between two comparisons of the members' data (group/leader/comparison.h); zero: none. (etcd's
  // default is none. Here a gigabyte costs each member some four seconds of one core.)
  absl::Duration corrupt_check_time = absl::Hours(12);

  // What of the history the node keeps by itself (group/leader/compactor.h); zero: all of it.
  absl::Duration retention_period;
  int64_t retention_revisions = 0;

  // Between two notices to watchers that want to know how far they have heard.
  absl::Duration watch_progress_notify_interval = absl::Minutes(10);

  std::string auth_token = "simple";                                     // api/auth/tokens.h
  int64_t auth_token_ttl = absl::ToInt64Seconds(api::kDefaultTokenTtl);  // of simple ones
  int bcrypt_cost = api::kDefaultPasswordCost;

  // Lists as in common/http/server/origin_policy.h.
  std::string host_whitelist = "*";
  std::string cors;

  int max_txn_ops = 128;
  int64_t max_request_bytes = 1'572'864;

  LogOptions log;
};

struct ParsedOptions {
  FlagsOutcome outcome = FlagsOutcome::kRun;
  NodeOptions options;  // complete and consistent unless outcome is kExit
};

// Reads flags, environment (SYNOD_NODE_...) and file. InvalidArgument, in one line that says what
// to do, for anything unknown, malformed or contradictory, and for a flag of etcd's that this
// version does not serve: it is never silently ignored.
absl::StatusOr<ParsedOptions> ParseNodeOptions(
    int argc, const char* const* argv, const std::map<std::string, std::string>& environment);

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_OPTIONS_H_
