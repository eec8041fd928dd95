// Client request handling for the simulated node. The IsInjected() branches are deliberate bugs
// that verify that the simulator's checks catch them (see "Injected bugs" in
// docs/internals/testing.md).
#include <algorithm>
#include <utility>
#include <variant>

#include "services/store/kv/check_values.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/model/value_compression.h"
#include "tests/sim/node/node.h"

namespace synod::sim {
namespace {

// Replaces the deferred reads of a response with their results, as api::KvResponse does. Each
// method returns false if a read fails.
struct DeferredReadRunner {
  bool operator()(kv::RangeResponse& response) const {
    if (response.deferred == nullptr) return true;
    kv::ReadResult<kv::RangeResponse> result = view.Range(*response.deferred);
    if (result) response = *std::move(result);
    return result.has_value();
  }
  bool operator()(kv::PutResponse& response) const {
    kv::RangeResponse read{.deferred = response.deferred};
    if (!(*this)(read)) return false;
    if (!read.kvs.empty()) response.prev_kv = std::move(read.kvs.front());
    return true;
  }
  bool operator()(kv::DeleteRangeResponse& response) const {
    kv::RangeResponse read{.kvs = std::move(response.prev_kvs), .deferred = response.deferred};
    if (!(*this)(read)) return false;
    response.prev_kvs = std::move(read.kvs);
    return true;
  }
  bool operator()(kv::TxnResponse& response) const {
    return std::ranges::all_of(response.responses,
                               [this](auto& operation) { return std::visit(*this, operation); });
  }
  bool operator()(auto& /*response*/) const { return true; }

