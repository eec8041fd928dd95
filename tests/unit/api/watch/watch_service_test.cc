// Tests the etcdserverpb.Watch service through a gRPC client.
#include "services/api/watch/watch_service.h"

#include <gtest/gtest.h>

#include <list>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/grpc/grpc_headers.h"
#include "etcd/watch.grpc.pb.h"
#include "tests/unit/api/support/raw_client.h"
#include "tests/unit/api/support/served_kv.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;

// Formats an event as "PUT a=1" or "DELETE a", followed by " (was ...)" if prev_kv is set.
std::string FormatWatched(const mvccpb::Event& event) {
  const bool is_put = event.type() == mvccpb::Event::PUT;
  std::string text = is_put ? absl::StrCat("PUT ", event.kv().key(), "=", event.kv().value())
                            : absl::StrCat("DELETE ", event.kv().key());
  if (event.has_prev_kv()) absl::StrAppend(&text, " (was ", event.prev_kv().value(), ")");
  return text;
}

// Formats a response as "ID@REVISION", followed by its flags and events.
std::string FormatWatched(const pb::WatchResponse& response) {
  std::string text = absl::StrCat(response.watch_id(), "@", response.header().revision());
  if (response.created()) absl::StrAppend(&text, " created");
  if (response.canceled()) absl::StrAppend(&text, " canceled");
  if (response.compact_revision() != 0) {
    absl::StrAppend(&text, " compacted ", response.compact_revision());
  }
  if (!response.cancel_reason().empty()) absl::StrAppend(&text, ": ", response.cancel_reason());
  if (response.fragment()) absl::StrAppend(&text, " fragment");
  for (const mvccpb::Event& event : response.events())
    absl::StrAppend(&text, " ", FormatWatched(event));
  return text;
}

class WatchClient {
 public:
  explicit WatchClient(const std::shared_ptr<grpc::Channel>& channel, bool require_leader = false,
                       const std::string& origin = "")
      : stub_(pb::Watch::NewStub(channel)) {
    if (require_leader) context_.AddMetadata("hasleader", "true");
    if (!origin.empty()) context_.AddMetadata(kOriginKey, origin);
    stream_ = stub_->Watch(&context_);
  }
  ~WatchClient() {
    context_.TryCancel();
    if (!finished_) stream_->Finish();
  }

  void Create(const pb::WatchCreateRequest& create, grpc::WriteOptions options = {}) {
    pb::WatchRequest request;
    *request.mutable_create_request() = create;
    stream_->Write(request, options);
  }
  void Cancel(int64_t id) {
    pb::WatchRequest request;
    request.mutable_cancel_request()->set_watch_id(id);
    stream_->Write(request);
  }
  void RequestProgress() {
    pb::WatchRequest request;
    request.mutable_progress_request();
    stream_->Write(request);
  }
  // Returns the next response, or "end" if the stream has ended.
  std::string Read() {
    pb::WatchResponse response;
    return stream_->Read(&response) ? FormatWatched(response) : "end";
  }
  bool Read(pb::WatchResponse* response) { return stream_->Read(response); }
  // Returns the encoded fragments of the next response, and stores the header of the first.
  std::vector<std::string> ReadFragments(pb::ResponseHeader& header) {
    std::vector<std::string> fragments;
    for (pb::WatchResponse response; Read(&response);) {
      if (fragments.empty()) header = response.header();
      fragments.push_back(response.SerializeAsString());
      if (!response.fragment()) break;
    }
    return fragments;
  }
  // Returns the final status of the stream, or "still open: ..." if another response arrives.
  std::string AwaitFinalStatus() {
    if (const std::string next_response = Read(); next_response != "end")
      return "still open: " + next_response;
    finished_ = true;
    return Text(stream_->Finish());
  }
  void CloseSend() { stream_->WritesDone(); }

