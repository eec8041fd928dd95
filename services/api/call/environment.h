// The state shared by RPCs: options, resource limits, thread pools and the backend.
//
// Thread safety: a CallEnvironment may be used from any thread. LoopEnvironment's `read_gate` and
// `revocation_monitor` may be used only on their event loop.
#ifndef SYNOD_SERVICES_API_CALL_ENVIRONMENT_H_
#define SYNOD_SERVICES_API_CALL_ENVIRONMENT_H_

#include <atomic>
#include <memory>
#include <optional>
#include <string>

#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/grpc/server_call.h"
#include "common/limits/fair_pool.h"
#include "common/limits/memory_budget.h"
#include "services/api/auth/credentials.h"
#include "services/api/auth/logins.h"
#include "services/api/auth/tokens.h"
#include "services/api/call/balancer_directory.h"
#include "services/api/call/move_conflict_detector.h"
#include "services/api/call/server_options.h"
#include "services/api/scheduling/large_reads.h"
#include "services/api/scheduling/read_gate.h"
#include "services/api/scheduling/write_scheduler.h"
#include "services/api/telemetry/call_tracer.h"
#include "services/api/telemetry/slow_request_log.h"
#include "services/replication/interface/backend.h"
#include "services/replication/interface/cluster_time.h"
#include "services/store/kv/model/types.h"

namespace synod::api {

class ShardedCalls;

// State shared by all calls of a server. Must outlive the calls.
struct CallEnvironment {
  // `node_backend` must outlive this object.
  CallEnvironment(ClientServerOptions server_options, cluster::Backend* node_backend);

  // Returns the Common Name (CN) of the client certificate, or an empty string if the name must not
  // be used for authentication.
  std::string CertificateName(const GrpcCallArgs& args) const;

  // Returns true if the client may report the address of the original caller.
  bool IsTrustedProxy(const ServerConnection& connection) const;

  cluster::Backend* const backend;
  const ClientServerOptions options;

  // Immutable fields copied from the backend's status.
  ClusterId cluster;
  NodeId self;
  std::string name;

  StartupGate startup_gate;
  std::atomic<bool> stopping{false};  // Set when the server begins to shut down.
  // Set while a CORRUPT alarm names this member, whose data must then not reach a client.
  std::atomic<bool> has_diverged{false};

  mutable BalancerDirectory balancers;  // Maintained by the ViewService.

  SlowRequestLog slow_requests{options.slow_request_threshold, options.logger,
                               &backend->timeline()};
  std::optional<CallTracer> call_tracer;  // Set if `options` has a tracer.

  MoveConflictDetector move_conflict_detector{[this] { return backend->Now(); }};

  // Declaration order matters: each field may depend on earlier ones.
  MemoryBudget request_budget;
  MemoryBudget response_budget;
  MemoryBudget stream_budget;  // Counts long-lived calls rather than bytes.
  // Used instead of `stream_budget` for callers that failed to authenticate.
  MemoryBudget anonymous_stream_budget;
  MemoryBudget backup_budget;  // Counts backups in progress rather than bytes.
  // The part of `request_budget` that may wait for `password_pool`, which anyone can keep busy.
  MemoryBudget password_budget;
  // The part of `request_budget` that may wait long for the root shard.
  MemoryBudget root_wait_budget{options.memory.requests() / 8};
  LargeReadScheduler large_reads;
  FairPool range_read_pool;
  FairPool full_scan_pool;  // Runs reads that scan the entire store.
  WriteScheduler write_scheduler;
  FairPool password_pool;  // Hashes and verifies passwords.
  FairPool trace_pool;     // Collects the times of a traced write from the other members.

  const SystemClock clock;
  // The time is known whenever `startup_gate` is open.
  bool HasClusterTime() const { return ClusterTime() != cluster::kUnknownTime; }
  absl::Time ClusterTime() const {
    return options.cluster_clock != nullptr ? options.cluster_clock->Wall() : clock.Wall();
  }
  const std::shared_ptr<const TokenProvider> tokens;  // Issues and verifies auth tokens.
  const Logins logins{tokens.get(), backend, options.logger};
};

// State shared by the calls of one event loop.
struct LoopEnvironment {
  CallEnvironment& server;
  EventLoop& loop;
  group::CompletionExecutor& executor;  // Completes writes on `loop`.
  ReadGate& read_gate;
  RevocationMonitor& revocation_monitor;
  ShardedCalls& sharded_calls;
  // The loop runs no range reads before this time (see ReadKind::kShortRange).
  mutable MonotonicTime next_range_read_time{};
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_ENVIRONMENT_H_
