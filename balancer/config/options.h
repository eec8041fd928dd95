// Command-line flags of synod-balancer and the validated options derived from them.
#ifndef SYNOD_BALANCER_CONFIG_OPTIONS_H_
#define SYNOD_BALANCER_CONFIG_OPTIONS_H_

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "balancer/admin/console_data.h"
#include "balancer/config/pool_options.h"
#include "balancer/proxy/options.h"
#include "common/config/flags.h"
#include "common/log/logger.h"
#include "common/net/url.h"
#include "common/tls/tls_files.h"
#include "common/tracing/tracing_options.h"

namespace synod::balancer {

struct Options {
  FlagsOutcome action = FlagsOutcome::kRun;  // If it is kExit, no other field is set.
  std::string name;  // Identifies the balancer to operators, and stays the same after a restart.
  ProxyOptions proxy;
  HostPort admin_listen;
  HostPort admin_grpc_listen;
  // The clients that may call through the client ports. If unset, all may.
  std::optional<AddressRanges> allowed_clients;
  bool console_controls = false;
  ConsoleDataPolicy console_data;
  // Each of these is empty if TLS is disabled for the corresponding connections.
  TlsFiles client_tls;
  TlsFiles admin_tls;
  std::vector<PoolOptions> pools;
  RouteTable routes;
  uint64_t routing_digest = 0;  // Equal on balancers whose own pools and routes are alike.
  bool uses_stored_routes = false;
  // Returns these options with the pools and routes of a file for `synodctl lb apply`, or an error
  // that names the key.
  std::function<absl::StatusOr<Options>(const std::string& text)> with_stored_routes;
  std::string watched_file;  // The configuration file, if its changes cause a reload.
  LogOptions log;
  std::string access_log_outputs;  // Empty if the access log is disabled.
  AccessLogOptions access_log;
  std::optional<tracing::TracingOptions> tracing;
  std::string audit_log_outputs;  // See common/log/log_outputs.h.

  std::vector<std::string> warnings;  // Settings that are valid but probably not intended.
  ConfigSnapshot snapshot;
};

// Reads the arguments, the environment and the file, and validates them without starting any
// service. If a flag is invalid, returns an InvalidArgument error that names the flag.
//
// For a reload, `running` is the snapshot of the options in effect. The result is then an error
// (see common/config/reload.h) unless its pools and routes are all that has changed.
absl::StatusOr<Options> ParseOptions(int argc, const char* const* argv,
                                     const ConfigSnapshot* running = nullptr);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONFIG_OPTIONS_H_
