#include "balancer/config/route_options.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/substitute.h"
#include "tests/support/time_points.h"

namespace synod::balancer {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

class RouteOptionsTest : public ::testing::Test {
 protected:
  absl::StatusOr<RouteTable> Parse(const std::string& routes) {
    const std::string pools = R"({
        "stable": {"backends": "a:1"}, "canary": {"backends": "b:1"},
        "by-user": {"backends": "c:1", "policy": "ring_hash", "hash-metadata-key": "user"},
        "by-cart": {"backends": "d:1", "policy": "ring_hash", "hash-metadata-key": "cart"}})";
    PoolFlagValues cluster;
    cluster.backends = "s:1";
    return ParseRoutes(routes, *ParsePools(cluster, pools, {}), warnings_);
  }

  static std::string PoolsOf(const RouteRule* rule) {
    return absl::StrJoin(rule->targets, ",",
                         [](std::string* out, const auto& target) { *out += target.pool; });
  }

  static HeaderList Headers(const std::map<std::string, std::string>& fields) {
    HeaderList headers;
    for (const auto& [name, value] : fields) headers.Add(name, value);
    return headers;
  }

  // Returns how many of 100 simultaneous calls of one client pass the rate limits.
  static int CountAdmitted(const RouteTable& routes, const std::string& path,
                           const HeaderList& headers = {}) {
    int count = 0;
    for (int i = 0; i < 100; ++i)
      count += routes.Find(path, headers).limits.ChargeRates(1, AtSecond(1)) == nullptr;
    return count;
  }

  std::vector<std::string> warnings_;
};

TEST_F(RouteOptionsTest, MethodWithoutPoolFollowsSplitAndHeadersOfItsService) {
  const RouteTable routes = Parse(R"([
      {"name": [{"service": "S", "method": "Get"}], "timeout": "2s"},
      {"name": [{"service": "S"}], "split": {"stable": 9, "canary": 1}},
      {"name": [{"service": "S"}], "headers": {"X-Canary": true}, "pool": "canary"},
      {"name": [{"service": "Other"}], "timeout": "1s"}])")
                                .value();
  HeaderList canary;
  canary.Add("x-canary", "true");
  EXPECT_EQ(PoolsOf(routes.FindNamed("/S/Get")), "stable,canary");
  EXPECT_EQ(PoolsOf(routes.FindNamed("/S/Get", canary)), "canary");
  EXPECT_EQ(routes.FindNamed("/S/Get", canary)->timeout, absl::Seconds(2));
  EXPECT_EQ(routes.FindNamed("/S/Get", canary)->name, "S/Get [x-canary]");
  EXPECT_EQ(PoolsOf(routes.FindNamed("/Other/Get")), "default");
  EXPECT_THAT(warnings_, ElementsAre());
}

TEST_F(RouteOptionsTest, CallsToClusterNeverInheritFromUnnamedRoute) {
  const RouteTable routes = Parse(R"([
      {"name": [{"service": "etcdserverpb.KV"}, {"service": "S"}], "timeout": "2s"},
      {"split": {"stable": 9, "canary": 1}}])")
                                .value();
  EXPECT_EQ(PoolsOf(routes.FindNamed("/etcdserverpb.KV/Put")), "default");
  EXPECT_EQ(PoolsOf(routes.FindNamed("/S/Get")), "stable,canary");
}

TEST_F(RouteOptionsTest, UnnamedRouteToOnePoolDoesNotReplaceDefaultPool) {
  const RouteTable routes =
      Parse(R"([{"name": [{"service": "S"}], "timeout": "2s"}, {"pool": "stable"}])").value();
  EXPECT_EQ(PoolsOf(routes.FindNamed("/S/Get")), "default");
}

