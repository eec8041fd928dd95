#include "services/sharding/protocol/shard_caller.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>

#include "absl/synchronization/notification.h"
#include "services/sharding/protocol/call_batcher.h"
#include "services/sharding/protocol/shard_admin.h"
#include "services/sharding/protocol/shard_verifier.h"
#include "tests/support/manual_clock.h"
#include "tests/support/manual_workers.h"
#include "tests/support/null_telemetry.h"
#include "tests/unit/api/support/test_node.h"

namespace synod::sharding {
namespace {

class ShardCallerTest : public ::testing::Test, private cluster::ShardClient {
 protected:
  struct Attempt {
    std::string url;
    ShardCallback<shardpb::Response> respond;
  };

  ShardCallerTest() { local_.tasks.Start(); }

  void StartCall(const shardpb::Request& request = {}, absl::Duration timeout = absl::Seconds(5)) {
    shardpb::Shard shard;
    shard.set_name("s1");
    shard.add_client_urls("a");
    shard.add_client_urls("b");
    caller_.CallCluster(shard, request, local_.Now() + timeout,
                        [this](const auto& response) { results_.push_back(response.status()); });
  }
  void RunFor(absl::Duration duration = absl::Milliseconds(10)) {
    for (const MonotonicTime end = local_.Now() + duration; local_.Now() < end; workers_.Run())
      clock_.Advance(absl::Milliseconds(10));
  }

  // Makes this member's cluster the shard s1.
  void JoinRoot() {
    shardpb::Command command;
    shardpb::Join& join = *command.mutable_join();
    join.set_name("s1");
    join.set_secret("secret");
    join.mutable_map()->set_version(1);
    shardpb::Shard& root = *join.mutable_map()->add_shards();
    root.set_name(etcd::kRootShard);
    root.set_uuid(ClusterUuid(2, 2).ToString());
    root.add_client_urls("a");
    node_.Apply(kv::ShardRequest{command.SerializeAsString()});
  }

  testing::ManualClock clock_;
  testing::ManualWorkers workers_{&clock_};
  testing::NullTelemetry telemetry_;
  api::TestNode node_;
  bool has_stopped_ = true;
  LocalShard local_{{.has_stopped = [this](const std::string&) { return has_stopped_; }},
                    NodeId(1),
                    {&node_, &workers_, &telemetry_.logger, &clock_, /*exit=*/nullptr}};
  cluster::Sharding::Handler serve_locally_;
  ShardCaller caller_{&local_, this, std::ref(serve_locally_)};
  std::deque<Attempt> attempts_;
  std::vector<absl::Status> results_;

