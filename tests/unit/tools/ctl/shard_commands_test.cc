// Tests `synodctl shard` against a root that returns scripted responses.
#include <gmock/gmock.h>
#include <google/protobuf/text_format.h>
#include <grpcpp/grpcpp.h>
#include <gtest/gtest.h>

#include <atomic>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "common/etcd/shard_map.h"
#include "etcd/kv.grpc.pb.h"
#include "synod/sharding/v1/admin.grpc.pb.h"
#include "tests/unit/tools/ctl/run_synodctl.h"

namespace synod::ctl {
namespace {

using ::testing::HasSubstr;

struct ScriptedReply {
  std::string text;  // The response in protobuf's text format, or the error message.
  grpc::StatusCode code = grpc::StatusCode::OK;
};

// Sends the replies in order, and then repeats the last one.
class ScriptedRoot final : public shardpb::Shards::Service {
 public:
  explicit ScriptedRoot(std::vector<ScriptedReply> replies) : replies_(std::move(replies)) {}

 private:
  grpc::Status Reply(google::protobuf::Message* response) {
    const ScriptedReply& reply = replies_[std::min(next_++, replies_.size() - 1)];
    if (reply.code != grpc::StatusCode::OK) return {reply.code, reply.text};
    EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(reply.text, response)) << reply.text;
    return grpc::Status::OK;
  }
  grpc::Status StartMove(grpc::ServerContext*, const shardpb::MoveRequest*,
                         shardpb::ShardMap* response) override {
    return Reply(response);
  }
  grpc::Status CheckMove(grpc::ServerContext*, const shardpb::CheckMoveRequest*,
                         shardpb::CheckMoveResponse* response) override {
    return Reply(response);
  }
  grpc::Status RemoveShard(grpc::ServerContext*, const shardpb::RemoveShardRequest*,
                           shardpb::ShardMap* response) override {
    return Reply(response);
  }
  grpc::Status ListShards(grpc::ServerContext*, const shardpb::ListShardsRequest*,
                          shardpb::ListShardsResponse* response) override {
    return Reply(response);
  }

  const std::vector<ScriptedReply> replies_;
  std::atomic<size_t> next_ = 0;
};

class SevenKeyStore final : public etcdserverpb::KV::Service {
  grpc::Status Range(grpc::ServerContext*, const etcdserverpb::RangeRequest*,
                     etcdserverpb::RangeResponse* response) override {
    response->set_count(7);
    return grpc::Status::OK;
  }
};

Outcome RunShardCommand(const std::string& line, std::vector<ScriptedReply> replies) {
  ScriptedRoot root(std::move(replies));
  SevenKeyStore store;
  int port = 0;
  grpc::ServerBuilder builder;
  builder.AddListeningPort("127.0.0.1:0", grpc::InsecureServerCredentials(), &port);
  builder.RegisterService(&root);
  builder.RegisterService(&store);
  const auto server = builder.BuildAndStart();
  return RunWithEndpoints(
      absl::StrCat("127.0.0.1:", port),
      absl::StrSplit("--dial-timeout=1m --command-timeout=1m shard " + line, ' '));
}

constexpr char kRunningMove[] =
    "version: 5 move { id: 5 prefix: '/a' source: 'root' state: RUNNING }";

TEST(ShardCommandsTest, MoveOutlastsOtherMovesElectionAndStaleMap) {
  const Outcome outcome = RunShardCommand(
      "move /a --to=s1 --observe=0",
      {{"/b is moving", grpc::StatusCode::ABORTED},
       {kRunningMove},
       {"no leader", grpc::StatusCode::UNAVAILABLE},
       {"map { version: 4 move { id: 2 state: ABORTED } }"},
       {"map { version: 9 ranges { prefix: '/a' owner: 's1' } move { id: 9 state: RUNNING } }"}});
  EXPECT_EQ(outcome.code, kOk);
  EXPECT_EQ(outcome.output,
            "Moved /a from root to s1\nKeys with the prefix /a: 7\n"
            "Waiting: /b is moving\nWaiting: no leader\n");
}

TEST(ShardCommandsTest, AbortedMoveFailsWithItsCause) {
  const Outcome outcome = RunShardCommand(
      "move /a --to=s1",
      {{kRunningMove}, {"map { version: 6 move { id: 5 state: ABORTED error: 's1 is full' } }"}});
  EXPECT_EQ(outcome.code, kError);
  EXPECT_EQ(outcome.output,
            "Keys with the prefix /a: 7\n"
            "Error: the move was aborted, and root still owns /a: s1 is full\n");
}

TEST(ShardCommandsTest, MovePrintsErrorsOfItsShardsOncePerChange) {
  const std::string map =
      "move { id: 5 prefix: '/a' source: 's1' destination: 's2' state: RUNNING }";
  const ScriptedReply down = {"map {" + map + R"(} report {
      shards { name: 's1' error: 'timed out' } shards { name: 's2' error: 'refused' }
      shards { name: 's3' error: 'unrelated' } })"};
  const Outcome outcome =
      RunShardCommand("move /a --to=s2", {{map},
                                          down,
                                          down,
                                          {"map {" + map + "} report { shards { name: 's2' } }"},
                                          {"map { ranges { prefix: '/a' owner: 's2' } }"}});
  EXPECT_EQ(outcome.output,
            "Moved /a from s1 to s2\nKeys with the prefix /a: 7\n"
            "Waiting for shard s1: timed out; to stop the move, run: synodctl shard abort /a\n"
            "Waiting for shard s2: refused; to stop the move, run: synodctl shard abort /a\n"
            "Shard s2 is reachable again\n");
}