TEST_F(RouteOptionsTest, InheritedHeadersDoNotOutrankWrittenOnes) {
  const RouteTable routes = Parse(R"([
      {"name": [{"service": "S"}], "headers": {"a": "1", "b": "1"}, "pool": "canary"},
      {"name": [{"service": "S", "method": "Get"}], "timeout": "2s"},
      {"name": [{"service": "S", "method": "Get"}], "headers": {"a": "1"}, "timeout": "9s"}])")
                                .value();
  HeaderList headers;
  headers.Add("a", "1");
  headers.Add("b", "1");
  EXPECT_EQ(PoolsOf(routes.FindNamed("/S/Get", headers)), "canary");
  EXPECT_EQ(routes.FindNamed("/S/Get", headers)->timeout, absl::Seconds(9));
}

TEST_F(RouteOptionsTest, WarnsIfMethodNamesOnePoolOfSplit) {
  ASSERT_TRUE(Parse(R"([{"name": [{"service": "S"}], "split": {"stable": 9, "canary": 1}},
                        {"name": [{"service": "S", "method": "Get"}], "pool": "stable"}])")
                  .ok());
  EXPECT_THAT(warnings_, ElementsAre(HasSubstr("routes[1].pool: keeps Get out of the split")));
}

TEST_F(RouteOptionsTest, WarnsIfRouteOfServiceOverridesRouteOfHost) {
  const std::string routes = R"([{"headers": {":authority": "staging.test"}, "pool": "canary"},
                                 {"name": [{"service": "S"}], "pool": "stable"})";
  ASSERT_TRUE(Parse(routes + R"(, {"name": [{"service": "S"}], "pool": "canary",
                                   "headers": {":authority": "staging.test"}}])")
                  .ok());
  EXPECT_THAT(warnings_, ElementsAre());
  ASSERT_TRUE(Parse(routes + "]").ok());
  EXPECT_THAT(warnings_, ElementsAre(HasSubstr("routes[0].headers: does not apply to S")));
}

TEST_F(RouteOptionsTest, HostMatchesInEverySpelling) {
  const struct {
    std::string route;
    std::map<std::string, std::string> call;
    bool matches;
  } cases[] = {
      {R"(":authority": "staging.test")", {{":authority", "staging.test:443"}}, true},
      {R"(":authority": "staging.test")", {{":authority", "STAGING.Test.:1"}}, true},
      {R"(":authority": "Staging.test.")", {{"host", "staging.test"}}, true},
      {R"("Host": "staging.test")", {{":authority", "staging.test:80"}}, true},
      {R"(":authority": "a.test")", {{":authority", "b.test"}, {"host", "a.test"}}, false},
      {R"(":authority": "a.test")", {{":authority", "a.test.example"}}, false},
      {R"(":authority": "a.test")", {{":authority", "a.test:x"}}, false},
      {R"(":authority": "a.test:443")", {{":authority", "a.test:0443"}}, true},
      {R"(":authority": "a.test:443")", {{":authority", "a.test:8443"}}, false},
      {R"(":authority": "a.test:443")", {{":authority", "a.test"}, {":scheme", "https"}}, true},
      {R"(":authority": "a.test:443")", {{":authority", "a.test"}, {":scheme", "http"}}, false},
      {R"(":authority": "fd00::a")", {{":authority", "[FD00:0::A]:443"}}, true},
      {R"(":authority": "[fd00::a]:1")", {{":authority", "[fd00::a]:2"}}, false},
      {R"(":authority": "10.0.0.1")", {{":authority", "[::ffff:10.0.0.1]:2"}}, true},
  };
  for (const auto& c : cases) {
    const RouteTable routes =
        Parse(R"([{"pool": "canary", "headers": {)" + c.route + "}}]").value();
    EXPECT_EQ(PoolsOf(routes.Find("/S/Get", Headers(c.call)).rule),
              c.matches ? "canary" : "default")
        << c.route << " " << c.call.begin()->second;
  }
}