  const kv::ReadView& view;
};

}  // namespace

Outcome OutcomeOf(group::Failure failure) {
  switch (failure) {
    case group::Failure::kNone:
      return Outcome::kOk;
    case group::Failure::kNoLeader:
    case group::Failure::kOverloaded:
    case group::Failure::kSuperseded:
      return Outcome::kRejected;
    default:
      return Outcome::kAmbiguous;
  }
}

bool Node::IsResponseLost(const kv::Result& result) const {
  return options_.expects_damage && (result.error == kv::Error::kResponseUnreadable ||
                                     result.error == kv::Error::kResponseNotStored);
}

// A duplicate has no view of its own, and may find its revision compacted.
bool Node::RunDeferredReads(group::ProposeOutcome& outcome) const {
  kv::Result& result = outcome.result;
  if (!result.has_deferred_reads && !result.is_duplicate) return true;
  const std::shared_ptr<const kv::ReadView> view =
      result.view != nullptr ? std::move(result.view) : state().machine->View();
  return std::visit(DeferredReadRunner{*view}, result.response);
}

paxos::CommandId Node::Write(kv::Command command, WriteCallback done) {
  if (!HasJoined()) {
    done({Outcome::kRejected, {}});
    return {};
  }
  if (IsInjected(Bug::kForgetRequestIds)) command.header.request_id.clear();
  // Mirrors api::WriteSubmitter.
  const auto* txn = std::get_if<kv::TxnRequest>(&command.request);
  const auto values = txn != nullptr ? kv::FindValueDependencies(*txn) : kv::ValueDependencies();
  if (!values.empty() && options_.bug != Bug::kCompareLostValue) {
    auto checks = kv::CheckValues(*state().machine->View(), values, {[] { return false; }});
    if (!checks) {
      done({Outcome::kRejected, {}, group::Failure::kOverloaded});
      return {};
    }
    command.header.value_checks = *std::move(checks);
  }
  if (kv::RulesOf(state().machine->cluster_version()).compresses_values)
    kv::CompressValues(command.request);
  const std::string bytes = kv::EncodeCommand(command.request, command.header);
  if (IsInjected(Bug::kAcknowledgeEarly)) {
    const auto early_command_id = replica_group().Propose(paxos::CommandKind::kRequest, bytes,
                                                          MonotonicTime::InfiniteFuture(),
                                                          [](const group::ProposeOutcome&) {});
    if (early_command_id) observer_.OnAcknowledged(id(), *early_command_id);
    done({Outcome::kOk, {}});
    return early_command_id.value_or(paxos::CommandId());
  }
  const auto command_id = std::make_shared<paxos::CommandId>();
  const auto proposed_id = replica_group().Propose(
      paxos::CommandKind::kRequest, bytes, clock_.Monotonic() + request_timeout_,
      [this, command_id, in_session = command.header.session.has_value(),
       done = std::move(done)](group::ProposeOutcome outcome) {
        if (outcome.failure == group::Failure::kOverloaded) {
          world_.coverage.Hit(CoveragePoint::kOverloaded);
        }
        if (outcome.failure == group::Failure::kNone) observer_.OnAcknowledged(id(), *command_id);
        if (outcome.result.is_duplicate) {
          world_.coverage.Hit(in_session ? CoveragePoint::kSessionWriteDeduplicated
                                         : CoveragePoint::kRetryDeduplicated);
        }
        if (outcome.result.error == kv::Error::kRequestIdTooOld && !in_session) {
          world_.coverage.Hit(CoveragePoint::kEvictedRequestIdRejected);
        }
        if (IsResponseLost(outcome.result) || !RunDeferredReads(outcome)) {
          world_.coverage.Hit(CoveragePoint::kResponseLost);
          return done({Outcome::kAmbiguous, {}, group::Failure::kTimeout});
        }
        done({OutcomeOf(outcome.failure), std::move(outcome.result), outcome.failure});
      });
  if (proposed_id) *command_id = *proposed_id;
  return *command_id;
}

// Mirrors api::WriteSubmitter.
void Node::Submit(kv::Command command, std::function<void(paxos::CommandId)> on_proposed,
                  WriteCallback done) {
  if (!std::holds_alternative<kv::TxnRequest>(command.request))
    return on_proposed(Write(std::move(command), std::move(done)));
  command.header.allowance = static_cast<uint32_t>(kv::kNewestRules.max_compared_keys);
  auto retry_if_exceeded = [this, header = command.header, on_proposed, done](WriteReply reply) {
    if (reply.result.error != kv::Error::kAllowanceExceeded) return done(std::move(reply));
    world_.coverage.Hit(header.session ? CoveragePoint::kAllowanceExceededInSession
                        : header.request_id.empty()
                            ? CoveragePoint::kAllowanceExceeded
                            : CoveragePoint::kAllowanceExceededWithRequestId);
    // The write waits for another turn, so other attempts with the same ID can overtake it.
    After(absl::Milliseconds(allowance_random_.Below(20)),
          [=, this, request = reply.result.unexecuted_request] {
            on_proposed(Write({*request, header}, done));
          });
  };
  // These allowances are below the cost of a range in every cluster version, so the model can
  // predict the outcome without knowing the version.
  if (allowance_random_.Chance(0.5))
    command.header.allowance = static_cast<uint32_t>(allowance_random_.Between(1, 2));
  on_proposed(Write(std::move(command), std::move(retry_if_exceeded)));
}

void Node::Read(const kv::RangeRequest& request, kv::Revision min_revision, ReadCallback done) {
  if (!HasJoined()) {
    done({Outcome::kRejected, {}, 0});
    return;
  }
  if (IsInjected(Bug::kIgnoreMinRevision)) min_revision = 0;
  PendingRead read{request, min_revision, std::move(done), nullptr};
  if (IsInjected(Bug::kReadOldView)) read.view = volatile_state_->storage.state->View();
  const bool is_behind =
      min_revision > 0 && volatile_state_->storage.state->View()->revision() < min_revision;
  if ((request.serializable && !is_behind) || ShouldSkipReadQuorum()) {
    ServeRead(read);
    return;
  }
  if (request.serializable) world_.coverage.Hit(CoveragePoint::kReadWaitedForMinRevision);
  replica_group().AwaitReadable(clock_.Monotonic() + request_timeout_,
                                [this, read = std::move(read)](group::Failure failure) {
                                  if (failure == group::Failure::kNone) return ServeRead(read);
                                  read.done({OutcomeOf(failure), {}, 0, kv::Error::kNone, failure});
                                });
}

void Node::QueryLease(const cluster::LeaseQuery& query, absl::Duration timeout,
                      cluster::LeaseResultCallback done) {
  if (!HasJoined() || paused()) return done({});
  volatile_state_->member->QueryLease(
      query, clock_.Monotonic() + timeout,
      [this, query, done = std::move(done)](cluster::LeaseOutcome outcome) {
        done(RecordRenewal(query, outcome.result));
      });
}

cluster::LeaseResult Node::RecordRenewal(const cluster::LeaseQuery& query,
                                         cluster::LeaseResult result) {
  if (query.renew && result.kind == cluster::LeaseResult::Kind::kOk && result.ttl_seconds > 0) {
    lease_checker_->OnRenewed(query.grant_id,
                              result.ttl_seconds + IsInjected(Bug::kOverstateRenewal));
  }
  return {result.kind, 0};  // The zero TTL keeps a forwarded renewal from being counted twice.
}

void Node::RequestLock(const api::CandidateRange& candidates, const kv::KeyValue& own_key,
                       std::function<void()> on_granted) {
  if (!HasJoined() || paused()) return;
  const auto check_lock = [this, candidates, own_key, on_granted](group::Failure failure) {
    if (failure != group::Failure::kNone) return;
    auto position = api::FindQueuePosition(*volatile_state_->storage.state->View(), candidates,
                                           own_key, {[] { return false; }});
    if (!position) return;
    auto& [exists, predecessor] = *position;
    if (IsInjected(Bug::kLockWithoutSession)) exists = true;
    if (IsInjected(Bug::kLockOutOfOrder) && predecessor &&
        predecessor->create_revision + 1 == own_key.create_revision)
      predecessor.reset();
    if (exists && !predecessor) on_granted();
  };
  replica_group().AwaitReadable(clock_.Monotonic() + request_timeout_, check_lock);
}

void Node::ChangeMembers(cluster::MemberChange change, cluster::MemberChangeCallback done) {
  volatile_state_->member->ChangeMembers(std::move(change), clock_.Monotonic() + request_timeout_,
                                         std::move(done));
}

void Node::ProposeConfiguration(paxos::Configuration next) {
  if (!HasJoined()) return;
  const paxos::ConfigurationChange change{volatile_state_->core->status().configuration_slot,
                                          std::move(next)};
  const auto command = replica_group().Propose(paxos::CommandKind::kConfiguration, change.Encode(),
                                               clock_.Monotonic() + request_timeout_,
                                               [](const group::ProposeOutcome&) {});
  if (command) observer_.OnChangeRequested(*command);
}

bool Node::TransferLeadership(NodeId to) {
  if (!HasJoined() || volatile_state_->core->status().role != paxos::Role::kLeader) return false;
  volatile_state_->member->MoveLeader(to, clock_.Monotonic() + request_timeout_,
                                      [](cluster::TransferOutcome) {});
  return true;
}

std::vector<paxos::MemberProgress> Node::Progress() const {
  return HasJoined() ? volatile_state_->core->progress() : std::vector<paxos::MemberProgress>();
}

void Node::ServeRead(const PendingRead& read) {
  const auto view = read.view != nullptr ? read.view : volatile_state_->storage.state->View();
  auto result = view->Range(read.request);
  if (view->revision() < read.min_revision) {
    read.done({Outcome::kRejected, {}, 0});
    return;
  }
  if (kv::IsStorageError(result.error_or(kv::Error::kNone)) && (has_damage() || HasReadFailed())) {
    world_.coverage.Hit(CoveragePoint::kReadFoundDamage);
    if (!IsInjected(Bug::kHideLostValue)) return read.done({Outcome::kRejected, {}, 0});
    result = kv::RangeResponse();
  }
  if (result.error_or(kv::Error::kNone) == kv::Error::kCompacted) {
    world_.coverage.Hit(CoveragePoint::kCompactedReadRejected);
    if (IsInjected(Bug::kReadCompactedRevision)) result = kv::RangeResponse();
  }
  if (!read.request.serializable && volatile_state_->core->status().role != paxos::Role::kLeader) {
    world_.coverage.Hit(CoveragePoint::kReadByFollower);
  }
  const kv::Error error = result.error_or(kv::Error::kNone);
  read.done({Outcome::kOk, std::move(result).value_or({}), view->revision(), error});
}

}  // namespace synod::sim