TEST(ShardCommandsTest, DryRunKeepsConflictsOfMemberThatFails) {
  const Outcome outcome = RunShardCommand(
      "move /a --to=s1 --dry-run --observe=1ms",
      {{R"(conflicts { address: '10.0.0.7' method: 'Watch' key: '\033' range_end: 'z' })"},
       {"unobserved_members: 'n2'"}});
  EXPECT_EQ(outcome.code, kError);
  for (const char* text :
       {"10.0.0.7", R"([$'\x1b', z))", "spans the boundary", "not observed: n2"}) {
    EXPECT_THAT(outcome.output, HasSubstr(text));
  }
}

TEST(ShardCommandsTest, RemoveAcceptsMissingShardOnlyOnRequestOrAfterLostResponse) {
  const ScriptedReply missing = {"no such shard", grpc::StatusCode::NOT_FOUND};
  const ScriptedReply lost = {"no leader", grpc::StatusCode::UNAVAILABLE};
  EXPECT_EQ(RunShardCommand("remove s1", {missing}).code, kError);
  EXPECT_EQ(RunShardCommand("remove s1 --ignore-missing", {missing}).code, kOk);
  EXPECT_EQ(RunShardCommand("remove s1 --timeout=1h", {lost, missing}).code, kOk);
  EXPECT_EQ(RunShardCommand("remove s1 --ignore-missing --timeout=1ns", {lost}).code,
            kBadConnection);
}

TEST(ShardCommandsTest, ListExplainsWhatEachRangeIsWaitingFor) {
  const Outcome outcome = RunShardCommand("list", {{R"(
      map { ranges { prefix: '/a' owner: 's1' other: 'root' phase: MOVED final_revision: 41 }
            ranges { prefix: '/b' owner: 'root' other: 's1' phase: COPYING } }
      report { shards { name: 's1' error: 'timed out' } total_keys: 8 copied_keys: 2 })"}});
  for (const char* text : {"root keeps its history until compaction 42",
                           "copying to s1: 2 of 8 keys", "unreachable", "s1: timed out"}) {
    EXPECT_THAT(outcome.output, HasSubstr(text));
  }
}

TEST(ShardCommandsTest, ListSuggestsCompactionOnlyIfAllShardsRespond) {
  const std::string map =
      "map { ranges { prefix: '/a' owner: 's1' other: 'root' phase: MOVED final_revision: 41 } }";
  const auto suggests = HasSubstr("'synodctl compaction 42'");
  EXPECT_THAT(RunShardCommand("list", {{map}}).output, suggests);
  EXPECT_THAT(
      RunShardCommand("list", {{map + "report { shards { name: 's1' error: 'down' } }"}}).output,
      ::testing::Not(suggests));
}

TEST(ShardCommandsTest, ShardFlagIsRejectedWhereKeysSelectTheShard) {
  const Outcome outcome = RunWithEndpoints("unused:1", {"--shard=s1", "del", "", "--prefix"});
  EXPECT_EQ(outcome.code, kBadArguments);
  EXPECT_THAT(outcome.output, HasSubstr("--shard does not apply to del"));
}

}  // namespace
}  // namespace synod::ctl
