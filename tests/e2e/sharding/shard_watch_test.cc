// Tests watches while ranges move and shards fail.
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/sharding/calls.h"
#include "tests/e2e/support/sharded_cluster.h"
#include "tests/support/await.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;

// A single Watch stream, which is never reopened.
class ShardWatchStream {
 public:
  explicit ShardWatchStream(const Endpoint& endpoint,
                            const std::function<void(grpc::ClientContext&)>& configure = nullptr)
      : stub_(OpenChannel(endpoint)) {
    context_.set_deadline(absl::ToChronoTime(absl::Now() + 2 * kTimeout));
    if (configure) configure(context_);
    stream_ = stub_.Watch(&context_);
  }
  ~ShardWatchStream() { context_.TryCancel(); }

  void RequestWatcher(const std::string& prefix, int64_t start_revision = 0,
                      bool fragment = false) {
    etcdserverpb::WatchRequest request;
    etcdserverpb::WatchCreateRequest& create = *request.mutable_create_request();
    create.set_key(prefix);
    create.set_range_end(etcd::PrefixEnd(prefix));
    create.set_start_revision(start_revision);
    create.set_prev_kv(true);
    create.set_fragment(fragment);
    EXPECT_TRUE(stream_->Write(request));
  }
  void Watch(const std::string& prefix, int64_t start_revision = 0, bool fragment = false) {
    RequestWatcher(prefix, start_revision, fragment);
    const etcdserverpb::WatchResponse response = Next();
    EXPECT_TRUE(response.created() && !response.canceled()) << response.cancel_reason();
  }
  void RequestProgress() {
    etcdserverpb::WatchRequest request;
    request.mutable_progress_request();
    EXPECT_TRUE(stream_->Write(request));
  }

  etcdserverpb::WatchResponse Next() {
    etcdserverpb::WatchResponse response;
    if (has_ended_ || stream_->Read(&response)) return response;
    has_ended_ = true;
    ADD_FAILURE() << "the stream ended: " << CodeAndMessage(stream_->Finish());
    return {};
  }
  // Returns the next response as "ID: PREVIOUS>VALUE ...", followed by any cancel reason.
  std::string NextText() {
    const etcdserverpb::WatchResponse response = Next();
    std::string text = absl::StrCat(response.watch_id(), ":");
    for (const mvccpb::Event& event : response.events())
      absl::StrAppend(&text, " ", event.prev_kv().value(), ">", event.kv().value());
    return response.canceled() ? absl::StrCat(text, " canceled ", response.cancel_reason()) : text;
  }

 private:
  etcdserverpb::Watch::Stub stub_;
  grpc::ClientContext context_;
  std::unique_ptr<grpc::ClientReaderWriter<etcdserverpb::WatchRequest, etcdserverpb::WatchResponse>>
      stream_;
  bool has_ended_ = false;
};

void PutWatchedKey(ShardedCluster& cluster, const std::string& key, const std::string& value) {
  EXPECT_EQ(CodeAndMessage(cluster.client().Put(key, value, kTimeout)), "0 ");
}

// The revision never changes, so only the first checkpoint is a periodic one.
TEST(ShardWatchTest, CheckpointsFollowRestoredWatchersAndMapChanges) {
  ShardedCluster cluster;
  const auto restore_one = [](auto& context) { context.AddMetadata("synod-resume-watch", "1/1"); };
  std::optional<ShardWatchStream> stream;
  for (int i = 0; i < 2; ++i) {
    stream.emplace(cluster.root().endpoint(1), restore_one);
    stream->Watch("/idle", /*start_revision=*/1);
    EXPECT_TRUE(stream->Next().fragment());
  }
  ASSERT_TRUE(cluster.RemoveShard("s1").ok());
  EXPECT_TRUE(stream->Next().fragment());
}

TEST(ShardWatchTest, StreamOutlivesItsTokenAndTheWholeLifeOfAShard) {
  ShardedCluster cluster(
      {.cluster = {.nodes = 1, .security = kExpiringTokens}, .add_shards = false});
  etcdserverpb::AuthenticateRequest login;
  login.set_name("root");
  login.set_password("secret");
  etcdserverpb::AuthenticateResponse session;
  ASSERT_TRUE(cluster.client()
                  .Call(&etcdserverpb::Auth::Stub::Authenticate, login, {kTimeout}, &session)
                  .ok());
  ShardWatchStream stream(cluster.endpoint(),
                          [&](auto& context) { context.AddMetadata("token", session.token()); });
  stream.Watch("/a");
  stream.Watch("/b");
  PutWatchedKey(cluster, "/a", "1");
  EXPECT_EQ(stream.NextText(), "0: >1");
  ASSERT_TRUE(cluster.AddShard("s1").ok());
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    stream.RequestWatcher("/unused");
    return stream.Next().canceled();
  }));

  ASSERT_TRUE(cluster.Move("/a", "s1", {.observe = absl::Milliseconds(100), .force = false}));
  PutWatchedKey(cluster, "/a", "2");
  EXPECT_EQ(stream.NextText(), "0: 1>2");
  PutWatchedKey(cluster, "/b", "1");
  EXPECT_EQ(stream.NextText(), "1: >1");
  stream.RequestWatcher("/a");
  EXPECT_THAT(stream.NextText(), HasSubstr("invalid auth token"));

  ASSERT_TRUE(cluster.CompactAndAwaitPurge());
  ASSERT_TRUE(cluster.Move("/a", "root"));
  ASSERT_TRUE(cluster.CompactAndAwaitPurge());
  ASSERT_TRUE(cluster.RemoveShard("s1").ok());
  PutWatchedKey(cluster, "/a", "3");
  EXPECT_EQ(stream.NextText(), "0: 2>3");
}

