// Compares the parser of routes, the route table, the split and the Router with a model of the
// section "How a call is routed" in docs/balancer/pools.md, on random configurations and calls.
//
// The model scans plain lists, and shares no code with the balancer. It does not know the hash
// function. For a call with a hash key, the test checks instead that all balancers agree.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <map>
#include <nlohmann/json.hpp>
#include <optional>
#include <set>
#include <string>
#include <tuple>
#include <vector>

#include "absl/strings/str_cat.h"
#include "balancer/config/route_options.h"
#include "balancer/policies/router.h"
#include "balancer/policies/split.h"
#include "tests/support/time_points.h"

namespace synod::balancer::routing_model {
namespace {

using Shares = std::map<std::string, int>;  // By pool.

// What a call has, or what a route requires. An empty string or 0 means none.
struct Selector {
  auto operator<=>(const Selector&) const = default;

  std::string service = {};
  std::string method = {};
  std::string host = {};
  int port = 0;
  std::map<std::string, std::string> metadata = {};
};

struct ModelRoute {
  Selector selector;
  Shares shares = {};  // Empty if the route names no pool.
  int id = 0;          // Also its timeout in seconds, which shows that it has been chosen.
  int burst = 0;       // 0 if there is no rate limit.
  bool inherits_rate_limits = true;
  int max_request_bytes = 0;  // 0 if it is not set.
};

// --- The model -----------------------------------------------------------------------------------

size_t HeaderCount(const Selector& selector) {
  return selector.metadata.size() + !selector.host.empty();
}

bool Matches(const Selector& route, const Selector& call) {
  return (route.service.empty() || route.service == call.service) &&
         (route.method.empty() || route.method == call.method) &&
         (route.host.empty() || route.host == call.host) &&
         (route.port == 0 || route.port == call.port) &&
         std::ranges::includes(call.metadata, route.metadata);
}

// Returns the routes that match, the most specific one first.
std::vector<ModelRoute> MatchingRoutes(const std::vector<ModelRoute>& routes,
                                       const Selector& call) {
  std::vector<ModelRoute> matching;
  for (const ModelRoute& route : routes) {
    if (!Matches(route.selector, call)) continue;
    Selector any_port = route.selector;
    any_port.port = 0;
    matching.insert(std::ranges::find(matching, any_port, &ModelRoute::selector), route);
  }
  std::ranges::stable_sort(matching, std::greater(), [](const ModelRoute& route) {
    const Selector& selector = route.selector;
    return std::tuple(!selector.method.empty(), !selector.service.empty(), HeaderCount(selector));
  });
  return matching;
}

Shares SharesOf(const std::vector<ModelRoute>& matching) {
  for (const ModelRoute& route : matching) {
    const bool is_plain_fallback = route.selector == Selector() && route.shares.size() == 1;
    if (is_plain_fallback && !matching.front().selector.service.empty()) continue;
    if (!route.shares.empty()) return route.shares;
  }
  return {{"default", 1}};
}

uint32_t MaxRequestBytesOf(const std::vector<ModelRoute>& matching) {
  for (const ModelRoute& route : matching) {
    if (route.max_request_bytes > 0) return static_cast<uint32_t>(route.max_request_bytes);
  }
  return UINT32_MAX;
}

// No time passes, so a limit admits its burst. `used` counts one client's calls by route.
bool Admit(const std::vector<ModelRoute>& matching, std::map<int, int>& used) {
  std::map<int, int> next = used;
  for (const ModelRoute& route : matching) {
    if (route.burst > 0 && ++next[route.id] > route.burst) return false;
    if (!route.inherits_rate_limits) break;
  }
  used = next;
  return true;
}

// Keeps the items that satisfy `is_preferred`, unless none does.
template <class T, class Predicate>
void Prefer(std::vector<T>& items, Predicate is_preferred) {
  if (std::ranges::any_of(items, is_preferred)) std::erase_if(items, std::not_fn(is_preferred));
}

bool IsReadyBackend(const Backend& backend) {
  return backend.state == BackendState::kReady;
}

bool IsReadyWithWeight(const Backend& backend) {
  return IsReadyBackend(backend) && backend.weight != 0u;
}

std::vector<std::string> AllowedPools(const Shares& shares,
                                      const std::map<std::string, View>& views) {
  std::vector<std::string> pools;
  for (const auto& [pool, share] : shares) pools.push_back(pool);
  for (const auto has : {IsReadyWithWeight, IsReadyBackend}) {
    Prefer(pools, [&](const auto& p) { return std::ranges::any_of(views.at(p).backends, has); });
  }
  return pools;
}

std::set<std::string> AllowedBackends(const View& view, const std::string& zone,
                                      const Attempt& attempt) {
  std::vector<Backend> backends = view.backends;
  const bool are_few_ready =
      2 * std::ranges::count_if(backends, IsReadyBackend) < std::ssize(backends);
  std::erase_if(backends, [&](const Backend& b) {
    return std::ranges::contains(attempt.tried_addresses, b.address) ||
           (!IsReadyBackend(b) && b.state != BackendState::kEjected);
  });

  const bool needs_zero_weights = std::ranges::any_of(backends, IsReadyBackend) &&
                                  std::ranges::none_of(backends, IsReadyWithWeight);
  Prefer(backends, [&](const Backend& b) { return (b.weight == 0u) == needs_zero_weights; });
  if (!are_few_ready) Prefer(backends, IsReadyBackend);

  const auto is_local = [&](const Backend& b) { return IsReadyBackend(b) && b.zone == zone; };
  const bool has_warm_local_backend = std::ranges::any_of(
      backends, [&](const Backend& b) { return is_local(b) && !b.slow_start_time; });
  if (attempt.hash_key.empty() && has_warm_local_backend) Prefer(backends, is_local);

  std::set<std::string> addresses;
  for (const Backend& backend : backends) addresses.insert(backend.address);
  return addresses;
}

// --- Random inputs -------------------------------------------------------------------------------

constexpr const char* kPools[] = {"default", "blue", "green"};
constexpr const char* kZones[] = {"east", "west"};

template <class T>
T OneOf(Random& random, std::initializer_list<T> values) {
  return values.begin()[random.Below(values.size())];
}

Selector RandomSelector(Random& random, bool is_call) {
  const auto is_set = [&](double chance) { return is_call || random.Chance(chance); };
  Selector selector;
  if (is_set(0.7)) selector.service = OneOf(random, {"S", "S", "T"});
  if (!selector.service.empty() && is_set(0.5)) selector.method = OneOf(random, {"Get", "Put"});
  if (is_set(0.4)) selector.host = OneOf(random, {"a.test", "a.test", "[fd00::b]"});
  if (!selector.host.empty() && is_set(0.5)) selector.port = OneOf(random, {443, 8443});
  for (const char* key : {"canary", "tenant"}) {
    if (random.Chance(is_call ? 0.8 : 0.2)) selector.metadata[key] = OneOf(random, {"1", "1", "2"});
  }
  return selector;
}

std::string SpellAuthority(const Selector& selector, Random& random) {
  std::string text = selector.host;
  if (random.Chance(0.5)) text = text == "a.test" ? "A.Test." : "[FD00:0::B]";
  return selector.port == 0 ? text : absl::StrCat(text, ":", selector.port);
}

std::vector<ModelRoute> RandomRoutes(Random& random) {
  std::vector<ModelRoute> routes;
  for (int id = 1; id <= 14; ++id) {
    ModelRoute route{.selector = RandomSelector(random, /*is_call=*/false), .id = id};
    if (std::ranges::contains(routes, route.selector, &ModelRoute::selector)) continue;
    for (const char* pool : kPools) {
      if (random.Chance(0.3)) route.shares[pool] = OneOf(random, {1, 5, 90});
    }
    if (route.shares.size() == 1) route.shares.begin()->second = 1;
    route.burst = OneOf(random, {0, 0, 0, 2, 9});
    route.inherits_rate_limits = HeaderCount(route.selector) > 0 || random.Chance(0.7);
    route.max_request_bytes = random.Chance(0.3) ? id : 0;
    routes.push_back(route);
  }
  return routes;
}

std::string FormatRoutes(const std::vector<ModelRoute>& routes, Random& random) {
  nlohmann::json list = nlohmann::json::array();
  for (const ModelRoute& route : routes) {
    const Selector& selector = route.selector;
    nlohmann::json& json = list.emplace_back();
    json["name"][0] = {{"service", selector.service}, {"method", selector.method}};
    json["timeout"] = absl::StrCat(route.id, "s");
    for (const auto& [key, value] : selector.metadata) json["headers"][key] = value;
    if (!selector.host.empty())
      json["headers"][OneOf(random, {":authority", "host"})] = SpellAuthority(selector, random);
    if (route.shares.size() == 1) json["pool"] = route.shares.begin()->first;
    if (route.shares.size() > 1) json["split"] = route.shares;
    if (route.burst > 0) json["rateLimit"] = {{"callsPerSecond", 1}, {"burst", route.burst}};
    if (!route.inherits_rate_limits) json["rateLimit"]["inherit"] = false;
    if (route.max_request_bytes > 0) json["maxRequestMessageBytes"] = route.max_request_bytes;
  }
  return list.dump();
}

View RandomView(const std::string& pool, Random& random) {
  using enum BackendState;
  const std::vector<std::string> policies = PolicyNames();
  View view;
  view.pool = pool;
  view.generic = true;
  view.policy = random.Chance(0.4) ? "ring_hash" : policies[random.Below(policies.size())];
  if (view.policy == "ring_hash") view.hash_metadata_key = "session";
  view.slow_start = absl::Seconds(10);
  const auto stats = std::make_shared<BackendStats>();
  const size_t count = random.Chance(0.03) ? Router::kMaxScannedBackends + 1 : random.Below(6);
  for (size_t i = 0; i < count; ++i) {
    Backend& backend = view.backends.emplace_back();
    backend.name = backend.address = absl::StrCat(pool, ":", 1000 + i);
    backend.state = OneOf(random, {kReady, kReady, kReady, kEjected, kDraining, kUnhealthy});
    backend.weight = OneOf(random, {0u, 1u, 1u, 5u});
    backend.zone = kZones[random.Below(2)];
    if (backend.state == kReady && random.Chance(0.2)) backend.slow_start_time = AtSecond(1);
    backend.stats = stats;
  }
  return view;
}

// --- The comparison ------------------------------------------------------------------------------

class Balancer {
 public:
  Balancer(const std::string& routes, const std::map<std::string, View>& views,
           const std::string& zone, uint64_t seed)
      : zone_(zone), random_(seed) {
    std::vector<PoolOptions> pools;
    for (auto [name, view] : views) {
      ControlOptions& control = pools.emplace_back().control;
      control.pool = name;
      control.generic = true;
      view.zone = zone;
      routers_.try_emplace(name, std::make_shared<View>(view), random_.Next());
    }
    std::vector<std::string> warnings;
    table_ = ParseRoutes(routes, pools, warnings).value();
  }

