// Runs `synodctl undo` against real clusters. tests/unit/tools/undo covers races and rare errors.
#include <csignal>
#include <filesystem>
#include <map>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "common/etcd/metadata.h"
#include "etcd/maintenance.grpc.pb.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/sharded_cluster.h"
#include "tests/support/await.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;

class UndoCommandTest : public ::testing::Test {
 protected:
  using Words = std::vector<std::string>;

  void Start(const ShardedClusterOptions& options = {.shards = 0}) {
    endpoint_ = cluster_.emplace(options).endpoint();
  }

  // Returns a synodctl command that runs in `directory_` against `endpoint_`.
  testing::Command CommandFor(const Words& arguments) const {
    Words argv = {"env", "-C", directory_.path(), Program("synodctl"),
                  "--endpoints=" + endpoint_.address};
    for (const Words& words : {CtlFlags(endpoint_.credentials), arguments})
      argv.insert(argv.end(), words.begin(), words.end());
    return {argv};
  }

  // Returns the output, followed by the error output.
  std::string Ctl(const Words& arguments, int exit_code = 0) const {
    const auto result = testing::RunToCompletion(CommandFor(arguments), 2 * kTimeout);
    EXPECT_EQ(result.exit_code, exit_code) << result.output << result.error;
    return result.output + result.error;
  }

  void Put(const std::string& key, const std::string& value) {
    ASSERT_EQ(CodeAndMessage(cluster_->client().Put(key, value, kTimeout)), "0 ");
  }

  void PutHundreds(const std::string& prefix, int hundreds, size_t value_bytes = 10) {
    for (int batch = 0; batch < hundreds; ++batch) {
      etcdserverpb::TxnRequest txn;
      for (int i = 0; i < 100; ++i) {
        auto& put = *txn.add_success()->mutable_request_put();
        put.set_key(absl::StrCat(prefix, batch * 100 + i));
        put.set_value(put.key() + std::string(value_bytes, 'v'));
      }
      ASSERT_EQ(CodeAndMessage(cluster_->client().Txn(txn, kTimeout, nullptr)), "0 ");
    }
  }

  etcdserverpb::RangeResponse ListAll() {
    etcdserverpb::RangeResponse list;
    EXPECT_TRUE(cluster_->client().List("/", Read::kLinearizable, kTimeout, &list).ok());
    return list;
  }
  std::map<std::string, std::string> Contents() {
    std::map<std::string, std::string> contents;
    for (const auto list = ListAll(); const auto& pair : list.kvs())
      contents[pair.key()] = pair.value();
    return contents;
  }
  int64_t Revision() { return ListAll().header().revision(); }
  std::string ToNow() { return absl::StrCat("--to-revision=", Revision()); }
  void Compact() { ASSERT_TRUE(cluster_->client().Compact(Revision(), kTimeout).ok()); }

  // Returns the time of the newest version of `key`.
  absl::Time AwaitTimeOf(const std::string& key) const {
    int64_t time_ms = 0;
    EXPECT_TRUE(testing::Await(kTimeout, [&] {
      const auto history = nlohmann::json::parse(Ctl({"history", key, "-wjson"}));
      return (time_ms = history.at("versions").at(0).value("time_ms", int64_t{0})) != 0;
    }));
    return absl::FromUnixMillis(time_ms);
  }

  // Sends the later commands through `proxy_`.
  void UseProxy() {
    const int port = testing::FreePorts(1)[0];
    proxy_.emplace(port, std::stoi(endpoint_.address.substr(endpoint_.address.rfind(':') + 1)));
    endpoint_.address = testing::Loopback(port);
  }

  const testing::TempDir directory_;
  std::optional<ShardedCluster> cluster_;
  Endpoint endpoint_{""};
  std::optional<testing::DelayProxy> proxy_;
};

