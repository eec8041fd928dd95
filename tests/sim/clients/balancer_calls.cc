// The data plane of the simulated balancer. Its production counterpart is
// balancer/proxy/backend_call.cc.
#include <algorithm>
#include <utility>

#include "balancer/control/backend_monitor.h"
#include "common/etcd/methods.h"
#include "tests/sim/clients/balancer.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

using FailureKind = balancer::FailedAttempt::Kind;
using RetryVerdict = balancer::RetryState::Verdict;

absl::string_view PathOf(const Operation& operation) {
  const auto* write = std::get_if<WriteOperation>(&operation.body);
  if (write == nullptr) return "/etcdserverpb.KV/Range";
  if (std::holds_alternative<kv::PutRequest>(write->request)) return "/etcdserverpb.KV/Put";
  if (std::holds_alternative<kv::TxnRequest>(write->request)) return "/etcdserverpb.KV/Txn";
  if (std::holds_alternative<kv::CompactRequest>(write->request)) return "/etcdserverpb.KV/Compact";
  return "/etcdserverpb.KV/DeleteRange";
}

bool HasRequestId(const Operation& operation) {
  const auto* write = std::get_if<WriteOperation>(&operation.body);
  return write != nullptr && !write->request_id.empty();
}

}  // namespace

void Balancer::StartCall(size_t operation_index, ReplyCallback done) {
  PendingCall& call = volatile_state_->calls[operation_index];
  call.done = std::move(done);
  const Operation& operation = history_[operation_index];
  call.path = PathOf(operation);
  const bool is_read = std::holds_alternative<ReadOperation>(operation.body);
  const bool needs_session = options_.use_sessions && !is_read && !HasRequestId(operation);
  const bool is_idempotent =
      needs_session || etcd::IsIdempotent(etcd::FindMethod(call.path), HasRequestId(operation));
  // If calls cannot wait, writes count as suspects too, which keeps the pinned seeds unchanged.
  call.retry = balancer::RetryState(
      {.idempotent = is_idempotent || IsInjected(Bug::kReplayUnknownWrites),
       .may_crash_backend = is_read || options_.max_wait == absl::ZeroDuration(),
       .max_wait = options_.max_wait},
      world_.loop.now());
  needs_session ? AcquireSessionSlot(operation_index) : StartAttempt(operation_index);
}

// The real balancer keeps opening a session that no write waits for, and relies on the node's
// request timeout. That timeout is very long during the liveness checks, so the call ends here.
void Balancer::Cancel(size_t operation_index) {
  if (!running()) return;
  volatile_state_->calls.erase(operation_index);
  if (CallsAwaitingSession().empty()) volatile_state_->calls.erase(kOpenSessionCall);
}

Balancer::PendingCall* Balancer::FindCall(size_t operation_index, uint64_t attempt_id) {
  const auto found = volatile_state_->calls.find(operation_index);
  if (found == volatile_state_->calls.end() || found->second.attempt_id != attempt_id)
    return nullptr;
  return &found->second;
}

void Balancer::CompleteCall(size_t operation_index, Reply&& reply) {
  if (operation_index == kOpenSessionCall) return OnSessionOpened(std::get<WriteReply>(reply));
  auto call = volatile_state_->calls.extract(operation_index);
  call.mapped().done(std::move(reply));
}

void Balancer::FailCall(size_t operation_index) {
  if (operation_index == kOpenSessionCall) return OnSessionOpened(WriteReply());
  const bool is_outcome_unknown =
      volatile_state_->calls.at(operation_index).retry.maybe_executed() &&
      !IsInjected(Bug::kReportUnknownAsNotExecuted);
  CompleteCall(operation_index,
               EmptyReply(history_[operation_index],
                          is_outcome_unknown ? Outcome::kAmbiguous : Outcome::kRejected));
}

