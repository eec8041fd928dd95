#include "services/replication/peers/peer_calls.h"

#include <algorithm>
#include <deque>
#include <optional>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/clock.h"
#include "common/base/status_macros.h"
#include "common/base/steady_wait.h"
#include "common/net/event_loop.h"
#include "services/replication/peers/codec/member_codec.h"
#include "synod/paxos/v1/peer.pb.h"

namespace synod::peers {
namespace {

constexpr absl::Duration kCancellationPollInterval = absl::Milliseconds(20);

// Number of chunks (at most 1 MiB each) that the snapshot receiver requests in advance. Within
// these limits, it is the number that arrived in the last period. A distant link is thus kept full,
// and a canceled transfer does not occupy a slow link for long.
constexpr size_t kMinReadAheadChunks = 4;
constexpr size_t kMaxReadAheadChunks = 24;
constexpr absl::Duration kReadAheadPeriod = absl::Milliseconds(500);

// An RPC in progress. The destructor cancels the RPC.
class PendingCall {
 public:
  // `on_done`, if not null, runs on the transport's event loop once done() is true.
  PendingCall(Callee callee, paxos::v1::Request request, std::function<void()> on_done = nullptr)
      : callee_(callee),
        id_(callee.transport->Call(callee.member, std::move(request),
                                   [state = state_, on_done = std::move(on_done)](auto result) {
                                     state->result = std::move(result);
                                     state->done.Notify();
                                     if (on_done) on_done();
                                   })) {}
  PendingCall(const PendingCall&) = delete;
  PendingCall& operator=(const PendingCall&) = delete;
  ~PendingCall() {
    if (!done()) callee_.transport->CancelCall(callee_.member, id_);
  }

  bool done() const { return state_->done.HasBeenNotified(); }

  // Waits until done() is true, and then returns the result of TakeResponse().
  absl::StatusOr<paxos::v1::Response> Wait(paxos::v1::Response::BodyCase expected,
                                           absl::Duration timeout, kv::IsCancelled is_cancelled) {
    const SystemClock clock;
    const MonotonicTime deadline = clock.Monotonic() + timeout;
    do {
      if (is_cancelled()) return absl::CancelledError("the call was canceled");
      if (clock.Monotonic() >= deadline) {
        return absl::DeadlineExceededError(
            absl::StrCat("no response within ", absl::FormatDuration(timeout)));
      }
    } while (!state_->done.WaitWithTimeout(
        std::min(kCancellationPollInterval, deadline - clock.Monotonic())));
    return TakeResponse(expected);
  }

  // Returns the response, which must have a body of the `expected` kind. May be called only once,
  // and only after done() has become true.
  absl::StatusOr<paxos::v1::Response> TakeResponse(paxos::v1::Response::BodyCase expected) {
    if (state_->result.ok() && state_->result->body_case() != expected) {
      return absl::InternalError("the response does not match the request");
    }
    return std::move(state_->result);
  }

 private:
  struct State {
    absl::StatusOr<paxos::v1::Response> result;
    Event done;
  };

  const std::shared_ptr<State> state_ = std::make_shared<State>();
  const Callee callee_;
  const uint64_t id_;
};

paxos::v1::Request RequestWithTimeout(absl::Duration timeout) {
  paxos::v1::Request request;
  request.set_timeout_ms(static_cast<uint64_t>(absl::ToInt64Milliseconds(timeout)));
  return request;
}

// Downloads a snapshot from a peer. It opens the snapshot and then keeps several read requests in
// flight.
class RemoteSnapshotStream final : public cluster::SnapshotStream {
 public:
  RemoteSnapshotStream(Callee sender, const cluster::SnapshotRequest& request,
                       std::function<void()> on_ready)
      : sender_(sender), on_ready_(std::move(on_ready)) {
    paxos::v1::Request open_request;
    paxos::v1::OpenSnapshotRequest& body = *open_request.mutable_open_snapshot();
    body.set_min_slot(request.min_slot.value());
    body.set_snapshot_id(request.start_position.snapshot_id);
    body.set_file(request.start_position.file);
    body.set_offset(request.start_position.offset);
    calls_.emplace_back(sender_, std::move(open_request), on_ready_);
  }

  ~RemoteSnapshotStream() override {
    calls_.clear();
    // Do not wait for the response. The peer closes the snapshot even if this RPC is canceled.
    paxos::v1::Request close_request;
    close_request.mutable_close_snapshot();
    const PendingCall close_call(sender_, std::move(close_request));
  }