 private:
  void Call(const cluster::ShardTarget& target, const shardpb::Request&, MonotonicTime,
            ShardCallback<shardpb::Response> done) override {
    attempts_.push_back({target.url, std::move(done)});
  }
};

TEST_F(ShardCallerTest, HedgesAroundASilentMemberAndThenAvoidsIt) {
  StartCall();
  RunFor(absl::Seconds(3));
  ASSERT_EQ(attempts_.size(), 2);
  attempts_[1].respond(shardpb::Response());
  attempts_[0].respond(shardpb::Response());
  RunFor();
  EXPECT_THAT(results_, ::testing::ElementsAre(absl::OkStatus()));
  StartCall();
  EXPECT_EQ(attempts_.back().url, "b");
}

TEST_F(ShardCallerTest, ErrorOfForeignServerIsNoResponseOfTheShard) {
  shardpb::Shard shard;
  shard.set_name("s1");
  shard.set_uuid(ClusterUuid(2, 2).ToString());
  shard.add_client_urls("a");
  for (const absl::Status& error : {absl::NotFoundError("x"), absl::PermissionDeniedError("x")}) {
    results_.clear();
    caller_.CallCluster(shard, {}, local_.Now() + absl::Seconds(1),
                        [this](const auto& response) { results_.push_back(response.status()); });
    attempts_.back().respond(error);
    RunFor(absl::Seconds(2));
    EXPECT_THAT(results_, ::testing::ElementsAre(ShardUnavailableError("s1", "x")));
  }
}

TEST_F(ShardCallerTest, RootRejectsShardOfRelease1) {
  ShardSyncer syncer(&local_, &caller_);
  ShardAdmin admin(&local_, &caller_, &syncer);
  shardpb::AddShardRequest request;
  request.set_name("s1");
  request.add_endpoints("http://a:2379");
  admin.AddShard(request, local_.Now() + absl::Seconds(5),
                 [this](const auto& map) { results_.push_back(map.status()); });
  shardpb::Response response;
  response.mutable_identity()->set_uuid(ClusterUuid(2, 2).ToString());
  attempts_.at(0).respond(response);
  RunFor();
  ASSERT_EQ(results_.size(), 1);
  EXPECT_THAT(results_[0].ToString(), ::testing::HasSubstr("same major release"));
}

TEST_F(ShardCallerTest, RequestsAPageFromOneMemberAtATime) {
  shardpb::Request request;
  request.mutable_export_page();
  StartCall(request);
  RunFor(absl::Seconds(3));
  ASSERT_EQ(attempts_.size(), 1);
  attempts_[0].respond(absl::UnavailableError("connection lost"));
  RunFor();
  EXPECT_EQ(attempts_.back().url, "b");
}

TEST_F(ShardCallerTest, HedgesHistoryButNotUsageOrChanges) {
  shardpb::Request request;
  request.mutable_client();
  const auto count_attempts = [&] {
    attempts_.clear();
    StartCall(request);
    RunFor(absl::Seconds(1));
    return attempts_.size();
  };
  request.mutable_usage();
  EXPECT_EQ(count_attempts(), 1);
  request.mutable_change_page();
  EXPECT_EQ(count_attempts(), 1);
  request.mutable_history();
  EXPECT_EQ(count_attempts(), 2);
}

TEST_F(ShardCallerTest, SlowStoreReadSurvivesFailureOfOneMember) {
  shardpb::Request request;
  request.mutable_client();
  request.mutable_history();
  StartCall(request, absl::Minutes(1));
  RunFor(absl::Seconds(10));
  ASSERT_EQ(attempts_.size(), 2);
  attempts_[0].respond(absl::UnavailableError("connection lost"));
  RunFor();
  attempts_[1].respond(shardpb::Response());
  RunFor();
  EXPECT_THAT(results_, ::testing::ElementsAre(absl::OkStatus()));
}

TEST_F(ShardCallerTest, NamesTheShardAndTheCauseAtTheDeadline) {
  StartCall();
  attempts_[0].respond(absl::UnauthenticatedError("synod: wrong secret"));
  RunFor(absl::Seconds(5));
  EXPECT_THAT(results_, ::testing::ElementsAre(absl::UnavailableError(
                            "synod: shard s1 is unavailable (wrong secret)")));
}

TEST_F(ShardCallerTest, LateResponseEndsSilenceOfSlowShard) {
  JoinRoot();
  const auto succeeds_with_delay = [&](absl::Duration delay) {
    caller_.CallBriefly(etcd::kRootShard, {}, absl::Seconds(1),
                        [this](const auto& response) { results_.push_back(response.status()); });
    RunFor(delay);
    attempts_.at(attempts_.size() - 1).respond(shardpb::Response());
    RunFor();
    return results_.back().ok();
  };
  EXPECT_FALSE(succeeds_with_delay(absl::Seconds(4)));
  EXPECT_FALSE(succeeds_with_delay(absl::Milliseconds(300)));
  EXPECT_TRUE(succeeds_with_delay(absl::Milliseconds(300)));
}

TEST_F(ShardCallerTest, SilentRootDelaysOnlyTheFirstAlignment) {
  JoinRoot();
  ShardSyncer syncer(&local_, &caller_);
  const auto align = [&] {
    syncer.AlignReachable(local_.Now() + absl::Seconds(7), [this](const auto& alignment) {
      results_.push_back(alignment.status());
    });
    RunFor(absl::Milliseconds(20));
  };
  align();
  EXPECT_THAT(results_, ::testing::IsEmpty());
  RunFor(absl::Seconds(2));
  for (size_t count = 1; count < 500; ++count) {
    ASSERT_THAT(results_, ::testing::SizeIs(count));
    align();
  }
  EXPECT_LT(attempts_.size(), 10);

  attempts_.back().respond(shardpb::Response());
  RunFor();
  results_.clear();
  align();
  EXPECT_THAT(results_, ::testing::IsEmpty());
}

// A member of the root that starts its checks before it has replayed the addition of a shard.
class ReplayingRootTest : public ShardCallerTest {
 protected:
  ReplayingRootTest() {
    serve_locally_ = [](auto&&...) {};
    node_.Apply(AddShard(etcd::kRootShard));
  }