// Tier: default
TEST_F(UndoCommandTest, ReviewedPlanOutlivesCompactionAndReportsSkippedKeys) {
  Start();
  PutHundreds("/a/", 1);
  Put("/a/\033[2J\xff", "hostile");
  ASSERT_TRUE(cluster_->client().LeaseGrant(7, 600, kTimeout).ok());
  Ctl({"put", "/a/leased", "v", "--lease=7"});
  const std::string target = ToNow();
  Ctl({"del", "/a/", "--prefix"});
  Ctl({"lease", "revoke", "7"});

  const std::string plan = Ctl({"undo", "/a/", target, "--save-plan=plan"});
  EXPECT_THAT(plan, HasSubstr(R"(restore  $'/a/\x1b[2J\xff')"));
  EXPECT_THAT(plan, HasSubstr("and 97 more (--list shows all)\n102 to restore, 0 to revert"));
  EXPECT_THAT(Ctl({"undo", "--plan=plan", "--list"}), HasSubstr("/a/leased (lease ended)"));
  EXPECT_TRUE(Contents().empty());
  EXPECT_EQ(std::filesystem::status(directory_ / "plan").permissions(),
            std::filesystem::perms{0600});

  Put("/a/50", "new");
  Compact();
  EXPECT_THAT(Ctl({"undo", "/a/", target}, 1), HasSubstr("has been compacted; use --from"));
  const std::string result = Ctl({"undo", "--plan=plan", "--apply", "--allow-compacted"}, 5);
  EXPECT_THAT(result, HasSubstr("conflict /a/50\n"));
  EXPECT_THAT(result, HasSubstr("100 applied, 0 already applied, 2 skipped"));
  EXPECT_THAT(
      Ctl({"undo", "--plan=plan", "--apply", "--allow-compacted", "--drop-ended-leases"}, 5),
      HasSubstr("1 applied, 100 already applied, 1 skipped"));
  EXPECT_EQ(Contents()["/a/50"], "new");
}

// Tier: default
TEST_F(UndoCommandTest, NeitherReleasesNorRevivesLocks) {
  Start({.cluster = {.nodes = 1, .security = kTlsAndExpiringTokens}});
  ASSERT_TRUE(cluster_->Move("/app/", "s1"));
  for (const int lease : {1, 2})
    ASSERT_TRUE(cluster_->client().LeaseGrant(lease, 600, kTimeout).ok());
  Put("/app/config", "v");
  Ctl({"put", "/app/lock/1", "released", "--lease=1"});
  const std::string target = ToNow();
  Ctl({"snapshot", "save", "before.db"});
  Ctl({"del", "/app/lock/1"});
  Ctl({"put", "/app/lock/2", "held", "--lease=2"});
  const auto expected = Contents();

  for (const std::string& source : Words{target, "--from=before.db"}) {
    for (const char* scope : {"--only-deleted=false", "--only-deleted"}) {
      Ctl({"del", "/app/config"});
      EXPECT_THAT(Ctl({"undo", "/app/", source, scope, "--apply"}, 5),
                  HasSubstr("skip     /app/lock/1 (live lease)"));
      EXPECT_EQ(Contents(), expected) << source << " " << scope;
    }
  }
}

TEST_F(UndoCommandTest, SavedPlanSkipsKeysThatWereDeletedAgainInAnyShard) {
  Start({.cluster = {.nodes = 1}});
  for (const char* prefix : {"/a/", "/b/"}) PutHundreds(prefix, 10);
  const std::string target = ToNow();
  Ctl({"del", "/", "--prefix"});
  Ctl({"undo", "/", target, "--save-plan=plan"});
  Put("/b/1", "new");
  Ctl({"del", "/b/1"});
  ASSERT_TRUE(cluster_->Move("/b/", "s1"));
  // Small batches make the concurrent calls exceed the server's limit on reads of the history.
  const Words apply = {"undo", "--plan=plan", "--apply", "--max-txn-keys=10"};
  EXPECT_THAT(Ctl(apply, 5), HasSubstr("conflict /b/1\n1999 applied"));
  for (const char* key : {"/a/2", "/b/2"}) Ctl({"del", key});
  EXPECT_THAT(Ctl(apply, 5), HasSubstr("\n0 applied, 1997 already applied, 3 skipped"));
}