void Balancer::StartAttempt(size_t operation_index) {
  VolatileState& state = *volatile_state_;
  PendingCall& call = state.calls.at(operation_index);
  const absl::Duration now = world_.loop.now();
  call.attempt_id = next_attempt_id_++;
  call.start_time = now;
  call.route = call.retry.Pick(state.router, call.path, now);
  if (call.route.backend == nullptr) {
    world_.coverage.Hit(CoveragePoint::kNoBackendAvailable);
    return Proceed(operation_index,
                   call.retry.CanWait(now) ? RetryVerdict::kWait : RetryVerdict::kFail);
  }
  call.state = PendingCall::State::kSent;
  call.active_call = balancer::ActiveCall(call.route.backend->stats, call.route.method_class, now);
  call.node_index = NodeIndexOf(call.route.backend->address);
  CheckBackendRecentlyAlive(call);
  Node& node = *nodes_[call.node_index];
  const balancer::View& view = *call.route.view;
  const bool is_routed_to_leader =
      view.leader_index && call.route.backend == &view.backends[*view.leader_index];
  call.is_routed_to_stale_leader = call.route.method_class == balancer::MethodClass::kWrite &&
                                   is_routed_to_leader && node.HasJoined() &&
                                   node.Status()->role != paxos::Role::kLeader;
  if (call.is_routed_to_stale_leader) world_.coverage.Hit(CoveragePoint::kWriteRoutedToStaleLeader);
  call.node_boot_id = node.HasJoined() ? node.boot_id() : 0;
  if (operation_index == kOpenSessionCall) call.secret = static_cast<int64_t>(random_.Next() >> 1);
  if (call.slot && IsInjected(Bug::kRetryUnderNewId)) call.slot->Supersede();
  const Request request{.operation_index = operation_index,
                        .attempt_id = call.attempt_id,
                        .node_index = call.node_index,
                        .node_boot_id = call.node_boot_id,
                        .secret = call.secret,
                        .session = call.slot ? std::optional(call.slot->Id()) : std::nullopt};
  Link& link = links_[call.node_index];
  world_.loop.After(DrawDeliveryDelay(link.stalled_until, link.last_request_arrival),
                    [this, request] { OnRequestArrived(request); });
}

void Balancer::Proceed(size_t operation_index, RetryVerdict verdict) {
  if (verdict == RetryVerdict::kRetry) return StartAttempt(operation_index);
  if (verdict != RetryVerdict::kWait) return FailCall(operation_index);
  world_.coverage.Hit(CoveragePoint::kCallWaited);
  Wait(operation_index, PendingCall::State::kWaiting,
       volatile_state_->calls.at(operation_index).retry.NextWait(world_.loop.now()));
}

// After `delay`, starts the next attempt or fails the call, unless the call has moved on by then.
void Balancer::Wait(size_t operation_index, PendingCall::State state, absl::Duration delay) {
  PendingCall& call = volatile_state_->calls.at(operation_index);
  call.state = state;
  call.attempt_id = next_attempt_id_++;
  process_.After(delay, [this, operation_index, attempt_id = call.attempt_id] {
    const PendingCall* const waiting_call = FindCall(operation_index, attempt_id);
    if (waiting_call == nullptr) return;
    const bool should_retry = waiting_call->state == PendingCall::State::kWaiting &&
                              waiting_call->retry.CanWait(world_.loop.now());
    should_retry ? StartAttempt(operation_index) : FailCall(operation_index);
  });
}

void Balancer::ReconsiderCalls() {
  std::vector<size_t> moved_calls;
  for (auto& [operation_index, call] : volatile_state_->calls) {
    const bool is_sent = call.node_boot_id != 0;
    if (call.state == PendingCall::State::kWaiting) {
      call.retry.OnViewChanged();
      Wait(operation_index, call.state, absl::ZeroDuration());
    } else if (call.state == PendingCall::State::kSent &&
               call.retry.ShouldMove(call.route, *volatile_state_->view, is_sent)) {
      world_.coverage.Hit(CoveragePoint::kCallMoved);
      call.retry.OnMoved(call.route, is_sent);
      call.active_call.Finish(balancer::CallResult::kCancelled, world_.loop.now());
      moved_calls.push_back(operation_index);
    }
  }
  for (const size_t operation_index : moved_calls) StartAttempt(operation_index);
}

// Checks rule B2: a balancer must not send calls to a node that has been down for a long time
// (docs/protocol.md, "Failure detection in the balancer"). A dead node can briefly look alive,
// because a cluster view that it sent earlier may still arrive. Downtime is therefore measured from
// the node's death or from the arrival of its last view, whichever is later.
void Balancer::CheckBackendRecentlyAlive(const PendingCall& call) {
  const absl::Duration downtime =
      world_.loop.now() - volatile_state_->last_alive_times[call.node_index];
  if (downtime > balancer::BackendMonitorOptions().idle_timeout + kTickInterval) {
    world_.verdict.Fail(Concat("B2: a balancer sent a call to node ", call.node_index + 1,
                               ", which has been down for ", absl::FormatDuration(downtime)));
  }
}

