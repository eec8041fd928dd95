#include "services/api/call/environment.h"

#include <cstddef>
#include <utility>

#include "absl/algorithm/container.h"
#include "common/base/escaping.h"
#include "common/etcd/metadata.h"
#include "common/grpc/grpc_headers.h"
#include "common/limits/fair_share.h"

namespace synod::api {
namespace {

// Queue limits for the default --buffer-memory-bytes.
constexpr size_t kMaxWaitingWrites = 32'768;
constexpr size_t kMaxQueuedTasks = 16'384;  // Per thread pool.
constexpr size_t kMaxQueuedTraces = 16;

// A client that has not read this much of its responses waits for its next large response.
constexpr size_t kResponseBytesPerClient = 32 << 20;

// Limits on concurrent backups. kBackupReserves (see common/limits/fair_share.h) is chosen to allow
// at most two backups per connection and three per principal.
constexpr size_t kMaxBackups = 4;
constexpr FairShare::Reserves kBackupReserves = {1, 2, 2, 2};

}  // namespace

CallEnvironment::CallEnvironment(ClientServerOptions server_options, cluster::Backend* node_backend)
    : backend(node_backend),
      options(std::move(server_options)),
      request_budget(options.memory.requests()),
      response_budget(options.memory.responses()),
      stream_budget(options.memory.Scale(options.max_long_lived_calls)),
      anonymous_stream_budget(options.memory.Scale(options.max_long_lived_calls) / 8),
      backup_budget(options.memory.Grow(kMaxBackups), kBackupReserves),
      password_budget(options.memory.requests() / 4),
      large_reads({.max_bytes_per_client = options.memory.Scale(kResponseBytesPerClient),
                   .max_reads = options.memory.Scale(kMaxQueuedTasks)},
                  &response_budget),
      range_read_pool("range-read", options.read_threads, options.memory.Scale(kMaxQueuedTasks)),
      full_scan_pool("full-scan", 1, options.memory.Scale(kMaxQueuedTasks)),
      write_scheduler(backend, options.memory.Scale(kMaxWaitingWrites)),
      password_pool("password", options.password_threads, options.memory.Scale(kMaxQueuedTasks)),
      trace_pool("trace", 1, options.memory.Grow(kMaxQueuedTraces)),
      tokens(options.tokens != nullptr
                 ? options.tokens
                 : std::make_shared<const TokenProvider>(nullptr, kDefaultTokenTtl, &clock)) {
  const cluster::NodeStatus status = backend->Status();
  cluster = status.cluster;
  self = status.self;
  name = status.name;
  if (options.tracer != nullptr)
    call_tracer.emplace(&options.tracer->exporter, backend, options.fetch_slot_times);
}

// If a proxy forwarded the request, the certificate identifies the proxy rather than the client.
std::string CallEnvironment::CertificateName(const GrpcCallArgs& args) const {
  if (!options.cert_common_name_auth) return "";
  const bool is_from_gateway = args.headers.Get("grpcgateway-accept").data() != nullptr;
  if (is_from_gateway) return "";
  std::string peer_name =
      (args.session != nullptr ? args.session : &args.connection->session())->PeerName();
  const bool is_forwarded = args.headers.Get(etcd::kForwardedKey).data() != nullptr;
  if (!is_forwarded) return peer_name;
  const bool is_trusted_balancer =
      !peer_name.empty() && absl::c_linear_search(options.trusted_balancer_names, peer_name);
  return is_trusted_balancer ? PercentDecode(args.headers.Get(etcd::kForwardedNameKey)) : "";
}

bool CallEnvironment::IsTrustedProxy(const ServerConnection& connection) const {
  return options.trusted_proxies.Contains(connection.host()) ||
         absl::c_linear_search(options.trusted_balancer_names, connection.peer_name());
}

}  // namespace synod::api
