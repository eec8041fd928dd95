#include "balancer/control/core/registration.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

namespace synod::balancer {
namespace {

TEST(RegistrationTest, AcceptsAddressInEveryForm) {
  for (const char* value :
       {"a:1", " a:1\r\n", R"({"Addr":"a:1"})", R"({"Op":0,"addr":"a:1","Metadata":null})",
        R"({"Addr":"a:1","Metadata":"text"})", R"({"Addr":"a:1","Metadata":{"version":[1]}})"}) {
    const Registration registration = ParseRegistration(value);
    EXPECT_EQ(registration.error, absl::OkStatus()) << value;
    EXPECT_EQ(registration.address, "a:1");
    EXPECT_EQ(registration.attributes, BackendAttributes());
  }
}

TEST(RegistrationTest, ReadsAttributesAsValuesOrStrings) {
  for (const std::string metadata :
       {R"({"weight":5,"zone":"z","drain":true})", R"({"Weight":"5","Zone":"z","Drain":"true"})",
        R"({"weight":5.0,"zone":"z","drain":true})"}) {
    EXPECT_EQ(ParseRegistration(R"({"Addr":"a:1","Metadata":)" + metadata + "}").attributes,
              (BackendAttributes{5, "z", true}));
  }
}

TEST(RegistrationTest, NamesWhatIsInvalid) {
  const std::pair<std::string, std::string> cases[] = {
      {"", "must be host:port"},
      {"a", "must be host:port"},
      {"a:0", "must be host:port"},
      {R"({"Addr":7})", "must be host:port"},
      {R"({"Addr":"a:1","Metadata":{"weight":-1}})", "Metadata.weight"},
      {R"({"Addr":"a:1","Metadata":{"zone":["a"]}})", "Metadata.zone"},
      {R"({"Addr":"a:1","Metadata":{"drain":"soon"}})", "Metadata.drain"},
      {R"({"Addr":)" + std::string(200'000, '['), "nested too deeply"},
  };
  for (const auto& [value, error] : cases)
    EXPECT_THAT(std::string(ParseRegistration(value).error.message()), ::testing::HasSubstr(error));
}

}  // namespace
}  // namespace synod::balancer
