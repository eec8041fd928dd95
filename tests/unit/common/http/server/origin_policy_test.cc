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

TEST(AllowedHostsTest, PageOfSameOriginNeedsAddressOrListedName) {
  const auto post_from = [](const std::string& host) {
    return BrowserRequest({{":authority", host}, {"origin", "http://" + host}});
  };
  for (const char* list : {"", "*", "*,listed.test"})
    EXPECT_TRUE(AllowedHosts(list).MayBeRebinding(post_from("site.test:2379"))) << list;
  for (const char* host : {"localhost:2379", "10.0.0.1:2379", "[::1]:2379", "listed.test"})
    EXPECT_FALSE(AllowedHosts("*,listed.test").MayBeRebinding(post_from(host))) << host;
}

TEST(AllowedHostsTest, OnlyBrowsersAreSuspectedOfRebinding) {
  const auto is_suspected = [](std::map<std::string, std::string> fields) {
    fields.insert({":authority", "site.test:2379"});
    return AllowedHosts().MayBeRebinding(BrowserRequest(fields));
  };
  EXPECT_TRUE(is_suspected({{":method", "GET"}, {"accept-language", ""}}));
  EXPECT_TRUE(is_suspected({{"origin", "null"}}));
  EXPECT_FALSE(is_suspected({{":method", "GET"}}));
  EXPECT_FALSE(is_suspected({}));
  EXPECT_FALSE(is_suspected({{"origin", "http://ui.test"}})) << "--cors decides";
  EXPECT_FALSE(
      is_suspected({{":method", "GET"}, {"accept-language", "*"}, {"sec-fetch-mode", "cors"}}));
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