TEST_F(UndoCommandTest, ReturnsToTime) {
  Start();
  Put("/a", "old");
  const absl::Time time = AwaitTimeOf("/a");
  Put("/a", "new");
  // The second write is so close to the time that the plan may need a confirmation.
  Ctl({"undo", "/", "--to-time=" + absl::FormatTime(time), "--save-plan=plan"});
  Ctl({"undo", "--plan=plan", "--apply"});
  EXPECT_EQ(Contents()["/a"], "old");
  Compact();
  EXPECT_THAT(Ctl({"undo", "/", "--to-time=1h"}, 1), HasSubstr("use --from"));
}

TEST_F(UndoCommandTest, WarnsIfPrefixChangedAroundTime) {
  Start();
  Put("/b", "v");
  AwaitTimeOf("/b");
  Put("/a", "v");
  const std::string flag =
      "--to-time=" + absl::FormatTime(AwaitTimeOf("/a") - absl::Milliseconds(1));
  EXPECT_THAT(Ctl({"undo", "/a", "--prefix", flag}), HasSubstr("between revisions 2 and 3"));
  EXPECT_THAT(Ctl({"undo", "/b", "--prefix", flag}), ::testing::Not(HasSubstr("Warning")));
}

TEST_F(UndoCommandTest, ExactWarnsOnlyIfItsKeyChangedAroundTime) {
  Start();
  Put("/k1", "old");
  AwaitTimeOf("/k1");
  Put("/k10", "v");
  const std::string flag =
      "--to-time=" + absl::FormatTime(AwaitTimeOf("/k10") - absl::Milliseconds(1));
  Put("/k1", "new");
  EXPECT_THAT(Ctl({"undo", "/k1", "--prefix", flag}), HasSubstr("between revisions 2 and 3"));
  EXPECT_THAT(Ctl({"undo", "/k10", "--exact", flag}), HasSubstr("between revisions 2 and 3"));
  EXPECT_THAT(Ctl({"undo", "/k1", "--exact", flag, "--apply"}),
              ::testing::Not(HasSubstr("Warning")));
  EXPECT_EQ(Contents()["/k1"], "old");
}

TEST_F(UndoCommandTest, OnlySavesPlanIfNoRevisionMatchesTime) {
  Start({.shards = 2, .cluster = {.nodes = 1}});
  ASSERT_TRUE(cluster_->Move("/a/", "s1"));
  ASSERT_TRUE(cluster_->Move("/b/", "s2"));
  Put("/b/k", "old");
  AwaitTimeOf("/b/k");
  // Without the root and a common balancer, nothing aligns the revisions, so the last write gets a
  // low one.
  cluster_->root().KillNode(1);
  for (int i = 0; i < 10; ++i) Put("/a/k", "good");
  const absl::Time time = absl::Now() + absl::Milliseconds(5100);
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return absl::Now() > time; }));
  ASSERT_TRUE(Client(cluster_->shard("s2").endpoint(1)).Put("/b/k", "bad", kTimeout).ok());
  cluster_->root().StartNode(1);
  ASSERT_TRUE(cluster_->root().AwaitServing(kTimeout));
  const auto contents = Contents();
  EXPECT_THAT(Ctl({"undo", "/", "--to-time=" + absl::FormatTime(time), "--apply"}, 3),
              HasSubstr("the time is too uncertain"));
  EXPECT_EQ(Contents(), contents);

  // A snapshot of that time could lack as many writes.
  EXPECT_THAT(
      Ctl({"snapshot", "save", directory_ / "past.db", "--time=" + absl::FormatTime(time)}, 1),
      HasSubstr("the time is too uncertain"));
}