// Simulates the node's side of a call. The request is dropped if the node has restarted since the
// request was sent. The balancer detects the loss in FailDisconnectedAttempts().
void Balancer::OnRequestArrived(const Request& request) {
  Node& node = *nodes_[request.node_index];
  const auto respond = [this, node_index = request.node_index](EventLoop::Action action) {
    if (!running()) return;
    process_.After(DrawDeliveryDelay(links_[node_index].stalled_until,
                                     links_[node_index].last_response_arrival),
                   std::move(action));
  };
  if (request.node_boot_id == 0) {  // The node refuses the connection.
    respond([this, request] {
      OnAttemptFailed(request.operation_index, request.attempt_id, /*unprocessed=*/true);
    });
    return;
  }
  if (!node.HasJoined() || node.boot_id() != request.node_boot_id) return;
  const ReplyCallback done = [this, request, respond](Reply&& reply) {
    respond([this, request, reply = std::move(reply)]() mutable {
      OnReply(request.operation_index, request.attempt_id, std::move(reply));
    });
  };
  node.After(absl::ZeroDuration(), [this, &node, request, done] {
    if (request.operation_index == kOpenSessionCall) {
      node.Write({kv::OpenSessionRequest{request.secret}, {}}, done);
    } else {
      Deliver(node, history_, request.operation_index, done, request.session);
    }
  });
}

void Balancer::OnReply(size_t operation_index, uint64_t attempt_id, Reply&& reply) {
  PendingCall* const call = FindCall(operation_index, attempt_id);
  if (call == nullptr) return;
  const bool succeeded = OutcomeOf(reply) == Outcome::kOk;
  if (succeeded) volatile_state_->retry_budget.OnSuccess();
  if (succeeded && call->is_routed_to_stale_leader)
    world_.coverage.Hit(CoveragePoint::kWriteForwardedByStaleLeader);
  call->active_call.Finish(
      succeeded ? balancer::CallResult::kCompleted : balancer::CallResult::kFailed,
      world_.loop.now());
  if (succeeded && call->slot &&
      std::get<WriteReply>(reply).result.error == kv::Error::kSessionNotFound) {
    return OnSessionExpired(operation_index);
  }
  if (succeeded) return CompleteCall(operation_index, std::move(reply));
  // Treat every failure as the node's fault. The simulated balancer therefore retries more often
  // than the real one. Most rejections mean that there is no leader, so the call waits if it can.
  const bool is_rejected = OutcomeOf(reply) == Outcome::kRejected;
  const absl::Duration now = world_.loop.now();
  balancer::FailedAttempt failed_attempt{.kind = is_rejected ? FailureKind::kNotExecuted
                                                             : FailureKind::kUnknown};
  if (is_rejected && call->retry.CanWait(now))
    failed_attempt.remedy = balancer::FailedAttempt::Remedy::kWait;
  Proceed(operation_index,
          call->retry.OnFailure(failed_attempt, call->route, volatile_state_->retry_budget, now));
}

void Balancer::OnAttemptFailed(size_t operation_index, uint64_t attempt_id, bool unprocessed) {
  PendingCall* const call = FindCall(operation_index, attempt_id);
  if (call == nullptr) return;
  const bool counts_as_failure = !IsInjected(Bug::kKeepDeadBackends);
  call->active_call.Finish(
      counts_as_failure ? balancer::CallResult::kFailed : balancer::CallResult::kCompleted,
      world_.loop.now());
  const balancer::FailedAttempt failed_attempt{
      .kind = unprocessed ? FailureKind::kUnprocessed : FailureKind::kConnectionLost,
      .time_until_close =
          unprocessed ? absl::ZeroDuration() : world_.loop.now() - call->start_time};
  const RetryVerdict verdict = call->retry.OnFailure(
      failed_attempt, call->route, volatile_state_->retry_budget, world_.loop.now());
  if (verdict == RetryVerdict::kRetry) {
    world_.coverage.Hit(unprocessed ? CoveragePoint::kUnprocessedCallRetried
                                    : CoveragePoint::kLostReadRetried);
  } else if (!unprocessed && !call->retry.rules().idempotent) {
    world_.coverage.Hit(CoveragePoint::kLostWriteNotRetried);
  }
  Proceed(operation_index, verdict);
}

// Marks an attempt as failed if its connection broke because the node died.
void Balancer::FailDisconnectedAttempts() {
  std::vector<std::pair<size_t, uint64_t>> disconnected_attempts;
  for (const auto& [operation_index, call] : volatile_state_->calls) {
    if (call.state != PendingCall::State::kSent) continue;
    const Node& node = *nodes_[call.node_index];
    const bool connected = node.running() && node.boot_id() == call.node_boot_id;
    const bool stalled = links_[call.node_index].stalled_until > world_.loop.now();
    if (call.node_boot_id != 0 && !connected && !stalled)
      disconnected_attempts.emplace_back(operation_index, call.attempt_id);
  }
  for (const auto& [operation_index, attempt_id] : disconnected_attempts) {
    OnAttemptFailed(operation_index, attempt_id, /*unprocessed=*/false);
  }
}

}  // namespace synod::sim
