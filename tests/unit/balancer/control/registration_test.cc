#include "balancer/control/core/registration.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

namespace synod::balancer {
namespace {

using ::testing::ElementsAre;
using ::testing::Key;

BackendAttributes AttributesOf(const std::string& value) {
  const Registration registration = ParseRegistration(value);
  EXPECT_EQ(registration.error, absl::OkStatus()) << value;
  return registration.backends.at("a:1");
}

TEST(RegistrationTest, AcceptsAddressInEveryForm) {
  for (const char* value :
       {"a:1", " a:1\r\n", R"({"Addr":"a:1"})", R"({"Op":0,"addr":"a:1","Metadata":null})",
        R"({"Addr":"a:1","Metadata":"text"})", R"({"Addr":"a:1","Metadata":{"version":[1]}})"}) {
    const Registration registration = ParseRegistration(value);
    EXPECT_EQ(registration.error, absl::OkStatus()) << value;
    EXPECT_EQ(registration.backends, (DiscoveredBackends{{"a:1", {}}}));
  }
}

TEST(RegistrationTest, ReadsAttributesAsValuesOrStrings) {
  for (const std::string metadata :
       {R"({"weight":5,"zone":"z","drain":true})", R"({"Weight":"5","Zone":"z","Drain":"true"})",
        R"({"weight":5.0,"zone":"z","drain":true})"}) {
    EXPECT_EQ(AttributesOf(R"({"Addr":"a:1","Metadata":)" + metadata + "}"),
              (BackendAttributes{5, "z", true}));
  }
}

TEST(RegistrationTest, ReadsKratosInstanceAndSkipsItsHttpEndpoints) {
  EXPECT_EQ(AttributesOf(R"({"id":"i","name":"cart","version":"v1",
                             "metadata":{"weight":"5","zone":"z"},
                             "endpoints":["http://a:2","grpc://a:1?isSecure=false",
                                          "grpc://b:1"]})"),
            (BackendAttributes{.weight = 5, .zone = "z", .default_weight = 100}));
  EXPECT_THAT(ParseRegistration(R"({"metadata":null,"endpoints":["grpc://[::1]:1"]})").backends,
              ElementsAre(Key("[::1]:1")));
}

TEST(RegistrationTest, PrefersKratosEndpointThatMatchesTlsOfPool) {
  for (const char* value : {R"({"endpoints":["grpcs://tls:1","grpc://plain:1"]})",
                            R"({"endpoints":["grpc://plain:1","grpc://tls:1?isSecure=true"]})"}) {
    EXPECT_THAT(ParseRegistration(value, {}, true).backends, ElementsAre(Key("tls:1")));
    EXPECT_THAT(ParseRegistration(value, {}, false).backends, ElementsAre(Key("plain:1")));
  }
  EXPECT_THAT(ParseRegistration(R"({"endpoints":["grpc://a:1"]})", {}, true).backends,
              ElementsAre(Key("a:1")));
}

TEST(RegistrationTest, ReadsGrpcNodesOfGoMicroService) {
  const Registration registration = ParseRegistration(R"({
      "name":"cart","metadata":{"zone":"z"},"endpoints":[{"name":"Cart.Get","request":null}],
      "nodes":[{"id":"1","address":"a:1","metadata":{"protocol":"grpc","weight":"3"}},
               {"address":"b:1"}, {"address":"c:1","metadata":{"protocol":"mucp"}}]})");
  EXPECT_EQ(registration.error, absl::OkStatus());
  EXPECT_EQ(registration.backends,
            (DiscoveredBackends{{"a:1", {.weight = 3, .zone = "z"}}, {"b:1", {.zone = "z"}}}));
}

TEST(RegistrationTest, ReadsKitexInstanceWhoseZeroWeightIsUnset) {
  EXPECT_EQ(AttributesOf(R"({"network":"tcp","address":"a:1","weight":20,"tags":{"zone":"z"}})"),
            (BackendAttributes{.weight = 20, .zone = "z", .default_weight = 10}));
  EXPECT_EQ(AttributesOf(R"({"network":"tcp","address":"a:1","weight":0,"tags":null})"),
            BackendAttributes{.default_weight = 10});
}

TEST(RegistrationTest, AppliesEachValidFieldAndKeepsTheOthers) {
  const std::string value = R"({"Addr":"a:1","Metadata":{"weight":0.5,"drain":true}})";
  EXPECT_EQ(ParseRegistration(value).backends.at("a:1"), BackendAttributes{.is_draining = true});
  EXPECT_EQ(ParseRegistration(value, {{"a:1", {7, "z"}}}).backends.at("a:1"),
            (BackendAttributes{7, "z", true}));
  EXPECT_EQ(ParseRegistration(value, {{"old:1", {7, "z"}}}).backends,
            (DiscoveredBackends{{"a:1", {.is_draining = true}}}));
}

TEST(RegistrationTest, NamesWhatIsInvalidAndChangesNothing) {
  const std::pair<std::string, std::string> cases[] = {
      {"", "must be host:port"},
      {"a", "must be host:port"},
      {"a:0", "must be host:port"},
      {"{}", "must be host:port"},
      {R"({"Addr":7})", "Addr must be host:port"},
      {R"({"Addr":"a:1","Metadata":{"weight":-1}})", "Metadata.weight"},
      {R"({"Addr":"a:1","Metadata":{"zone":["a"]}})", "Metadata.zone"},
      {R"({"Addr":"a:1","Metadata":{"drain":"soon"}})", "Metadata.drain"},
      {R"({"Addr":)" + std::string(200'000, '['), "nested too deeply"},
      {R"({"endpoints":"grpc://b:1"})", "endpoints must be a list"},
      {R"({"endpoints":["http://b:1",7]})", "no URL that starts with grpc://"},
      {R"({"endpoints":["grpc://b"]})", "address in endpoints must be host:port"},
      {R"({"nodes":[]})", "nodes must be a list"},
      {R"({"nodes":[null]})", "nodes.address must be host:port"},
      {R"({"nodes":[{"address":"b:1","metadata":{"protocol":"mucp"}}]})", "protocol grpc"},
      {R"({"network":"unix","address":"/run/b.sock"})", "address must be host:port"},
  };
  const DiscoveredBackends previous = {{"a:1", {7, "z", true}}};
  for (const auto& [value, error] : cases) {
    const Registration registration = ParseRegistration(value, previous);
    EXPECT_THAT(std::string(registration.error.message()), ::testing::HasSubstr(error));
    EXPECT_EQ(registration.backends, previous) << error;
  }
}

}  // namespace
}  // namespace synod::balancer
