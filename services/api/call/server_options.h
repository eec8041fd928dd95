// Configuration of the server on a node's client port (see api/client_server.h).
//
// Thread safety: this is a plain value type. The server never modifies its copy.
#ifndef SYNOD_SERVICES_API_CALL_SERVER_OPTIONS_H_
#define SYNOD_SERVICES_API_CALL_SERVER_OPTIONS_H_

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/grpc/message_reader.h"
#include "common/http/server/endpoints.h"
#include "common/http/server/origin_policy.h"
#include "common/http/server/server_options.h"
#include "common/log/logger.h"
#include "common/net/address_ranges.h"
#include "common/tls/revocation_list.h"
#include "common/tls/tls_context.h"
#include "common/tracing/tracer.h"
#include "services/api/auth/passwords.h"
#include "services/api/auth/tokens.h"
#include "services/api/telemetry/call_observer.h"
#include "services/api/telemetry/load_sketch.h"
#include "services/api/telemetry/write_trace.h"
#include "services/replication/interface/member_change.h"
#include "services/store/kv/model/cluster_version.h"
#include "synod/cluster/v1/cluster.pb.h"
#include "synod/store/v1/store.pb.h"

namespace synod::api {

// Divides --buffer-memory-bytes among the uses of memory that clients control.
struct BufferMemory {
  static constexpr size_t kMinBytes = 256 << 20;
  static constexpr size_t kDefaultBytes = 960 << 20;

  // Returns the default for a process that may use `limit_bytes` of memory.
  static BufferMemory Within(uint64_t limit_bytes) {
    return {std::clamp<size_t>(limit_bytes / 2, kMinBytes, kDefaultBytes)};
  }

  size_t requests() const { return total_bytes / 15 * 2; }
  // gRPC responses, JSON responses and watch events each have this much.
  size_t responses() const { return total_bytes / 15 * 3; }
  size_t watchers() const { return total_bytes / 15 * 4; }
  // The part of responses() that one read may use for data that it cannot produce in pieces.
  size_t one_read() const { return total_bytes / 15 * 2; }
  // Scales a limit on waiting requests, which is `default_count` for the default memory.
  size_t Scale(size_t default_count) const {
    return default_count * (total_bytes >> 20) / (kDefaultBytes >> 20);
  }
  // Like Scale(), for a small limit that need not shrink with the memory.
  template <class T>
  T Grow(T default_limit) const {
    return std::max(default_limit, static_cast<T>(Scale(static_cast<size_t>(default_limit))));
  }

  size_t total_bytes = kDefaultBytes;
};

// See the fields of the same names in HttpServerOptions and GrpcServerLimits.
struct ProtocolLimits {
  int64_t max_header_bytes = static_cast<int64_t>(HttpServerOptions().max_header_bytes);
  absl::Duration header_timeout = HttpServerOptions().header_timeout;
  int max_misuses_per_second = HttpServerOptions().max_misuses_per_second;
  int max_control_frames_per_second = HttpServerOptions().max_control_frames_per_second;
  int max_compression_ratio = kDefaultMaxCompressionRatio;
};

struct ClientServerOptions {
  std::vector<std::string> listen;                // URLs or host:port. Port 0 picks a free port.
  std::shared_ptr<TlsContext> tls;                // Used for https:// listen URLs.
  std::shared_ptr<HttpEndpoints> http_endpoints;  // HTTP/1.1 endpoints served on the same ports.
  AllowedHosts allowed_hosts;
  AllowedOrigins allowed_origins;
  bool enable_gateway = true;  // Whether to serve the JSON gateway.
  // See HttpServerOptions::ping_interval.
  absl::Duration ping_interval = absl::Hours(2);
  absl::Duration ping_timeout = absl::Seconds(20);
  size_t max_request_bytes = 1'572'864;
  int max_txn_ops = 128;
  // The largest allowance of a transaction (kv::CommandHeader). Must fit in 32 bits.
  int64_t max_compared_keys = kv::kNewestRules.max_compared_keys;
  BufferMemory memory;
  ProtocolLimits protocol;
  int64_t min_lease_ttl_seconds = 2;  // Shorter TTLs are rounded up.
  // Per connection. If zero, the HTTP server's default applies, but only to short calls. It makes a
  // burst of calls wait in the client instead of overflowing the node's queues.
  uint32_t max_concurrent_streams = 0;
  size_t max_long_lived_calls = 128 << 10;            // Streams plus lock waiters; see Scale().
  absl::Duration request_timeout = absl::Seconds(7);  // As in etcd: 5 s + 2 election timeouts.

  // The node reports NOT_SERVING after this long without contact with a quorum.
  absl::Duration quorum_contact_timeout = absl::Seconds(3);

