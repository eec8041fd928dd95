#include "common/limits/resource_limits.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <map>
#include <string>

#include "tests/support/process/temp_dir.h"

namespace synod {
namespace {

using ::testing::FieldsAre;

// Returns the limits on a machine with 64 CPUs and 9000 bytes. `files` are below /sys/fs/cgroup.
ResourceLimits LimitsWith(const std::string& memberships,
                          const std::map<std::string, std::string>& files) {
  const testing::TempDir root;
  const auto write = [&](const std::string& name, const std::string& contents) {
    std::filesystem::create_directories(std::filesystem::path(root / name).parent_path());
    std::ofstream(root / name) << contents << "\n";
  };
  write("proc/self/cgroup", memberships);
  for (const auto& [name, contents] : files) write("sys/fs/cgroup/" + name, contents);
  return ResourceLimits{.cpus = 64, .memory_bytes = 9000}.WithinCgroup(root.path());
}

TEST(ResourceLimitsTest, UsesLowestLimitOfCgroupV2AndItsAncestors) {
  EXPECT_THAT(LimitsWith("0::/slice/unit", {{"slice/memory.max", "2000"},
                                            {"slice/cpu.max", "max 100000"},
                                            {"slice/unit/memory.max", "3000"},
                                            {"slice/unit/cpu.max", "150000 100000"}}),
              FieldsAre(2, 2000u));
}

TEST(ResourceLimitsTest, ReadsCgroupV1MountedInContainer) {
  EXPECT_THAT(LimitsWith("4:memory:/pods/a\n3:cpu,cpuacct:/pods/a",
                         {{"memory/memory.limit_in_bytes", "1000"},
                          {"cpu,cpuacct/cpu.cfs_quota_us", "10000"},
                          {"cpu,cpuacct/cpu.cfs_period_us", "100000"}}),
              FieldsAre(1, 1000u));
}

TEST(ResourceLimitsTest, UsesFewerCpusIfThreadsAreLimited) {
  EXPECT_EQ(LimitsWith("0::/", {{"pids.max", "1024"}}).cpus, 64);
  EXPECT_EQ(LimitsWith("0::/", {{"pids.max", "128"}}).cpus, 16);
  EXPECT_EQ(LimitsWith("5:pids:/", {{"pids/pids.max", "64"}}).cpus, 1);
}

TEST(ResourceLimitsTest, IgnoresAbsentAndMalformedLimits) {
  EXPECT_THAT(LimitsWith("junk\n0::/\n1:cpu:/", {{"memory.max", "max"},
                                                 {"cpu.max", "100 0"},
                                                 {"cpu/cpu.cfs_quota_us", "-1"},
                                                 {"cpu/cpu.cfs_period_us", "100000"}}),
              FieldsAre(64, 9000u));
}

}  // namespace
}  // namespace synod
