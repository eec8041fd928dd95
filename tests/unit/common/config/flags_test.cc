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
    flags_.Add("name=NAME", &name_, "a name");
    flags_.Add("verbose", &verbose_, "a switch");
    flags_.Add("threads", &threads_, "a number");
    flags_.BeginGroup("Limits");
    flags_.Add("quota-bytes", AsSize{&quota_bytes_}, "a size");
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

TEST_F(FlagsTest, PathsRejectUrls) {
  std::string path;
  flags_.Add("data-dir=DIR", &path, "a directory");
  flags_.Add("report=FILE", &path, "a file");
  EXPECT_THAT(ParseError({"--data-dir=s3://bucket/x"}), HasSubstr("not a URL"));
  EXPECT_THAT(ParseError({}, {{"SYNOD_TEST_REPORT", "https://host/x"}}), HasSubstr("not a URL"));
  EXPECT_TRUE(Parse({"--name=s3://bucket/x", "--data-dir=n1:2379"}).ok());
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

TEST_F(FlagsTest, DurationNeedsUnit) {
  EXPECT_EQ(ParseError({"--election-timeout=250"}),
            "--election-timeout: \"250\" has no unit; add ms, s, m, h or d");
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

TEST_F(FlagsTest, PassesStructuredValueAsJson) {
  std::string routes;
  flags_.AddStructured("routes", &routes, "");
  ASSERT_TRUE(Parse({"--config-file", WriteConfigFile("routes:\n- name: [{service: a}]\n")}).ok());
  EXPECT_EQ(routes, R"([{"name":[{"service":"a"}]}])");
}

TEST_F(FlagsTest, ReportsWhichFlagsOverrideConfigFile) {
  ASSERT_TRUE(Parse({"--name=line", "--config-file",
                     WriteConfigFile(R"({"policy": "random", "threads": 2})")},
                    {{"SYNOD_TEST_THREADS", "3"}})
                  .ok());
  const std::map<std::string, ConfigSnapshot::OverriddenKey> expected = {
      {"threads", {.file_value = "2", .source = "SYNOD_TEST_THREADS"}}};
  EXPECT_EQ(flags_.snapshot().overridden_keys, expected);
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

TEST_F(FlagsTest, HelpShowsGroupsTypesDefaultsAndExamples) {
  bool fill = true;
  int64_t round_bytes = 3 << 19;
  int64_t odd_bytes = 1'000'001;
  flags_.BeginGroup("Data");
  flags_.Add("fill", &fill, "Preload");
  flags_.Add("round", AsSize{&round_bytes}, "A size");
  flags_.Add("odd", AsSize{&odd_bytes}, std::string(70, 'x'));
  flags_.AddExample("Run", "--fill --name=" + std::string(60, 'n'));
  ::testing::internal::CaptureStdout();
  EXPECT_EQ(*Parse({"--round=1", "--unknown", "--help"}), FlagsOutcome::kExit);
  const std::string output = ::testing::internal::GetCapturedStdout();
  EXPECT_THAT(output, HasSubstr("Examples:\n  # Run\n  synod-test --fill \\\n    --name=nnn"));
  EXPECT_THAT(output, HasSubstr("  --name NAME\n"));
  EXPECT_THAT(output, HasSubstr("  --election-timeout DURATION\n      a duration (default: 1s)\n"));
  EXPECT_THAT(output, HasSubstr(R"(
Data:
  --fill
      Preload (on by default; disable with --fill=false)
  --round SIZE
      A size (default: 1.5MiB)
)"));
  EXPECT_THAT(output, HasSubstr("x\n      (default: 1000001)\n"));
}

TEST_F(FlagsTest, AcceptsSizesWithUnitsFromEverySource) {
  std::optional<int64_t> log_bytes;
  flags_.Add("log-bytes", AsSizeOrAuto{&log_bytes}, "");
  ASSERT_TRUE(Parse({"--quota-bytes=8GiB"}, {{"SYNOD_TEST_LOG_BYTES", "500MB"}}).ok());
  EXPECT_EQ(quota_bytes_, int64_t{8} << 30);
  EXPECT_EQ(log_bytes, 500'000'000);
  ASSERT_TRUE(
      Parse({"--config-file", WriteConfigFile("quota-bytes: 1.5Ki\nlog-bytes: auto")}).ok());
  EXPECT_EQ(quota_bytes_, 1536);
  EXPECT_EQ(log_bytes, std::nullopt);
  EXPECT_THAT(ParseError({"--quota-bytes=8gigs"}), HasSubstr("\"8gigs\" is not a size; use 8GiB"));
}

TEST_F(FlagsTest, RejectsUnknownNamesAndListsAllowedOnes) {
  EXPECT_THAT(ParseError({"--nmae=a"}),
              HasSubstr("unknown flag --nmae (did you mean --name?); allowed: --check-config, "));
  EXPECT_THAT(ParseError({"--password=a"}), HasSubstr("unknown flag --password; allowed: "));
  EXPECT_THAT(ParseError({"stray"}), HasSubstr("unexpected argument \"stray\""));
  EXPECT_THAT(ParseError({}, {{"SYNOD_TEST_NMAE", "a"}}),
              HasSubstr("unknown environment variable SYNOD_TEST_NMAE (did you mean "
                        "SYNOD_TEST_NAME?); allowed: "));
  EXPECT_THAT(ParseError({"--config-file", WriteConfigFile(R"({"nmae": "a"})")}),
              HasSubstr("unknown key \"nmae\" (did you mean name?); allowed: "));
}

TEST_F(FlagsTest, IgnoresEnvironmentVariablesWithOtherPrefix) {
  EXPECT_TRUE(Parse({}, {{"SYNOD_TESTS", "5"}, {"SYNOD_OTHER_NAME", "a"}}).ok());
}

TEST_F(FlagsTest, InvalidValueErrorMentionsSource) {
  EXPECT_THAT(ParseError({"--threads=many"}), HasSubstr("--threads: \"many\" is not an integer"));
  EXPECT_THAT(ParseError({"--threads=5000000000"}), HasSubstr("is not in the range"));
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