TEST_F(RouteOptionsTest, HostWithPortPrecedesSameHostWithoutPort) {
  const RouteTable routes = Parse(R"([
      {"headers": {":authority": "a.test"}, "pool": "stable"},
      {"headers": {":authority": "a.test:8443"}, "pool": "canary"},
      {"name": [{"service": "S"}], "timeout": "1s"}])")
                                .value();
  for (const char* path : {"/S/Get", "/Other/Get"}) {
    EXPECT_EQ(PoolsOf(routes.Find(path, Headers({{":authority", "a.test:8443"}})).rule), "canary");
    EXPECT_EQ(PoolsOf(routes.Find(path, Headers({{":authority", "a.test:443"}})).rule), "stable");
  }
}

TEST_F(RouteOptionsTest, MoreSpecificRouteDoesNotLiftRateLimit) {
  const RouteTable routes = Parse(R"([
      {"name": [{"service": "S"}], "headers": {"tenant": "t"}, "rateLimit": {"callsPerSecond": 5}},
      {"name": [{"service": "S", "method": "Get"}], "timeout": "2s"}])")
                                .value();
  EXPECT_EQ(CountAdmitted(routes, "/S/Get", Headers({{"tenant", "t"}})), 5);
  EXPECT_EQ(CountAdmitted(routes, "/S/Put", Headers({{"tenant", "t"}})), 0);
  EXPECT_EQ(CountAdmitted(routes, "/S/Get"), 100);
}

TEST_F(RouteOptionsTest, RateLimitSeesMetadataOfJsonGateway) {
  const RouteTable routes =
      Parse(R"([{"headers": {"tenant": "t"}, "rateLimit": {"callsPerSecond": 5}}])").value();
  EXPECT_EQ(CountAdmitted(routes, "/etcdserverpb.KV/Put",
                          Headers({{":path", "/v3/kv/put"}, {"grpc-metadata-tenant", "t"}})),
            5);
}

TEST_F(RouteOptionsTest, CallThatOneLimitRejectsDoesNotUseUpAnother) {
  const RouteTable routes = Parse(R"([
      {"name": [{"service": "S"}], "rateLimit": {"callsPerSecond": 10}},
      {"name": [{"service": "S", "method": "Put"}], "rateLimit": {"callsPerSecond": 2}},
      {"headers": {"tenant": "t"}, "rateLimit": {"callsPerSecond": 3}}])")
                                .value();
  EXPECT_EQ(CountAdmitted(routes, "/S/Put"), 2);
  EXPECT_EQ(CountAdmitted(routes, "/S/Get", Headers({{"tenant", "t"}})), 3);
  EXPECT_EQ(CountAdmitted(routes, "/S/Get"), 5);
}

TEST_F(RouteOptionsTest, RouteOptsOutOfRateLimitsOnlyExplicitly) {
  const RouteTable routes = Parse(R"([
      {"rateLimit": {"callsPerSecond": 5}},
      {"name": [{"service": "Free"}], "rateLimit": {"inherit": false}},
      {"name": [{"service": "Own"}], "rateLimit": {"callsPerSecond": 50, "inherit": false}},
      {"name": [{"service": "Capped"}], "rateLimit": {"callsPerSecond": 50}}])")
                                .value();
  EXPECT_EQ(CountAdmitted(routes, "/Free/Get"), 100);
  EXPECT_EQ(CountAdmitted(routes, "/Own/Get"), 50);
  EXPECT_EQ(CountAdmitted(routes, "/Capped/Get"), 5);
  EXPECT_THAT(warnings_, ElementsAre(HasSubstr("routes[3].rateLimit: cannot be reached")));
}

TEST_F(RouteOptionsTest, ReloadGrantsNoNewBurstUnlessLimitChanges) {
  constexpr absl::string_view kRoutes = R"([
      {"name": [{"service": "S"}], "timeout": "$0s", "rateLimit": {"callsPerSecond": 5}},
      {"name": [{"service": "T"}], "rateLimit": {"callsPerSecond": $0}}])";
  const RouteTable before = Parse(absl::Substitute(kRoutes, 1)).value();
  ASSERT_EQ(CountAdmitted(before, "/S/Get") + CountAdmitted(before, "/T/Get"), 6);
  const RouteTable after = Parse(absl::Substitute(kRoutes, 20)).value();
  before.CarryRatesOverTo(after);
  EXPECT_EQ(CountAdmitted(after, "/S/Get"), 0);
  EXPECT_EQ(CountAdmitted(after, "/T/Get"), 20);
}

