// Tests the calls of a root in each phase of moving the prefix "l" to shard s1. The tests install
// the maps themselves, so that a freeze lasts as long as they need it.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/etcd/metadata.h"
#include "common/etcd/revision_clock.h"
#include "common/grpc/outcome.h"
#include "etcd/election.grpc.pb.h"
#include "etcd/lease.grpc.pb.h"
#include "etcd/lock.grpc.pb.h"
#include "etcd/watch.grpc.pb.h"
#include "services/api/auth/logins.h"
#include "services/api/store/store_reads.h"
#include "services/replication/interface/sharding.h"
#include "services/sharding/calls/shard_handlers.h"
#include "synod/store/v1/store.grpc.pb.h"
#include "tests/support/manual_clock.h"
#include "tests/unit/api/support/candidates_fixture.h"

namespace synod::sharding {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::StartsWith;

// Passes calls for the root to the real handlers, and calls for s1 to `other_shard` if it is set.
class ScriptedSharding final : public cluster::Sharding {
 public:
  void SetHandler(shardpb::Request::KindCase kind, Callers, Handler handler) override {
    handlers_[kind] = std::move(handler);
  }
  void Call(std::string shard, shardpb::Request request, MonotonicTime deadline,
            cluster::ShardCallback<shardpb::Response> done) override {
    if (shard != etcd::kRootShard && other_shard) return done(other_shard(request));
    handlers_.at(request.kind_case())(request, deadline, std::move(done));
  }
  void Align(std::vector<std::string>, MonotonicTime,
             cluster::ShardCallback<kv::Revision> done) override {
    ++alignment_count;
    if (on_align) on_align();
    done(alignment);
  }

  void AlignReachable(MonotonicTime deadline,
                      cluster::ShardCallback<cluster::Alignment> done) override {
    Align({}, deadline, [done](const absl::StatusOr<kv::Revision>& revision) {
      done(cluster::Alignment{revision.value_or(0), revision.ok()});
    });
  }
  void AlignWrite(kv::Revision, MonotonicTime deadline,
                  cluster::ShardCallback<cluster::Alignment> done) override {
    AlignReachable(deadline, std::move(done));
  }
  void RaiseRevision(kv::Revision, MonotonicTime, StatusCallback done) override {
    done(raise_status);  // These calls have no clock, so the member has the revision.
  }

  bool is_verified() const override { return true; }
  void AwaitVerification(MonotonicTime, StatusCallback done) override { done(absl::OkStatus()); }
  bool Authenticate(const cluster::ShardCredentials&) const override { return false; }
  void Serve(const cluster::ShardCredentials&, shardpb::Request, MonotonicTime,
             cluster::ShardCallback<shardpb::Response> done) override {
    done(Unreachable());
  }
  void CheckLeases(std::vector<int64_t>, std::string, MonotonicTime,
                   cluster::ShardCallback<std::vector<kv::LeaseGrantId>> done) override {
    done(Unreachable());
  }
  void Sync(MonotonicTime, StatusCallback done) override { done(Unreachable()); }
  void PrepareCompaction(kv::Revision, MonotonicTime, StatusCallback done) override {
    done(Unreachable());
  }
  void EndLease(kv::LeaseGrantId, std::string, MonotonicTime,
                cluster::ShardCallback<kv::Revision> done) override {
    done(Unreachable());
  }
  void AddShard(shardpb::AddShardRequest, MonotonicTime,
                cluster::ShardCallback<shardpb::ShardMap> done) override {
    done(Unreachable());
  }
  void RemoveShard(shardpb::RemoveShardRequest, MonotonicTime,
                   cluster::ShardCallback<shardpb::ShardMap> done) override {
    done(Unreachable());
  }
  void StartMove(shardpb::MoveRequest, MonotonicTime,
                 cluster::ShardCallback<shardpb::ShardMap> done) override {
    done(Unreachable());
  }
  void CheckMove(shardpb::CheckMoveRequest, MonotonicTime,
                 cluster::ShardCallback<shardpb::CheckMoveResponse> done) override {
    done(Unreachable());
  }
  void AbortMove(shardpb::AbortMoveRequest, MonotonicTime,
                 cluster::ShardCallback<shardpb::ShardMap> done) override {
    done(Unreachable());
  }
  void ListShards(shardpb::ListShardsRequest, MonotonicTime,
                  cluster::ShardCallback<shardpb::ListShardsResponse> done) override {
    done(Unreachable());
  }
  std::optional<shardpb::Report> report() const override { return std::nullopt; }

