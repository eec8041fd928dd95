#include "common/config/flags.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdio>
#include <fstream>

namespace synod {
namespace {

using ::testing::HasSubstr;
using Environment = std::map<std::string, std::string>;

// Defines one flag of each type, with a default value.
class FlagsTest : public ::testing::Test {
 protected:
  FlagsTest() {
    flags_.Add("name", &name_, "a name");
    flags_.Add("verbose", &verbose_, "a switch");
    flags_.Add("threads", &threads_, "a number");
    flags_.Add("quota-bytes", &quota_bytes_, "a big number");
    flags_.Add("election-timeout", &timeout_, "a duration");
    flags_.AddChoice("policy", &policy_, {"random", "weighted"}, "a choice");
  }

  ~FlagsTest() override { std::remove(config_path_.c_str()); }

  absl::StatusOr<FlagsOutcome> Parse(std::vector<const char*> arguments,
                                     const Environment& environment = {}) {
    arguments.insert(arguments.begin(), "synod-test");
    return flags_.Parse(static_cast<int>(arguments.size()), arguments.data(), environment);
  }

  std::string ParseError(const std::vector<const char*>& arguments,
                         const Environment& environment = {}) {
    const auto outcome = Parse(arguments, environment);
    EXPECT_EQ(outcome.status().code(), absl::StatusCode::kInvalidArgument);
    return std::string(outcome.status().message());
  }

  const char* WriteConfigFile(const std::string& content) {
    std::ofstream(config_path_) << content;
    return config_path_.c_str();
  }