TEST_F(RouteOptionsTest, MessageSizeComesFromMostSpecificRouteThatSetsIt) {
  const RouteTable routes = Parse(R"([
      {"name": [{"service": "S"}], "pool": "stable", "maxRequestMessageBytes": 10},
      {"name": [{"service": "S", "method": "Get"}], "timeout": "2s"},
      {"name": [{"service": "S", "method": "Upload"}], "maxRequestMessageBytes": 1000}])")
                                .value();
  EXPECT_EQ(routes.Find("/S/Get").limits.max_request_bytes, 10u);
  EXPECT_EQ(routes.Find("/S/Upload").limits.max_request_bytes, 1000u);
}

TEST_F(RouteOptionsTest, ReadsServiceConfigAsGrpcGoDoes) {
  const RouteTable routes = Parse(R"({"loadBalancingPolicy": "round_robin", "MethodConfig": [
      {"Name": [{"Service": "S", "Method": null}], "pool": "stable", "WaitForReady": null,
       "Timeout": "-1s", "maxresponsemessagebytes": 9223372036854775807, "hedgingPolicy": null,
       "RetryPolicy": {"MaxAttempts": 9999999999, "InitialBackoff": ".01s", "MaxBackoff": "+1.s",
                       "BackoffMultiplier": 1.0, "RetryableStatusCodes": ["OK", 4, "CANCELLED"]}},
      {"name": [], "timeout": "1s"}, {"name": null, "timeout": "1s"}]})")
                                .value();
  const RouteRule& rule = *routes.FindNamed("/S/Get");
  EXPECT_EQ(rule.timeout, absl::InfiniteDuration());
  EXPECT_EQ(rule.wait_for_ready, std::nullopt);
  EXPECT_EQ(rule.max_response_bytes, UINT32_MAX);
  EXPECT_EQ(rule.repeat->max_attempts, 5u);
  EXPECT_EQ(rule.repeat->initial_backoff, absl::Milliseconds(10));
  EXPECT_EQ(rule.repeat->max_backoff, absl::Seconds(1));
  EXPECT_EQ(rule.repeat->codes, 1 << 4 | 1 << 1);
  EXPECT_EQ(routes.Find("/Other/Get").rule->timeout, absl::InfiniteDuration());
  EXPECT_THAT(warnings_, ElementsAre(HasSubstr("routes.loadBalancingPolicy: applies only to"),
                                     HasSubstr("routes.MethodConfig[1].name: is empty"),
                                     HasSubstr("routes.MethodConfig[2].name: is empty")));
}

TEST_F(RouteOptionsTest, EachOfManyTenantsInheritsItsOwnPool) {
  std::vector<std::string> entries;
  for (int i = 1; i <= 600; ++i) {
    entries.push_back(absl::Substitute(
        R"({"headers": {"host": "a.test", "tenant": $0}, "pool": "$1"},
           {"headers": {"host": "a.test", "tenant": $0}, "name": [{"service": "S"}],
            "timeout": "$0s"})",
        i, i % 2 == 0 ? "stable" : "canary"));
  }
  const RouteTable routes = Parse("[" + absl::StrJoin(entries, ",") + "]").value();
  const RouteRule* rule =
      routes.Find("/S/Get", Headers({{"host", "a.test"}, {"tenant", "333"}})).rule;
  EXPECT_EQ(rule->timeout, absl::Seconds(333));
  EXPECT_EQ(PoolsOf(rule), "canary");
}

