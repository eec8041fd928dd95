#include "services/node/config/options.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "services/node/datadir/rocksdb_state_store.h"

namespace synod::node {
namespace {

using ::testing::HasSubstr;

absl::StatusOr<ParsedOptions> Parse(std::vector<const char*> arguments) {
  arguments.insert(arguments.begin(), "synod-node");
  return ParseNodeOptions(static_cast<int>(arguments.size()), arguments.data(), {});
}

TEST(StateSizesTest, DividesQuarterOfMemoryLimit) {
  const auto sizes_for = [](uint64_t limit_mib) {
    return datadir::StateSizesFor(datadir::DefaultStorageMemoryBytes(limit_mib << 20),
                                  storage::DiskBudgetFor(uint64_t{100} << 30));
  };
  using ::testing::_;
  EXPECT_THAT(sizes_for(160), ::testing::FieldsAre(16u << 20, 4u << 20, 4u << 20, _, _, _, _));
  EXPECT_THAT(sizes_for(64'000), ::testing::FieldsAre(64u << 20, 16u << 20, 16u << 20, _, _, _, _));
}

TEST(BufferMemoryTest, DefaultIsHalfOfMemoryLimit) {
  const auto mib_for = [](uint64_t limit_mib) {
    return api::BufferMemory::Within(limit_mib << 20).total_bytes >> 20;
  };
  EXPECT_EQ(mib_for(128), 256u);
  EXPECT_EQ(mib_for(1024), 512u);
  EXPECT_EQ(mib_for(64'000), 960u);
  EXPECT_EQ(Parse({"--buffer-memory-bytes=2GiB"})->options.buffer_memory().total_bytes, 2u << 30);
}

TEST(NodeOptionsTest, TakesOwnLeaderPriorityFromList) {
  EXPECT_EQ(Parse({"--leader-priority=0"})->options.leader_priority, 0u);
  EXPECT_EQ(Parse({"--name=b", "--leader-priority=a=3, b = 2"})->options.leader_priority, 2u);
  const NodeOptions unlisted = Parse({"--name=b", "--leader-priority=B=0"})->options;
  EXPECT_EQ(unlisted.leader_priority, 1u);
  EXPECT_THAT(unlisted.warnings, ::testing::ElementsAre(HasSubstr("lists \"B\"")));
}

TEST(NodeOptionsTest, DefaultsMatchEtcd) {
  const auto parsed = Parse({});
  ASSERT_TRUE(parsed.ok()) << parsed.status();
  const NodeOptions& options = parsed->options;
  EXPECT_EQ(options.name, "default");
  EXPECT_EQ(options.data_dir, "default.synod");
  EXPECT_EQ(options.listen.client, *ParseServerUrlList("http://localhost:2379"));
  EXPECT_EQ(options.listen.advertised_client, options.listen.client);
  EXPECT_EQ(options.initial_cluster, *ParseCluster("default=http://localhost:2380"));
  EXPECT_EQ(options.initial_cluster_token, "etcd-cluster");
  EXPECT_EQ(options.heartbeat_interval, absl::Milliseconds(100));
  EXPECT_EQ(options.election_timeout, absl::Seconds(1));
  EXPECT_EQ(options.max_learners, 1);
  EXPECT_EQ(options.max_txn_ops, 128);
  EXPECT_EQ(options.max_request_bytes, 1'572'864u);
  EXPECT_TRUE(options.listen.metrics.empty());
  EXPECT_EQ(options.quota_backend_bytes, 0u);
  EXPECT_EQ(options.disk_reserve_bytes, std::nullopt);
  EXPECT_EQ(options.corrupt_check_time, absl::Hours(12));
}

TEST(NodeOptionsTest, PeerUrlsMayMixHttpAndHttps) {
  const auto parsed = Parse({"--name=n1", "--initial-cluster=n1=http://a:1,n2=https://b:1"});
  ASSERT_TRUE(parsed.ok()) << parsed.status();
  EXPECT_TRUE(parsed->options.may_dial_tls);
  EXPECT_FALSE(Parse({})->options.may_dial_tls);
}

TEST(NodeOptionsTest, AcceptsEtcdFlags) {
  const auto parsed =
      Parse({"--name=n2", "--data-dir=/tmp/n2", "--listen-client-urls=http://127.0.0.1:22379",
             "--advertise-client-urls", "http://n2:22379", "--listen-peer-urls=http://0.0.0.0:1",
             "--initial-advertise-peer-urls=http://n2:1",
             "--initial-cluster=n1=http://n1:1,n2=http://n2:1,n3=http://n3:1",
             "--initial-cluster-state=existing", "--initial-cluster-token=blue",
             "--listen-metrics-urls=http://127.0.0.1:0", "--heartbeat-interval=50",
             "--election-timeout=500", "--quota-backend-bytes=8589934592", "--disk-reserve-bytes=0",
             "--corrupt-check-time=12h", "--log-format=json", "--log-level=debug"});
  ASSERT_TRUE(parsed.ok()) << parsed.status();
  const NodeOptions& options = parsed->options;
  EXPECT_EQ(options.data_dir, "/tmp/n2");
  EXPECT_EQ(options.listen.advertised_client, *ParseServerUrlList("http://n2:22379"));
  EXPECT_EQ(options.initial_cluster.size(), 3u);
  EXPECT_TRUE(options.join_existing);
  EXPECT_EQ(options.election_timeout, absl::Milliseconds(500));
  EXPECT_EQ(options.listen.metrics.size(), 1u);
  EXPECT_EQ(options.quota_backend_bytes, 8'589'934'592u);
  EXPECT_EQ(options.disk_reserve_bytes, 0);
  EXPECT_EQ(options.corrupt_check_time, absl::Hours(12));
  EXPECT_EQ(options.log.format, LogFormat::kJson);
  EXPECT_EQ(options.log.level, LogLevel::kDebug);
}

TEST(NodeOptionsTest, NegativeQuotaDisablesQuota) {
  EXPECT_EQ(Parse({"--quota-backend-bytes=-1"})->options.quota_backend_bytes, 0u);
}

TEST(NodeOptionsTest, ParsesRetentionLikeEtcd) {
  const struct {
    std::vector<const char*> arguments;
    absl::Duration period;
    int64_t revisions;
  } cases[] = {
      {{}, absl::ZeroDuration(), 0},
      {{"--auto-compaction-retention=5"}, absl::Hours(5), 0},
      {{"--auto-compaction-retention=1h30m", "--auto-compaction-mode=periodic"},
       absl::Minutes(90),
       0},
      {{"--auto-compaction-retention=1000", "--auto-compaction-mode=revision"},
       absl::ZeroDuration(),
       1000},
  };
  for (const auto& test_case : cases) {
    const auto parsed = Parse(test_case.arguments);
    ASSERT_TRUE(parsed.ok()) << parsed.status();
    EXPECT_EQ(parsed->options.retention_period, test_case.period);
    EXPECT_EQ(parsed->options.retention_revisions, test_case.revisions);
  }
}

TEST(NodeOptionsTest, HelpGivesEveryFlagASpecificType) {
  ::testing::internal::CaptureStdout();
  EXPECT_TRUE(Parse({"--help"}).ok());
  const std::string help = ::testing::internal::GetCapturedStdout();
  EXPECT_THAT(help, HasSubstr("Storage:\n  --quota-backend-bytes SIZE\n"));
  EXPECT_THAT(help, ::testing::Not(::testing::ContainsRegex(" STRING\n|-bytes INT\n")));
}

TEST(NodeOptionsTest, ErrorMessageNamesInvalidFlag) {
  const struct {
    std::vector<const char*> arguments;
    const char* expected_error;
  } cases[] = {
      {{"--name", ""}, "--name: must not be empty"},
      {{"--disk-reserve-bytes=-1"}, "--disk-reserve-bytes: must be at least 0 B, or auto"},
      {{"--buffer-memory-bytes=1MiB"}, "--buffer-memory-bytes: must be at least 256 MiB, or auto"},
      {{"--storage-memory-bytes=1MiB"}, "--storage-memory-bytes: must be between 16 MiB and"},
      {{"--storage-memory-bytes=1000TiB"}, "--storage-memory-bytes: must be between 16 MiB and"},
      {{"--corrupt-check-time=-1s"}, "--corrupt-check-time: \"-1s\" is a negative duration"},
      {{"--listen-client-urls=127.0.0.1:1"}, "--listen-client-urls: \"127.0.0.1:1\" is not a URL"},
      {{"--listen-client-urls=https://a:1"},
       "--listen-client-urls has an https URL, which requires --cert-file and --key-file"},
      {{"--listen-peer-urls=https://a:1", "--initial-advertise-peer-urls=https://a:1"},
       "--listen-peer-urls has an https URL, which requires --peer-cert-file and --peer-key-file"},
      {{"--cert-file=a"}, "--cert-file and --key-file must be set together"},
      {{"--cert-file=a", "--key-file=b"},
       "--listen-client-urls: must include an https URL when --cert-file is set"},
      {{"--client-cert-auth"}, "--client-cert-auth requires --trusted-ca-file"},
      {{"--listen-peer-urls=unix://a", "--listen-client-urls=unixs://a"},
       "--listen-peer-urls: another listener also uses a"},
      {{"--initial-advertise-peer-urls=unix://a"}, "is a Unix domain socket"},
      {{"--peer-client-key-file=a"}, "must be set together with --peer-client-key-file"},
      {{"--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"}, "--tls-max-version: must be"},
      {{"--max-header-bytes=1"}, "--max-header-bytes: must be"},
      {{"--header-timeout=0s"}, "--header-timeout: must be"},
      {{"--max-reset-rate=0"}, "--max-reset-rate: must be"},
      {{"--max-ping-rate=0"}, "--max-ping-rate: must be"},
      {{"--max-concurrent-streams=-1"}, "--max-concurrent-streams: must be from 0 to"},
      {{"--listen-metrics-urls=x"}, "--listen-metrics-urls: \"x\" is not a URL"},
      {{"--listen-client-urls=http://a:1", "--listen-peer-urls=http://a:1"},
       "--listen-peer-urls: a:1 conflicts with --listen-client-urls"},
      {{"--listen-client-urls=http://a:1,https://a:1"}, "a:1 conflicts with --listen-client-urls"},
      {{"--listen-metrics-urls=http://0.0.0.0:2380"}, "conflicts with --listen-peer-urls"},
      {{"--name=n9", "--initial-cluster=n1=http://a:1"},
       "--initial-cluster: has no entry for --name=n9"},
      {{"--name=n1", "--initial-cluster=n1=http://a:1", "--initial-advertise-peer-urls=http://b:1"},
       "--initial-cluster: lists n1 with URLs http://a:1, but --initial-advertise-peer-urls is "
       "http://b:1"},
      {{"--initial-cluster-state=auto", "--initial-cluster=n1=http://a:1"},
       "--initial-advertise-peer-urls: is required because --initial-cluster has no entry"},
      {{"--read-replica"}, "--read-replica: requires --initial-cluster-state=auto"},
      {{"--read-replica", "--initial-cluster-state=auto"},
       "--read-replica: requires an --initial-cluster that lists voters"},
      {{"--initial-cluster=n1"}, "--initial-cluster: \"n1\" is not a valid member"},
      {{"--initial-cluster-state=old"}, "--initial-cluster-state: \"old\" is not one of"},
      {{"--heartbeat-interval=0"}, "--heartbeat-interval: must be at least 1ms"},
      {{"--election-timeout=499"}, "--election-timeout: must be at least five times"},
      {{"--election-timeout=51s"}, "--election-timeout: must be at most 50s"},
      {{"--snapshot-count=0"}, "--snapshot-count: must be at least 1"},
      {{"--max-learners=-1"}, "--max-learners: must be from 0 to 64"},
      {{"--leader-priority=-1"}, "--leader-priority: "},
      {{"--leader-priority=a=1,2"}, "--leader-priority: "},
      {{"--leader-priority=a=1,a=2"}, "--leader-priority: lists \"a\" twice"},
      {{"--max-txn-ops=0"}, "--max-txn-ops: must be at least 1"},
      {{"--max-request-bytes=-1"}, "--max-request-bytes: must be at least 1"},
      {{"--auto-compaction-mode=never"}, "--auto-compaction-mode: \"never\" is not one of"},
      {{"--auto-compaction-retention=-1"},
       "--auto-compaction-retention: \"-1\" is not a number of hours"},
      {{"--auto-compaction-retention=1h", "--auto-compaction-mode=revision"},
       "--auto-compaction-retention: \"1h\" is not a number of revisions"},
      {{"--log-level=loud"}, "--log-level: \"loud\" is not one of"},
      {{"--enable-v3=on"}, "unknown flag --enable-v3;"},
  };
  for (const auto& test_case : cases) {
    const auto parsed = Parse(test_case.arguments);
    EXPECT_EQ(parsed.status().code(), absl::StatusCode::kInvalidArgument)
        << test_case.expected_error;
    EXPECT_THAT(std::string(parsed.status().message()), HasSubstr(test_case.expected_error));
  }
}

}  // namespace
}  // namespace synod::node