TEST(ShardWatchTest, OneCompressedStreamServesHistoryProgressAndPipelinedRequests) {
  ShardedCluster cluster;
  PutWatchedKey(cluster, "/a", "1");
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  PutWatchedKey(cluster, "/a", "2");
  ShardWatchStream stream(cluster.endpoint(), [](auto& context) {
    context.set_compression_algorithm(GRPC_COMPRESS_GZIP);
  });
  stream.Watch("/a", /*start_revision=*/1);
  EXPECT_EQ(stream.NextText(), "0: >1");
  EXPECT_EQ(stream.NextText(), "0: 1>2");
  stream.RequestProgress();
  EXPECT_EQ(stream.NextText(), "-1:");
  stream.Watch("/b");
  stream.RequestProgress();
  EXPECT_THAT((std::vector{stream.NextText(), stream.NextText()}),
              ::testing::UnorderedElementsAre("0:", "1:"));

  constexpr int kWatchers = 500;
  for (int id = 2; id < kWatchers; ++id)
    stream.RequestWatcher((id % 2 == 0 ? "/a" : "/b") + std::string(200, 'x'));
  for (int id = 2; id < kWatchers; ++id) ASSERT_EQ(stream.Next().watch_id(), id);
}

TEST(ShardWatchTest, WatchersThatCannotFollowBlockTheMoveOrLearnTheReason) {
  ShardedCluster cluster;
  ShardWatchStream spanning(cluster.endpoint());
  spanning.Watch("/");
  ShardWatchStream direct(cluster.root().endpoint(1));
  direct.Watch("/a");
  EXPECT_FALSE(cluster.Move("/a", "s1", {.observe = absl::Milliseconds(100), .force = false}));
  ASSERT_TRUE(cluster.CompactAndAwaitPurge());
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  EXPECT_THAT(spanning.NextText(), HasSubstr("\"/a\" is in shard s1"));
  EXPECT_THAT(direct.NextText(), HasSubstr("through synod-balancer"));
}

TEST(ShardWatchTest, JsonStreamEndsAtMoveAndReopensAtOwner) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .balancer_flags = {"--retry-max-wait=2s"}}});
  const testing::TempDir directory;
  const testing::Command curl{{"curl", "-sN", "--noproxy", "*",
                               cluster.endpoint().address + "/v3/watch", "-d",
                               R"({"create_request": {"key": "L2E="}})"}};
  const auto expect_output = [&](const std::string& file, const std::string& text) {
    testing::Await(kTimeout,
                   [&] { return absl::StrContains(testing::ReadFile(directory / file), text); });
    EXPECT_THAT(testing::ReadFile(directory / file), HasSubstr(text));
  };
  const testing::Process before(curl, directory / "before");
  expect_output("before", "created");
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  expect_output("before", "code\":14");
  const testing::Process after(curl, directory / "after");
  expect_output("after", "created");
  PutWatchedKey(cluster, "/a", "1");
  expect_output("after", "events");

  cluster.root().KillNode(1);
  // This call fails only after the balancer has noticed the outage.
  EXPECT_FALSE(cluster.client().Put("/b", "1", kTimeout).ok());
  const testing::Process without_root(curl, directory / "without-root");
  expect_output("without-root", "created");
}

TEST(ShardWatchTest, JsonStreamWithWatchersOnBothSidesBlocksTheMove) {
  ShardedCluster cluster;
  const testing::TempDir directory;
  const testing::Process curl(
      {{"curl", "-sN", "--noproxy", "*", cluster.endpoint().address + "/v3/watch", "-d",
        R"({"create_request": {"key": "L2E="}} {"create_request": {"key": "L2I="}})"}},
      directory / "watch");
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    return absl::StrContains(testing::ReadFile(directory / "watch"), "watch_id");
  }));
  const auto dry_run = [&](const std::string& prefix) {
    return cluster.Ctl({"shard", "move", prefix, "--to=s1", "--dry-run", "--observe=0"}).output;
  };
  EXPECT_THAT(dry_run("/a"), HasSubstr("spans the boundary"));
  EXPECT_THAT(dry_run("/b"), HasSubstr("spans the boundary"));
  EXPECT_THAT(dry_run("/c"), HasSubstr("no open watcher"));
}