TEST_F(RouteOptionsTest, AcceptsRoutesUpToLimitAndRejectsMore) {
  std::vector<std::string> names;
  for (int i = 0; i < 5000; ++i) names.push_back(absl::Substitute(R"({"service": "S$0"})", i));
  const std::string route = absl::Substitute(
      R"({"name": [$0], "split": {"stable": 1, "canary": 1}})", absl::StrJoin(names, ","));
  EXPECT_EQ(Parse("[" + route + "]").status(), absl::OkStatus());
  EXPECT_THAT(std::string(Parse("[" + route + ", {}]").status().message()),
              HasSubstr("routes[1]: exceeds the limit of 10000 routes"));
}

TEST_F(RouteOptionsTest, NamesKeyOfMalformedRoute) {
  const std::pair<std::string, std::string> cases[] = {
      {R"("headers": ["a"])", "routes[0].headers: must be a map"},
      {R"("headers": {})", "routes[0].headers: must be a map"},
      {R"("headers": {"a b": "c"})", "routes[0].headers.a b: a key is"},
      {R"("headers": {":path": "/"})", "routes[0].headers.:path: a key is"},
      {R"("headers": {"a": null})", "routes[0].headers.a: must be one value"},
      {R"("headers": {"a": ["b"]})", "routes[0].headers.a: must be one value"},
      {R"("headers": {"a": "b\n"})", "routes[0].headers.a: must be one value"},
      {R"("headers": {"a": "b", "A": "c"})", "is listed twice"},
      {R"("headers": {"x-forwarded-client-cert": "a"})", "cannot select a route"},
      {R"("headers": null)", "routes[0].headers: has no value"},
      {R"("headers": {":authority": "*.test"})", "must be HOST or HOST:PORT"},
      {R"("headers": {":authority": "https://a.test"})", "must be HOST or HOST:PORT"},
      {R"("headers": {":authority": "a.test:65536"})", "must be HOST or HOST:PORT"},
      {R"("headers": {":authority": "a", "host": "b"})", "is listed twice"},
      {R"("timeout": "1s", "Timeout": "2s")", "routes[0].timeout: is listed twice"},
      {R"("timeout": "0s")", "routes[0].timeout: must be a positive duration"},
      {R"("split": {"by-user": 1, "by-cart": 1})", "the pools hash different keys (cart, user)"},
      {R"("headers": {"a": "b"}, "rateLimit": {"inherit": false})", "any client could send"},
      {R"("rateLimit": {"inherit": false, "burst": 5})", "callsPerSecond: is missing"},
      {R"("rateLimit": 5)", "routes[0].rateLimit: must be a map"},
      {R"("rateLimit": {"burst": 5})", "routes[0].rateLimit.callsPerSecond: is missing"},
      {R"("rateLimit": {"callsPerSecond": "nan"})", "callsPerSecond: must be a number"},
      {R"("rateLimit": {"callsPerSecond": 1, "burst": 0})", "burst: must be an integer"},
      {R"("longPoll": "maybe")", "routes[0].longPoll: must be true or false"},
      {R"("longPoll": true)", "does not apply to a Synod cluster"},
  };
  for (const auto& [keys, error] : cases)
    EXPECT_THAT(std::string(Parse("[{" + keys + "}]").status().message()), HasSubstr(error));
}

bool Admits(const RouteTable& routes, absl::string_view path, std::vector<std::string> names) {
  return routes.CheckAccess(path, names).ok();
}

TEST_F(RouteOptionsTest, CallMustPassEveryAllowListUnlessItIsExempt) {
  const RouteTable routes = Parse(R"([
      {"allow": ["a", "b", "spiffe://shop/*"]},
      {"name": [{"service": "S"}], "allow": ["a", "c", "spiffe://*"]},
      {"name": [{"service": "S", "method": "Shut"}], "allow": []},
      {"name": [{"service": "S", "method": "Open"}], "allow": {"inherit": false}},
      {"name": [{"service": "S", "method": "Own"}],
       "allow": {"callers": ["d"], "inherit": false}}])")
                                .value();
  EXPECT_TRUE(Admits(routes, "/S/Get", {"a"}));
  EXPECT_TRUE(Admits(routes, "/S/Get", {"x", "spiffe://shop/cart"}));
  EXPECT_TRUE(Admits(routes, "/T/Get", {"b"}));
  for (const char* name : {"b", "c", "A", "ab", "spiffe://shop", "spiffe://other/cart"})
    EXPECT_FALSE(Admits(routes, "/S/Get", {name})) << name;
  EXPECT_FALSE(Admits(routes, "/S/Get", {}));
  EXPECT_FALSE(Admits(routes, "/S/Shut", {"a"}));
  EXPECT_TRUE(Admits(routes, "/S/Open", {}));
  EXPECT_TRUE(Admits(routes, "/S/Own", {"d"}));
  EXPECT_FALSE(Admits(routes, "/S/Own", {"a"}));
  EXPECT_FALSE(Admits(routes, "/S/OPEN", {}));
}

