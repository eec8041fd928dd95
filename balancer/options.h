// Command-line flags of synod-balancer and the validated options derived from them.
#ifndef SYNOD_BALANCER_OPTIONS_H_
#define SYNOD_BALANCER_OPTIONS_H_

#include <cstdint>
#include <string>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "balancer/control/control.h"
#include "balancer/proxy/proxy.h"
#include "common/config/flags.h"
#include "common/log/logger.h"
#include "common/net/url.h"
#include "common/tls/tls_files.h"

namespace synod::balancer {

// Raw flag values and their defaults.
struct FlagValues {
  std::string listen = "127.0.0.1:2379";
  std::string admin_listen = "127.0.0.1:2381";
  std::string admin_grpc_listen = "127.0.0.1:2382";
  bool console_controls = false;
  std::string backends;
  std::string backend_user;  // NAME:PASSWORD, used for member discovery.
  std::string policy = Settings().policy;
  std::string weights;
  std::string hash_metadata_key = Settings().hash_metadata_key;
  std::string zone;
  std::string backend_zones;
  absl::Duration slow_start = Settings().slow_start;
  int64_t ejection_failures = EjectionOptions().consecutive_failures;
  absl::Duration ejection_time = EjectionOptions().base_time;
  absl::Duration max_ejection_time = EjectionOptions().max_time;
  std::string write_routing = "leader";
  std::string host_whitelist = "*";
  bool generic = false;  // The backends are arbitrary gRPC servers, not Synod or etcd members.
  int threads = 0;
  absl::Duration drain_timeout = absl::Seconds(10);
  bool socket_reuse_port = false;
  std::string advertise_client_urls;
  absl::Duration retry_max_wait = absl::Seconds(15);
  int64_t retry_max_request_bytes = 16 << 20;
  int64_t retry_memory_bytes = 256 << 20;
  int retry_budget = 10;
  std::string log_level = "info";
  std::string log_format = "text";
  std::string audit_log_outputs;
  std::string access_log_outputs;
  AccessLogOptions access_log;
  ServerTlsFlags client_tls{.prefix = ""};
  ServerTlsFlags admin_tls{.prefix = "admin-"};
  TlsFiles backend_tls;
  TlsPolicy tls_policy;
};

void AddFlags(Flags& flags, FlagValues* values);

struct Options {
  ProxyOptions proxy;
  HostPort admin_listen;
  HostPort admin_grpc_listen;
  bool console_controls = false;
  // Each of these is empty if TLS is disabled for the corresponding connections.
  TlsFiles client_tls;
  TlsFiles admin_tls;
  TlsFiles backend_tls;
  ControlOptions control;
  LogOptions log;
  std::string access_log_outputs;  // Empty if the access log is disabled.
  AccessLogOptions access_log;
  std::string audit_log_outputs;  // See common/log/log_outputs.h.
};

// Validates the flags without starting any service. If a flag is invalid, returns an
// InvalidArgument error that names the flag.
absl::StatusOr<Options> OptionsFromFlags(const FlagValues& values);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_OPTIONS_H_