TEST_F(UndoCommandTest, RejectsIncompleteOrContradictoryArguments) {
  endpoint_.address = "127.0.0.1:1";
  testing::WriteFile(directory_ / "file", "text");
  for (const Words& arguments :
       {Words{"undo", "--to-revision=2"}, Words{"undo", "/a/"}, Words{"undo", "/a/", "--from=."},
        Words{"undo", "/a/", "--from=file", "--to-time=1m"},
        Words{"undo", "/a/", "--to-revision=2", "--save-plan=file"},
        Words{"undo", "", "--exact", "--to-revision=2"}, Words{"undo", "--exact", "--plan=file"},
        Words{"undo", "/a", "--plan=file"}}) {
    Ctl(arguments, 128);
  }
  EXPECT_THAT(Ctl({"undo", "--plan=file"}, 3), HasSubstr("is not a plan"));
}

TEST_F(UndoCommandTest, AdaptsToLowLimitsAndRestoresTheLargestValue) {
  Start({.shards = 0,
         .cluster = {.nodes = 1, .node_flags = {"--max-txn-ops=5", "--max-request-bytes=2000"}}});
  for (int i = 0; i < 30; ++i) Put(absl::StrCat("/", i), std::string(i * 30, 'v'));
  std::string largest(2000, 'v');
  while (!cluster_->client().Put("/large", largest, kTimeout).ok()) {
    ASSERT_FALSE(largest.empty());
    largest.pop_back();
  }
  const auto before = Contents();
  const std::string target = ToNow();
  Ctl({"del", "/", "--prefix"});
  Ctl({"undo", "", target, "--apply", "--max-txn-keys=127"});
  EXPECT_EQ(Contents(), before);
  EXPECT_THAT(Ctl({"undo", "", target, "--apply"}), HasSubstr("Nothing to undo"));
  EXPECT_TRUE(std::filesystem::is_empty(directory_.path()));
}

TEST_F(UndoCommandTest, OnlyGuardOfSinglePutIsExemptFromSizeLimit) {
  Start({.shards = 0, .cluster = {.nodes = 1, .node_flags = {"--max-request-bytes=2000"}}});
  const auto send = [&](const etcdserverpb::TxnRequest& txn, const char* is_guarded) {
    return CodeAndMessage(cluster_->client().RunWithContext({kTimeout}, [&](auto& context) {
      context.AddMetadata(etcd::kGuardedPutKey, is_guarded);
      etcdserverpb::TxnResponse response;
      return etcdserverpb::KV::Stub(cluster_->client().channel()).Txn(&context, txn, &response);
    }));
  };
  const std::string key(1500, 'k');
  etcdserverpb::TxnRequest guarded;
  guarded.add_compare()->set_key(key);
  guarded.mutable_compare(0)->set_target(etcdserverpb::Compare::MOD);
  guarded.add_success()->mutable_request_put()->set_key(key);
  EXPECT_EQ(send(guarded, "true"), "0 ");
  EXPECT_THAT(send(guarded, "false"), HasSubstr("too large"));

  std::vector others(4, guarded);
  others[0].mutable_success(0)->mutable_request_put()->set_value(key);
  others[1].add_success()->mutable_request_put()->set_key("other");
  others[2].add_failure()->mutable_request_put()->set_key("other");
  others[3].mutable_compare(0)->set_key(key + "other");
  for (const auto& txn : others) EXPECT_THAT(send(txn, "true"), HasSubstr("too large"));
}

TEST_F(UndoCommandTest, UndoOfUndoKeepsWritesBetweenPlanAndRun) {
  Start();
  for (const char* key : {"/1", "/2"}) Put(key, "old");
  Ctl({"del", "/", "--prefix"});
  Ctl({"undo", "/", "--to-revision=3", "--save-plan=plan"});
  for (const char* key : {"/1", "/new"}) Put(key, "old");
  const std::string result = Ctl({"undo", "--plan=plan", "--apply"});
  EXPECT_THAT(result, HasSubstr("1 applied, 1 already applied"));
  EXPECT_THAT(result, HasSubstr("synodctl undo --to-revision=6 /\n"));
  EXPECT_THAT(result, HasSubstr("The plan was made at revision 4\n"));
}