 private:
  Context context_{absl::Hours(1)};  // Must not expire when a test advances the clock.
  bool finished_ = false;
  std::unique_ptr<pb::Watch::Stub> stub_;
  std::unique_ptr<grpc::ClientReaderWriter<pb::WatchRequest, pb::WatchResponse>> stream_;
};

pb::WatchCreateRequest CreateRequestFor(const std::string& key, const std::string& range_end = "") {
  pb::WatchCreateRequest create;
  create.set_key(key);
  create.set_range_end(range_end);
  return create;
}

pb::WatchCreateRequest CreateRequestFromRevision(kv::Revision start_revision,
                                                 const std::string& key) {
  pb::WatchCreateRequest create = CreateRequestFor(key);
  create.set_start_revision(start_revision);
  return create;
}

class WatchServiceTest : public ServedKvFixture {
 protected:
  void Apply(const kv::Request& request) { harness.node.Apply(request); }
  void Set(const std::string& key, const std::string& value) {
    Apply(kv::PutRequest{.key = key, .value = value});
  }

  WatchClient client{harness.channel};
};

TEST_F(WatchServiceTest, DeliversNewEvents) {
  Set("a", "0");
  client.Create(CreateRequestFor("a"));
  EXPECT_EQ(client.Read(), "0@2 created");
  Set("a", "1");
  EXPECT_EQ(client.Read(), "0@3 PUT a=1");
  Apply(kv::DeleteRangeRequest{.key = "a"});
  EXPECT_EQ(client.Read(), "0@4 DELETE a");
}

TEST_F(WatchServiceTest, ReplayedResponseEndsAtItsOrigin) {
  Set("a", "1");
  for (int i = 0; i < 1100; ++i) Set("other", "");  // More than one page of the hub.
  Set("a", "2");
  Set("a", "3");
  WatchClient replay(harness.channel, /*require_leader=*/false, "1103/7/8");
  replay.Create(CreateRequestFromRevision(2, "a"));
  EXPECT_EQ(replay.Read(), "0@1104 created");
  EXPECT_EQ(replay.Read(), "0@1103 PUT a=1 PUT a=2");
  EXPECT_EQ(replay.Read(), "0@1104 PUT a=3");
}

TEST_F(WatchServiceTest, ReplayedResponsesEqualTheOriginals) {
  // With prev_kv, the overwrite starts a fragment. Only the last deletion is a large revision.
  for (const int key_count : {2, 4}) {
    for (int i = 0; i < key_count; ++i) Set(absl::StrCat("k", i), std::string(1'100'000, 'v'));
    Set("k", "small");
    Set("k0", std::string(1'100'000, 'w'));
    Set("k", "small");
    Apply(kv::DeleteRangeRequest{.key = "k", .range_end = "l"});
  }
  constexpr kv::Revision kLastRevision = 15;
  grpc::ChannelArguments arguments;
  arguments.SetMaxReceiveMessageSize(-1);
  const auto channel =
      grpc::CreateCustomChannel(harness.address(), grpc::InsecureChannelCredentials(), arguments);
  for (int options = 0; options < 8; ++options) {
    pb::WatchCreateRequest create = CreateRequestFromRevision(2, "k");
    create.set_range_end("l");
    create.set_fragment((options & 1) != 0);
    create.set_prev_kv((options & 2) != 0);
    if ((options & 4) != 0) create.add_filters(pb::WatchCreateRequest::NOPUT);
    WatchClient original(channel);
    original.Create(create);
    ASSERT_EQ(original.Read(), "0@15 created");
    for (pb::ResponseHeader header; header.revision() < kLastRevision;) {
      const std::vector<std::string> fragments = original.ReadFragments(header);
      ASSERT_FALSE(fragments.empty());
      WatchClient replay(
          channel, /*require_leader=*/false,
          etcd::FormatResponseOrigin({header.revision(), header.member_id(), header.raft_term()}));
      replay.Create(create);
      ASSERT_EQ(replay.Read(), "0@15 created");
      ASSERT_TRUE(replay.ReadFragments(header) == fragments) << create.ShortDebugString();
      create.set_start_revision(header.revision() + 1);
    }
  }
}

