// Messages are written in the protobuf text format. Shard s1 owns the range "b".
#include "balancer/cluster/streams/watch_multiplexer.h"

#include <algorithm>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <random>
#include <set>
#include <string>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/etcd/metadata.h"
#include "common/etcd/watch_redirect.h"
#include "gmock/gmock.h"
#include "google/protobuf/text_format.h"
#include "gtest/gtest.h"

namespace synod::balancer {
namespace {

class WatchMultiplexerTest : public ::testing::Test {
 protected:
  static std::shared_ptr<shardpb::ShardMap> MakeMap() {
    return std::make_shared<shardpb::ShardMap>(
        Parse<shardpb::ShardMap>("version: 1 shards { name: 'root' } shards { name: 's1' } ranges "
                                 "{ prefix: 'b' owner: 's1' }"));
  }
  template <class Message>
  static Message Parse(const std::string& text) {
    Message message;
    EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &message)) << text;
    return message;
  }
  static std::string Request(const std::string& text) {
    return GrpcFrame(Parse<etcdserverpb::WatchRequest>(text));
  }
  static std::string Create(const std::string& text) {
    return Request("create_request {" + text + "}");
  }
  static std::string Restore(const std::string& text) {
    auto request = Parse<etcdserverpb::WatchRequest>("create_request {" + text + "}");
    etcd::MarkAsRestored(request);
    return GrpcFrame(request);
  }
  static std::string Response(int64_t id, int64_t revision, const std::string& text = "") {
    return GrpcFrame(Parse<etcdserverpb::WatchResponse>(
        absl::StrCat("header { revision: ", revision, " } watch_id: ", id, " ", text)));
  }
  static std::string Created(int64_t id, int64_t revision) {
    return Response(id, revision, "created: true");
  }
  static std::string Events(int64_t id, int64_t revision, size_t bytes = 1,
                            bool is_fragment = false) {
    return Response(id, revision,
                    absl::StrCat("fragment: ", is_fragment, " events { kv { value: '",
                                 std::string(bytes, 'x'), "' } }"));
  }
  // An `id` of -1 rejects a creation.
  static std::string Redirect(int64_t id, const etcd::ShardRedirect& redirect) {
    return Response(id, 0,
                    absl::StrCat("created: ", id == -1, " canceled: true cancel_reason: '",
                                 etcd::FormatWatchRedirect(redirect), "'"));
  }

  // These two methods return the bytes that the client receives.
  std::string Send(const std::string& bytes) {
    multiplexer_->OnRequestBytes(bytes);
    return multiplexer_->TakeResponses();
  }
  std::string Receive(const std::string& shard, const std::string& bytes) {
    multiplexer_->OnResponseBytes(shard, bytes);
    return multiplexer_->TakeResponses();
  }
  std::string RequestsTo(const std::string& shard) {
    while (const auto change = multiplexer_->TakeStreamChange()) {
      open_streams_.erase(change->shard);
      if (change->opens)
        open_streams_[change->shard] = multiplexer_->Restart(change->shard, headers_);
    }
    if (!open_streams_.contains(shard)) return "closed";
    return std::exchange(open_streams_[shard], {}) + multiplexer_->TakeRequests(shard);
  }

  // Creates watcher 0 in the root at revision 10, and watcher 1 in s1 at revision 20.
  void WatchBothShards() {
    Send(Create("key: 'a'") + Create("key: 'b'"));
    EXPECT_EQ(RequestsTo("root"), Create("key: 'a'"));
    EXPECT_EQ(RequestsTo("s1"), "closed");
    EXPECT_EQ(Receive("root", Created(0, 10)), Created(0, 10));
    EXPECT_EQ(RequestsTo("s1"), Create("key: 'b' watch_id: 1"));
    EXPECT_EQ(Receive("s1", Created(1, 20)), Created(1, 20));
  }
  // Leaves watcher 0 waiting for s1, which has a stale map.
  void BeginTransit() {
    WatchBothShards();
    EXPECT_EQ(Receive("root", Redirect(0, {2, "s1", 16})), "");
    EXPECT_EQ(RequestsTo("s1"), Restore("key: 'a' start_revision: 16"));
    EXPECT_EQ(Receive("s1", Redirect(-1, {1, "root", 16})), "");
    EXPECT_EQ(RequestsTo("root"), "closed");
    EXPECT_TRUE(multiplexer_->retry_delay());
  }