  std::function<shardpb::Response(const shardpb::Request&)> other_shard;
  std::function<void()> on_align;
  absl::Status raise_status;
  absl::StatusOr<kv::Revision> alignment = Unreachable();
  std::atomic<int> alignment_count{0};

 private:
  static absl::Status Unreachable() { return absl::UnavailableError("synod: shard s1 is down"); }

  std::map<shardpb::Request::KindCase, Handler> handlers_;
};

class MovingRangeTest : public api::CandidatesTest {
 protected:
  using Metadata = std::map<std::string, std::string>;
  using PendingLock = api::AsyncCall<v3lockpb::LockResponse>;

  MovingRangeTest() {
    harness.node.set_sharding(&sharding);
    environment.startup_gate.Open();
    handlers.emplace(&environment);
    for (const char* name : {etcd::kRootShard, "s1"}) map.add_shards()->set_name(name);
    map.add_ranges()->set_prefix("l");
    Enter(shardpb::Range::COPYING);
  }
  ~MovingRangeTest() override {
    handlers.reset();
    harness.node.set_sharding(nullptr);
  }

  kv::ShardRequest NextMap(shardpb::Range::Phase phase) {
    map.set_version(map.version() + 1);
    shardpb::Range& range = *map.mutable_ranges(0);
    const bool is_moved = phase == shardpb::Range::MOVED;
    range.set_phase(phase);
    range.set_phase_version(map.version());
    range.set_copy_id(1);
    range.set_owner(is_moved ? "s1" : etcd::kRootShard);
    range.set_other(is_moved ? etcd::kRootShard : "s1");
    if (is_moved) range.set_final_revision(frozen_revision);
    shardpb::Command command;
    *command.mutable_change_map()->mutable_map() = map;
    command.mutable_change_map()->set_secret("secret");
    return {command.SerializeAsString()};
  }
  void Enter(shardpb::Range::Phase phase) {
    const kv::Revision revision = harness.node.Apply(NextMap(phase));
    if (phase == shardpb::Range::FROZEN) frozen_revision = revision;
  }

  // Runs `call`, and sets `redirect` and `outcome` to its trailers.
  std::string Send(const Metadata& metadata, absl::FunctionRef<grpc::Status(api::Context*)> call) {
    api::Context context;
    for (const auto& [key, value] : metadata) context.AddMetadata(key, value);
    const grpc::Status status = call(&context);
    Metadata trailers;
    for (const auto& [key, value] : context.GetServerTrailingMetadata())
      trailers[std::string(key.data(), key.size())].assign(value.data(), value.size());
    redirect = trailers[etcd::kRedirectKey];
    outcome = trailers[rpc::kOutcomeKey];
    return api::Text(status);
  }
  std::string Put(const std::string& key, const Metadata& metadata = {}) {
    etcdserverpb::PutRequest request;
    request.set_key(key);
    etcdserverpb::PutResponse response;
    return Send(metadata,
                [&](api::Context* context) { return store->Put(context, request, &response); });
  }
  std::string Get(const std::string& key, int64_t revision = 0, const Metadata& metadata = {}) {
    etcdserverpb::RangeRequest request;
    request.set_key(key);
    request.set_revision(revision);
    request.set_serializable(true);
    return Send(metadata,
                [&](api::Context* context) { return store->Range(context, request, &got); });
  }
  // Returns a call that waits with the key "l/2" behind the holder "l/1".
  std::unique_ptr<PendingLock> StartWaiter() {
    harness.node.Apply(kv::PutRequest{.key = "l/1", .lease = 1});
    auto waiter = std::make_unique<PendingLock>([this](auto* context, auto* response) {
      v3lockpb::LockRequest request;
      request.set_name("l");
      request.set_lease(2);
      return v3lockpb::Lock::NewStub(harness.channel)->Lock(context, request, response);
    });
    EXPECT_TRUE(AwaitKey("l/2"));
    return waiter;
  }
  void CancelWaiterDuringFreeze() {
    const auto waiter = StartWaiter();
    Enter(shardpb::Range::FROZEN);
    const Slot frozen_slot = harness.node.View()->applied();
    waiter->Cancel();
    ASSERT_TRUE(testing::Await(absl::Seconds(20),
                               [&] { return harness.node.View()->applied() != frozen_slot; }));
    EXPECT_TRUE(HasKey("l/2"));
  }

