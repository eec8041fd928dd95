#include "services/api/store/store_query.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "common/base/random.h"
#include "services/api/wire/error_table.h"

namespace synod::api {
namespace {

constexpr absl::Duration kQueryRestartDelay = absl::Milliseconds(20);
constexpr absl::Duration kCancelUsageInterval = absl::Milliseconds(200);
constexpr absl::Duration kCancelUsageTimeout = absl::Seconds(1);

}  // namespace

struct StoreQuery::Round {
  Requests requests;
  std::function<void(Responses)> done;
  MonotonicTime expiry;
  std::map<std::string, MemoryShare> permits{};  // One per shard that has not responded.
  Responses responses{};
  absl::Status error{};
};

kv::RequiredAccess ReadAccessTo(const std::string& prefix) {
  const std::string nul(1, '\0');  // The lowest key, and the end of an unbounded range.
  return kv::RequiredAccessFor(kv::RangeRequest{
      .key = std::max(prefix, nul), .range_end = std::max(etcd::PrefixEnd(prefix), nul)});
}

void RespondToQuery(Call& call, const google::protobuf::Message& response, kv::Revision revision) {
  call.reader().Finish();
  // Waiting here would hold memory that no budget covers. ReadFromShards() slows the client down
  // instead.
  if (call.ReserveResponseMemory(response.ByteSizeLong())) return call.Complete(response, revision);
  call.RecordLimit(Limit::kStoreReads);
  call.Fail(ToStatus(group::Failure::kOverloaded));
}

void StoreQuery::ReadFromShards(Requests requests, std::function<void(Responses)> done,
                                std::optional<absl::Duration> timeout) {
  if (requests.empty()) return done({});
  const auto round = std::make_shared<Round>(
      Round{std::move(requests), std::move(done),
            DeadlineAfter(timeout.value_or(call_.options().request_timeout))});
  const auto send = [this, round](bool is_permitted) {
    if (is_permitted) return SendRequests(round);
    call_.Fail(call_.cancelled() ? ToStatus(kv::Error::kCancelled)
                                 : ToStatus(group::Failure::kOverloaded));
  };
  AwaitResource(
      call_, round->expiry, [this, round] { return TryAcquirePermits(*round); }, send,
      Limit::kStoreReads);
}

void StoreQuery::ReadFromShards(const std::string& shard, shardpb::Request request,
                                std::function<void(shardpb::Response)> done) {
  ReadFromShards(Requests{{shard, std::move(request)}},
                 [done = std::move(done)](Responses responses) {
                   done(std::move(responses.begin()->second));
                 });
}

// Takes all permits or none, so that the calls that wait for one shard hold neither the permits nor
// the responses of other shards.
bool StoreQuery::TryAcquirePermits(Round& round) {
  if (!call_.environment().large_reads.HasCapacity(call_.client())) return false;
  for (const auto& [shard, request] : round.requests) {
    MemoryBudget& budget = reads_.requests_in_flight(shard, request.kind_case());
    if (round.permits.try_emplace(shard, &budget, call_.client()).first->second.Resize(1)) continue;
    round.permits.clear();
    return false;
  }
  return true;
}

void StoreQuery::SendRequests(const std::shared_ptr<Round>& round) {
  for (auto& [name, request] : std::exchange(round->requests, {})) {
    SetClient(call_.client(), request);
    auto done = OnLoopOf(call_, [this, round, shard = name](ShardResult result) {
      OnResult(*round, shard, std::move(result));
    });
    if (name == etcd::kRootShard) {
      reads_.Serve(std::move(request), round->expiry, [this] { return call_.cancelled(); }, done);
      continue;
    }
    if (request.has_usage()) {
      request.mutable_usage()->set_read_id(RandomNumber());
      ForwardCancellation(round, name, request.usage().read_id());
    }
    call_.backend().sharding()->Call(name, std::move(request), round->expiry, done);
  }
}

// The cancellation is repeated, because it may be lost or overtake the request.
void StoreQuery::ForwardCancellation(std::weak_ptr<Round> weak_round, const std::string& shard,
                                     uint64_t read_id) {
  call_.loop().AddTimer(kCancelUsageInterval, [this, weak_round, shard, read_id] {
    const std::shared_ptr<Round> round = weak_round.lock();
    if (round == nullptr || !round->permits.contains(shard)) return;  // The call may have ended.
    ForwardCancellation(round, shard, read_id);
    if (!call_.cancelled()) return;
    shardpb::Request request;
    request.mutable_cancel_usage()->set_read_id(read_id);
    call_.backend().sharding()->Call(shard, std::move(request),
                                     call_.backend().Now() + kCancelUsageTimeout,
                                     [](const ShardResult&) {});
  });
}

void StoreQuery::OnResult(Round& round, const std::string& shard, ShardResult result) {
  round.permits.erase(shard);
  const absl::Status& status = result.status();
  if (status.ok()) {
    round.responses[shard] = *std::move(result);
  } else if (round.error.ok() || absl::IsAborted(round.error)) {
    // Mark the failure of another shard, so that a balancer does not count it against this node.
    const bool is_remote_fault =
        shard != etcd::kRootShard && (absl::IsUnavailable(status) || absl::IsInternal(status));
    round.error = is_remote_fault ? ShardWaitError(call_, status, ChangeState::kNone) : status;
  }
  if (!round.permits.empty()) return;
  if (call_.cancelled()) return call_.Fail(ToStatus(kv::Error::kCancelled));
  if (absl::IsAborted(round.error)) return Restart();
  if (!round.error.ok()) return call_.Fail(round.error);
  round.done(std::move(round.responses));
}

void StoreQuery::Align(std::vector<std::string> shards, std::function<void(kv::Revision)> done) {
  if (const auto view = call_.backend().View(); !kv::IsSharded(view->shard_state()))
    return done(view->revision());
  auto on_aligned = [this, done = std::move(done)](const absl::StatusOr<kv::Revision>& revision) {
    if (!revision.ok())
      return call_.Fail(ShardWaitError(call_, revision.status(), ChangeState::kNone));
    done(*revision);
  };
  call_.backend().sharding()->Align(std::move(shards),
                                    DeadlineAfter(call_.options().request_timeout),
                                    OnLoopOf(call_, std::move(on_aligned)));
}

void StoreQuery::Restart() {
  ++restart_count_;
  if (restart_count_ * kQueryRestartDelay > call_.options().request_timeout ||
      call_.backend().Now() + 2 * kQueryRestartDelay >= call_.deadline().client_deadline()) {
    return call_.Fail(OtherShardError(absl::UnavailableError(
        "synod: timed out waiting for a range to finish moving; see `synodctl shard list`")));
  }
  call_.loop().AddTimer(kQueryRestartDelay, [this] {
    call_.ResetDeadline();
    start_();
  });
}

MonotonicTime StoreQuery::DeadlineAfter(absl::Duration timeout) const {
  return std::min(call_.deadline().client_deadline(), call_.backend().Now() + timeout);
}

}  // namespace synod::api