  std::optional<cluster::SnapshotMessage> Poll() override {
    if (!calls_.front().done()) return std::nullopt;
    const bool is_open_response = !std::exchange(opened_, true);
    auto response =
        calls_.front().TakeResponse(is_open_response ? paxos::v1::Response::kSnapshotDescriptor
                                                     : paxos::v1::Response::kSnapshotChunk);
    calls_.pop_front();
    if (!response.ok()) return cluster::SnapshotEnd{response.status()};
    if (!is_open_response && response->snapshot_chunk().data().empty())
      return cluster::SnapshotEnd();
    RequestMoreChunks();
    if (is_open_response) return cluster::SnapshotBegin{response->snapshot_descriptor()};
    paxos::v1::SnapshotChunk& chunk = *response->mutable_snapshot_chunk();
    return cluster::SnapshotChunk{chunk.file(), chunk.offset(), std::move(*chunk.mutable_data())};
  }

 private:
  void RequestMoreChunks() {
    const MonotonicTime now = SystemClock().Monotonic();
    arrivals_.push_back(now);
    while (arrivals_.size() > kMaxReadAheadChunks || now - arrivals_.front() > kReadAheadPeriod) {
      arrivals_.pop_front();
    }
    paxos::v1::Request read_request;
    read_request.mutable_read_snapshot();
    while (calls_.size() < std::max(kMinReadAheadChunks, arrivals_.size())) {
      calls_.emplace_back(sender_, read_request, on_ready_);
    }
  }