TEST_F(UndoCommandTest, PrintsNoRevertCommandIfNothingWasWritten) {
  Start({.shards = 0, .cluster = {.nodes = 1}});
  for (const char* key : {"/1", "/2"}) Put(key, "old");
  Ctl({"del", "/", "--prefix"});
  Ctl({"undo", "/", "--to-revision=3", "--save-plan=plan"});
  Put("/1", "old");
  Put("/2", "new");
  const std::string result = Ctl({"undo", "--plan=plan", "--apply"}, 5);
  EXPECT_THAT(result, HasSubstr("0 applied, 1 already applied, 1 skipped"));
  EXPECT_THAT(result, ::testing::Not(HasSubstr("To undo this undo")));
}

TEST_F(UndoCommandTest, RequiresPrefixOrExactWithoutTrailingSlash) {
  Start({.shards = 0, .cluster = {.nodes = 1}});
  for (const char* key : {"/jobs/1", "/jobs/10"}) Put(key, "v");
  EXPECT_THAT(Ctl({"undo", "/jobs/1", "--to-revision=2", "--apply"}, 128),
              ::testing::AllOf(HasSubstr("--prefix"), HasSubstr("--exact")));
  EXPECT_EQ(Contents().size(), 2);
  EXPECT_THAT(Ctl({"undo", "/jobs/1", "--prefix", "--to-revision=2", "--apply"}),
              HasSubstr("--to-revision=3 --prefix /jobs/1\n"));
  EXPECT_EQ(Contents().size(), 1);
}

TEST_F(UndoCommandTest, RepeatedPlanLeavesConsumedKeysDeletedAfterCompaction) {
  Start({.shards = 0, .cluster = {.nodes = 1}});
  for (const char* key : {"/jobs/1", "/jobs/2"}) Put(key, "queued");
  Ctl({"del", "/jobs/", "--prefix"});
  Ctl({"undo", "/jobs/", "--to-revision=3", "--save-plan=plan", "--apply"});
  EXPECT_EQ(Revision(), 6);  // Each key has its own revision.
  Ctl({"del", "/jobs/1"});
  Compact();
  EXPECT_THAT(Ctl({"undo", "--plan=plan", "--apply"}, 5), HasSubstr("repeated /jobs/1\n0 applied"));
  EXPECT_EQ(Contents().size(), 1);
}

TEST_F(UndoCommandTest, ExactSelectsOneKey) {
  Start();
  for (const char* key : {"/k1", "/k10"}) Put(key, "old");
  Ctl({"snapshot", "save", "db"});
  for (const char* source : {"--to-revision=3", "--from=db"}) {
    for (const char* key : {"/k1", "/k10", "/k11"}) Put(key, "new");
    auto expected = Contents();
    expected["/k1"] = "old";
    EXPECT_THAT(Ctl({"undo", "/k1", "--exact", source, "--apply"}), HasSubstr(" --exact /k1\n"));
    EXPECT_EQ(Contents(), expected);
  }
}

TEST_F(UndoCommandTest, ExplainsHowToContinueWhenTheStoreIsFull) {
  Start();
  for (const char* value : {"old", "new"}) Put("/a", value);
  etcdserverpb::AlarmRequest alarm;
  alarm.set_action(etcdserverpb::AlarmRequest::ACTIVATE);
  alarm.set_alarm(etcdserverpb::NOSPACE);
  alarm.set_memberid(ListAll().header().member_id());
  const grpc::Status status = cluster_->client().RunWithContext({kTimeout}, [&](auto& context) {
    etcdserverpb::AlarmResponse response;
    return etcdserverpb::Maintenance::Stub(cluster_->client().channel())
        .Alarm(&context, alarm, &response);
  });
  ASSERT_EQ(CodeAndMessage(status), "0 ");
  EXPECT_THAT(Ctl({"undo", "/", "--to-revision=2", "--save-plan=plan", "--apply"}, 1),
              HasSubstr("run 'synodctl alarm disarm', and apply the same plan again"));
  Compact();
  Ctl({"alarm", "disarm"});
  Ctl({"undo", "--plan=plan", "--apply"});
  EXPECT_EQ(Contents()["/a"], "old");
}