  // The node reports NOT_SERVING after this long without a known leader. Shorter periods without a
  // leader are tolerated, because calls wait for the new leader to be elected.
  absl::Duration leaderless_timeout = absl::Seconds(1);

  // The node reports NOT_SERVING if its log or state machine is stalled for this long, for example
  // because the disk is hung or full.
  absl::Duration stall_timeout = absl::Seconds(3);

  // Watch streams are closed when quorum_contact_timeout or stall_timeout is exceeded, or when no
  // leader has been known for longer than quorum_contact_timeout.

  // Interval between watch progress notifications. Up to 10% jitter is added.
  absl::Duration watch_progress_interval = absl::Minutes(10);

  // `dir` is the scratch directory in which the records of a backup are sorted (see
  // etcd_snapshot/sorted_records.h). If it is empty, backups are disabled. `reserve_bytes` is the
  // amount of disk space that a backup must leave free.
  struct {
    std::string dir;
    uint64_t reserve_bytes = 0;
  } backups;

  // Returns the conditions that the node's view reports. Must be thread-safe. May be null.
  std::function<std::vector<cluster::v1::Condition>()> conditions;
  // Returns the elections that the node's view reports. Must be thread-safe. May be null.
  std::function<cluster::v1::Elections()> elections;
  // Returns the members that the latest changes have removed. Must be thread-safe.
  std::function<std::vector<cluster::Member>()> removed_members = [] {
    return std::vector<cluster::Member>();
  };
  // Returns whether the leader reports a CORRUPT alarm for this member. Must be thread-safe.
  std::function<bool()> is_named_by_leader = [] { return false; };
  // Appends the earlier sizes of the database. Must be thread-safe. May be null.
  std::function<void(cluster::v1::GrowthResponse&)> append_size_history;

  // Issues and verifies auth tokens. If null, simple tokens with the default TTL are used.
  std::shared_ptr<const TokenProvider> tokens;
  // The time on which the members agree. If null, the local clock is used.
  const Clock* cluster_clock = nullptr;
  // If true, a client without a token is authenticated by the common name of its certificate.
  bool cert_common_name_auth = false;
  // Applies to the certificates that clients have presented to a balancer. May be null.
  std::shared_ptr<RevocationList> revoked_certificates;
  // The common names of the balancers that may vouch for the certificates of their clients.
  std::vector<std::string> trusted_balancer_names;
  // These hosts, and the balancers above, may report the caller's address for the audit log.
  AddressRanges trusted_proxies;
  int password_cost = kDefaultPasswordCost;  // The bcrypt cost factor.
  // Number of threads for password hashing, which takes about 50 ms per password.
  int password_threads = 1;

  // Number of event loop threads that serve connections.
  int serving_threads = 1;
  // Number of threads for range reads.
  int read_threads = 2;
  // A range read may run on the event loop for this long, which saves two thread switches.
  absl::Duration max_short_read_duration = absl::Microseconds(150);
  // A range read that takes longer than this is restarted on a dedicated thread (see
  // large_reads.h), so that it does not block other reads.
  absl::Duration max_small_read_duration = absl::Milliseconds(500);
  // A running read occupies a thread and keeps the database files open, so its time is limited. The
  // time in a queue does not count. Full scans have a dedicated thread and no limit.
  absl::Duration max_read_duration = absl::Minutes(1);
  // How long a response keeps its view, which prevents the engine from freeing space. A slower
  // client continues at the same revision on the latest view, until that revision is compacted.
  absl::Duration max_view_pin_time() const {
    return std::min(max_read_duration / 2, absl::Hours(1));
  }

  // A request that takes at least this long is logged (see slow_request_log.h). Applies only
  // to the calls that are reported to `observer`.
  absl::Duration slow_request_threshold = absl::InfiniteDuration();
  std::shared_ptr<tracing::Tracer> tracer;  // Null if tracing is off.
  // Used by TraceWrite and by `tracer`. Required if the backend replicates to other members.
  SlotTimesFetcher fetch_slot_times;

  // Receives the traffic of all calls.
  std::shared_ptr<LoadSketch> load_sketch = std::make_shared<LoadSketch>(/*seed=*/0);
  // Fetches the load of another member. See peers::FetchLoad().
  std::function<void(NodeId member, const store::v1::LoadRequest&, absl::Duration timeout,
                     std::function<void(absl::StatusOr<store::v1::LoadResponse>)> done)>
      fetch_load = [](NodeId, const auto&, absl::Duration, const auto& done) {
        done(absl::UnavailableError("this server has no peer transport"));
      };

  CallObserver* observer = nullptr;  // Must outlive the server.
  Logger* logger = nullptr;          // Also receives audit records. Must outlive the server.
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_SERVER_OPTIONS_H_
