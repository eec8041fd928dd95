#include "balancer/config/file_routing.h"

#include <memory>
#include <nlohmann/json.hpp>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/config/pool_options.h"
#include "balancer/config/route_options.h"
#include "balancer/policies/policy.h"
#include "common/base/status_macros.h"
#include "common/config/config_file.h"

namespace synod::balancer {
namespace {

constexpr char kUnknownBackend[] = "unknown:1";

struct RoutingKeys {
  PoolFlagValues default_pool;
  std::string pools;   // JSON.
  std::string routes;  // JSON.
  bool has_stored_routes = false;
};

absl::StatusOr<RoutingKeys> ReadRoutingKeys(absl::string_view text) {
  ASSIGN_OR_RETURN(const ConfigFile file,
                   ParseConfigFile(text, {"pools", "routes", "tls-profiles"}));
  RoutingKeys keys;
  nlohmann::json default_pool = nlohmann::json::object();
  for (const ConfigFile::Entry& entry : file.entries) {
    if (entry.key == "pools") keys.pools = entry.value;
    if (entry.key == "routes") keys.routes = entry.value;
    if (entry.key == "stored-routes") keys.has_stored_routes = entry.value != "false";
    if (IsPoolFlag(entry.key)) default_pool[entry.key] = entry.value;
  }
  if (keys.pools.empty() && keys.routes.empty() && !default_pool.contains("backends"))
    return absl::InvalidArgumentError("the file has none of the keys backends, pools and routes");

  Flags flags("", "", "");
  AddPoolFlags(flags, &keys.default_pool);
  RETURN_IF_ERROR(flags.ParseText(
      default_pool.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace), "the file"));
  return keys;
}

// Only the fixed addresses of a service are the backends that a balancer would have.
ExplainedRouting::Pool ImaginePool(const ControlOptions& control) {
  const Settings& settings = control.settings;
  const bool knows_backends = control.generic && control.seeds.Source().empty();
  View view;
  view.pool = control.pool;
  view.generic = control.generic;
  view.policy = settings.policy;
  if (NeedsOfPolicy(settings.policy).hash_key) view.hash_metadata_key = settings.hash_metadata_key;
  if (control.registry_mode() != RegistryMode::kPool) {
    view.ownership = {.is_elected = control.registry_mode() == RegistryMode::kElection,
                      .owners = {kUnknownBackend}};
  }

  for (const std::string& address :
       knows_backends ? control.seeds.addresses : std::vector<std::string>{kUnknownBackend}) {
    Backend& backend = view.backends.emplace_back();
    backend.name = backend.address = address;
    backend.state = BackendState::kReady;
    backend.stats = std::make_shared<BackendStats>();
    if (settings.weights.contains(address)) backend.weight = settings.weights.at(address);
  }
  return {std::make_shared<const View>(std::move(view)), settings.max_calls_per_backend,
          knows_backends};
}

absl::StatusOr<std::vector<PoolOptions>> ParsePoolKeys(const RoutingKeys& keys) {
  return ParsePools(keys.default_pool, keys.pools, TlsPolicy(), {.is_offline = true});
}

absl::StatusOr<ExplainedRouting> ParseRoutingKeys(const RoutingKeys& keys,
                                                  std::vector<std::string>& notes) {
  ASSIGN_OR_RETURN(const std::vector<PoolOptions> pools, ParsePoolKeys(keys));
  ExplainedRouting routing;
  std::vector<std::string> warnings;
  ASSIGN_OR_RETURN(routing.routes, ParseRoutes(keys.routes, pools, warnings));
  for (const PoolOptions& pool : pools)
    routing.pools[pool.control.pool] = ImaginePool(pool.control);
  notes.append_range(warnings);
  return routing;
}

}  // namespace

absl::StatusOr<ExplainedRouting> ReadFileRouting(absl::string_view text,
                                                 std::vector<std::string>& notes) {
  ASSIGN_OR_RETURN(const RoutingKeys keys, ReadRoutingKeys(text));
  if (keys.has_stored_routes) {
    notes.emplace_back(
        "this file lacks the stored routes; omit --file, or pass the file for 'lb apply'");
  }
  absl::StatusOr<ExplainedRouting> routing = ParseRoutingKeys(keys, notes);
  if (routing.ok() || !keys.default_pool.backends.empty()) return routing;

  // A registry or a route may refer to the pool that the balancer has on its command line.
  RoutingKeys with_default = keys;
  with_default.default_pool.backends = kUnknownBackend;
  absl::StatusOr<ExplainedRouting> completed = ParseRoutingKeys(with_default, notes);
  if (completed.ok()) {
    notes.push_back(
        absl::StrCat("assuming that the balancer has the pool \"default\" of --backends, "
                     "because the file is otherwise invalid: ",
                     routing.status().message()));
    return completed;
  }
  const bool lacks_only_registry = !ParsePoolKeys(keys).ok() && ParsePoolKeys(with_default).ok();
  return lacks_only_registry ? completed.status() : routing.status();
}

}  // namespace synod::balancer