TEST_F(UndoCommandTest, RestoresSeveralShardsFromArchive) {
  Start({.cluster = {.nodes = 1}});
  const auto is_archived = [&](const std::string& target) {
    const auto probe = CommandFor({"undo", "/", "--from=archive", target});
    return testing::Await(kTimeout,
                          [&] { return testing::RunToCompletion(probe, kTimeout).exit_code == 0; });
  };
  ASSERT_TRUE(cluster_->Move("/app/m", "s1"));
  for (const char* prefix : {"/app/a", "/app/m"}) PutHundreds(prefix, 1);
  testing::Process agent(CommandFor({"backup", "run", "archive", "--upload-interval=500ms"}),
                         directory_ / "log");
  ASSERT_TRUE(is_archived(ToNow()));
  for (const char* key : {"/app/a1", "/app/m1", "/app/z", "/other"}) Put(key, "after the base");
  auto expected = Contents();
  const std::string target = ToNow();
  ASSERT_TRUE(is_archived(target));

  ASSERT_TRUE(cluster_->Move("/app/z", "s1"));
  for (const char* prefix : {"/app/a", "/app/m", "/app/z"}) Ctl({"del", prefix, "--prefix"});
  Put("/app/m-new", "new");
  Put("/other", expected["/other"] = "new");
  Compact();
  EXPECT_THAT(Ctl({"undo", "/app/", "--from=archive", target, "--apply"}),
              HasSubstr("202 applied"));
  EXPECT_EQ(Contents(), expected);
}

TEST_F(UndoCommandTest, ReadsEncryptedSnapshotAndRecognizesAnotherCluster) {
  Start();
  for (const char* key : {"/a/1", "/a/2", "/b"}) Put(key, "old");
  const auto key = testing::RunToCompletion(CommandFor({"backup", "keygen", "key"}), kTimeout);
  Ctl({"snapshot", "save", "db",
       absl::StrCat("--recipient=", absl::StripAsciiWhitespace(key.output))});
  {
    testing::Process agent(CommandFor({"backup", "run", "archive"}), directory_ / "log");
    const auto probe = CommandFor({"undo", "/a/", "--from=archive", "--to-revision=4"});
    ASSERT_TRUE(testing::Await(
        kTimeout, [&] { return testing::RunToCompletion(probe, kTimeout).exit_code == 0; }));
  }
  Ctl({"del", "/", "--prefix"});
  Compact();
  Ctl({"undo", "/a/", "--from=db", "--apply"}, 1);
  Ctl({"undo", "/a/", "--from=db", "--identity=key", "--apply", "--save-plan=first"});
  const auto restored = Contents();
  EXPECT_EQ(restored.size(), 2);

  Start();
  for (const char* name : {"/a/1", "/a/2", "/a/3"}) Put(name, "other");
  EXPECT_THAT(Ctl({"undo", "--plan=first", "--apply"}, 3), HasSubstr("the plan is for cluster"));
  EXPECT_THAT(Ctl({"undo", "/a/", "--from=archive", "--to-revision=4", "--apply"}, 3),
              HasSubstr("the backup is from cluster"));
  EXPECT_THAT(Ctl({"undo", "/a/", "--from=db", "--identity=key", "--apply", "--save-plan=next"}, 3),
              HasSubstr("the backup is from cluster"));
  EXPECT_EQ(Revision(), 4);
  Ctl({"undo", "--plan=next", "--apply"});
  EXPECT_EQ(Contents(), restored);
}