TEST_F(WatchServiceTest, ReplaysFromStartRevision) {
  Set("a", "1");
  Set("a", "2");
  client.Create(CreateRequestFromRevision(2, "a"));
  EXPECT_EQ(client.Read(), "0@3 created");
  EXPECT_EQ(client.Read(), "0@3 PUT a=1 PUT a=2");
}

TEST_F(WatchServiceTest, SupportsPrevKvAndFilters) {
  pb::WatchCreateRequest create = CreateRequestFor("a");
  create.set_prev_kv(true);
  create.add_filters(pb::WatchCreateRequest::NODELETE);
  client.Create(create);
  client.Read();
  Set("a", "1");
  EXPECT_EQ(client.Read(), "0@2 PUT a=1");
  Apply(kv::DeleteRangeRequest{.key = "a"});
  Set("a", "2");
  EXPECT_EQ(client.Read(), "0@4 PUT a=2");
  Set("a", "3");
  EXPECT_EQ(client.Read(), "0@5 PUT a=3 (was 2)");
}

TEST_F(WatchServiceTest, DeliversEachRevisionInOneResponse) {
  client.Create(CreateRequestFor("a", "z"));
  client.Read();
  kv::TxnRequest txn;
  for (const char* key : {"b", "a", "c"}) {
    txn.success.emplace_back(kv::PutRequest{.key = key, .value = "1"});
  }
  Apply(txn);
  EXPECT_EQ(client.Read(), "0@2 PUT b=1 PUT a=1 PUT c=1");
}