TEST(ShardWatchTest, BalancerWithoutCredentialsBlocksTheMoveOrCancelsTheWatcher) {
  ShardedCluster cluster(
      {.cluster = {.nodes = 1, .balancer_flags = {"--backend-user="}, .security = {.auth = true}},
       .add_shards = false});
  // The next balancer never sees the cluster without authentication.
  cluster.root().KillBalancer();
  cluster.root().StartBalancer();
  ASSERT_TRUE(
      testing::Await(kTimeout, [&] { return cluster.client().Put("/c", "", kTimeout).ok(); }));
  const std::string token = calls::LogIn(cluster.endpoint(), "root");
  ShardWatchStream stream(cluster.endpoint(),
                          [&](auto& context) { context.AddMetadata("token", token); });
  stream.Watch("/a");
  stream.Watch("/b");
  const auto added = cluster.Ctl(
      {"shard", "add", "s1", "--shard-endpoints=" + cluster.shard("s1").node_address(1)});
  ASSERT_EQ(added.exit_code, 0) << added.error;
  for (const char* flag : {"--dry-run", "--observe=0"}) {
    EXPECT_THAT(cluster.Ctl({"shard", "move", "/c", "--to=s1", flag}).error,
                HasSubstr("cannot read the shard map"));
  }
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return absl::StartsWith(cluster.Ctl({"doctor"}).output, "Critical: balancer ");
  }));
  EXPECT_THAT(
      cluster.Ctl({"shard", "move", "/a", "--to=s1", "--dry-run", "--observe=0", "--force"}).output,
      HasSubstr("Watch"));
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  EXPECT_THAT(stream.NextText(), ::testing::ContainsRegex("^0: canceled .*--backend-user"));
  PutWatchedKey(cluster, "/b", "1");
  EXPECT_EQ(stream.NextText(), "1: >1");
}

TEST(ShardWatchTest, DeadShardAffectsOnlyItsOwnWatchers) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .balancer_flags = {"--retry-max-wait=2s"}}});
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  ShardWatchStream waiting(cluster.endpoint());
  ShardWatchStream strict(cluster.endpoint(),
                          [](auto& context) { context.AddMetadata("hasleader", "true"); });
  for (ShardWatchStream* stream : {&waiting, &strict}) {
    stream->Watch("/a");
    stream->Watch("/b");
  }
  cluster.shard("s1").KillNode(1);
  EXPECT_EQ(strict.NextText(), "0: canceled etcdserver: no leader");
  PutWatchedKey(cluster, "/b", "1");
  EXPECT_EQ(strict.NextText(), "1: >1");
  EXPECT_EQ(waiting.NextText(), "1: >1");

  ASSERT_EQ(CodeAndMessage(cluster.RemoveShard("s1", /*discard_data=*/true)), "0 ");
  EXPECT_GT(waiting.Next().compact_revision(), 0);
}

TEST(ShardWatchTest, PausedClientReceivesHugeRevisionsAcrossMoveAndRestart) {
  ShardedCluster cluster(
      {.cluster = {.nodes = 1, .balancer_flags = {"--retry-max-request-bytes=1048576"}}});
  constexpr int kKeys = 40;
  const std::vector<std::string> prefixes = {"/a", "/b"};
  ASSERT_TRUE(cluster.Move("/b", "s1"));
  for (const std::string& prefix : prefixes) {
    for (int i = 0; i < kKeys; ++i)
      PutWatchedKey(cluster, absl::StrCat(prefix, i), std::string(kMiB / 2, 'x'));
  }
  ShardWatchStream stream(cluster.endpoint());
  stream.Watch("/a", 0, /*fragment=*/true);
  stream.Watch("/b");
  int events = 0;
  for (const std::string& prefix : prefixes) {
    etcdserverpb::DeleteRangeRequest request;
    request.set_key(prefix);
    request.set_range_end(etcd::PrefixEnd(prefix));
    ASSERT_TRUE(
        cluster.client().Call(&etcdserverpb::KV::Stub::DeleteRange, request, {kTimeout}).ok());
    if (events == 0) events = stream.Next().events_size();  // The other fragments stay unread.
  }
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  PutWatchedKey(cluster, "/a", "1");
  cluster.root().KillNode(1);
  cluster.root().StartNode(1);

  for (bool has_more = true; has_more;) {
    const etcdserverpb::WatchResponse response = stream.Next();
    ASSERT_EQ(response.watch_id(), 0);
    events += response.events_size();
    has_more = response.fragment();
  }
  EXPECT_EQ(events, kKeys);
  EXPECT_THAT((std::vector{stream.Next().events_size(), stream.Next().events_size()}),
              ::testing::UnorderedElementsAre(kKeys, 1));
}

}  // namespace
}  // namespace synod::e2e
