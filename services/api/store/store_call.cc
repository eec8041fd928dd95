#include "services/api/store/store_call.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "common/base/random.h"
#include "services/api/wire/error_table.h"

namespace synod::api {
namespace {

constexpr absl::Duration kStoreCallRestartDelay = absl::Milliseconds(20);
constexpr absl::Duration kCancelUsageInterval = absl::Milliseconds(200);
constexpr absl::Duration kCancelUsageTimeout = absl::Seconds(1);

}  // namespace

struct StoreCall::Round {
  Requests requests;
  std::function<void(Responses)> done;
  MonotonicTime expiry;
  std::map<std::string, MemoryShare> permits{};  // One per shard that has not responded.
  Responses responses{};
  absl::Status error{};
};

kv::RequiredAccess StoreCall::ReadAccessTo(const std::string& prefix) {
  const std::string nul(1, '\0');  // The lowest key, and the end of an unbounded range.
  return kv::RequiredAccessFor(kv::RangeRequest{
      .key = std::max(prefix, nul), .range_end = std::max(etcd::PrefixEnd(prefix), nul)});
}

void StoreCall::ReadFromShards(Requests requests, std::function<void(Responses)> done,
                               std::optional<absl::Duration> timeout) {
  if (requests.empty()) return done({});
  const auto round =
      std::make_shared<Round>(Round{std::move(requests), std::move(done),
                                    DeadlineAfter(timeout.value_or(options().request_timeout))});
  const auto send = [this, round](bool is_permitted) {
    if (is_permitted) return SendRequests(round);
    Fail(cancelled() ? ToStatus(kv::Error::kCancelled) : ToStatus(group::Failure::kOverloaded));
  };
  AwaitResource(
      *this, round->expiry, [this, round] { return TryAcquirePermits(*round); }, send,
      Limit::kStoreReads);
}

void StoreCall::ReadFromShards(const std::string& shard, shardpb::Request request,
                               std::function<void(shardpb::Response)> done) {
  ReadFromShards(Requests{{shard, std::move(request)}},
                 [done = std::move(done)](Responses responses) {
                   done(std::move(responses.begin()->second));
                 });
}

// Takes all permits or none, so that the calls that wait for one shard hold neither the permits nor
// the responses of other shards.
bool StoreCall::TryAcquirePermits(Round& round) {
  if (!environment().large_reads.HasCapacity(client())) return false;
  for (const auto& [shard, request] : round.requests) {
    MemoryBudget& budget = reads_.requests_in_flight(shard, request.kind_case());
    if (round.permits.try_emplace(shard, &budget, client()).first->second.Resize(1)) continue;
    round.permits.clear();
    return false;
  }
  return true;
}

void StoreCall::SendRequests(const std::shared_ptr<Round>& round) {
  for (auto& [name, request] : std::exchange(round->requests, {})) {
    SetClient(client(), request);
    auto done = OnLoopOf(*this, [this, round, shard = name](ShardResult result) {
      OnResult(*round, shard, std::move(result));
    });
    if (name == etcd::kRootShard) {
      reads_.Serve(std::move(request), round->expiry, [this] { return cancelled(); }, done);
      continue;
    }
    if (request.has_usage()) {
      request.mutable_usage()->set_read_id(RandomNumber());
      ForwardCancellation(round, name, request.usage().read_id());
    }
    backend().sharding()->Call(name, std::move(request), round->expiry, done);
  }
}

// The cancellation is repeated, because it may be lost or overtake the request.
void StoreCall::ForwardCancellation(std::weak_ptr<Round> weak_round, const std::string& shard,
                                    uint64_t read_id) {
  loop().AddTimer(kCancelUsageInterval, [this, weak_round, shard, read_id] {
    const std::shared_ptr<Round> round = weak_round.lock();
    if (round == nullptr || !round->permits.contains(shard)) return;  // The call may have ended.
    ForwardCancellation(round, shard, read_id);
    if (!cancelled()) return;
    shardpb::Request request;
    request.mutable_cancel_usage()->set_read_id(read_id);
    backend().sharding()->Call(shard, std::move(request), backend().Now() + kCancelUsageTimeout,
                               [](const ShardResult&) {});
  });
}

void StoreCall::OnResult(Round& round, const std::string& shard, ShardResult result) {
  round.permits.erase(shard);
  const absl::Status& status = result.status();
  if (status.ok()) {
    round.responses[shard] = *std::move(result);
  } else if (round.error.ok() || absl::IsAborted(round.error)) {
    // Mark the failure of another shard, so that a balancer does not count it against this node.
    const bool is_remote_fault =
        shard != etcd::kRootShard && (absl::IsUnavailable(status) || absl::IsInternal(status));
    round.error = is_remote_fault ? ShardWaitError(*this, status, ChangeState::kNone) : status;
  }
  if (!round.permits.empty()) return;
  if (cancelled()) return Fail(ToStatus(kv::Error::kCancelled));
  if (absl::IsAborted(round.error)) return Restart();
  if (!round.error.ok()) return Fail(round.error);
  round.done(std::move(round.responses));
}

void StoreCall::Align(std::vector<std::string> shards, std::function<void(kv::Revision)> done) {
  if (const auto view = backend().View(); !kv::IsSharded(view->shard_state()))
    return done(view->revision());
  auto on_aligned = [this, done = std::move(done)](const absl::StatusOr<kv::Revision>& revision) {
    if (!revision.ok()) return Fail(ShardWaitError(*this, revision.status(), ChangeState::kNone));
    done(*revision);
  };
  backend().sharding()->Align(std::move(shards), DeadlineAfter(options().request_timeout),
                              OnLoopOf(*this, std::move(on_aligned)));
}

void StoreCall::Restart() {
  ++restart_count_;
  if (restart_count_ * kStoreCallRestartDelay > options().request_timeout ||
      backend().Now() + 2 * kStoreCallRestartDelay >= deadline().client_deadline()) {
    return Fail(OtherShardError(absl::UnavailableError(
        "synod: timed out waiting for a range to finish moving; see `synodctl shard list`")));
  }
  loop().AddTimer(kStoreCallRestartDelay, [this] {
    ResetDeadline();
    Begin();
  });
}

void StoreCall::Respond(const google::protobuf::Message& response, kv::Revision revision) {
  reader().Finish();
  // Waiting here would hold memory that no budget covers. ReadFromShards() slows the client down
  // instead.
  if (ReserveResponseMemory(response.ByteSizeLong())) return Complete(revision);
  RecordLimit(Limit::kStoreReads);
  Fail(ToStatus(group::Failure::kOverloaded));
}

MonotonicTime StoreCall::DeadlineAfter(absl::Duration timeout) const {
  return std::min(deadline().client_deadline(), backend().Now() + timeout);
}

}  // namespace synod::api