  kv::ShardRequest AddShard(const std::string& name) {
    command_.mutable_change_map()->set_secret("secret");
    shardpb::ShardMap& map = *command_.mutable_change_map()->mutable_map();
    map.set_version(map.version() + 1);
    shardpb::Shard& shard = *map.add_shards();
    shard.set_name(name);
    shard.set_uuid(ClusterUuid(2, static_cast<uint64_t>(map.version())).ToString());
    shard.add_client_urls(name);
    return {command_.SerializeAsString()};
  }

  // The verifier receives the result of its read only during the next RunFor().
  void StartChecks() {
    verifier_.VerifyStart(local_.Now() + absl::Seconds(5), [](const auto&) {});
    absl::Notification has_read;  // The node completes its reads in order.
    node_.AwaitReadable(MonotonicTime::InfiniteFuture(), [&](auto) { has_read.Notify(); });
    has_read.WaitForNotification();
  }

  shardpb::Command command_;
  ShardSyncer syncer_{&local_, &caller_};
  ShardVerifier verifier_{&local_, &caller_, &syncer_};
};

TEST_F(ReplayingRootTest, LooksForItsOriginalBeforeCallingShards) {
  node_.ApplyOnNextSync(AddShard("s1"));
  StartChecks();
  RunFor();
  ASSERT_EQ(attempts_.size(), 1);
  EXPECT_EQ(attempts_[0].url, etcd::kRootShard);
}

TEST_F(ReplayingRootTest, KeepsWaitingWhileItsOriginalIsSilent) {
  node_.Apply(AddShard("s1"));
  local_.disk_tasks.Start();
  has_stopped_ = false;
  clock_.Advance(absl::Hours(24));
  verifier_.VerifyStart(local_.Now() + absl::Seconds(5),
                        [this](const auto& result) { results_.push_back(result.status()); });
  RunFor(absl::Seconds(2));
  EXPECT_THAT(results_, ::testing::ElementsAre(ShardUnavailableError(etcd::kRootShard)));
  for (const Attempt& attempt : attempts_) EXPECT_EQ(attempt.url, etcd::kRootShard);
}

TEST_F(ShardCallerTest, AlignmentWithShortDeadlineSkipsOnlyDeadShard) {
  shardpb::Command command;
  command.mutable_change_map()->set_secret("secret");
  shardpb::ShardMap& map = *command.mutable_change_map()->mutable_map();
  map.set_version(1);
  map.add_shards()->set_name(etcd::kRootShard);
  for (const char* name : {"dead", "live"}) {
    shardpb::Shard& shard = *map.add_shards();
    shard.set_name(name);
    shard.set_uuid(name);
    shard.add_client_urls(name);
    shardpb::Range& range = *map.add_ranges();
    range.set_prefix(name);
    range.set_owner(name);
  }
  node_.Apply(kv::ShardRequest{command.SerializeAsString()});
  const auto status_at = [](kv::Revision revision) {
    shardpb::Response response;
    response.mutable_status()->set_revision(revision);
    response.mutable_status()->set_map_version(1);
    response.mutable_status()->set_auth_version(1);
    return response;
  };
  kv::Revision root_revision = 1;
  serve_locally_ = [&](const shardpb::Request& request, MonotonicTime, auto done) {
    done(status_at(root_revision = std::max(root_revision, request.sync().revision())));
  };

  ShardSyncer syncer(&local_, &caller_);
  syncer.AlignReachable(local_.Now() + absl::Milliseconds(200),
                        [this](const auto& alignment) { results_.push_back(alignment.status()); });
  while (results_.empty()) {
    RunFor();
    for (const Attempt& attempt : std::exchange(attempts_, {})) {
      if (attempt.url == "live") attempt.respond(status_at(50));
    }
  }
  EXPECT_EQ(results_[0], absl::OkStatus());
  EXPECT_EQ(root_revision, 50);

  // After its timeout, the dead shard no longer delays alignments.
  syncer.Sync("dead", /*revision=*/0, local_.Now() + absl::Seconds(5), [](const auto&) {});
  RunFor(absl::Seconds(1));
  syncer.AlignReachable(local_.Now() + absl::Seconds(7),
                        [this](const auto& alignment) { results_.push_back(alignment.status()); });
  for (int round = 0; round < 3; ++round) {
    RunFor();
    for (const Attempt& attempt : std::exchange(attempts_, {})) {
      if (attempt.url == "live") attempt.respond(status_at(50));
    }
  }
  EXPECT_THAT(results_, ::testing::ElementsAre(absl::OkStatus(), absl::OkStatus()));
}

// Otherwise, a flood of empty gets would make those of other clients skip their alignment.
TEST_F(ShardCallerTest, OneCallServesAllRequestsWithoutInput) {
  int call_count = 0;
  CallBatcher<std::monostate, int> batcher(
      &local_, "s1", [&](const auto&, ShardCallback<int> done) { done(++call_count); });
  for (int i = 0; i < 10'000; ++i)
    batcher.Add({}, local_.Now() + absl::Seconds(1), [](const absl::StatusOr<int>&) {});
  RunFor();
  EXPECT_EQ(call_count, 1);
}

TEST_F(ShardCallerTest, BacklogOfOneUserDelaysNoOtherUser) {
  std::vector<std::string> batch;
  ShardCallback<int> respond;
  CallBatcher<std::string, int> batcher(&local_, "s1", [&](auto inputs, ShardCallback<int> done) {
    batch = std::move(inputs);
    respond = std::move(done);
  });
  const auto add = [&](const std::string& user) {
    batcher.Add(user, local_.Now() + absl::Seconds(1), [](const absl::StatusOr<int>&) {}, user);
  };
  for (int i = 0; i < 10'000; ++i) add("busy");
  RunFor();
  add("other");
  respond(0);
  RunFor();
  EXPECT_THAT(batch, ::testing::Contains("other"));
}

TEST_F(ShardCallerTest, BatchServesOnlyEarlierRequestsAndOutlivesTheirDeadlines) {
  std::vector<int> batch;
  ShardCallback<int> respond;
  CallBatcher<int, int> batcher(&local_, "s1",
                                [&](std::vector<int> inputs, ShardCallback<int> done) {
                                  batch = std::move(inputs);
                                  respond = std::move(done);
                                });
  std::vector<int> outputs;
  const auto add = [&](int input, int timeout_seconds) {
    batcher.Add(input, local_.Now() + absl::Seconds(timeout_seconds),
                [&](const absl::StatusOr<int>& output) { outputs.push_back(output.value_or(-1)); });
  };
  add(1, 1);
  add(2, 10);
  RunFor(absl::Seconds(2));
  EXPECT_THAT(batch, ::testing::ElementsAre(1, 2));
  add(3, 10);
  respond(7);
  RunFor();
  EXPECT_THAT(outputs, ::testing::ElementsAre(-1, 7));
  respond(absl::UnavailableError("down"));
  add(4, 10);
  RunFor(absl::Seconds(1));
  EXPECT_THAT(batch, ::testing::ElementsAre(3, 4));
}

// An alignment skips a shard after NotFound, so it must not get that error from a silent shard that
// has been added under the name of a removed one.
TEST_F(ShardCallerTest, BatchTimeoutDoesNotRepeatAnEarlierRejection) {
  ShardCallback<int> respond;
  CallBatcher<int, int> batcher(
      &local_, "s1", [&](std::vector<int>, ShardCallback<int> done) { respond = std::move(done); });
  const auto record = [&](const absl::StatusOr<int>& output) {
    results_.push_back(output.status());
  };
  batcher.Add(1, local_.Now() + absl::Seconds(1), record);
  RunFor();
  respond(absl::NotFoundError("no such shard"));
  batcher.Add(2, local_.Now() + absl::Seconds(1), record);
  RunFor(absl::Seconds(2));
  EXPECT_THAT(results_, ::testing::ElementsAre(absl::NotFoundError("no such shard"),
                                               ShardUnavailableError("s1")));
}

}  // namespace
}  // namespace synod::sharding