  const Callee sender_;
  const std::function<void()> on_ready_;
  std::deque<PendingCall> calls_;
  std::deque<MonotonicTime> arrivals_;
  bool opened_ = false;
};

}  // namespace

absl::StatusOr<cluster::MemberOutcome> ForwardMemberChange(Callee leader,
                                                           const cluster::MemberChange& change,
                                                           absl::Duration timeout,
                                                           kv::IsCancelled is_cancelled) {
  paxos::v1::Request request = RequestWithTimeout(timeout);
  EncodeMemberChange(change, *request.mutable_change_members());
  ASSIGN_OR_RETURN(const auto response,
                   PendingCall(leader, std::move(request))
                       .Wait(paxos::v1::Response::kChangeMembers, timeout, is_cancelled));
  return DecodeMemberOutcome(response.change_members());
}

absl::StatusOr<std::vector<cluster::LeaseResult>> QueryLeases(
    Callee leader, const std::vector<cluster::LeaseQuery>& queries, absl::Duration timeout,
    kv::IsCancelled is_cancelled) {
  paxos::v1::Request request = RequestWithTimeout(timeout);
  for (const cluster::LeaseQuery& query : queries) {
    paxos::v1::LeaseQuery& out = *request.mutable_query_leases()->add_queries();
    out.set_id(static_cast<uint64_t>(query.id));
    out.set_renew(query.renew);
    out.set_grant_id(query.grant_id);
  }
  ASSIGN_OR_RETURN(const auto response,
                   PendingCall(leader, std::move(request))
                       .Wait(paxos::v1::Response::kQueryLeases, timeout, is_cancelled));
  std::vector<cluster::LeaseResult> results;
  for (const paxos::v1::LeaseResult& in : response.query_leases().results()) {
    if (in.kind() > static_cast<uint32_t>(cluster::LeaseResult::Kind::kOk)) break;
    results.push_back({static_cast<cluster::LeaseResult::Kind>(in.kind()),
                       static_cast<int64_t>(in.ttl_seconds())});
  }
  if (results.size() != queries.size()) {
    return absl::InternalError("the response does not have a valid result for each lease");
  }
  return results;
}

absl::StatusOr<kv::HashResponse> FetchHash(Callee callee, kv::Revision revision,
                                           absl::Duration timeout, kv::IsCancelled is_cancelled) {
  paxos::v1::Request request = RequestWithTimeout(timeout);
  request.mutable_hash_store()->set_revision(revision);
  request.mutable_hash_store()->set_hash_version(kv::kHashVersion);
  ASSIGN_OR_RETURN(const auto response,
                   PendingCall(callee, std::move(request))
                       .Wait(paxos::v1::Response::kHashStore, timeout, is_cancelled));
  const paxos::v1::HashStoreResponse& hash = response.hash_store();
  return kv::HashResponse{hash.hash(),
                          hash.compact_revision(),
                          revision,
                          {hash.omitted_count(), hash.omitted_digest(), hash.first_omitted_key()},
                          hash.map_version()};
}

absl::StatusOr<cluster::ValueCopy> FetchValue(Callee callee, const kv::VersionId& id,
                                              absl::Duration timeout,
                                              kv::IsCancelled is_cancelled) {
  paxos::v1::Request request = RequestWithTimeout(timeout);
  request.mutable_copy_value()->set_key(id.key);
  request.mutable_copy_value()->set_revision(id.position.revision);
  request.mutable_copy_value()->set_sub_revision(id.position.sub);
  ASSIGN_OR_RETURN(const auto response,
                   PendingCall(callee, std::move(request))
                       .Wait(paxos::v1::Response::kCopyValue, timeout, is_cancelled));
  const paxos::v1::CopyValueResponse& in = response.copy_value();
  return cluster::ValueCopy{in.has_value() ? std::optional(in.value()) : std::nullopt,
                            Slot(in.applied_slot()), in.is_state_damaged(), in.is_verified()};
}

std::vector<NodeId> FindServingMembers(PeerTransport* transport, const std::vector<NodeId>& members,
                                       absl::Duration timeout) {
  paxos::v1::Request request;
  request.mutable_probe();
  std::deque<PendingCall> calls;
  for (const NodeId member : members) calls.emplace_back(Callee{transport, member}, request);

  const SystemClock clock;
  const MonotonicTime deadline = clock.Monotonic() + timeout;
  std::vector<NodeId> serving;
  for (size_t i = 0; i < members.size(); ++i) {
    const auto response = calls[i].done()
                              ? calls[i].TakeResponse(paxos::v1::Response::kProbe)
                              : calls[i].Wait(paxos::v1::Response::kProbe,
                                              deadline - clock.Monotonic(), [] { return false; });
    if (response.ok() && response->probe().can_serve()) serving.push_back(members[i]);
  }
  return serving;
}

absl::StatusOr<group::SlotTimes> FetchSlotTimes(Callee callee, Slot slot, absl::Duration timeout,
                                                kv::IsCancelled is_cancelled) {
  paxos::v1::Request request = RequestWithTimeout(timeout);
  request.mutable_slot_times()->set_slot(slot.value());
  ASSIGN_OR_RETURN(const auto response,
                   PendingCall(callee, std::move(request))
                       .Wait(paxos::v1::Response::kSlotTimes, timeout, is_cancelled));
  const paxos::v1::SlotTimesResponse& in = response.slot_times();
  group::SlotTimes times{.slot = slot,
                         .ballot = {in.ballot().round(), NodeId(in.ballot().node())},
                         .proposed = MonotonicTime()};
  if (in.has_synced_us()) times.synced = times.proposed + absl::Microseconds(in.synced_us());
  if (in.has_chosen_us()) times.chosen = times.proposed + absl::Microseconds(in.chosen_us());
  for (const auto& vote : in.votes()) {
    times.votes.push_back(
        {NodeId(vote.acceptor()), times.proposed + absl::Microseconds(vote.time_us())});
  }
  return times;
}

void FetchLoad(Callee callee, const store::v1::LoadRequest& query, absl::Duration timeout,
               std::function<void(absl::StatusOr<store::v1::LoadResponse>)> done) {
  paxos::v1::Request request;
  *request.mutable_load() = query;
  // The response and the timer both run on the loop. The first of them takes the callback.
  const auto pending = std::make_shared<decltype(done)>(std::move(done));
  const auto on_response = [pending](absl::StatusOr<paxos::v1::Response> response) {
    const auto callback = std::exchange(*pending, nullptr);
    if (callback == nullptr) return;
    if (!response.ok()) return callback(response.status());
    callback(std::move(*response->mutable_load()));
  };
  const uint64_t id = callee.transport->Call(callee.member, std::move(request), on_response);
  const auto on_timeout = [=] {
    if (*pending == nullptr) return;
    callee.transport->CancelCall(callee.member, id);
    on_response(absl::DeadlineExceededError("the member did not respond"));
  };
  EventLoop* const loop = callee.transport->loop();
  loop->Post([=] { loop->AddTimer(timeout, on_timeout); });
}

void FetchElection(Callee callee, std::function<void(absl::StatusOr<cluster::v1::Election>)> done) {
  paxos::v1::Request request;
  request.mutable_election();
  callee.transport->Call(callee.member, std::move(request),
                         [done = std::move(done)](absl::StatusOr<paxos::v1::Response> response) {
                           if (!response.ok()) return done(response.status());
                           done(std::move(*response->mutable_election()));
                         });
}

std::unique_ptr<cluster::SnapshotStream> OpenSnapshotStream(Callee sender,
                                                            const cluster::SnapshotRequest& request,
                                                            std::function<void()> on_ready) {
  return std::make_unique<RemoteSnapshotStream>(sender, request, std::move(on_ready));
}

}  // namespace synod::peers