TEST_F(UndoCommandTest, UserOfOnePrefixUndoesAcrossShardsAndUndoesTheUndo) {
  Start({.cluster = {.nodes = 1, .security = kTlsAndAuth}});
  Ctl({"role", "add", "app"});
  Ctl({"role", "grant-permission", "app", "readwrite", "/app/", "--prefix"});
  Ctl({"user", "add", "app:secret"});
  Ctl({"user", "grant-role", "app", "app"});
  endpoint_.credentials.user = "app";
  endpoint_.credentials.password = "secret";
  for (const char* prefix : {"/app/a", "/app/m", "/app/z", "/other"}) PutHundreds(prefix, 1);
  ASSERT_TRUE(cluster_->client().LeaseGrant(7, 600, kTimeout).ok());
  Ctl({"put", "/app/m1", "v", "--lease=7"});
  const auto before = Contents();
  const std::string target = ToNow();
  Ctl({"del", "/app/", "--prefix"});
  ASSERT_TRUE(cluster_->Move("/app/m", "s1"));
  auto after = Contents();
  // The shard's revision gets ahead of the root's.
  for (const char* key : {"/app/a1", "/app/m2", "/app/m3", "/app/m-new"})
    Put(key, after[key] = "x");

  const auto result = nlohmann::json::parse(
      Ctl({"undo", "/app/", target, "--include-leased", "--apply", "-wjson"}));
  EXPECT_EQ(result.at("applied"), 301);
  EXPECT_EQ(Contents(), before);
  // Unlike the first target, this one is from after the move.
  const std::string revert = "--to-revision=" + result.at("revert_revision").dump();
  EXPECT_THAT(Ctl({"undo", "/app/", revert, "--apply"}, 3), HasSubstr("cannot check the order"));
  Ctl({"undo", "/app/", revert, "--include-leased", "--allow-unordered", "--apply"});
  EXPECT_EQ(Contents(), after);
  EXPECT_EQ(Ctl({"undo", "/", target}, 1), "Error: etcdserver: permission denied\n");
}

TEST_F(UndoCommandTest, ComparisonResumesOnAnotherEndpoint) {
  Start();
  PutHundreds("/", 10, /*value_bytes=*/3000);
  const std::string target = ToNow();
  Ctl({"del", "/9", "--prefix"});
  UseProxy();
  proxy_->SetBytesPerSecond(2 * kMiB);
  endpoint_.address += "," + cluster_->root().node_address(1);
  testing::Process undo(CommandFor({"undo", "/", target, "--save-plan=plan"}), directory_ / "log");
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return proxy_->relayed_bytes() > 500'000; }));
  proxy_.reset();
  EXPECT_EQ(undo.WaitForExit(kTimeout), 0);
  EXPECT_THAT(testing::ReadFile(directory_ / "log"),
              HasSubstr("111 to restore, 0 to revert, 0 to delete"));
}

TEST_F(UndoCommandTest, SurvivesMoveAndLossOfTokenLeaderAndBalancer) {
  Start({.cluster = {.nodes = 3, .security = kTlsAndExpiringTokens}, .shard_nodes = 1});
  PutHundreds("/a/", 30);
  const auto before = Contents();
  const std::string target = ToNow();
  Ctl({"del", "/a/", "--prefix"});
  testing::Command invalidate_tokens =
      CommandFor({"user", "passwd", "root", "--interactive=false"});
  invalidate_tokens.input = endpoint_.credentials.password + "\n";
  UseProxy();
  proxy_->SetDelay(absl::Milliseconds(50));
  testing::Process undo(CommandFor({"undo", "/a/", target, "--apply", "--max-txn-keys=3"}),
                        directory_ / "log");
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return ListAll().count() > 0; }));
  undo.Signal(SIGSTOP);
  proxy_->SetDelay(absl::ZeroDuration());

  Cluster& root = cluster_->root();
  ASSERT_TRUE(cluster_->Move("/a/5", "s1"));
  Compact();
  ASSERT_EQ(testing::RunToCompletion(invalidate_tokens, kTimeout).exit_code, 0);
  int leader = 0;
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return (leader = root.Leader()) != 0; }));
  root.KillNode(leader);
  root.KillBalancer();
  root.StartBalancer();
  undo.Signal(SIGCONT);
  ASSERT_EQ(undo.WaitForExit(2 * kTimeout), 0) << testing::ReadFile(directory_ / "log");
  ASSERT_TRUE(root.AwaitServing(kTimeout));
  EXPECT_EQ(Contents(), before);
  for (const auto list = ListAll(); const auto& pair : list.kvs()) ASSERT_EQ(pair.version(), 1);
}

}  // namespace
}  // namespace synod::e2e