  const std::string progress_request_ = Request("progress_request {}");
  HeaderList headers_;
  std::optional<WatchMultiplexer> multiplexer_{std::in_place, headers_, MakeMap()};
  std::map<std::string, std::string> open_streams_;  // With their unread first requests.
};

TEST_F(WatchMultiplexerTest, RejectsIdThatIsUsedInAnotherShard) {
  WatchBothShards();
  EXPECT_THAT(Send(Create("key: 'a' watch_id: 1")), ::testing::HasSubstr("duplicate watch ID"));
}

TEST_F(WatchMultiplexerTest, ReusesIdOnlyAfterCancellation) {
  WatchBothShards();
  EXPECT_EQ(Send(Request("cancel_request { watch_id: 1 }") + Create("key: 'a' watch_id: 1")), "");
  EXPECT_EQ(RequestsTo("root"), "");
  EXPECT_EQ(Receive("s1", Redirect(1, {2, "root", 26})), Response(1, 25, "canceled: true"));
  EXPECT_EQ(RequestsTo("root"), Create("key: 'a' watch_id: 1"));
}

TEST_F(WatchMultiplexerTest, ClientCannotMarkWatcherAsRestored) {
  Send(Restore("key: 'a'"));
  EXPECT_EQ(RequestsTo("root"), Create("key: 'a'"));
  EXPECT_EQ(headers_.Get(etcd::kResumeWatchKey), "0/0");
}

TEST_F(WatchMultiplexerTest, ProgressCoversWatcherInTransitOnlyAfterItsArrival) {
  BeginTransit();
  Send(progress_request_);
  EXPECT_EQ(RequestsTo("s1"), progress_request_);
  EXPECT_EQ(Receive("s1", Response(-1, 30)), Response(1, 30));
  multiplexer_->OnRetryTimer();
  EXPECT_EQ(RequestsTo("s1"), Restore("key: 'a' start_revision: 16") + progress_request_);
  EXPECT_EQ(Receive("s1", Response(-1, 31)), Response(1, 31));
  EXPECT_EQ(Receive("s1", Created(0, 32) + Events(0, 17) + Response(-1, 32)),
            Events(0, 17) + Response(-1, 32));
}

TEST_F(WatchMultiplexerTest, CancelsWatcherInTransit) {
  BeginTransit();
  EXPECT_EQ(Send(Request("cancel_request {}")), Response(0, 15, "canceled: true"));
  EXPECT_FALSE(multiplexer_->retry_delay());
}

TEST_F(WatchMultiplexerTest, MergesProgressForBackloggedClient) {
  WatchBothShards();
  multiplexer_->SetBacklogged(true);
  EXPECT_EQ(Receive("s1", Response(-1, 30) + Response(-1, 31)), "");
  multiplexer_->SetBacklogged(false);
  EXPECT_EQ(multiplexer_->TakeResponses(), Response(1, 31));
}

TEST_F(WatchMultiplexerTest, CheckpointAdvancesOnlyItsShard) {
  WatchBothShards();
  EXPECT_EQ(Receive("s1", Response(-1, 30, "fragment: true")), "");
  EXPECT_EQ(multiplexer_->Restart("s1", headers_),
            Restore("key: 'b' watch_id: 1 start_revision: 31"));
  EXPECT_EQ(multiplexer_->Restart("root", headers_), Restore("key: 'a' start_revision: 11"));
  EXPECT_EQ(headers_.Get(etcd::kMinRevisionKey), "10");
}

