// The data plane of the simulated balancer. Its production counterpart is balancer/proxy/call.cc.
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
  call.retry =
      balancer::RetryState(etcd::IsIdempotent(etcd::FindMethod(PathOf(history_[operation_index])),
                                              HasRequestId(history_[operation_index])) ||
                           IsInjected(Bug::kReplayUnknownWrites));
  StartAttempt(operation_index);
}

void Balancer::Cancel(size_t operation_index) {
  if (running()) volatile_state_->calls.erase(operation_index);
}

Balancer::PendingCall* Balancer::FindCall(size_t operation_index, uint64_t attempt_id) {
  const auto found = volatile_state_->calls.find(operation_index);
  if (found == volatile_state_->calls.end() || found->second.attempt_id != attempt_id)
    return nullptr;
  return &found->second;
}

void Balancer::CompleteCall(size_t operation_index, Reply&& reply) {
  auto call = volatile_state_->calls.extract(operation_index);
  call.mapped().done(std::move(reply));
}

void Balancer::FailCall(size_t operation_index) {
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
  call.route = call.retry.Pick(state.router, PathOf(history_[operation_index]), now);
  if (call.route.backend == nullptr) {
    world_.coverage.Hit(CoveragePoint::kNoBackendAvailable);
    return FailCall(operation_index);
  }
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
  Link& link = links_[call.node_index];
  world_.loop.After(DrawDeliveryDelay(link.stalled_until, link.last_request_arrival),
                    [this, operation_index, id = call.attempt_id, target_index = call.node_index,
                     boot_id = call.node_boot_id] {
                      OnRequestArrived(operation_index, id, target_index, boot_id);
                    });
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
void Balancer::OnRequestArrived(size_t operation_index, uint64_t attempt_id, size_t node_index,
                                uint64_t node_boot_id) {
  Node& node = *nodes_[node_index];
  const auto respond = [this, node_index](EventLoop::Action action) {
    if (!running()) return;
    process_.After(DrawDeliveryDelay(links_[node_index].stalled_until,
                                     links_[node_index].last_response_arrival),
                   std::move(action));
  };
  if (node_boot_id == 0) {  // The node refuses the connection.
    respond([this, operation_index, attempt_id] {
      OnAttemptFailed(operation_index, attempt_id, /*unprocessed=*/true);
    });
    return;
  }
  if (!node.HasJoined() || node.boot_id() != node_boot_id) return;
  node.After(absl::ZeroDuration(), [this, operation_index, attempt_id, node_index, respond] {
    Deliver(*nodes_[node_index], history_, operation_index,
            [this, operation_index, attempt_id, respond](Reply&& reply) {
              respond([this, operation_index, attempt_id, reply = std::move(reply)]() mutable {
                OnReply(operation_index, attempt_id, std::move(reply));
              });
            });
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
  if (succeeded) return CompleteCall(operation_index, std::move(reply));
  // Treat every failure as the node's fault. The simulated balancer therefore retries more often
  // than the real one.
  const balancer::FailedAttempt failed_attempt{.kind = OutcomeOf(reply) == Outcome::kRejected
                                                           ? FailureKind::kNotExecuted
                                                           : FailureKind::kUnknown};
  if (call->retry.OnFailure(failed_attempt, call->route, volatile_state_->retry_budget) !=
      RetryVerdict::kRetry) {
    return FailCall(operation_index);
  }
  StartAttempt(operation_index);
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
  if (call->retry.OnFailure(failed_attempt, call->route, volatile_state_->retry_budget) !=
      RetryVerdict::kRetry) {
    if (!unprocessed && !call->retry.idempotent()) {
      world_.coverage.Hit(CoveragePoint::kLostWriteNotRetried);
    }
    return FailCall(operation_index);
  }
  world_.coverage.Hit(unprocessed ? CoveragePoint::kUnprocessedCallRetried
                                  : CoveragePoint::kLostReadRetried);
  StartAttempt(operation_index);
}

// Marks an attempt as failed if its connection broke because the node died.
void Balancer::FailDisconnectedAttempts() {
  std::vector<std::pair<size_t, uint64_t>> disconnected_attempts;
  for (const auto& [operation_index, call] : volatile_state_->calls) {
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