  const std::string& zone() const { return zone_; }
  const RouteTable& table() const { return table_; }

  std::string ChoosePool(const RouteRule& rule, const HeaderList& headers) {
    const auto router_of = [&](const std::string& p) -> const Router& { return routers_.at(p); };
    return ChooseTarget(rule, headers, router_of, random_).pool;
  }

  // Returns an empty string if no backend is left.
  std::string ChooseBackend(const std::string& pool, const Attempt& attempt) {
    const Route route = routers_.at(pool).Pick(attempt, AtSecond(2));
    return route.backend == nullptr ? "" : route.backend->address;
  }

 private:
  const std::string zone_;
  Random random_;
  RouteTable table_;
  std::map<std::string, Router> routers_;
};

class Comparison {
 public:
  explicit Comparison(uint64_t seed) : random_(seed), routes_(RandomRoutes(random_)) {
    for (const char* pool : kPools) views_[pool] = RandomView(pool, random_);
    for (const char* zone : kZones)
      balancers_.emplace_back(FormatRoutes(routes_, random_), views_, zone, random_.Next());
  }

  void CheckRandomCall() {
    const Selector call = RandomSelector(random_, /*is_call=*/true);
    const std::string path = absl::StrCat("/", call.service, "/", call.method);
    HeaderList headers;
    headers.Add(OneOf(random_, {":authority", "host"}), SpellAuthority(call, random_));
    for (const auto& [key, value] : call.metadata) headers.Add(key, value);
    const std::string session = random_.Chance(0.5) ? absl::StrCat(random_.Next()) : "";
    if (!session.empty()) headers.Add("session", session);

    const std::vector<ModelRoute> matching = MatchingRoutes(routes_, call);
    const Shares shares = SharesOf(matching);
    const bool is_admitted = Admit(matching, used_);
    std::set<std::string> pools;
    for (Balancer& balancer : balancers_) {
      const auto [rule, limits] = balancer.table().Find(path, headers);
      ASSERT_EQ(rule->timeout,
                matching.empty() ? absl::InfiniteDuration() : absl::Seconds(matching.front().id));
      Shares actual;
      for (const auto& target : rule->targets)
        actual[target.pool] = static_cast<int>(target.weight);
      ASSERT_EQ(actual, shares);
      ASSERT_EQ(limits.max_request_bytes, MaxRequestBytesOf(matching));
      ASSERT_EQ(limits.ChargeRates(/*client=*/1, AtSecond(2)) == nullptr, is_admitted);
      pools.insert(balancer.ChoosePool(*rule, headers));
    }

    ASSERT_THAT(pools, ::testing::IsSubsetOf(AllowedPools(shares, views_)));
    const auto hashes = [&](const auto& share) { return Hashes(share.first, session); };
    ASSERT_LE(pools.size(), std::ranges::any_of(shares, hashes) ? 1 : balancers_.size());
    CheckAttempts(*pools.begin(), session);
  }

