#include "common/http/server/origin_policy.h"

#include <gtest/gtest.h>

#include <map>
#include <string>

namespace synod {
namespace {

// Returns the headers of a plaintext POST request to localhost:2379. The entries of `fields` are
// added to the default headers and take precedence over them.
HeaderList BrowserRequest(std::map<std::string, std::string> fields) {
  fields.insert({{":method", "POST"}, {":scheme", "http"}, {":authority", "localhost:2379"}});
  HeaderList request;
  for (const auto& [name, value] : fields) request.Add(name, value);
  return request;
}

TEST(AllowedHostsTest, AllowsOnlyListedHostsOnAnyPort) {
  const AllowedHosts hosts("localhost, ::1,10.0.0.1");
  for (const char* host : {"localhost", "LocalHost:1", "[::1]:2379", "[::1]", "10.0.0.1:80"}) {
    EXPECT_TRUE(hosts.Allows(BrowserRequest({{":authority", host}}))) << host;
  }
  for (const char* host : {"", "evil.test", "localhost.evil.test:2379", "[::2]:2379"}) {
    EXPECT_FALSE(hosts.Allows(BrowserRequest({{":authority", host}}))) << host;
  }
  for (const char* allowed_list : {"", "*", "a,*"}) {
    EXPECT_TRUE(AllowedHosts(allowed_list).Allows(BrowserRequest({}))) << allowed_list;
  }
}

TEST(AllowedHostsTest, ExemptsTlsAndGrpcClientsButNotBrowsers) {
  const AllowedHosts hosts("other");
  EXPECT_TRUE(hosts.Allows(BrowserRequest({{":scheme", "https"}})));
  EXPECT_TRUE(hosts.Allows(BrowserRequest({{"content-type", "application/grpc"}})));
  EXPECT_FALSE(hosts.Allows(
      BrowserRequest({{"content-type", "application/grpc"}, {"origin", "http://localhost:2379"}})));
  EXPECT_FALSE(
      hosts.Allows(BrowserRequest({{"content-type", "application/grpc"}, {":method", "GET"}})));
}

TEST(AllowedOriginsTest, AllowsSameOriginAndListedOrigins) {
  const AllowedOrigins origins("https://ui.test/");
  EXPECT_TRUE(origins.Allows(BrowserRequest({})));
  for (const char* origin : {"http://localhost:2379", "https://ui.test"}) {
    EXPECT_TRUE(origins.Allows(BrowserRequest({{"origin", origin}}))) << origin;
  }
  for (const char* origin : {"", "null", "http://ui.test", "http://localhost:8080"}) {
    EXPECT_FALSE(origins.Allows(BrowserRequest({{"origin", origin}}))) << origin;
    EXPECT_TRUE(AllowedOrigins("*").Allows(BrowserRequest({{"origin", origin}}))) << origin;
  }
}

}  // namespace
}  // namespace synod
