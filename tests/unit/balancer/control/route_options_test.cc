#include "balancer/config/route_options.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "absl/strings/str_join.h"

namespace synod::balancer {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

class RouteOptionsTest : public ::testing::Test {
 protected:
  absl::StatusOr<RouteTable> Parse(const std::string& routes) {
    const std::string pools = R"({"stable": {"backends": "a:1"}, "canary": {"backends": "b:1"}})";
    PoolFlagValues cluster;
    cluster.backends = "s:1";
    return ParseRoutes(routes, *ParsePools(cluster, pools, {}), warnings_);
  }

  static std::string PoolsOf(const RouteRule* rule) {
    return absl::StrJoin(rule->targets, ",",
                         [](std::string* out, const auto& target) { *out += target.pool; });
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

}  // namespace
}  // namespace synod::balancer