TEST_F(RouteOptionsTest, NoSpellingOfPathEvadesAllowList) {
  const RouteTable routes = Parse(R"([{"allow": [], "name": [
      {"service": "S", "method": "Get"}, {"service": "etcdserverpb.KV", "method": "Put"}]}])")
                                .value();
  for (const char* path :
       {"/S/Get", "/s/get", "S/Get", "//S/Get", "/S/Get/", "/S/Get?a", "/S/%47et", "/T/../S/Get",
        "/S/./Get", "/S/Get;a", "", "/v3/kv/put", "//v3/kv/put"})
    EXPECT_FALSE(Admits(routes, path, {"a"})) << path;
  EXPECT_TRUE(Admits(routes, "/S/Other", {}));
  EXPECT_TRUE(Admits(routes, "/v3/kv/range", {}));
}

TEST_F(RouteOptionsTest, RejectsAllowListThatWouldNotRestrict) {
  for (const char* keys :
       {R"("allow": null)", R"("allow": {})", R"("allow": {"callers": null, "inherit": false})",
        R"("allow": ["a*b"])", R"("allow": [""])", R"("allow": [["a"]])",
        R"("allow": ["a"], "headers": {"b": "c"})"}) {
    EXPECT_THAT(Parse(absl::StrCat("[{", keys, "}]")).status().message(), HasSubstr("allow"))
        << keys;
  }
}

TEST(OwnedPoolOptionsTest, RejectsWhatCouldGiveCallAnotherReplica) {
  const auto error_of = [](const std::string& pool, const std::string& route) {
    PoolFlagValues cluster;
    cluster.backends = "s:1";
    const auto pools = ParsePools(
        cluster, absl::Substitute(R"({"plain": {"backends": "a:1"}, "p": {$0}})", pool), {});
    std::vector<std::string> warnings;
    const absl::Status status =
        pools.ok() ? ParseRoutes("[{" + route + "}]", *pools, warnings).status() : pools.status();
    return std::string(status.message());
  };
  const std::string hashing = R"("exclusive": true, "policy": "ring_hash", )";
  const std::string registry = R"("backends": "etcd:///p")";
  const std::string election = R"("backends": "etcd-election:///p")";
  const std::string plain_route = R"("pool": "p")";

  EXPECT_THAT(error_of(hashing + R"("backends": "a:1")", plain_route), HasSubstr("registry"));
  EXPECT_THAT(error_of(R"("exclusive": true, )" + registry, plain_route), HasSubstr("ring_hash"));
  for (const std::string& pool : {hashing + registry, election}) {
    EXPECT_EQ(error_of(pool, plain_route), "");
    EXPECT_THAT(error_of(pool + R"(, "weights": "a:1=2")", plain_route), HasSubstr("weights"));
    EXPECT_THAT(error_of(pool, plain_route + R"(, "hedgingPolicy": {"maxAttempts": 2})"),
                HasSubstr("only one replica"));
    EXPECT_THAT(error_of(pool, R"("split": {"p": 1, "plain": 1})"), HasSubstr("split"));
  }
}

}  // namespace
}  // namespace synod::balancer
