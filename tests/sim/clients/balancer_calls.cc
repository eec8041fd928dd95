// The data plane of the simulated balancer. Corresponds to balancer/proxy/call.cc.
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

void Balancer::Call(size_t operation, ReplyDone done) {
  PendingCall& call = boot_->calls[operation];
  call.done = std::move(done);
  call.retry =
      balancer::RetryState(etcd::IsIdempotent(etcd::FindMethod(PathOf(history_[operation])),
                                              HasRequestId(history_[operation])) ||
                           Injected(Bug::kReplayUnknownWrites));
  StartAttempt(operation);
}

void Balancer::Cancel(size_t operation) {
  if (running()) boot_->calls.erase(operation);
}

Balancer::PendingCall* Balancer::Find(size_t operation, uint64_t attempt) {
  const auto found = boot_->calls.find(operation);
  if (found == boot_->calls.end() || found->second.attempt != attempt) return nullptr;
  return &found->second;
}

void Balancer::End(size_t operation, Reply&& reply) {
  auto call = boot_->calls.extract(operation);
  call.mapped().done(std::move(reply));
}

void Balancer::EndInFailure(size_t operation) {
  const bool unknown =
      boot_->calls.at(operation).retry.maybe_executed() && !Injected(Bug::kDenyLostWrites);
  End(operation,
      EmptyReply(history_[operation], unknown ? Outcome::kAmbiguous : Outcome::kRejected));
}

void Balancer::StartAttempt(size_t operation) {
  BootState& boot = *boot_;
  PendingCall& call = boot.calls.at(operation);
  const absl::Duration now = world_.loop.now();
  call.attempt = next_attempt_++;
  call.start_time = now;
  call.route = call.retry.Pick(boot.router, PathOf(history_[operation]), now);
  if (call.route.backend == nullptr) {
    world_.coverage.Hit(CoveragePoint::kNoBackendAvailable);
    return EndInFailure(operation);
  }
  call.active = balancer::ActiveCall(call.route.backend->stats, call.route.method_class, now);
  call.node = NodeAt(call.route.backend->address);
  CheckAlive(call);
  Node& node = *nodes_[call.node];
  const balancer::View& view = *call.route.view;
  const bool to_leader = view.leader && call.route.backend == &view.backends[*view.leader];
  call.to_stale_leader = call.route.method_class == balancer::MethodClass::kWrite && to_leader &&
                         node.Joined() && node.Status()->role != paxos::Role::kLeader;
  if (call.to_stale_leader) world_.coverage.Hit(CoveragePoint::kStaleLeaderRouted);
  call.node_boot_id = node.Joined() ? node.boot_id() : 0;
  Link& link = links_[call.node];
  world_.loop.After(NextDelay(link.stalled_until, link.last_request),
                    [this, operation, id = call.attempt, at = call.node,
                     boot_id = call.node_boot_id] { Arrive(operation, id, at, boot_id); });
}

// A delayed view can arrive after its node has died and is indistinguishable from a fresh view
// (docs/protocol.md, "How long a dead node gets calls").
void Balancer::CheckAlive(const PendingCall& call) {
  const absl::Duration downtime = world_.loop.now() - boot_->last_alive[call.node];
  if (downtime > balancer::BackendMonitorOptions().idle_timeout + kTickInterval) {
    world_.verdict.Fail(Concat("B2: a balancer sends a call to node ", call.node + 1,
                               ", which has been down for ", absl::FormatDuration(downtime)));
  }
}

// Runs on the node. A request sent to an earlier boot of the node is dropped, which the balancer
// detects in DropLostCalls().
void Balancer::Arrive(size_t operation, uint64_t attempt, size_t at, uint64_t node_boot_id) {
  Node& node = *nodes_[at];
  const auto respond = [this, at](EventLoop::Action action) {
    if (!running()) return;
    process_.After(NextDelay(links_[at].stalled_until, links_[at].last_response),
                   std::move(action));
  };
  if (node_boot_id == 0) {  // ECONNREFUSED
    respond(
        [this, operation, attempt] { AttemptFailed(operation, attempt, /*unprocessed=*/true); });
    return;
  }
  if (!node.Joined() || node.boot_id() != node_boot_id) return;
  node.After(absl::ZeroDuration(), [this, operation, attempt, at, respond] {
    Deliver(*nodes_[at], history_, operation, [this, operation, attempt, respond](Reply&& reply) {
      respond([this, operation, attempt, reply = std::move(reply)]() mutable {
        OnReply(operation, attempt, std::move(reply));
      });
    });
  });
}

void Balancer::OnReply(size_t operation, uint64_t attempt, Reply&& reply) {
  PendingCall* const call = Find(operation, attempt);
  if (call == nullptr) return;
  const bool succeeded = OutcomeOf(reply) == Outcome::kOk;
  if (succeeded) boot_->budget.OnSuccess();
  if (succeeded && call->to_stale_leader) world_.coverage.Hit(CoveragePoint::kStaleLeaderForwarded);
  call->active.Finish(succeeded ? balancer::CallResult::kCompleted : balancer::CallResult::kFailed,
                      world_.loop.now());
  if (succeeded) return End(operation, std::move(reply));
  // Attributes every failure to the node, so the simulation retries more often than the real proxy.
  const balancer::FailedAttempt failed{.kind = OutcomeOf(reply) == Outcome::kRejected
                                                   ? FailureKind::kNotExecuted
                                                   : FailureKind::kUnknown};
  if (call->retry.OnFailure(failed, call->route, boot_->budget) != RetryVerdict::kRetry) {
    return EndInFailure(operation);
  }
  StartAttempt(operation);
}

void Balancer::AttemptFailed(size_t operation, uint64_t attempt, bool unprocessed) {
  PendingCall* const call = Find(operation, attempt);
  if (call == nullptr) return;
  const bool counts_as_failure = !Injected(Bug::kKeepDeadBackends);
  call->active.Finish(
      counts_as_failure ? balancer::CallResult::kFailed : balancer::CallResult::kCompleted,
      world_.loop.now());
  const balancer::FailedAttempt failed{
      .kind = unprocessed ? FailureKind::kUnprocessed : FailureKind::kConnectionLost,
      .time_until_close =
          unprocessed ? absl::ZeroDuration() : world_.loop.now() - call->start_time};
  if (call->retry.OnFailure(failed, call->route, boot_->budget) != RetryVerdict::kRetry) {
    if (!unprocessed && !call->retry.idempotent()) {
      world_.coverage.Hit(CoveragePoint::kLostWriteNotRetried);
    }
    return EndInFailure(operation);
  }
  world_.coverage.Hit(unprocessed ? CoveragePoint::kUnprocessedCallRetried
                                  : CoveragePoint::kLostReadRetried);
  StartAttempt(operation);
}

// Fails the attempts whose connection broke because the node died.
void Balancer::DropLostCalls() {
  std::vector<std::pair<size_t, uint64_t>> lost;
  for (const auto& [operation, call] : boot_->calls) {
    const Node& node = *nodes_[call.node];
    const bool connected = node.running() && node.boot_id() == call.node_boot_id;
    const bool stalled = links_[call.node].stalled_until > world_.loop.now();
    if (call.node_boot_id != 0 && !connected && !stalled)
      lost.emplace_back(operation, call.attempt);
  }
  for (const auto& [operation, attempt] : lost) {
    AttemptFailed(operation, attempt, /*unprocessed=*/false);
  }
}

}  // namespace synod::sim
