#include "balancer/cluster/requests/client_urls.h"

#include <gtest/gtest.h>

#include <string>

namespace synod::balancer {
namespace {

std::string UrlsFor(const std::string& authority, const std::string& user_agent = "grpc-go/1.60.0",
                    const std::string& scheme = "http") {
  HeaderList request;
  request.Add(":scheme", scheme);
  request.Add(":authority", authority);
  request.Add("user-agent", user_agent);
  return UrlsUsedByClient(request, "10.0.0.2:2379", /*uses_tls=*/false);
}

TEST(ClientUrlsTest, UsesTheNameAndTheSchemeThatTheClientHasUsed) {
  EXPECT_EQ(UrlsFor("lb.example:443", "curl/8", "https"), "https://lb.example:443");
  EXPECT_EQ(UrlsFor("[::1]:2379"), "http://[::1]:2379");
  EXPECT_EQ(UrlsFor("#initially=[a:1;http://b:2]"), "http://a:1,http://b:2");
  EXPECT_EQ(UrlsFor("placeholder"), "http://10.0.0.2:2379");
  EXPECT_EQ(UrlsFor("lb.example", "curl/8", "https"),
            "https://lb.example:443,https://10.0.0.2:2379");
}

TEST(ClientUrlsTest, AddsOwnAddressIfTheClientMayHaveNamedAnotherBalancer) {
  EXPECT_EQ(UrlsFor("10.0.0.1:2379", "grpc-go/1.41.0"),
            "http://10.0.0.1:2379,http://10.0.0.2:2379");
  EXPECT_EQ(UrlsFor("10.0.0.2:2379", "grpc-go/1.41.0"), "http://10.0.0.2:2379");
}

}  // namespace
}  // namespace synod::balancer
