// Tests malformed HTTP requests that are sent through a real balancer to a real node.
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/process/http_get.h"

namespace synod::e2e {
namespace {

class MalformedRequestsTest : public ::testing::Test {
 protected:
  // Sends a put with the additional `curl_flags` and returns the HTTP status code.
  std::string Put(const std::vector<std::string>& curl_flags) const {
    testing::Command curl{{"curl", "-s", "-o", "/dev/null", "-w", "%{http_code}", "-d",
                           R"({"key":"YQ=="})",
                           "http://" + cluster_.balancer_address() + "/v3/kv/put"}};
    curl.argv.insert(curl.argv.end(), curl_flags.begin(), curl_flags.end());
    return testing::RunToCompletion(curl, absl::Seconds(20)).output;
  }

  const Cluster cluster_{{.nodes = 1}};
};

TEST_F(MalformedRequestsTest, BalancerOrNodeRejectsOversizedHeadersWith431) {
  // The balancer adds headers of its own, so some requests are within the balancer's size limit
  // but exceed the node's.
  int successful_puts = 0;
  for (size_t size = 15'400; size <= 16'100; size += 25) {
    const std::string status = Put({"-H", "cookie: " + std::string(size, 'c')});
    EXPECT_THAT(status, ::testing::AnyOf("200", "431")) << size;
    successful_puts += status == "200";
  }
  EXPECT_GT(successful_puts, 0);
  const testing::ProcessResult range_result =
      testing::RunToCompletion({{"curl", "-s", "-d", R"({"key":"YQ=="})",
                                 "http://" + cluster_.balancer_address() + "/v3/kv/range"}},
                               absl::Seconds(20));
  EXPECT_THAT(range_result.output,
              ::testing::HasSubstr("\"version\":\"" + std::to_string(successful_puts) + "\""));
}

TEST_F(MalformedRequestsTest, ClientErrorsDoNotCountAsBackendFailures) {
  EXPECT_EQ(Put({"-X", "PUT"}), "405");
  EXPECT_EQ(Put({"-H", "synod-min-revision: x"}), "400");
  EXPECT_EQ(Put({"-H", "cookie: " + std::string(20'000, 'c')}), "431");
  const auto state =
      nlohmann::json::parse(testing::HttpGet(cluster_.admin_address(), "/state").body);
  EXPECT_EQ(state["backends"][0]["failures_total"], 0);
}

}  // namespace
}  // namespace synod::e2e
