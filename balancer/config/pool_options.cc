#include "balancer/config/pool_options.h"

#include <algorithm>
#include <map>
#include <nlohmann/json.hpp>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/strip.h"
#include "balancer/control/core/backend_selection.h"
#include "balancer/policies/policy.h"
#include "balancer/proxy/options.h"
#include "common/base/escaping.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/config/config_file.h"
#include "common/tls/spiffe.h"
#include "common/tls/tls_context.h"

namespace synod::balancer {
namespace {

constexpr int kMaxEjectionFailures = 1'000'000;

// Returns true if `name` is valid as a pool name and, in lowercase, as a metadata key.
bool IsPlainName(absl::string_view name) {
  return !name.empty() && std::ranges::all_of(name, [](unsigned char c) {
    return absl::ascii_isalnum(c) || c == '-' || c == '_' || c == '.';
  });
}

void AddRoutingFlags(Flags& flags, PoolFlagValues* values) {
  flags.BeginGroup("Routing");
  flags.AddChoice("policy", &values->policy, PolicyNames(), "Load balancing policy");
  flags.Add("weights=NAME=INT,...", &values->weights,
            "Static weights by node name or address (n1=5,n2=3), for the weighted and "
            "least_request policies");
  flags.Add("hash-metadata-key=KEY", &values->hash_metadata_key,
            "Request metadata whose value selects the backend under the ring_hash policy");
  flags.Add("exclusive", &values->exclusive,
            "Give each key of the ring_hash policy one backend, which all balancers agree on; "
            "requires a registry");
  flags.AddChoice(
      "write-routing", &values->write_routing, {"leader", "policy"},
      "Whether writes, locks and lease renewals go to the leader or are balanced by --policy");
  flags.Add("zone=ZONE", &values->zone,
            "Zone of this balancer; backends in this zone are preferred");
  flags.Add("backend-zones=NAME=ZONE,...", &values->backend_zones,
            "Zones of the backends by node name or address (n1=a,n2=b)");
  flags.Add("slow-start", &values->slow_start,
            "Time over which a new backend's share of the calls grows; 0 disables slow start");
  flags.Add("max-calls-per-backend", &values->max_calls_per_backend,
            "Calls that this balancer sends to one generic backend at a time, while others wait; 0 "
            "sets a limit automatically while calls miss their deadlines");

  flags.BeginGroup("Ejection of failing backends");
  flags.Add("ejection-failures", &values->ejection_failures,
            "Number of consecutive failures after which a backend is ejected; 0 disables ejection");
  flags.Add("ejection-time", &values->ejection_time,
            "Duration of a backend's first ejection; repeated ejections last longer");
  flags.Add("max-ejection-time", &values->max_ejection_time, "Maximum duration of an ejection");
}

// Sets `control.settings` and `control.ejection`. Requires `control.seeds` to be set.
absl::Status SetRoutingOptions(const PoolFlagValues& values, ControlOptions& control) {
  Settings& settings = control.settings;
  absl::Status status;
  AssignOrRecordError("weights", ParseWeights(values.weights), settings.weights, status);
  AssignOrRecordError("write-routing", ParseWriteRouting(values.write_routing),
                      settings.write_routing, status);
  AssignOrRecordError("backend-zones", ParseZones(values.backend_zones), settings.backend_zones,
                      status);
  if (!status.ok()) return status;
  if (values.generic && control.seeds.Source().empty()) {
    status = CheckWeightNames(settings.weights, control.seeds.addresses);
    if (!status.ok()) return WithFlagName("weights", status);
  }
  if (values.hash_metadata_key.empty()) {
    return absl::InvalidArgumentError("--hash-metadata-key must not be empty");
  }
  if (values.ejection_failures < 0 || values.ejection_failures > kMaxEjectionFailures) {
    return absl::InvalidArgumentError(
        absl::StrCat("--ejection-failures: ", values.ejection_failures,
                     " is out of range; must be between 0 and ", kMaxEjectionFailures));
  }
  if (values.ejection_time <= absl::ZeroDuration() ||
      values.ejection_time > values.max_ejection_time) {
    return absl::InvalidArgumentError(
        absl::StrCat("--ejection-time must be positive and at most --max-ejection-time (",
                     absl::FormatDuration(values.max_ejection_time), ")"));
  }
  if (values.max_calls_per_backend < 0)
    return absl::InvalidArgumentError("--max-calls-per-backend must not be negative");
  if (values.max_calls_per_backend > 0 && !values.generic)
    return absl::InvalidArgumentError("--max-calls-per-backend requires --generic");
  settings.max_calls_per_backend = values.max_calls_per_backend;
  settings.policy = values.policy;
  settings.hash_metadata_key = absl::AsciiStrToLower(values.hash_metadata_key);
  settings.zone = values.zone;
  settings.slow_start = values.slow_start;
  control.ejection = {.consecutive_failures = static_cast<uint32_t>(values.ejection_failures),
                      .base_time = values.ejection_time,
                      .max_time = values.max_ejection_time};
  return CheckSettings(settings);
}

// Requires SetRoutingOptions() to have run.
absl::Status SetOwnershipOptions(const PoolFlagValues& values, ControlOptions& control) {
  const std::optional<RegistryTarget>& registry = control.seeds.registry;
  control.is_exclusive = values.exclusive;
  if (values.exclusive && (!registry || registry->is_election)) {
    return absl::InvalidArgumentError(
        "--exclusive requires a registry, as in etcd:///services/chat, so that all balancers have "
        "the same backends");
  }
  if (values.exclusive && values.policy != "ring_hash")
    return absl::InvalidArgumentError("--exclusive requires the policy ring_hash");
  if (control.registry_mode() == RegistryMode::kPool) return absl::OkStatus();

  if (!values.generic)
    return absl::InvalidArgumentError("--generic is required for an exclusive or elected pool");
  if (!control.settings.weights.empty()) {
    return absl::InvalidArgumentError(
        "--weights does not apply to an exclusive or elected pool, in which the registry alone "
        "decides");
  }
  // No backend can stand in for another.
  control.ejection.consecutive_failures = 0;
  control.settings.slow_start = absl::ZeroDuration();
  return absl::OkStatus();
}

void AddHealthCheckFlags(Flags& flags, PoolFlagValues* values) {
  HealthCheckOptions& check = values->health_check;
  flags.BeginGroup("Health checks of generic backends");
  flags.Add("health-check", &check.enabled,
            "Poll grpc.health.v1.Health/Check; if false, only failed calls eject a backend");
  flags.Add("health-check-service=NAME", &check.service,
            "Service to check (default: the whole server)");
  flags.Add("health-check-metadata=KEY=VALUE,...", &values->health_check_metadata,
            "Metadata to send with each check, such as a token");
  flags.Add("health-check-interval", &check.interval, "Time between checks");
  flags.Add("health-check-timeout", &check.timeout, "Time after which a check has failed");
  flags.Add("health-check-failures", &check.failures,
            "Number of consecutive failed checks after which a backend is down");
}

absl::StatusOr<HealthCheckOptions> ParseHealthCheck(const PoolFlagValues& values) {
  HealthCheckOptions check = values.health_check;
  for (const std::string& item : SplitList(values.health_check_metadata)) {
    const std::pair<std::string, std::string> entry = SplitAssignment(item);
    if (!IsPlainName(entry.first) || entry.second.empty() ||
        !std::ranges::all_of(entry.second, absl::ascii_isprint)) {
      return absl::InvalidArgumentError(
          "--health-check-metadata must be KEY=VALUE,KEY=VALUE in printable ASCII");
    }
    check.metadata[absl::AsciiStrToLower(entry.first)] = entry.second;
  }
  for (const auto& [flag, is_positive] :
       {std::pair("health-check-interval", check.interval > absl::ZeroDuration()),
        std::pair("health-check-timeout", check.timeout > absl::ZeroDuration()),
        std::pair("health-check-failures", check.failures > 0)}) {
    if (!is_positive) return WithFlagName(flag, absl::InvalidArgumentError("must be positive"));
  }
  if (!values.generic && check != HealthCheckOptions())
    return absl::InvalidArgumentError("the --health-check flags require --generic");
  return check;
}

// Like TlsContext::Check(), but an error that concerns a file names its flag.
absl::Status CheckBackendTls(const TlsFiles& files) {
  const absl::Status status = TlsContext::Check(files);
  if (status.ok()) return status;
  if (const absl::Status ca = TlsContext::Check({"", "", files.trusted_ca}); !ca.ok())
    return WithFlagName("backend-trusted-ca-file", ca);
  if (const absl::Status own = TlsContext::Check({files.certificate, files.key, ""}); !own.ok())
    return WithFlagName("backend-cert-file or --backend-key-file", own);
  return status;
}

void AddBackendTlsFileFlags(Flags& flags, TlsFiles* files) {
  flags.Add(
      "backend-trusted-ca-file=FILE", &files->trusted_ca,
      "PEM file with the CA that signs the backends' certificates; enables TLS to the backends");
  flags.Add("backend-cert-file=FILE", &files->certificate,
            "PEM file with the client certificate to present to the backends");
  flags.Add("backend-key-file=FILE", &files->key,
            "PEM file with the private key for --backend-cert-file");
}

// The TLS settings that all pools share.
struct SharedTls {
  TlsPolicy policy;
  std::map<std::string, TlsFiles> profiles = {};
  bool is_offline = false;  // See PoolExtras.
};

absl::StatusOr<TlsFiles> SelectTlsFiles(const PoolFlagValues& values, const SharedTls& tls) {
  if (values.tls_profile.empty()) return values.backend_tls;
  if (!values.backend_tls.empty())
    return absl::InvalidArgumentError("--tls-profile conflicts with the pool's own TLS files");
  if (tls.is_offline)
    return TlsFiles{.certificate = "", .key = "", .trusted_ca = values.tls_profile};
  const auto profile = tls.profiles.find(values.tls_profile);
  if (profile != tls.profiles.end()) return profile->second;
  return absl::InvalidArgumentError(absl::StrCat("--tls-profile: ", QuoteValue(values.tls_profile),
                                                 " is not in this balancer's tls-profiles"));
}

absl::StatusOr<PoolOptions> ParsePool(const std::string& name, const PoolFlagValues& values,
                                      const SharedTls& tls) {
  if (values.backends.empty()) {
    return absl::InvalidArgumentError(
        "--backends is required: host:port,host:port or dns:///name:port");
  }
  PoolOptions options;
  ControlOptions& control = options.control;
  control.pool = name;
  control.generic = values.generic;
  absl::Status status;
  AssignOrRecordError("backends", ParseSeeds(values.backends), control.seeds, status);
  RETURN_IF_ERROR(status);
  RETURN_IF_ERROR(SetRoutingOptions(values, control));
  RETURN_IF_ERROR(SetOwnershipOptions(values, control));
  ASSIGN_OR_RETURN(control.monitor.health_check, ParseHealthCheck(values));

  ASSIGN_OR_RETURN(const TlsFiles backend_tls, SelectTlsFiles(values, tls));
  if (backend_tls.certificate.empty() != backend_tls.key.empty()) {
    return absl::InvalidArgumentError(
        "--backend-cert-file and --backend-key-file must be set together");
  }
  if (!backend_tls.empty() && backend_tls.trusted_ca.empty()) {
    return absl::InvalidArgumentError("--backend-cert-file requires --backend-trusted-ca-file");
  }
  options.tls = backend_tls;
  options.tls.policy = tls.policy;
  if (!options.tls.empty() && !tls.is_offline) RETURN_IF_ERROR(CheckBackendTls(options.tls));

  BackendAccess& access = control.monitor.access;
  if (const std::string& expected = values.backend_tls_server_name; !expected.contains('/')) {
    access.tls_server_name = expected;
  } else if (!IsSpiffeId(expected)) {
    return absl::InvalidArgumentError(
        absl::StrCat("--backend-tls-server-name: ", QuoteValue(expected),
                     " is neither a host name nor a SPIFFE ID such as spiffe://example.org/cart"));
  } else if (backend_tls.trusted_ca.empty()) {
    return absl::InvalidArgumentError(
        "--backend-tls-server-name: a SPIFFE ID requires --backend-trusted-ca-file");
  } else {
    options.tls.spiffe_id = expected;
  }
  access.authority = values.backend_authority;
  const absl::StatusOr<HostPort> authority = ParseHostPort(access.authority);
  if (!access.authority.empty() && !authority.ok() && !IsPlainName(access.authority))
    return absl::InvalidArgumentError("--backend-authority must be HOST or HOST:PORT");
  if (access.tls_server_name.empty())
    access.tls_server_name = authority.ok() ? authority->host : access.authority;
  if (access.tls_server_name.empty() && control.seeds.dns_target)
    access.tls_server_name = control.seeds.dns_target->host;
  if (!values.backend_user.empty()) {
    const size_t colon = values.backend_user.find(':');
    if (colon == 0 || colon == std::string::npos) {
      return absl::InvalidArgumentError("--backend-user must be NAME:PASSWORD");
    }
    access.user = values.backend_user.substr(0, colon);
    access.password = values.backend_user.substr(colon + 1);
  }
  return options;
}

// Applies YAML's merge key, and converts maps such as {"n1": 5} to lists such as ["n1=5"].
nlohmann::json NormalizePool(const nlohmann::json& pool) {
  const bool has_base = pool.contains("<<") && pool["<<"].is_object();
  nlohmann::json result = has_base ? NormalizePool(pool["<<"]) : nlohmann::json::object();
  for (const auto& [key, value] : pool.items()) {
    if (has_base && key == "<<") continue;
    if (value.is_null()) {  // As at the top level, a YAML key without a value is not set.
      result.erase(key);
      continue;
    }
    result[key] = value.is_object() ? nlohmann::json::array() : value;
    if (!value.is_object()) continue;
    for (const auto& [name, element] : value.items())
      result[key].push_back(name + "=" +
                            (element.is_string() ? element.get<std::string>() : element.dump()));
  }
  return result;
}

// `key` names the value in errors.
absl::StatusOr<nlohmann::json> ParseNamedSettings(absl::string_view key, const std::string& json) {
  absl::StatusOr<nlohmann::json> document = ParseJsonDocument(json.empty() ? "{}" : json);
  if (!document.ok())
    return absl::InvalidArgumentError(absl::StrCat(key, ": ", document.status().message()));
  if (!document->is_object())
    return absl::InvalidArgumentError(absl::StrCat(key, ": must be a map from names to settings"));
  return document;
}

absl::StatusOr<std::map<std::string, TlsFiles>> ParseTlsProfiles(const std::string& json) {
  ASSIGN_OR_RETURN(const nlohmann::json named_profiles, ParseNamedSettings("tls-profiles", json));
  std::map<std::string, TlsFiles> profiles;
  for (const auto& [name, settings] : named_profiles.items()) {
    const std::string key = "tls-profiles." + EscapeForDisplay(name);
    TlsFiles& files = profiles[name];
    Flags flags("", "", "");
    AddBackendTlsFileFlags(flags, &files);
    if (settings.is_object()) RETURN_IF_ERROR(flags.ParseText(NormalizePool(settings).dump(), key));
    // A pool must not lose TLS because its profile is incomplete.
    if (files.trusted_ca.empty())
      return absl::InvalidArgumentError(key +
                                        ": must be a map with the key \"backend-trusted-ca-file\"");
  }
  return profiles;
}

// Stored routes reach every balancer, whose files and secrets differ.
absl::Status CheckCanBeStored(const PoolFlagValues& values) {
  if (!values.generic || !values.backend_user.empty()) {
    return absl::InvalidArgumentError(
        "a Synod cluster or a login cannot be stored; define the pool in each balancer's own "
        "configuration");
  }
  if (values.backend_tls.empty()) return absl::OkStatus();
  return absl::InvalidArgumentError(
      "a path cannot be stored; set tls-profile to one of the balancers' tls-profiles instead");
}

absl::StatusOr<PoolOptions> ParseNamedPool(const std::string& name, const nlohmann::json& json,
                                           const SharedTls& tls, const PoolFlagValues& defaults,
                                           bool is_stored) {
  const std::string key = "pools." + EscapeForDisplay(name);
  if (!IsPlainName(name) || name == kDefaultPool) {
    return absl::InvalidArgumentError(key +
                                      ": a name consists of letters, digits and \"-_.\", and "
                                      "\"default\" is reserved for the pool of --backends");
  }
  if (!json.is_object())
    return absl::InvalidArgumentError(key + ": must be a map with the key \"backends\"");
  PoolFlagValues values = defaults;
  Flags flags("", "", "");
  AddPoolFlags(flags, &values);
  RETURN_IF_ERROR(flags.ParseText(NormalizePool(json).dump(), key));
  if (is_stored) RETURN_IF_ERROR(WithPoolName(name, CheckCanBeStored(values)));

  absl::StatusOr<PoolOptions> pool = ParsePool(name, values, tls);
  if (!pool.ok()) return WithPoolName(name, pool.status());
  pool->is_stored = is_stored;
  return pool;
}

absl::Status AddStoredPools(const nlohmann::json& stored_pools, const SharedTls& tls,
                            std::vector<PoolOptions>& pools) {
  // The zone describes the balancer, so a stored pool takes it from the balancer's cluster.
  PoolFlagValues defaults;
  defaults.generic = true;
  for (const PoolOptions& pool : pools) {
    if (pool.control.generic) continue;
    if (stored_pools.contains(pool.control.pool) && pool.control.pool != kDefaultPool)
      return WithPoolName(pool.control.pool, absl::InvalidArgumentError(
                                                 "the balancer has a Synod cluster of that name"));
    if (defaults.zone.empty()) defaults.zone = pool.control.settings.zone;
  }

  std::erase_if(pools,
                [&](const PoolOptions& pool) { return stored_pools.contains(pool.control.pool); });
  for (const auto& [name, settings] : stored_pools.items()) {
    ASSIGN_OR_RETURN(pools.emplace_back(),
                     ParseNamedPool(name, settings, tls, defaults, /*is_stored=*/true));
  }
  return absl::OkStatus();
}

// Maps each name that a registry's URL may have to the pools that it selects.
using StoreNames = std::multimap<std::string, std::string>;

StoreNames ListStores(const std::vector<PoolOptions>& pools) {
  StoreNames stores;
  for (const PoolOptions& pool : pools) {
    if (pool.control.seeds.registry) continue;
    stores.emplace(pool.control.pool, pool.control.pool);
    if (!pool.control.generic) stores.emplace("", pool.control.pool);
  }
  return stores;
}

// Checks that `registry` names a pool, or sets the name if there is only one Synod cluster.
absl::Status ResolveRegistry(const StoreNames& stores, RegistryTarget& registry) {
  if (stores.count(registry.pool) != 1) {
    return absl::InvalidArgumentError(
        registry.pool.empty()
            ? "--backends: etcd:///PREFIX requires exactly one pool with \"generic\": false; "
              "otherwise, use etcd://POOL/PREFIX"
            : absl::StrCat("--backends: \"", registry.pool,
                           "\" is not the name of a pool with fixed addresses or a DNS name; "
                           "without a pool, "
                           "write three slashes, as in etcd:///services/a"));
  }
  registry.pool = stores.find(registry.pool)->second;
  return absl::OkStatus();
}

}  // namespace

void AddPoolFlags(Flags& flags, PoolFlagValues* values) {
  flags.BeginGroup("Backends");
  flags.Add("backends=LIST", &values->backends,
            "Backends, or seed addresses for member discovery: host:port,host:port or "
            "dns:///name:port or etcd://[POOL]/PREFIX or etcd-election://[POOL]/NAME (required "
            "without --pools)");
  flags.Add("generic", &values->generic,
            "Proxy any gRPC service: disable member discovery and route all calls according to "
            "--policy");
  flags.Add("backend-authority=HOST", &values->backend_authority,
            "Value of :authority in calls and health checks, for backends behind an ingress "
            "(default: the client's value)");
  flags.Add(
      "backend-user=NAME:PASSWORD", &values->backend_user,
      "Credentials (NAME:PASSWORD) for member discovery when authentication is enabled. "
      "The user needs no permissions, except to read a registry. "
      "With the role synod-balancer, calls can move after their tokens have expired. "
      "Without a registry, not required if the nodes list the balancer in --trusted-balancer-cn");

  AddRoutingFlags(flags, values);
  AddHealthCheckFlags(flags, values);
  flags.BeginGroup("TLS for backends");
  AddBackendTlsFileFlags(flags, &values->backend_tls);
  flags.Add("tls-profile=NAME", &values->tls_profile,
            "Entry of --tls-profiles to use instead of the three flags above");
  flags.Add("backend-tls-server-name=NAME", &values->backend_tls_server_name,
            "Name in the certificates of backends that have an IP address (default: "
            "--backend-authority, the name in dns:///, or the address), or the SPIFFE ID that all "
            "backends must have instead of a name");
}

bool IsPoolFlag(const std::string& name) {
  PoolFlagValues values;
  Flags flags("", "", "");
  const bool is_built_in = flags.Defines(name);
  AddPoolFlags(flags, &values);
  return flags.Defines(name) && !is_built_in;
}

absl::StatusOr<PoolOptions> ParseEtcdPool(PoolFlagValues values, const TlsPolicy& tls_policy) {
  const bool uses_tls = !values.backend_tls.empty();
  if (absl::StrContains(values.backends, uses_tls ? "http://" : "https://")) {
    return absl::InvalidArgumentError(
        "--etcd-endpoints must use https if --etcd-trusted-ca-file is set, and http otherwise");
  }
  absl::StrReplaceAll({{"http://", ""}, {"https://", ""}}, &values.backends);
  values.generic = true;
  absl::StatusOr<PoolOptions> pool = ParsePool(kEtcdPool, values, {tls_policy});
  if (pool.ok() && pool->control.seeds.registry)
    return absl::InvalidArgumentError("--etcd-endpoints must be addresses or a DNS name");
  if (pool.ok()) return pool;
  return absl::InvalidArgumentError(absl::StrReplaceAll(
      pool.status().message(), {{"--backends", "--etcd-endpoints"}, {"--backend-", "--etcd-"}}));
}

absl::Status WithPoolName(absl::string_view pool, const absl::Status& status) {
  if (status.ok() || pool == kDefaultPool) return status;
  if (pool == kEtcdPool) return WithFlagName("etcd-endpoints", status);
  if (absl::string_view message = status.message(); absl::ConsumePrefix(&message, "--"))
    return {status.code(), absl::StrCat("pools.", pool, ".", message)};
  return {status.code(), absl::StrCat("pools.", pool, ": ", status.message())};
}

absl::StatusOr<std::vector<PoolOptions>> ParsePools(const PoolFlagValues& default_pool,
                                                    const std::string& json,
                                                    const TlsPolicy& tls_policy,
                                                    const PoolExtras& extras) {
  SharedTls tls{.policy = tls_policy, .is_offline = extras.is_offline};
  ASSIGN_OR_RETURN(tls.profiles, ParseTlsProfiles(extras.tls_profiles));
  ASSIGN_OR_RETURN(const nlohmann::json named_pools, ParseNamedSettings("pools", json));
  ASSIGN_OR_RETURN(const nlohmann::json stored_pools,
                   ParseNamedSettings("pools", extras.stored_pools));
  if (const size_t count =
          named_pools.size() + stored_pools.size() + !default_pool.backends.empty();
      count > kMaxPools) {
    return absl::InvalidArgumentError(absl::StrCat("pools: ", count, " pools exceed the limit of ",
                                                   kMaxPools, "; move some to another balancer"));
  }
  std::vector<PoolOptions> pools;
  if (!default_pool.backends.empty() || named_pools.empty()) {
    ASSIGN_OR_RETURN(pools.emplace_back(), ParsePool(kDefaultPool, default_pool, tls));
  }
  PoolFlagValues defaults;
  defaults.generic = true;
  for (const auto& [name, settings] : named_pools.items()) {
    ASSIGN_OR_RETURN(pools.emplace_back(),
                     ParseNamedPool(name, settings, tls, defaults, /*is_stored=*/false));
  }
  RETURN_IF_ERROR(AddStoredPools(stored_pools, tls, pools));
  size_t backend_count = 0;
  for (const PoolOptions& pool : pools) backend_count += pool.control.seeds.addresses.size();
  if (backend_count > kMaxBackends) {
    return absl::InvalidArgumentError(
        absl::StrCat("backends: ", backend_count, " addresses in all pools exceed the limit of ",
                     kMaxBackends, "; move some to another balancer"));
  }
  const StoreNames stores = ListStores(pools);
  for (PoolOptions& pool : pools) {
    if (std::optional<RegistryTarget>& registry = pool.control.seeds.registry)
      RETURN_IF_ERROR(WithPoolName(pool.control.pool, ResolveRegistry(stores, *registry)));
  }
  // A Synod cluster comes first, because /health and /state describe the first pool.
  std::ranges::stable_sort(pools, {}, [](const PoolOptions& pool) {
    return std::pair(pool.control.seeds.registry.has_value(), pool.control.generic);
  });
  return pools;
}

}  // namespace synod::balancer