TEST_F(WatchMultiplexerTest, KeepsFragmentsTogether) {
  WatchBothShards();
  const std::string fragment = Events(0, 11, 20'000, /*is_fragment=*/true);
  EXPECT_EQ(Receive("root", fragment), "");
  EXPECT_EQ(Receive("s1", Events(1, 21)), Events(1, 21));
  multiplexer_->ReleaseResponse();
  EXPECT_EQ(Receive("s1", Events(1, 22)), fragment);
  EXPECT_EQ(multiplexer_->blocked_bytes("s1"), Events(1, 22).size());
  EXPECT_EQ(Receive("root", Events(0, 11)), Events(0, 11) + Events(1, 22));
}

TEST_F(WatchMultiplexerTest, ReplaysPartlyForwardedResponse) {
  WatchBothShards();
  const std::string large = Events(0, 12, 50'000);
  Receive("root", large.substr(0, 30'000));
  multiplexer_->ReleaseResponse();
  EXPECT_EQ(Receive("s1", Events(1, 21)), large.substr(0, 30'000));
  EXPECT_EQ(multiplexer_->Restart("root", headers_), Restore("key: 'a' start_revision: 11"));
  EXPECT_EQ(headers_.Get(kOriginKey), "12/0/0");
  EXPECT_EQ(Receive("root", Created(0, 15) + large), large.substr(30'000) + Events(1, 21));
  EXPECT_EQ(RequestsTo("root"), Restore("key: 'a' start_revision: 13"));
  EXPECT_EQ(headers_.Get(kOriginKey), "");
}

TEST_F(WatchMultiplexerTest, UnavailableShardKeepsItsWatchersAndRejectsNewOnes) {
  WatchBothShards();
  Send(Create("key: 'b2'"));
  EXPECT_EQ(Receive("root", Events(0, 11)), Events(0, 11));
  multiplexer_->OnShardFailed("s1", {.is_missing_quorum = true});
  EXPECT_THAT(multiplexer_->TakeResponses(), ::testing::HasSubstr("shard s1 is unavailable"));
  multiplexer_->OnRetryTimer();
  EXPECT_EQ(RequestsTo("s1"), Restore("key: 'b' watch_id: 1 start_revision: 21"));
  EXPECT_FALSE(multiplexer_->failure());
}

TEST_F(WatchMultiplexerTest, ProgressBypassesCreationInAnotherShardWithoutCoveringIt) {
  Send(Create("key: 'a'"));
  RequestsTo("root");
  Receive("root", Created(0, 10));
  Send(Create("key: 'b'") + Create("key: 'c'"));
  for (int i = 0; i < 1000; ++i) Send(progress_request_);
  EXPECT_TRUE(multiplexer_->accepts_requests());
  EXPECT_EQ(RequestsTo("root"), progress_request_);
  EXPECT_EQ(Receive("root", Response(-1, 11)), Response(0, 11));

  multiplexer_->OnShardFailed("s1", {});
  multiplexer_->TakeResponses();
  EXPECT_EQ(RequestsTo("root"), Create("key: 'c' watch_id: 1"));
  EXPECT_EQ(Receive("root", Response(-1, 12)), Response(0, 12));
  Receive("root", Created(1, 12));
  EXPECT_EQ(RequestsTo("root"), progress_request_);
  EXPECT_EQ(Receive("root", Response(-1, 13)), Response(-1, 13));
}

TEST_F(WatchMultiplexerTest, CancellationBypassesCreationInAnotherShard) {
  WatchBothShards();
  Send(Create("key: 'b2'") + Request("cancel_request { watch_id: 2 }") +
       Request("cancel_request {}"));
  EXPECT_EQ(RequestsTo("root"), Request("cancel_request {}"));
  EXPECT_EQ(RequestsTo("s1"), Create("key: 'b2' watch_id: 2"));
}

TEST_F(WatchMultiplexerTest, CancellationWaitsForEarlierCreationWithItsId) {
  WatchBothShards();
  const std::string cancel = Request("cancel_request { watch_id: 1 }");
  Send(Create("key: 'c'") + Create("key: 'd' watch_id: 1") + cancel);
  EXPECT_EQ(RequestsTo("s1"), "");
  EXPECT_THAT(Receive("root", Created(2, 10)), ::testing::HasSubstr("duplicate watch ID"));
  EXPECT_EQ(RequestsTo("s1"), cancel);
}

TEST_F(WatchMultiplexerTest, RequestsReachShardThatNoLongerBlocksQueue) {
  WatchBothShards();
  const std::string requests = Request("cancel_request {}") + progress_request_;
  Send(Create("key: 'c'") + Create("key: 'b2'") + requests);
  EXPECT_EQ(RequestsTo("root"), Create("key: 'c' watch_id: 2"));
  Receive("root", Created(2, 10));
  EXPECT_EQ(RequestsTo("root"), requests);
}

TEST_F(WatchMultiplexerTest, ReportsMissingLeaderIfClientRequiresOne) {
  headers_.Add(etcd::kHasLeaderKey, "true");
  multiplexer_.emplace(headers_, MakeMap());
  WatchBothShards();
  multiplexer_->OnShardFailed("s1", {.is_missing_quorum = true});
  EXPECT_EQ(multiplexer_->TakeResponses(),
            Response(1, 20, "canceled: true cancel_reason: 'etcdserver: no leader'"));
  multiplexer_->OnShardFailed("root", {.is_missing_quorum = true});
  EXPECT_TRUE(multiplexer_->failure().value().is_missing_quorum);
}

TEST_F(WatchMultiplexerTest, FailsIfShardNeverAppearsInMap) {
  Send(Create("key: 'a'"));
  RequestsTo("root");
  Receive("root", Redirect(-1, {2, "s2"}));
  for (int i = 0; i < 100 && !multiplexer_->failure(); ++i) multiplexer_->OnRetryTimer();
  EXPECT_THAT(multiplexer_->failure().value().reason, ::testing::HasSubstr("shard s2"));
}

TEST_F(WatchMultiplexerTest, AdoptsStreamThatWasOpenedWithoutShards) {
  ResumableStream stream(etcd::Method::kWatch);
  std::string to_node = stream.Restart(headers_);
  const std::string next = Create("key: 'c'");
  stream.OnRequestBytes(Create("key: 'b'") + Create("key: 'a'") + next.substr(0, 7), to_node);
  std::string to_client;
  const std::string created = Created(0, 10) + Created(1, 10);
  EXPECT_FALSE(
      stream.OnResponseBytes(created + Redirect(0, {1, "s1", 16}) + Events(1, 17), to_client).ok());
  EXPECT_EQ(to_client, created);
  ASSERT_TRUE(stream.needs_multiplexer());
  multiplexer_->Adopt(stream);
  Send(next.substr(7));
  EXPECT_EQ(RequestsTo("s1"), Restore("key: 'b' start_revision: 16"));
  EXPECT_EQ(RequestsTo("root"),
            Restore("key: 'a' watch_id: 1 start_revision: 11") + Create("key: 'c' watch_id: 2"));
}

// Runs the multiplexer between two model nodes and a client that checks every response. Every
// revision has an event for every watcher. The nodes reject the key "denied".
class WatchPipelineTest : public WatchMultiplexerTest {
 protected:
  struct ModelWatcher {
    std::string key;
    int64_t next_revision;
    std::optional<int64_t> awaited_progress{};  // The lowest revision that satisfies the client.
  };
  struct Node {
    std::string requests;
    std::string responses;
    std::map<int64_t, ModelWatcher> watchers;
  };

  template <class Message, class Visitor>
  static void ForEach(const std::string& frames, Visitor visit) {
    GrpcMessageReader reader(frames.size());
    const absl::Status status = reader.Read(frames, [&](absl::string_view bytes) {
      Message message;
      EXPECT_TRUE(message.ParseFromString(std::string(bytes)));
      visit(message);
    });
    EXPECT_TRUE(status.ok());
  }

  void Submit(const std::string& text) {
    pending_.push_back(Parse<etcdserverpb::WatchRequest>(text));
    multiplexer_->OnRequestBytes(GrpcFrame(pending_.back()));
    CheckResponses();
  }
  void Watch(const std::string& key, int64_t id = 0) {
    Submit(absl::StrCat("create_request { key: '", key, "' watch_id: ", id, " }"));
  }
  void Cancel(int64_t id) { Submit(absl::StrCat("cancel_request { watch_id: ", id, " }")); }
  // After a failover or a move, a notification that was in flight may be the only response.
  void RequestProgress(bool expects_current_revision) {
    CheckResponses();
    for (auto& [id, watcher] : client_)
      watcher.awaited_progress = expects_current_revision ? revision_ : 0;
    Submit("progress_request {}");
  }
  // Does nothing unless the other shard has a watcher, which keeps the client's stream open.
  void FailShard(const std::string& shard) {
    CheckResponses();
    const auto is_elsewhere = [&](const auto& entry) {
      return shard == "s1" ? entry.second.key[0] == 'a'
                           : entry.second.key[0] == 'b' && map_version_ == 1;
    };
    if (std::ranges::none_of(client_, is_elsewhere) || nodes_.erase(shard) == 0) return;
    multiplexer_->OnShardFailed(shard, {});
  }
  void MoveRange() {
    owner_ = owner_ == "s1" ? "root" : "s1";
    ++map_version_;
  }
  void Connect(const std::string& shard) {
    nodes_[shard] = {multiplexer_->Restart(shard, headers_), {}, {}};
  }

  void Serve(const std::string& shard, Node& node) {
    const auto has_moved = [&](const std::string& key) { return key[0] == 'b' && shard != owner_; };
    bool needs_progress = false;
    node.requests += multiplexer_->TakeRequests(shard);
    ForEach<etcdserverpb::WatchRequest>(std::exchange(node.requests, {}), [&](const auto& request) {
      const etcdserverpb::WatchCreateRequest& create = request.create_request();
      if (request.has_cancel_request()) {
        const int64_t id = request.cancel_request().watch_id();
        if (node.watchers.erase(id) > 0)
          node.responses += Response(id, revision_, "canceled: true");
      } else if (request.has_progress_request()) {
        needs_progress = true;
      } else if (create.key() == "denied") {
        node.responses += Response(-1, revision_, "created: true canceled: true");
      } else if (has_moved(create.key())) {
        node.responses += Redirect(-1, {map_version_, owner_, create.start_revision()});
      } else {
        const int64_t start = create.start_revision() > 0 ? create.start_revision() : revision_ + 1;
        EXPECT_TRUE(node.watchers.insert({create.watch_id(), {create.key(), start}}).second);
        node.responses += Created(create.watch_id(), revision_);
      }
    });
    for (auto& [id, watcher] : node.watchers) {
      while (watcher.next_revision <= revision_)
        node.responses +=
            Response(id, watcher.next_revision++, "events { kv { key: '" + watcher.key + "' } }");
      if (has_moved(watcher.key))
        node.responses += Redirect(id, {map_version_, owner_, watcher.next_revision});
    }
    std::erase_if(node.watchers, [&](const auto& entry) { return has_moved(entry.second.key); });
    if (needs_progress && !node.watchers.empty()) node.responses += Response(-1, revision_);
  }

  void ApplyRequestsBeforeNextCreation() {
    for (; !pending_.empty() && !pending_.front().has_create_request(); pending_.pop_front()) {
      if (pending_.front().has_cancel_request())
        etcd_ids_.erase(pending_.front().cancel_request().watch_id());
    }
  }
  void CheckCreated(const etcdserverpb::WatchResponse& response) {
    ApplyRequestsBeforeNextCreation();
    ASSERT_FALSE(pending_.empty());
    const etcdserverpb::WatchCreateRequest create = pending_.front().create_request();
    pending_.pop_front();
    const bool has_automatic_id = create.watch_id() == 0;
    int64_t id = has_automatic_id ? etcd_next_id_ : create.watch_id();
    while (has_automatic_id && etcd_ids_.contains(id)) ++id;
    const bool is_rejected = create.key() == "denied" || id == -1 || etcd_ids_.contains(id) ||
                             absl::StrContains(response.cancel_reason(), "is unavailable");
    ASSERT_EQ(response.canceled(), is_rejected);
    ASSERT_EQ(response.watch_id(), is_rejected ? -1 : id);
    if (is_rejected) return;
    etcd_ids_.insert(id);
    if (has_automatic_id) etcd_next_id_ = id + 1;
    ModelWatcher watcher{create.key(), response.header().revision() + 1};
    if (std::ranges::any_of(pending_, &etcdserverpb::WatchRequest::has_progress_request))
      watcher.awaited_progress = 0;
    ASSERT_TRUE(client_.emplace(id, watcher).second);
  }
  static void CheckProgress(ModelWatcher& watcher, int64_t revision) {
    EXPECT_EQ(revision, watcher.next_revision - 1);
    if (watcher.awaited_progress <= revision) watcher.awaited_progress.reset();
  }
  void Check(const etcdserverpb::WatchResponse& response) {
    if (response.created()) return CheckCreated(response);
    const int64_t revision = response.header().revision();
    if (response.watch_id() == -1) {
      for (auto& [id, watcher] : client_) CheckProgress(watcher, revision);
      return;
    }
    const int64_t id = response.watch_id();
    ASSERT_TRUE(client_.contains(id)) << id;
    ModelWatcher& watcher = client_.at(id);
    if (response.canceled()) {
      const auto cancels = [id](const auto& request) {
        return request.has_cancel_request() && request.cancel_request().watch_id() == id;
      };
      EXPECT_TRUE(!etcd_ids_.contains(id) || std::ranges::any_of(pending_, cancels));
      client_.erase(id);
    } else if (response.events().empty()) {
      CheckProgress(watcher, revision);
    } else {
      EXPECT_EQ(response.events(0).kv().key(), watcher.key);
      EXPECT_EQ(revision, watcher.next_revision++);
    }
  }
  void CheckResponses() {
    ForEach<etcdserverpb::WatchResponse>(multiplexer_->TakeResponses(),
                                         [this](const auto& response) { Check(response); });
  }

  // With `random`, only a prefix of each node's responses arrives.
  void RoundTrip(std::mt19937* random = nullptr) {
    multiplexer_->OnRetryTimer();
    while (const auto change = multiplexer_->TakeStreamChange()) {
      nodes_.erase(change->shard);
      if (change->opens) Connect(change->shard);
    }
    for (auto& [shard, node] : nodes_) Serve(shard, node);
    for (auto& [shard, node] : nodes_) {
      const size_t size = random != nullptr ? (*random)() % 200 : node.responses.size();
      multiplexer_->OnResponseBytes(shard, node.responses.substr(0, size));
      node.responses.erase(0, size);
    }
    CheckResponses();
  }
  void ExpectCompleteAfter(int round_trips) {
    for (int i = 0; i < round_trips; ++i) RoundTrip();
    ASSERT_FALSE(multiplexer_->failure());
    ApplyRequestsBeforeNextCreation();
    ASSERT_TRUE(pending_.empty());
    ASSERT_EQ(client_.size(), etcd_ids_.size());
    for (const auto& [id, watcher] : client_) {
      ASSERT_TRUE(etcd_ids_.contains(id)) << id;
      ASSERT_EQ(watcher.next_revision, revision_ + 1) << id;
      ASSERT_FALSE(watcher.awaited_progress) << id;
    }
    size_t count = 0;
    for (const auto& [shard, node] : nodes_) count += node.watchers.size();
    EXPECT_EQ(count, client_.size());
  }

  int64_t revision_ = 1;
  int64_t map_version_ = 1;
  std::string owner_ = "s1";
  std::map<std::string, Node> nodes_;
  std::map<int64_t, ModelWatcher> client_;
  // A model of etcd, which handles the requests strictly in order.
  std::deque<etcdserverpb::WatchRequest> pending_;
  std::set<int64_t> etcd_ids_;
  int64_t etcd_next_id_ = 0;
};

TEST_F(WatchPipelineTest, CreatesOneWatcherPerRoundTripAndMovesAllAtOnce) {
  for (int i = 0; i < 1000; ++i) Watch(i % 2 == 0 ? "a" : "b");
  ExpectCompleteAfter(1000);
  MoveRange();
  ExpectCompleteAfter(2);
  EXPECT_EQ(nodes_.at("root").watchers.size(), 1000);
}

TEST_F(WatchPipelineTest, MatchesEtcdUnderRandomRequestsMovesAndFailures) {
  for (uint32_t seed = 0; seed < 200 && !HasFailure(); ++seed) {
    SCOPED_TRACE(seed);
    multiplexer_.emplace(HeaderList(), MakeMap());
    nodes_.clear();
    client_.clear();
    etcd_ids_.clear();
    etcd_next_id_ = 0;
    map_version_ = 1;
    owner_ = "s1";
    const bool has_faults = seed % 4 != 0;
    std::mt19937 random(seed);
    const auto one_in = [&](uint32_t count) { return random() % count == 0; };
    // IDs near the next automatic one collide most often.
    const auto random_id = [&] {
      return (one_in(4) ? 0 : etcd_next_id_) + static_cast<int64_t>(random() % 8) - 2;
    };
    for (int step = 0; step < 60 && !HasFailure(); ++step) {
      const std::string key = one_in(10) ? "denied" : absl::StrCat(one_in(2) ? "a" : "b", step);
      if (!one_in(3)) Watch(key, one_in(3) ? random_id() : 0);
      if (one_in(2 + seed % 5)) {
        const int64_t id = random_id();
        Cancel(id);
        if (one_in(3)) Watch(key, id);
      }
      if (one_in(10)) RequestProgress(/*expects_current_revision=*/!has_faults);
      if (one_in(6)) ++revision_;
      if (has_faults && one_in(30)) MoveRange();
      if (has_faults && one_in(15)) FailShard(one_in(2) ? "root" : "s1");
      for (const auto& [shard, node] : nodes_) {
        if (has_faults && one_in(30)) Connect(shard);
      }
      multiplexer_->SetBacklogged(one_in(8));
      if (!one_in(3)) RoundTrip(&random);
    }
    multiplexer_->SetBacklogged(false);
    ExpectCompleteAfter(120);
  }
}

}  // namespace
}  // namespace synod::balancer
