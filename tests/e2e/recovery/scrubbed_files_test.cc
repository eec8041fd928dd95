// Damages the files that a running node reads only in order to scrub them.
#include <filesystem>
#include <string>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/random_damage.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"

namespace synod::e2e {
namespace {

class ScrubbedFilesTest : public ::testing::Test {
 protected:
  bool AwaitOutput(const std::vector<std::string>& arguments, const std::string& text) {
    const testing::Command command = cluster_.CtlCommand(Program("synodctl"), 1, arguments);
    return testing::Await(kTimeout, [&] {
      return absl::StrContains(testing::RunToCompletion(command, kTimeout).output, text);
    });
  }

  bool AwaitMetric(const std::string& text) {
    return testing::Await(kTimeout, [&] {
      return absl::StrContains(testing::HttpGet(cluster_.metrics_address(1), "/metrics").body,
                               text);
    });
  }

  Cluster cluster_{
      {.nodes = 2, .node_flags = {"--scrub-interval=100ms"}, .allow_sync_delays = true}};
};

TEST_F(ScrubbedFilesTest, RestoresSmallFilesWithoutRestart) {
  for (const char* name : {"/log/cluster-uuid", "/log/peer-urls"}) {  // Written in the background.
    ASSERT_TRUE(testing::Await(
        kTimeout, [&] { return std::filesystem::exists(cluster_.data_dir(1) + name); }));
  }
  int repairs = 0;
  for (const char* name : {"cluster-token", "log/cluster-token", "log/identity",
                           "log/identity-copy", "log/cluster-uuid", "log/peer-urls"}) {
    const std::string path = absl::StrCat(cluster_.data_dir(1), "/", name);
    const std::string contents = testing::ReadFile(path);
    std::filesystem::resize_file(path, 3);
    ASSERT_TRUE(AwaitMetric(absl::StrCat("\nsynod_repairs_total ", ++repairs, "\n"))) << name;
    EXPECT_EQ(testing::ReadFile(path), contents);
  }
  EXPECT_TRUE(AwaitOutput({"doctor"}, "damage repaired on n1"));
}

TEST_F(ScrubbedFilesTest, RebuildsStateWithDamagedManifest) {
  ASSERT_EQ(CodeAndMessage(Client(cluster_.endpoint(1)).Put("key", "value", kTimeout)), "0 ");
  for (const auto& entry : std::filesystem::directory_iterator(cluster_.data_dir(1) + "/state")) {
    if (entry.path().filename().string().starts_with("MANIFEST"))
      std::filesystem::resize_file(entry.path(), 10);
  }
  ASSERT_EQ(cluster_.process(1).WaitForExit(kTimeout), 1);
  cluster_.StartNode(1);
  ExpectMembersAgree(cluster_);
}

TEST_F(ScrubbedFilesTest, ReportsFileThatCannotBeRewritten) {
  cluster_.SetDiskFault(1, "fail write identity");
  std::filesystem::resize_file(cluster_.data_dir(1) + "/log/identity", 3);
  EXPECT_TRUE(AwaitOutput({"doctor"}, "damaged files on n1"));
  EXPECT_TRUE(AwaitOutput({"endpoint", "status"}, "member is damaged"));
  EXPECT_TRUE(Client(cluster_.endpoint(1)).Put("key", "value", kTimeout).ok());
}

}  // namespace
}  // namespace synod::e2e