  std::string name_ = "default";
  bool verbose_ = false;
  int threads_ = 1;
  int64_t quota_bytes_ = 0;
  absl::Duration timeout_ = absl::Seconds(1);
  std::string policy_ = "random";
  Flags flags_{"synod-test", "SYNOD_TEST", "A test."};
  const std::string config_path_ = ::testing::TempDir() + "flags_test_" +
                                   ::testing::UnitTest::GetInstance()->current_test_info()->name() +
                                   ".json";
};

TEST_F(FlagsTest, KeepsDefaultsWithoutArguments) {
  ASSERT_EQ(*Parse({}), FlagsOutcome::kRun);
  EXPECT_EQ(name_, "default");
  EXPECT_EQ(timeout_, absl::Seconds(1));
}

TEST_F(FlagsTest, AcceptsSpaceAndEqualsSyntax) {
  ASSERT_TRUE(Parse({"--name", "a", "--threads=4", "--verbose", "--quota-bytes=5000000000",
                     "--election-timeout=1500ms", "--policy=weighted"})
                  .ok());
  EXPECT_EQ(name_, "a");
  EXPECT_EQ(threads_, 4);
  EXPECT_TRUE(verbose_);
  EXPECT_EQ(quota_bytes_, 5'000'000'000);
  EXPECT_EQ(timeout_, absl::Milliseconds(1500));
  EXPECT_EQ(policy_, "weighted");
}

TEST_F(FlagsTest, MissingValueDoesNotConsumeNextFlag) {
  const std::string missing_value_error = "--name: missing value; use --name=VALUE";
  EXPECT_EQ(ParseError({"--name=", "--check-config"}), missing_value_error);
  EXPECT_EQ(ParseError({"--name", "--check-config"}), missing_value_error);
  EXPECT_EQ(ParseError({"--threads=2", "--name="}), missing_value_error);
  EXPECT_EQ(ParseError({"--name"}), missing_value_error);
  EXPECT_EQ(ParseError({"--verbose="}), "--verbose: missing value; use --verbose=VALUE");
  ASSERT_TRUE(Parse({"--quota-bytes", "-1", "--name", "a="}).ok());
  EXPECT_EQ(quota_bytes_, -1);
  EXPECT_EQ(name_, "a=");
}

TEST_F(FlagsTest, BooleanFlagAcceptsValue) {
  verbose_ = true;
  ASSERT_TRUE(Parse({"--verbose=false"}).ok());
  EXPECT_FALSE(verbose_);
}

TEST_F(FlagsTest, AcceptsSyntaxOfGo) {
  EXPECT_EQ(*Parse({"-name", "a", "-threads=4", "-verbose=T", "-check-config"}),
            FlagsOutcome::kCheckConfig);
  EXPECT_EQ(name_, "a");
  EXPECT_EQ(threads_, 4);
  EXPECT_TRUE(verbose_);
  EXPECT_THAT(ParseError({"-name", "-verbose"}), HasSubstr("--name: missing value"));
  EXPECT_THAT(ParseError({"--verbose", "false"}), HasSubstr("unexpected argument \"false\""));
}

TEST_F(FlagsTest, IgnoresServiceVariablesOfKubernetes) {
  EXPECT_TRUE(Parse({}, {{"SYNOD_TEST_SERVICE_HOST", "10.96.0.5"},
                         {"SYNOD_TEST_SERVICE_PORT_CLIENT", "2379"},
                         {"SYNOD_TEST_PORT", "tcp://10.96.0.5:2379"},
                         {"SYNOD_TEST_0_PORT_2379_TCP_PROTO", "tcp"}})
                  .ok());
  EXPECT_THAT(ParseError({}, {{"SYNOD_TEST_PORT", "2379"}}), HasSubstr("unknown environment"));
}

TEST_F(FlagsTest, UnitlessDurationIsMilliseconds) {
  ASSERT_TRUE(Parse({"--election-timeout=250"}).ok());
  EXPECT_EQ(timeout_, absl::Milliseconds(250));
}

TEST_F(FlagsTest, LastValueOfRepeatedFlagWins) {
  ASSERT_TRUE(Parse({"--name=a", "--name=b"}).ok());
  EXPECT_EQ(name_, "b");
}

TEST_F(FlagsTest, PrecedenceIsFlagThenEnvironmentThenFileThenDefault) {
  const char* file = WriteConfigFile(R"({
    // Comments are allowed.
    "name": "file", "threads": 2, "quota-bytes": 7, "verbose": true
  })");
  ASSERT_TRUE(Parse({"--config-file", file, "--name=flag"},
                    {{"SYNOD_TEST_NAME", "environment"}, {"SYNOD_TEST_THREADS", "3"}})
                  .ok());
  EXPECT_EQ(name_, "flag");
  EXPECT_EQ(threads_, 3);
  EXPECT_EQ(quota_bytes_, 7);
  EXPECT_TRUE(verbose_);
  EXPECT_EQ(policy_, "random");
}

TEST_F(FlagsTest, ReadsConfigFilePathFromEnvironment) {
  const char* file = WriteConfigFile(R"({"election-timeout": "2s"})");
  ASSERT_TRUE(Parse({}, {{"SYNOD_TEST_CONFIG_FILE", file}}).ok());
  EXPECT_EQ(timeout_, absl::Seconds(2));
}

TEST_F(FlagsTest, ReadFileReturnsCurrentContents) {
  ASSERT_TRUE(Parse({"--config-file", WriteConfigFile(R"({"policy": "random"})")}).ok());
  WriteConfigFile(R"({"policy": "weighted"})");
  const auto values = flags_.ReadFile();
  ASSERT_TRUE(values.ok());
  EXPECT_EQ(*values, (std::map<std::string, std::string>{{"policy", "weighted"}}));
}

TEST_F(FlagsTest, ReportsWhichFlagsOverrideConfigFile) {
  ASSERT_TRUE(Parse({"--name=line", "--config-file",
                     WriteConfigFile(R"({"policy": "random", "threads": 2})")},
                    {{"SYNOD_TEST_THREADS", "3"}})
                  .ok());
  EXPECT_TRUE(flags_.OverridesFile("name"));
  EXPECT_TRUE(flags_.OverridesFile("threads"));
  EXPECT_FALSE(flags_.OverridesFile("policy"));
  EXPECT_FALSE(flags_.OverridesFile("verbose"));
}

TEST_F(FlagsTest, RecognizesCheckConfigFlag) {
  EXPECT_EQ(*Parse({"--check-config"}), FlagsOutcome::kCheckConfig);
}

TEST_F(FlagsTest, HelpAndVersionFlagsPrintTextAndExit) {
  ::testing::internal::CaptureStdout();
  EXPECT_EQ(*Parse({"--help"}), FlagsOutcome::kExit);
  EXPECT_EQ(*Parse({"--version"}), FlagsOutcome::kExit);
  const std::string output = ::testing::internal::GetCapturedStdout();
  EXPECT_THAT(output, HasSubstr("--election-timeout"));
  EXPECT_THAT(output, HasSubstr("random|weighted"));
  EXPECT_THAT(output, HasSubstr("synod-test "));
}

TEST_F(FlagsTest, RejectsUnknownNamesAndListsAllowedOnes) {
  EXPECT_THAT(ParseError({"--nmae=a"}),
              HasSubstr("unknown flag --nmae=a; allowed: --config-file, "));
  EXPECT_THAT(ParseError({"stray"}), HasSubstr("unexpected argument \"stray\""));
  EXPECT_THAT(ParseError({}, {{"SYNOD_TEST_NMAE", "a"}}),
              HasSubstr("unknown environment variable SYNOD_TEST_NMAE; allowed: "));
  EXPECT_THAT(ParseError({"--config-file", WriteConfigFile(R"({"nmae": "a"})")}),
              HasSubstr("unknown key \"nmae\"; allowed: "));
}

TEST_F(FlagsTest, IgnoresEnvironmentVariablesWithOtherPrefix) {
  EXPECT_TRUE(Parse({}, {{"SYNOD_TESTS", "5"}, {"SYNOD_OTHER_NAME", "a"}}).ok());
}

TEST_F(FlagsTest, InvalidValueErrorMentionsSource) {
  EXPECT_THAT(ParseError({"--threads=many"}), HasSubstr("--threads: \"many\" is not a valid"));
  EXPECT_THAT(ParseError({"--threads=5000000000"}), HasSubstr("32-bit integer"));
  EXPECT_THAT(ParseError({"--verbose=perhaps"}), HasSubstr("not true or false"));
  EXPECT_THAT(ParseError({"--election-timeout=soon"}), HasSubstr("is not a duration"));
  EXPECT_THAT(ParseError({"--election-timeout=-1s"}), HasSubstr("negative"));
  EXPECT_THAT(ParseError({"--policy=best"}), HasSubstr("is not one of: random, weighted"));
  EXPECT_THAT(ParseError({"--name"}), HasSubstr("--name"));
  EXPECT_THAT(ParseError({}, {{"SYNOD_TEST_THREADS", "x"}}),
              HasSubstr("SYNOD_TEST_THREADS: \"x\""));
  EXPECT_THAT(ParseError({"--config-file", WriteConfigFile(R"({"threads": []})")}),
              HasSubstr("key \"threads\""));
  EXPECT_THAT(ParseError({"--config-file", WriteConfigFile(R"({"threads": 1, "threads": 2})")}),
              HasSubstr("duplicate key \"threads\""));
  EXPECT_THAT(ParseError({"--config-file", WriteConfigFile("{")}),
              HasSubstr(": parse error at line 1"));
  EXPECT_THAT(ParseError({"--config-file", "/"}), HasSubstr("--config-file /: is a directory"));
  EXPECT_THAT(ParseError({"--config-file", WriteConfigFile("[]")}), HasSubstr("not a JSON object"));
  EXPECT_THAT(ParseError({"--config-file", "/no/such/file"}), HasSubstr("cannot be read"));
}

TEST_F(FlagsTest, RejectsInvalidFileValueEvenIfOverridden) {
  EXPECT_THAT(ParseError({"--threads=2", "--config-file", WriteConfigFile(R"({"threads": "x"})")}),
              HasSubstr("key \"threads\""));
}

}  // namespace
}  // namespace synod
