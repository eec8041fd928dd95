// Tests `backup keygen`, and the encryption flags of the `snapshot` commands.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <nlohmann/json.hpp>

#include "tests/e2e/support/cluster.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;

class EncryptedSnapshotTest : public ::testing::Test {
 protected:
  testing::ProcessResult Ctl(const std::vector<std::string>& arguments) const {
    return testing::RunToCompletion(cluster_.CtlCommand(Program("synodctl"), 0, arguments),
                                    absl::Minutes(1));
  }

  std::string OutputOf(const std::vector<std::string>& arguments) const {
    const testing::ProcessResult result = Ctl(arguments);
    EXPECT_EQ(result.exit_code, 0) << result.error;
    return result.output;
  }

  // Creates a key file, and returns the flag that encrypts for it.
  std::string NewRecipient(const std::string& name) const {
    const std::string output = OutputOf({"backup", "keygen", directory_ / name});
    return "--recipient=" + output.substr(0, output.find('\n'));
  }

  std::string IdentityFlag(const std::string& name) const {
    return "--identity=" + directory_ / name;
  }

  const testing::TempDir directory_;
  Cluster cluster_{{.nodes = 1}};
};

TEST_F(EncryptedSnapshotTest, EveryRecipientReadsEveryKindOfDestination) {
  OutputOf({"put", "key", "confidential"});
  const std::string status = OutputOf({"snapshot", "status", cluster_.SaveBackup()});
  const std::string alice = NewRecipient("alice");
  const std::string bob = NewRecipient("bob");
  OutputOf({"snapshot", "save", alice, bob, directory_ / "file"});
  testing::WriteFile(directory_ / "stdout", OutputOf({"snapshot", "save", "-", alice, bob}));
  const std::string scheduled = nlohmann::json::parse(OutputOf(
      {"snapshot", "save", "--dir", directory_ / "dir", alice, bob, "-w", "json"}))["path"];
  for (const std::string& path : {directory_ / "file", directory_ / "stdout", scheduled}) {
    EXPECT_THAT(Ctl({"snapshot", "status", path}).error, HasSubstr("--identity"));
    for (const char* name : {"alice", "bob"}) {
      EXPECT_EQ(OutputOf({"snapshot", "status", path, IdentityFlag(name)}), status);
    }
  }
}

// Tier: default
TEST_F(EncryptedSnapshotTest, RestoresOnlyIntactFileWithMatchingKey) {
  OutputOf({"put", "key", "confidential"});
  const std::string intact = OutputOf({"snapshot", "save", "-", NewRecipient("alice")});
  NewRecipient("bob");
  EXPECT_THAT(Ctl({"backup", "keygen", directory_ / "alice"}).error, HasSubstr("exists"));
  const std::string data_dir = directory_ / "data";
  const auto restore = [&](const std::string& contents, const std::string& key) {
    testing::WriteFile(directory_ / "file", contents);
    return Ctl(
        {"snapshot", "restore", directory_ / "file", IdentityFlag(key), "--data-dir", data_dir});
  };
  std::string damaged = intact;
  damaged.back() ^= 1;
  EXPECT_THAT(restore(intact, "bob").error, HasSubstr("wrong key"));
  EXPECT_THAT(restore(intact, "missing").error, HasSubstr("No such file"));
  EXPECT_THAT(restore(damaged, "alice").error, HasSubstr("damaged"));
  EXPECT_THAT(restore(intact.substr(0, intact.size() - 1), "alice").error, HasSubstr("truncated"));
  EXPECT_FALSE(std::filesystem::exists(data_dir));
  ASSERT_EQ(restore(intact, "alice").exit_code, 0);
  OutputOf({"recover", data_dir, "--snapshot", directory_ / "plain"});
  EXPECT_THAT(testing::ReadFile(directory_ / "plain"), HasSubstr("confidential"));
}

// An unset shell variable must not turn encryption off.
TEST_F(EncryptedSnapshotTest, RejectsEmptyRecipient) {
  const std::string path = directory_ / "file";
  EXPECT_NE(Ctl({"snapshot", "save", path, "--recipient="}).exit_code, 0);
  EXPECT_NE(Ctl({"snapshot", "save", path, "--recipient", ""}).exit_code, 0);
  EXPECT_FALSE(std::filesystem::exists(path));
}

}  // namespace
}  // namespace synod::e2e