TEST_F(WatchServiceTest, FragmentsLargeRevisionOnRequest) {
  pb::WatchCreateRequest create = CreateRequestFor("a", "z");
  create.set_fragment(true);
  client.Create(create);
  client.Read();
  kv::TxnRequest txn;  // The server's message size limit is 100,000 bytes + 512 KiB.
  for (const char* key : {"a", "b", "c", "d"}) {
    txn.success.emplace_back(kv::PutRequest{.key = key, .value = std::string(250'000, 'x')});
  }
  Apply(txn);
  pb::WatchResponse first;
  pb::WatchResponse second;
  ASSERT_TRUE(client.Read(&first));
  ASSERT_TRUE(client.Read(&second));
  EXPECT_TRUE(first.fragment());
  EXPECT_FALSE(second.fragment());
  EXPECT_EQ(first.events_size(), 2);
  EXPECT_EQ(second.events_size(), 2);
}

TEST_F(WatchServiceTest, SupportsClientAndServerAssignedIds) {
  pb::WatchCreateRequest create = CreateRequestFor("a");
  create.set_watch_id(7);
  client.Create(create);
  EXPECT_EQ(client.Read(), "7@1 created");
  client.Create(create);
  EXPECT_EQ(client.Read(),
            "-1@1 created canceled: mvcc: duplicate watch ID provided on the WatchStream");
  client.Create(CreateRequestFor("a"));
  EXPECT_EQ(client.Read(), "0@1 created");
}

TEST_F(WatchServiceTest, RejectsInvalidCreateRequests) {
  client.Create(CreateRequestFor("b", "a"));
  EXPECT_EQ(client.Read(), "-1@1 created canceled: mvcc: watcher range is empty");
  client.Create(CreateRequestFromRevision(-1, "a"));
  EXPECT_EQ(client.Read(),
            "-1@1 created canceled: etcdserver: mvcc: required revision has been compacted");
}

TEST_F(WatchServiceTest, CancelsWatcherAndIgnoresUnknownId) {
  client.Create(CreateRequestFor("a"));
  client.Read();
  client.Cancel(5);
  client.Cancel(0);
  EXPECT_EQ(client.Read(), "0@1 canceled");
  Set("a", "1");
  client.Create(CreateRequestFor("a"));
  EXPECT_EQ(client.Read(), "1@2 created");
}

TEST_F(WatchServiceTest, CancelsWatcherWhoseStartRevisionIsCompacted) {
  for (const char* value : {"1", "2", "3"}) Set("a", value);
  Apply(kv::CompactRequest{.revision = 3});
  client.Create(CreateRequestFromRevision(2, "a"));
  EXPECT_EQ(client.Read(), "0@4 created");
  EXPECT_EQ(client.Read(), "0@0 canceled compacted 3");
  client.Create(CreateRequestFromRevision(3, "a"));
  EXPECT_EQ(client.Read(), "1@4 created");
  EXPECT_EQ(client.Read(), "1@4 PUT a=2 PUT a=3");
}

TEST_F(WatchServiceTest, MemberWithCorruptAlarmServesNeitherWatchesNorReads) {
  client.Create(CreateRequestFor("a"));
  EXPECT_EQ(client.Read(), "0@1 created");
  Apply(kv::AlarmRequest{.action = kv::AlarmAction::kActivate,
                         .alarm = {harness.node.Status().self, kv::AlarmType::kCorrupt}});
  EXPECT_EQ(client.AwaitFinalStatus().substr(0, 3), "14 ");

  const std::string error =
      "14 synod: this member has a CORRUPT alarm, so its data may be wrong; use another member, "
      "and run 'synodctl doctor'";
  EXPECT_EQ(WatchClient(harness.channel).AwaitFinalStatus(), error);
  EXPECT_EQ(Text(Range(PointReadRequest("a"))), error);
  EXPECT_EQ(Text(Range(PointReadRequest("a", /*serializable=*/true))), error);
  EXPECT_EQ(Text(Txn({})), error);
  EXPECT_EQ(Text(Put("a", "1")), "15 etcdserver: corrupt cluster");
}

TEST_F(WatchServiceTest, SendsProgressNotificationOnRequest) {
  client.RequestProgress();  // Ignored because the stream has no watchers.
  client.Create(CreateRequestFor("a"));
  EXPECT_EQ(client.Read(), "0@1 created");
  Set("b", "1");
  client.RequestProgress();
  EXPECT_EQ(client.Read(), "-1@2");
}

TEST_F(WatchServiceTest, SendsPeriodicProgressNotifications) {
  pb::WatchCreateRequest create = CreateRequestFor("a");
  create.set_progress_notify(true);
  client.Create(create);
  client.Read();
  harness.node.Advance(absl::Minutes(12));
  EXPECT_EQ(client.Read(), "0@1");
}

TEST_F(WatchServiceTest, EndsAllStreamsWhenNodeIsIsolated) {
  WatchClient require_leader_client(harness.channel, /*require_leader=*/true);
  require_leader_client.Create(CreateRequestFor("a"));
  EXPECT_EQ(require_leader_client.Read(), "0@1 created");
  client.Create(CreateRequestFor("a"));
  client.Read();
  harness.node.SetLeader(NodeId());
  harness.node.Advance(absl::Seconds(4));
  EXPECT_EQ(require_leader_client.AwaitFinalStatus(), "14 etcdserver: no leader");
  WatchClient new_client(harness.channel, /*require_leader=*/true);
  EXPECT_EQ(new_client.AwaitFinalStatus(), "14 etcdserver: no leader");
  EXPECT_EQ(client.AwaitFinalStatus(),
            "14 synod: member lost contact with the cluster; resume the watch on another endpoint");
}

TEST_F(WatchServiceTest, ContinuesAfterHalfClose) {
  client.Create(CreateRequestFor("a"));
  client.Read();
  client.CloseSend();
  Set("a", "1");
  EXPECT_EQ(client.Read(), "0@2 PUT a=1");
}

TEST_F(WatchServiceTest, EndsOnShutdown) {
  client.Create(CreateRequestFor("a"));
  client.Read();
  harness.server->Shutdown(absl::Seconds(1));
  EXPECT_EQ(client.AwaitFinalStatus(), "14 etcdserver: server stopped");
}

TEST_F(WatchServiceTest, HandlesBurstOfRequestsInOrder) {
  constexpr int kWatcherCount = 600;
  for (int i = 0; i < kWatcherCount; ++i) {
    pb::WatchCreateRequest create = CreateRequestFor("a");
    create.set_watch_id(i);
    client.Create(create, grpc::WriteOptions().set_buffer_hint());
  }
  client.RequestProgress();
  for (int i = 0; i < kWatcherCount; ++i) ASSERT_EQ(client.Read(), absl::StrCat(i, "@1 created"));
  EXPECT_EQ(client.Read(), "-1@1");
}

TEST(WatchServicePoolTest, EveryThreadDeliversEventsAndShutsDown) {
  ClientServerOptions options;
  options.serving_threads = 5;  // Two event loops share a watch thread.
  NodeWithServer harness(options);
  grpc::ChannelArguments arguments;
  arguments.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);  // One connection per channel.
  std::list<WatchClient> clients;
  for (int i = 0; i < options.serving_threads; ++i) {
    clients.emplace_back(grpc::CreateCustomChannel(harness.address(),
                                                   grpc::InsecureChannelCredentials(), arguments));
    clients.back().Create(CreateRequestFor("a"));
    EXPECT_EQ(clients.back().Read(), "0@1 created");
  }
  for (int revision = 2; revision < 20; ++revision) {
    harness.node.Apply(kv::PutRequest{.key = "a", .value = "v"});
    for (WatchClient& client : clients)
      ASSERT_EQ(client.Read(), absl::StrCat("0@", revision, " PUT a=v"));
  }
  harness.server->Shutdown(absl::Milliseconds(200));
  for (WatchClient& client : clients)
    EXPECT_EQ(client.AwaitFinalStatus(), "14 etcdserver: server stopped");
}

// The backlog far exceeds the stream's buffer limit, so the server must read the remaining events
// from the store's history.
TEST_F(WatchServiceTest, SlowClientMissesNoEvents) {
  constexpr int kPutCount = 400;
  WatchClient slow_client(harness.channel);
  slow_client.Create(CreateRequestFor("a"));
  slow_client.Read();
  client.Create(CreateRequestFor("a"));
  client.Read();
  for (int i = 0; i < kPutCount; ++i) Set("a", absl::StrCat(i, " ", std::string(90'000, 'x')));
  for (WatchClient* reader : {&client, &slow_client}) {
    for (int events_received = 0; events_received < kPutCount;) {
      pb::WatchResponse response;
      ASSERT_TRUE(reader->Read(&response));
      for (const mvccpb::Event& event : response.events()) {
        ASSERT_EQ(event.kv().mod_revision(), 2 + events_received++);
      }
    }
  }
}

TEST_F(WatchServiceTest, PausedWatcherReceivesAllLargeEvents) {
  RawClient paused(harness.server->ports().at(0), "", {.auto_window_update = false});
  pb::WatchRequest request;
  *request.mutable_create_request() = CreateRequestFor("a");
  const int32_t id = paused.Start(etcd::Method::kWatch, GrpcFrame(request), /*end_stream=*/false);
  paused.AwaitMessages<pb::WatchResponse>(id, 1);
  for (int i = 0; i < 5; ++i) Set("a", std::string(100'000, 'x'));
  ASSERT_TRUE(paused.Await([&] { return paused.stream(id).data.size() == 65'535; }));
  for (int i = 0; i < 3; ++i) {
    harness.node.Advance(absl::Minutes(2));
    ASSERT_TRUE(test::SyncWithServer(paused.peer()));
  }
  ASSERT_FALSE(paused.stream(id).closed);
  paused.peer().IncreaseConnectionWindow(1 << 20);
  paused.peer().SendSettings({{NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, 1 << 20}});
  EXPECT_TRUE(paused.Await([&] { return paused.stream(id).data.size() > 500'000; }));
}

}  // namespace
}  // namespace synod::api
