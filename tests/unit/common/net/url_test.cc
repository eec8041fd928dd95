#include "common/net/url.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace synod {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

TEST(HostPortTest, RoundTrips) {
  for (const char* text : {"127.0.0.1:2379", "localhost:0", "[::1]:2380", "[fe80::1%eth0.7]:2380",
                           "n1.synod-peers:65535"}) {
    const auto parsed = ParseHostPort(text);
    ASSERT_TRUE(parsed.ok()) << parsed.status();
    EXPECT_EQ(parsed->ToString(), text);
  }
  EXPECT_EQ(ParseHostPort("[::1]:2380")->host, "::1");
}

TEST(HostPortTest, DescribesParseErrors) {
  const std::pair<const char*, const char*> cases[] = {
      {"localhost", "has no port"},
      {":2379", "has no host"},
      {"a:65536", "number from 0 to 65535"},
      {"a:", "number from 0 to 65535"},
      {"a:+1", "number from 0 to 65535"},
      {"::1:2379", "without brackets"},
      {"http://127.0.0.1:1", "is a URL; expected host:port"},
      {"[::1:2379", "unclosed"},
      {"[abc]:1", "invalid IPv6 address"},
      {"[fe80::1%]:1", "invalid IPv6 address"},
      {"[eth0%fe80::1]:1", "invalid IPv6 address"},
      {"a b:1", "invalid character"},
      {"", "has no port"},
  };
  for (const auto& [text, expected_error] : cases) {
    const auto parsed = ParseHostPort(text);
    EXPECT_EQ(parsed.status().code(), absl::StatusCode::kInvalidArgument) << text;
    EXPECT_THAT(std::string(parsed.status().message()), HasSubstr(expected_error)) << text;
  }
}

TEST(UrlTest, ParsesLists) {
  const auto urls = ParseUrlList("http://127.0.0.1:2379,https://n1:1");
  ASSERT_TRUE(urls.ok()) << urls.status();
  EXPECT_THAT(*urls, ElementsAre(Url{"http", {"127.0.0.1", 2379}}, Url{"https", {"n1", 1}}));
}

TEST(UrlTest, DescribesParseErrors) {
  const std::pair<const char*, const char*> cases[] = {
      {"127.0.0.1:2379", "is not a URL; expected http://host:port"},
      {"ftp://a:1", "scheme other than http and https"},
      {"unix://a:1", "is a Unix domain socket"},
      {"http://a:1/path", "must not contain a path, query, or user"},
      {"http://user@a:1", "must not contain a path, query, or user"},
      {"http://a", "has no port"},
      {" , ", "is not a URL"},
      {"", "is not a URL"},
  };
  for (const auto& [text, expected_error] : cases) {
    const auto parsed = ParseUrlList(text);
    EXPECT_EQ(parsed.status().code(), absl::StatusCode::kInvalidArgument) << text;
    EXPECT_THAT(std::string(parsed.status().message()), HasSubstr(expected_error)) << text;
  }
}

TEST(UrlTest, NormalizesPeerUrlsAndEnforcesLimits) {
  EXPECT_EQ(*NormalizePeerUrls({"https://b:1", "http://a:01", "https://b:1"}),
            (std::vector<std::string>{"http://a:1", "https://b:1"}));
  EXPECT_FALSE(NormalizePeerUrls({}).ok());
  EXPECT_FALSE(NormalizePeerUrls({"http://a:0"}).ok());
  EXPECT_FALSE(NormalizePeerUrls({"http://" + std::string(512, 'a') + ":1"}).ok());
  EXPECT_FALSE(NormalizePeerUrls(std::vector<std::string>(17, "http://a:1")).ok());
}

TEST(ListenerTest, RejectsConflictingAddresses) {
  const struct {
    HostPort first, second;
    bool is_compatible;
  } cases[] = {
      {{"127.0.0.1", 1}, {"127.0.0.1", 2}, true}, {{"127.0.0.1", 1}, {"127.0.0.2", 1}, true},
      {{"127.0.0.1", 0}, {"127.0.0.1", 0}, true}, {{"127.0.0.1", 1}, {"127.0.0.1", 1}, false},
      {{"0.0.0.0", 1}, {"127.0.0.1", 1}, false},  {{"127.0.0.1", 1}, {"::", 1}, false},
      {{"0.0.0.0", 1}, {"127.0.0.1", 2}, true},
  };
  for (const auto& [first, second, is_compatible] : cases) {
    EXPECT_EQ(
        CheckNoAddressConflicts({{"listen", first}, {"other", {"127.0.0.1", 9}}, {"admin", second}})
            .ok(),
        is_compatible)
        << first.ToString() << " " << second.ToString();
  }
  EXPECT_EQ(CheckNoAddressConflicts({{"listen", {"a", 1}}, {"admin", {"a", 1}}}).message(),
            "--admin: a:1 conflicts with --listen (a:1); use a different port for each listener");
}

TEST(ClusterTest, GroupsUrlsByNameInInputOrder) {
  const auto members = ParseCluster("n2=http://b:1,n1=http://a:1,n2=http://c:1");
  ASSERT_TRUE(members.ok()) << members.status();
  EXPECT_THAT(*members, ElementsAre(ClusterMember{"n2", {{"http", {"b", 1}}, {"http", {"c", 1}}}},
                                    ClusterMember{"n1", {{"http", {"a", 1}}}}));
}

TEST(ClusterTest, DescribesParseErrors) {
  const std::pair<const char*, const char*> cases[] = {
      {"http://a:1", "is not a valid member; expected name=http://host:port"},
      {"=http://a:1", "is not a valid member"},
      {"n1=", "is not a valid member"},
      {"n1=a:1", "is not a URL"},
      {"n1=http://a:1,n2=http://a:1", "listed more than once"},
  };
  for (const auto& [text, expected_error] : cases) {
    const auto parsed = ParseCluster(text);
    EXPECT_EQ(parsed.status().code(), absl::StatusCode::kInvalidArgument) << text;
    EXPECT_THAT(std::string(parsed.status().message()), HasSubstr(expected_error)) << text;
  }
}

TEST(UrlTest, ServerUrlMayNameUnixSocket) {
  const auto urls =
      ParseServerUrlList("unix:///run/a, unixs://localhost:0,unix:b,https://c:1,unix://b");
  ASSERT_TRUE(urls.ok()) << urls.status();
  const std::vector<ServerUrl> expected = {{.socket_path = "/run/a"},
                                           {.tls = true, .socket_path = "localhost:0"},
                                           {.socket_path = "b"},
                                           {.tls = true, .address = {"c", 1}}};
  EXPECT_EQ(*urls, expected);
  EXPECT_FALSE(ParseServerUrl("unix://").ok());
  EXPECT_FALSE(ParseServerUrl("unix://" + std::string(108, 'a')).ok());
  EXPECT_FALSE(NormalizePeerUrls({"unix:///run/a"}).ok()) << "peers are dialed only over TCP";
}

}  // namespace
}  // namespace synod
