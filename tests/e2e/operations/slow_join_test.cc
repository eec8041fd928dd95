// Members that catch up over slow or distant links. If SYNOD_E2E_FULL_SIZE is set,
// JoinUnderLoadTest uses databases of hundreds of megabytes and takes several minutes.
#include <atomic>
#include <cstdint>
#include <cstdlib>
#include <filesystem>
#include <iostream>
#include <map>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "absl/time/clock.h"
#include "common/base/random.h"
#include "gmock/gmock.h"
#include "tests/e2e/operations/auto_cluster.h"
#include "tests/support/await.h"

namespace synod::e2e {
namespace {

using ::testing::ElementsAre;

class SlowLinkTest : public AutoCluster {
 protected:
  static constexpr int64_t kMB = 1'000'000;
  static constexpr int64_t kValueBytes = 100'000;
  // Includes a flush, which must precede a truncation.
  static constexpr int kMoreThanLogLimitMb = 280;

  SlowLinkTest() {
    initial_members_ = {1};
    for (const int node : {1, 2, 3}) AddPeerRelay(node);
    Random random(1);
    for (char& byte : value_) byte = static_cast<char>(random.Below(256));
  }

  // A rate of 0 is unlimited.
  void SetLinks(int mb_per_second, absl::Duration round_trip = absl::ZeroDuration()) {
    for (const int node : {1, 2, 3}) {
      peer_relay(node).SetBytesPerSecond(mb_per_second * kMB);
      peer_relay(node).SetDelay(round_trip);
    }
  }

  void Put(Client& client) {
    const grpc::Status status = client.Put(absl::StrCat(puts_++), value_, kTimeout);
    EXPECT_TRUE(status.ok()) << status.error_message();
  }

  void Write(int megabytes) {
    Client client(endpoint(1));
    for (int i = 0; i < megabytes * kMB / kValueBytes && !HasFailure(); ++i) Put(client);
  }

  // Writes until the result is destroyed. Each thread writes 1 MB/s.
  std::vector<std::jthread> StartLoad(int mb_per_second) {
    std::vector<std::jthread> writers;
    for (int i = 0; i < mb_per_second; ++i) {
      writers.emplace_back([this](const std::stop_token& stop) {
        Client client(endpoint(1));
        while (!stop.stop_requested()) {
          const absl::Time next = absl::Now() + absl::Seconds(kValueBytes) / kMB;
          Put(client);
          absl::SleepFor(next - absl::Now());
        }
      });
    }
    return writers;
  }

  // Leaves node 2 with a snapshot transfer that takes a minute unless the link is changed.
  void StartSlowJoin() {
    ASSERT_NO_FATAL_FAILURE(Bootstrap(flags_));
    Write(60);
    SetLinks(1);
    Start(2);
    ASSERT_TRUE(AwaitLog(2, "fetching a snapshot"));
  }

  void ExpectDoctorToReport(const std::string& problem) {
    std::string output;
    EXPECT_TRUE(testing::Await(kTimeout, [&] {
      output = Ctl(1, {"doctor"}).output;
      return absl::StrContains(output, problem);
    })) << output;
  }

  size_t CountInLog(int node, const std::string& text) const {
    const std::vector<std::string> parts = absl::StrSplit(testing::ReadFile(LogPath(node)), text);
    return parts.size() - 1;
  }