 private:
  bool Hashes(const std::string& pool, const std::string& session) const {
    return views_.at(pool).policy == "ring_hash" && !session.empty();
  }

  // Lets the first attempts of a call fail.
  void CheckAttempts(const std::string& pool, const std::string& session) {
    Attempt attempt{.path = "/S/Get"};
    if (Hashes(pool, session)) attempt.hash_key = session;
    while (attempt.tried_addresses.size() < 3) {
      std::set<std::string> chosen;
      for (Balancer& balancer : balancers_) {
        std::set<std::string> allowed = AllowedBackends(views_.at(pool), balancer.zone(), attempt);
        if (allowed.empty()) allowed = {""};
        const std::string address = balancer.ChooseBackend(pool, attempt);
        ASSERT_THAT(allowed, ::testing::Contains(address));
        chosen.insert(address);
      }
      ASSERT_LE(chosen.size(), attempt.hash_key.empty() ? balancers_.size() : 1);
      attempt.tried_addresses.push_back(*chosen.begin());
    }
  }

  Random random_;
  const std::vector<ModelRoute> routes_;
  std::map<std::string, View> views_;
  std::deque<Balancer> balancers_;
  std::map<int, int> used_;
};

TEST(RoutingModelTest, BalancersFollowModelOnRandomConfigurations) {
  for (uint64_t seed = 0; seed < 100; ++seed) {
    Comparison comparison(seed);
    for (int call = 0; call < 40; ++call) {
      comparison.CheckRandomCall();
      ASSERT_FALSE(HasFailure()) << "seed " << seed << ", call " << call;
    }
  }
}

// Returns the pool of each of many sessions.
std::vector<std::string> PlaceSessions(const Shares& shares, const std::string& drained_pool = "") {
  std::map<std::string, View> views;
  for (const char* pool : kPools) {
    View& view = views[pool];
    view.generic = true;
    view.policy = "ring_hash";
    view.hash_metadata_key = "session";
    view.backends.emplace_back().state =
        pool == drained_pool ? BackendState::kDraining : BackendState::kReady;
  }
  Balancer balancer(nlohmann::json::array({{{"split", shares}}}).dump(), views, "", /*seed=*/1);
  std::vector<std::string> pools;
  for (int session = 0; session < 4000; ++session) {
    HeaderList headers;
    headers.Add("session", absl::StrCat("session-", session));
    pools.push_back(balancer.ChoosePool(*balancer.table().Find("/S/Get").rule, headers));
  }
  return pools;
}

TEST(RoutingModelTest, RaisingShareMovesSessionsOnlyToThatPool) {
  std::vector<std::string> before = PlaceSessions({{"blue", 100}, {"green", 0}});
  for (const int share : {1, 10, 50, 60, 100}) {
    const auto after = PlaceSessions({{"blue", 100 - share}, {"green", share}});
    EXPECT_NEAR(static_cast<double>(std::ranges::count(after, "green")), 40 * share, 100);
    for (size_t i = 0; i < after.size(); ++i)
      ASSERT_THAT(after[i], ::testing::AnyOf(before[i], "green"));
    before = after;
  }
}

TEST(RoutingModelTest, DrainingPoolOfSplitMovesOnlyItsSessions) {
  const Shares shares = {{"default", 5}, {"blue", 3}, {"green", 2}};
  const std::vector<std::string> before = PlaceSessions(shares);
  const std::vector<std::string> after = PlaceSessions(shares, /*drained_pool=*/"blue");
  for (size_t i = 0; i < after.size(); ++i) ASSERT_EQ(after[i] != before[i], before[i] == "blue");
}

}  // namespace
}  // namespace synod::balancer::routing_model