  ScriptedSharding sharding;
  api::CallEnvironment environment{api::ClientServerOptions(), &harness.node};
  std::optional<ShardHandlers> handlers;
  std::unique_ptr<etcdserverpb::KV::Stub> store = etcdserverpb::KV::NewStub(harness.channel);
  shardpb::ShardMap map;
  kv::Revision frozen_revision = 0;
  std::string redirect;
  std::string outcome;
  etcdserverpb::RangeResponse got;
};

TEST_F(MovingRangeTest, FrozenRangeServesOnlyPastRevisions) {
  ASSERT_EQ(Put("l/a"), "OK");
  Enter(shardpb::Range::FROZEN);
  ASSERT_EQ(Put("other"), "OK");
  EXPECT_THAT(Put("l/a"), StartsWith("14 synod: the keys with prefix \"l\" are moving"));
  EXPECT_THAT(Get("l/a"), StartsWith("14 "));
  EXPECT_EQ(redirect, "2/0/");
  EXPECT_EQ(outcome, "not-executed;reason=rejected;fault=client");
  ASSERT_EQ(Get("l/a", frozen_revision), "OK");
  EXPECT_EQ(got.header().revision(), frozen_revision);
}

TEST_F(MovingRangeTest, CanceledUsageCallStopsScanOfNewOwner) {
  Enter(shardpb::Range::FROZEN);
  Enter(shardpb::Range::MOVED);
  sharding.alignment = frozen_revision;
  static std::atomic<int> started_scans;  // A StoreReader cannot capture.
  started_scans = 0;
  const api::StoreReader scan = [](const shardpb::Request&, const kv::ReadView&,
                                   kv::ReadLimits limits) {
    ++started_scans;
    EXPECT_TRUE(testing::Await(absl::Seconds(20), [&] { return limits.is_cancelled(); }));
    return api::ShardResult(absl::CancelledError());
  };
  api::StoreReads new_owner(&environment, {{shardpb::Request::kUsage, scan}});
  api::AsyncCall<store::v1::UsageResponse> call([this](auto* context, auto* response) {
    return store::v1::Store::NewStub(harness.channel)->Usage(context, {}, response);
  });
  // The second scan runs on the thread for long reads.
  EXPECT_TRUE(testing::Await(absl::Seconds(20), [] { return started_scans == 2; }));
  call.Cancel();
  harness.server.reset();  // Waits for the call to end.
}

TEST_F(MovingRangeTest, SessionKeepsRejectionOfFullSourceAfterFreezeEnds) {
  harness.node.Apply(kv::OpenSessionRequest{.secret = 7});
  const auto write = [](int64_t sequence) {  // The account takes ID 1.
    return Metadata{{etcd::kSessionKey,
                     etcd::FormatSessionWrite({.session = 2, .secret = 7, .sequence = sequence})}};
  };
  ASSERT_EQ(Put("l/a", write(0)), "OK");
  harness.node.Apply(kv::AlarmRequest{.alarm = {NodeId(1), kv::AlarmType::kNoSpace}});
  Enter(shardpb::Range::FROZEN);
  EXPECT_EQ(Put("l/a", write(0)), "OK");
  EXPECT_THAT(Put("l/b", write(1)), StartsWith("14 "));
  EXPECT_THAT(outcome, HasSubstr(";stored"));
  Enter(shardpb::Range::COPYING);
  EXPECT_THAT(Put("l/b", write(1)), StartsWith("14 "));
  EXPECT_THAT(outcome, HasSubstr(";stored"));
  EXPECT_EQ(redirect, "3/0/");
}

TEST_F(MovingRangeTest, SerializableReadCatchesUpWithMapOfBalancer) {
  harness.node.ApplyOnNextSync(NextMap(shardpb::Range::FROZEN));
  EXPECT_EQ(Get("l/a", 0, {{etcd::kMapVersionKey, "1"}}), "OK");
  EXPECT_THAT(Get("l/a", 0, {{etcd::kMapVersionKey, "2"}}), HasSubstr("are moving"));
  EXPECT_EQ(Get("other", 0, {{etcd::kMapVersionKey, "9"}}), "OK");
  harness.node.FailWith(group::Failure::kNoLeader);
  EXPECT_EQ(Get("other", 0, {{etcd::kMapVersionKey, "2"}}), "OK");
  EXPECT_EQ(Get("other", 0, {{etcd::kMapVersionKey, "9"}}), "14 etcdserver: no leader");
}

TEST_F(MovingRangeTest, AlignsOnceBeforeRejectingFutureRevision) {
  EXPECT_THAT(Get("a", 99), HasSubstr("future revision"));
  EXPECT_THAT(Get("a", 0, {{etcd::kMinRevisionKey, "99"}}), HasSubstr("is ahead"));
  EXPECT_THAT(Put("a", {{etcd::kRequestIdKey, "99/x"}}), HasSubstr("future revision"));
  EXPECT_EQ(Put("a", {{etcd::kRequestIdKey, "1/x"}}), "OK");
  EXPECT_EQ(sharding.alignment_count, 5);  // The successful put is aligned before and after.
}

TEST_F(MovingRangeTest, ListsLeaseKeysAgainIfMapChanges) {
  harness.node.Apply(kv::PutRequest{.key = "l/a", .lease = 1});
  harness.node.Apply(kv::PutRequest{.key = "a", .lease = 1});
  shardpb::Range& owned_by_s1 = *map.add_ranges();
  owned_by_s1.set_prefix("m");
  owned_by_s1.set_owner("s1");
  Enter(shardpb::Range::FROZEN);
  sharding.other_shard = [this](const shardpb::Request&) {
    shardpb::Response response;
    response.mutable_lease_keys()->set_map_version(map.version());
    if (map.ranges(0).phase() == shardpb::Range::MOVED) {
      response.mutable_lease_keys()->add_keys("l/a");
    } else {
      Enter(shardpb::Range::MOVED);
    }
    response.mutable_lease_keys()->add_keys("m/a");
    return response;
  };
  api::Context context;
  etcdserverpb::LeaseTimeToLiveRequest request;
  request.set_id(1);
  request.set_keys(true);
  etcdserverpb::LeaseTimeToLiveResponse response;
  ASSERT_EQ(api::Text(etcdserverpb::Lease::NewStub(harness.channel)
                          ->LeaseTimeToLive(&context, request, &response)),
            "OK");
  EXPECT_THAT(response.keys(), ElementsAre("a", "l/a", "m/a"));
}

TEST_F(MovingRangeTest, WaiterOutlastsAbortedFreeze) {
  const auto waiter = StartWaiter();
  Enter(shardpb::Range::FROZEN);
  Enter(shardpb::Range::COPYING);
  Delete("l/1");
  EXPECT_EQ(waiter->Wait(), "OK");
}

TEST_F(MovingRangeTest, WithdrawsWaiterAfterAbortedFreeze) {
  CancelWaiterDuringFreeze();
  Enter(shardpb::Range::COPYING);
  EXPECT_TRUE(AwaitKey("l/2", /*exists=*/false));
}

TEST_F(MovingRangeTest, ForwardsWithdrawalToNewOwner) {
  const auto forwarded = std::make_shared<std::promise<shardpb::Request>>();
  sharding.other_shard = [forwarded](const shardpb::Request& request) {
    forwarded->set_value(request);
    return shardpb::Response();
  };
  CancelWaiterDuringFreeze();
  Enter(shardpb::Range::MOVED);
  const shardpb::Request request = forwarded->get_future().get();
  EXPECT_EQ(request.withdraw().key(), "l/2");
  EXPECT_EQ(request.withdraw().mod_revision(), frozen_revision);
  harness.server->Shutdown(absl::Seconds(20));  // Waits until the call has left `sharding`.
}

TEST_F(MovingRangeTest, OwnerExecutesForwardedWithdrawal) {
  const kv::Revision revision = harness.node.Apply(kv::PutRequest{.key = "l/2"});
  shardpb::Request request;
  request.mutable_withdraw()->set_key("l/2");
  request.mutable_withdraw()->set_create_revision(revision);
  request.mutable_withdraw()->set_mod_revision(revision);
  sharding.Call(etcd::kRootShard, request, harness.node.Now() + absl::Seconds(20),
                [](const auto&) {});
  EXPECT_TRUE(AwaitKey("l/2", /*exists=*/false));
}

TEST_F(MovingRangeTest, PreviousOwnerResumesObserveThroughFinalRevision) {
  const kv::Revision first = harness.node.Apply(kv::PutRequest{.key = "l/1", .value = "one"});
  harness.node.Apply(kv::PutRequest{.key = "l/1", .value = "two"});
  Enter(shardpb::Range::FROZEN);
  Enter(shardpb::Range::MOVED);
  std::vector<std::string> values;
  const std::string status =
      Send({{etcd::kResumeRevisionKey, absl::StrCat(first)}}, [&](api::Context* context) {
        v3electionpb::LeaderRequest request;
        request.set_name("l");
        v3electionpb::Election::Stub election(harness.channel);
        const auto stream = election.Observe(context, request);
        for (v3electionpb::LeaderResponse response; stream->Read(&response);)
          values.push_back(response.kv().value());
        return stream->Finish();
      });
  EXPECT_THAT(values, ElementsAre("one", "two"));
  EXPECT_THAT(status, StartsWith("9 "));
  EXPECT_EQ(redirect, absl::StrCat("3/", frozen_revision + 1, "/s1"));
}

// Another shard cannot look up the extension later if this shard is down by then.
TEST_F(MovingRangeTest, AnnouncesExtendedLoginToOtherShards) {
  kv::AuthStore users;
  users.Apply(kv::AddUser{"root", "hash"});
  users.Apply(kv::GrantRole{"root", "root"});
  users.Apply(kv::EnableAuth{api::NewTokenKey()});
  testing::ManualClock clock;
  const api::TokenProvider tokens(nullptr, api::kDefaultTokenTtl, &clock);
  const std::string token = tokens.Sign("root", users);
  const int64_t signed_expiry = tokens.NewExpiry();
  std::vector<shardpb::Login> announced;
  sharding.other_shard = [&](const shardpb::Request& request) {
    announced.push_back(request.extend_login());
    return shardpb::Response();
  };

  clock.Advance(api::kDefaultTokenTtl);
  ASSERT_TRUE(api::Logins(&tokens, &harness.node).Authenticate(token, users).value().has_value());
  ASSERT_EQ(announced.size(), 1u);
  EXPECT_EQ(announced[0].user(), "root");
  EXPECT_EQ(announced[0].signed_expiry(), signed_expiry);
  EXPECT_EQ(announced[0].expiry(), tokens.NewExpiry());
}

// Clients resume a stream that has failed, but not a watcher that has been canceled.
TEST_F(MovingRangeTest, WatchStreamFailsIfOwnShardCannotCatchUp) {
  sharding.raise_status = absl::UnavailableError("no quorum");
  api::Context context;
  const auto stream = etcdserverpb::Watch::NewStub(harness.channel)->Watch(&context);
  etcdserverpb::WatchRequest request;
  request.mutable_create_request()->set_key("k");
  request.mutable_create_request()->set_start_revision(100);
  ASSERT_TRUE(stream->Write(request));
  etcdserverpb::WatchResponse response;
  ASSERT_FALSE(stream->Read(&response)) << response.cancel_reason();
  EXPECT_EQ(stream->Finish().error_code(), grpc::StatusCode::UNAVAILABLE);
}

TEST_F(MovingRangeTest, SerializableGetAtLaggingMemberAlignsNoShards) {
  harness.node.Apply(kv::PutRequest{.key = "k"});
  const kv::Revision seen = harness.node.View()->revision() + 1;
  harness.node.ApplyOnNextSync(kv::PutRequest{.key = "k"});
  api::Context context;
  context.AddMetadata(etcd::kClockKey, etcd::FormatCallerClock({.seen_revision = seen}));
  etcdserverpb::RangeRequest request;
  request.set_key("k");
  request.set_serializable(true);
  etcdserverpb::RangeResponse response;
  ASSERT_TRUE(etcdserverpb::KV::NewStub(harness.channel)->Range(&context, request, &response).ok());
  EXPECT_EQ(response.header().revision(), seen);
  EXPECT_EQ(sharding.alignment_count, 0);
}

// The root was restored from a backup, so its first login has just created the signing key.
TEST(ShardTokenKeyTest, FetchesMissingKeyBeforeRejectingToken) {
  ScriptedSharding sharding;
  api::NodeWithServer shard;
  shard.node.set_sharding(&sharding);
  shardpb::Command command;
  command.mutable_join()->set_name("s1");
  command.mutable_join()->set_secret("secret");
  command.mutable_join()->mutable_map()->set_version(1);
  command.mutable_join()->mutable_map()->add_shards()->set_name(etcd::kRootShard);
  shard.node.Apply(kv::ShardRequest{command.SerializeAsString()});
  kv::AuthStore users;
  const auto sync = [&] {
    command.mutable_sync()->set_auth_store(users.Encode());
    command.mutable_sync()->set_auth_version(command.sync().auth_version() + 1);
    shard.node.Apply(kv::ShardRequest{command.SerializeAsString()});
  };
  users.Apply(kv::AddUser{"root", "hash"});
  users.Apply(kv::GrantRole{"root", "root"});
  users.Apply(kv::EnableAuth());
  sync();
  users.Apply(kv::InitTokenKey{api::NewTokenKey()});
  sharding.on_align = sync;

  const SystemClock clock;
  api::Context context;
  context.AddMetadata(
      etcd::kTokenKey,
      api::TokenProvider(nullptr, api::kDefaultTokenTtl, &clock).Sign("root", users));
  etcdserverpb::TxnResponse response;
  EXPECT_EQ(api::Text(etcdserverpb::KV::NewStub(shard.channel)->Txn(&context, {}, &response)),
            "OK");
  EXPECT_EQ(sharding.alignment_count, 1);
}

}  // namespace
}  // namespace synod::sharding