  std::map<std::string, std::string> flags_ = {{"--max-log-bytes", "128MiB"},
                                               {"--quota-backend-bytes", "8GiB"}};
  std::string value_ = std::string(kValueBytes, '\0');
  std::atomic<int64_t> puts_ = 0;
};

// Tier: release
TEST_F(SlowLinkTest, DoctorNamesSlowLinkAndOneSnapshotOutlastsLogLimit) {
  ASSERT_NO_FATAL_FAILURE(StartSlowJoin());
  Write(kMoreThanLogLimitMb);
  auto load = StartLoad(3);
  ExpectDoctorToReport("link of n2 too slow to catch up");
  SetLinks(30);
  ASSERT_TRUE(AwaitLog(2, "snapshot installed"));
  SetLinks(2);
  Write(10);  // Would block if the quorum included node 2.
  EXPECT_THAT(MemberNames(1), ElementsAre("n1", "n2*"));
  load.clear();  // JoinUnderLoadTest covers the writes during a promotion.
  SetLinks(0);
  ASSERT_TRUE(AwaitLog(1, "promoted to voter"));
  EXPECT_EQ(CountInLog(2, "snapshot installed"), 1u);
}

TEST_F(SlowLinkTest, DoctorNamesDiskThatCannotRetainLog) {
  // Writes stop at the reserve, but the log is retained only above 1.25 times the reserve.
  const auto volume = std::filesystem::space(std::filesystem::path(data_dir(1)).parent_path());
  flags_["--disk-reserve-bytes"] = absl::StrCat(volume.available / 100 * 88);
  ASSERT_NO_FATAL_FAILURE(StartSlowJoin());
  Write(kMoreThanLogLimitMb);
  ExpectDoctorToReport("disk of n1 too full to let a peer catch up");
  EXPECT_THAT(MemberNames(1), ElementsAre("n1", "n2*"));
}

TEST_F(SlowLinkTest, PruneDoesNotKeepLaggingVoter) {
  initial_members_ = {1, 2, 3};
  ASSERT_NO_FATAL_FAILURE(Bootstrap());
  ASSERT_EQ(Stop(3), 0);
  Write(80);
  SetLinks(2);
  Start(3);
  std::string error;
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    error = Ctl(1, {"member", "prune", "--keep=n3", "--timeout=1ms"}).error;
    return absl::StrContains(error, "not in sync");
  })) << error;
  Write(1);
  EXPECT_THAT(MemberNames(1), ElementsAre("n1", "n2", "n3"));
  SetLinks(0);
  EXPECT_EQ(Ctl(3, {"member", "prune", "--keep=n3", "--timeout=50s"}).exit_code, 0);
}

struct JoinCase {
  const char* name;
  int database_mb;
  int write_mb_per_second;
  int link_mb_per_second;
  int round_trip_ms;
};

class JoinUnderLoadTest : public SlowLinkTest, public ::testing::WithParamInterface<JoinCase> {};

// Tier: release
TEST_P(JoinUnderLoadTest, NeedsOneSnapshotAndFailsNoWrite) {
  const JoinCase& join = GetParam();
  const bool is_full_size = std::getenv("SYNOD_E2E_FULL_SIZE") != nullptr;
  // A leader steps down if it needs the promise of a new voter, and that takes an election timeout
  // to sync. The small cases share the disk with other tests, which can delay a sync by seconds.
  if (!is_full_size) flags_["--election-timeout"] = "6s";
  ASSERT_NO_FATAL_FAILURE(Bootstrap(flags_));
  Write(join.database_mb / (is_full_size ? 1 : 25));
  SetLinks(join.link_mb_per_second, absl::Milliseconds(join.round_trip_ms));
  const auto load = StartLoad(join.write_mb_per_second);
  const absl::Time start = absl::Now();
  puts_ = 0;
  Start(2, flags_);
  ASSERT_TRUE(testing::Await(kTimeout * (is_full_size ? 5 : 1),
                             [&] { return CountInLog(1, "promoted to voter") > 0; }));
  const double seconds = absl::ToDoubleSeconds(absl::Now() - start);
  std::cout << "promoted after " << seconds << " s at "
            << static_cast<double>(puts_ * kValueBytes / kMB) / seconds << " MB/s of writes\n";
  Write(1);
  EXPECT_THAT(MemberNames(2), ElementsAre("n1", "n2"));
  EXPECT_EQ(CountInLog(2, "snapshot installed"), 1u);
}

INSTANTIATE_TEST_SUITE_P(Links, JoinUnderLoadTest,
                         ::testing::Values(JoinCase{"HeavyWrites", 490, 15, 30, 0},
                                           JoinCase{"NarrowLink", 250, 4, 6, 0},
                                           JoinCase{"DistantLink", 490, 20, 100, 100}),
                         [](const auto& test) { return std::string(test.param.name); });

}  // namespace
}  // namespace synod::e2e
