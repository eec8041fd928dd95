// The settings of a pool. The same flags configure the pool of --backends and, as keys, each pool
// in --pools.
//
// Not thread-safe.
#ifndef SYNOD_BALANCER_CONFIG_POOL_OPTIONS_H_
#define SYNOD_BALANCER_CONFIG_POOL_OPTIONS_H_

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/str_cat.h"
#include "balancer/control/control.h"
#include "common/config/flags.h"
#include "common/tls/tls_files.h"

namespace synod::balancer {

// Raw flag values and their defaults.
struct PoolFlagValues {
  bool generic = false;  // The backends are arbitrary gRPC servers, not Synod nodes.
  std::string backends;
  std::string backend_user;  // NAME:PASSWORD, used for member discovery.
  std::string policy = Settings().policy;
  std::string weights;
  std::string hash_metadata_key = Settings().hash_metadata_key;
  bool exclusive = false;
  std::string zone;
  std::string backend_zones;
  absl::Duration slow_start = Settings().slow_start;
  int max_calls_per_backend = 0;
  int64_t ejection_failures = EjectionOptions().consecutive_failures;
  absl::Duration ejection_time = EjectionOptions().base_time;
  absl::Duration max_ejection_time = EjectionOptions().max_time;
  std::string write_routing = "leader";
  HealthCheckOptions health_check;
  std::string health_check_metadata;
  TlsFiles backend_tls;
  std::string tls_profile;
  std::string backend_tls_server_name;
  std::string backend_authority;
};

// Defines the flags of a pool. `values` must outlive `flags`.
void AddPoolFlags(Flags& flags, PoolFlagValues* values);
// Returns true if AddPoolFlags() defines the flag `name`.
bool IsPoolFlag(const std::string& name);

struct PoolOptions {
  ControlOptions control;  // Lacks the objects that exist only at run time, such as credentials.
  TlsFiles tls;            // Empty if TLS is disabled.
  bool is_stored = false;  // The pool comes from the stored routes.
};

// Further inputs of ParsePools(). Each string is JSON, or empty.
struct PoolExtras {
  std::string tls_profiles = {};  // The value of --tls-profiles.
  std::string stored_pools = {};  // These replace the generic pools of the same names.
  bool is_offline = false;        // The TLS files and profiles are on another machine.
};

// Validates the pool of --backends, unless that flag is empty, and the pools in `json`, which is
// empty or the value of --pools. A pool in the result follows the pool that is its registry.
// Returns an InvalidArgument error that names the pool and the key.
absl::StatusOr<std::vector<PoolOptions>> ParsePools(const PoolFlagValues& default_pool,
                                                    const std::string& json,
                                                    const TlsPolicy& tls_policy,
                                                    const PoolExtras& extras = {});

// Validates the flags that begin with --etcd-, whose values are in the corresponding fields of
// `values`. Returns the options of kEtcdPool.
absl::StatusOr<PoolOptions> ParseEtcdPool(PoolFlagValues values, const TlsPolicy& tls_policy);

// Prefixes an error with the pool's name, unless the pool is that of --backends.
absl::Status WithPoolName(absl::string_view pool, const absl::Status& status);

// Prefixes an error with "--FLAG: ".
inline absl::Status WithFlagName(absl::string_view flag, const absl::Status& status) {
  return {status.code(), absl::StrCat("--", flag, ": ", status.message())};
}

// Assigns the parsed value to `target`. If parsing failed, stores the error in `status`, prefixed
// with the flag name. An earlier error in `status` is not overwritten.
template <class T>
void AssignOrRecordError(absl::string_view flag, absl::StatusOr<T> parsed, T& target,
                         absl::Status& status) {
  if (parsed.ok()) {
    target = *std::move(parsed);
  } else if (status.ok()) {
    status = WithFlagName(flag, parsed.status());
  }
}

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONFIG_POOL_OPTIONS_H_
