#include "services/replication/cluster/local_member.h"

#include <algorithm>
#include <string>

#include "absl/strings/str_cat.h"
#include "services/replication/cluster/status/leader_call.h"
#include "services/replication/interface/sharding_layer.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/model/value_compression.h"
#include "services/store/kv/repair_reads.h"

namespace synod::cluster {
namespace {

// Retries a lease renewal or TTL query until the Lessor on the leader has evaluated it. If the
// deadline passes first, the query fails with kTimeout, or with kNoLeader if no leader is known.
class LeaseCall final : public LeaderCall {
 public:
  // Maximum delay between retries. The delay grows with each retry, because many queries may be
  // retrying at once after a leader change.
  static constexpr absl::Duration kMaxRetryDelay = absl::Milliseconds(160);

  LeaseCall(const Deps& deps, Lessor* lessor, PeerClient* peers, const LeaseQuery& query,
            MonotonicTime deadline, LeaseOutcomeCallback done)
      : LeaderCall(deps, deadline, kMaxRetryDelay),
        lessor_(lessor),
        peers_(peers),
        query_(query),
        done_(std::move(done)) {}

 private:
  void RunAsLeader() override {
    lessor_->Query({query_}, deadline(),
                   [call = SharedFromThis<LeaseCall>()](const std::vector<LeaseResult>& results) {
                     call->OnResult(results.front());
                   });
  }

  void ForwardTo(NodeId leader) override {
    peers_->ForwardLeaseQuery(leader, query_,
                              [call = SharedFromThis<LeaseCall>()](const LeaseResult& result) {
                                call->OnResult(result);
                              });
  }

  void OnResult(const LeaseResult& result) {
    if (result.kind == LeaseResult::Kind::kRetry) return RetryLater(group::Failure::kNoLeader);
    done_({group::Failure::kNone, result});
  }

  void Fail(group::Failure failure) override {
    const bool timed_out = failure == group::Failure::kNoLeader && has_leader();
    done_({timed_out ? group::Failure::kTimeout : failure, {}});
  }

  Lessor* const lessor_;
  PeerClient* const peers_;
  const LeaseQuery query_;
  const LeaseOutcomeCallback done_;
};

}  // namespace

LocalMember::LocalMember(const Options& options, const Deps& deps, Callbacks callbacks,
                         std::unique_ptr<paxos::Replica> core, group::Group::Recovered recovered)
    : command_limits_(options.command_limits),
      election_timeout_(options.election_timeout),
      deps_(deps),
      callbacks_(std::move(callbacks)),
      repairer_(
          {options.scrub_interval, options.election_timeout, options.recent_rebuilds,
           options.startup_repairs},
          {deps.state, [this] { return deps_.status_cache->Read(Now()); }, callbacks_.fetch_value,
           std::bind_front(&LocalMember::RebuildState, this), deps.logger, deps.clock,
           callbacks_.wait, deps.log, [this](Slot slot) { group_.RepairLog(slot); },
           callbacks_.readers, callbacks_.repair_files,
           [this, timeout = options.election_timeout](NodeId peer) {
             MoveLeader(peer, Now() + timeout, [](TransferOutcome) {});
           }}),
      repair_worker_(deps.workers->New(group::WorkerKind::kRepair)),
      group_(options.group,
             {deps.workers, deps.log, deps.state, this, deps.metrics, deps.logger, deps.clock},
             std::move(core), recovered),
      snapshot_receiver_(
          {deps.state_storage, deps.state, &group_.applier(), &group_.log_writer(), deps.peers,
           deps.logger, deps.clock, &repairer_, &repairer_.snapshot_handler()},
          deps.workers->New(group::WorkerKind::kSnapshot),
          {std::bind_front(&LocalMember::OnFetchDone, this), callbacks_.fatal}),
      member_changes_({options.group.self, options.election_timeout,
                       options.group.driver.ticks.election_ticks(), options.max_learners,
                       options.strict_reconfig_check, options.max_pending_member_changes},
                      {&group_.leader_tasks(), &deps.membership->members(), deps.status_cache,
                       deps.logger, deps.clock},
                      MakeMemberChangeCallbacks()),
      lessor_({.election_timeout = options.election_timeout,
               .command_limits = command_limits_,
               .may_be_damaged = [this] { return may_be_damaged(); }},
              &group_),
      defragmenter_(&group_),
      corruption_checker_(options.corruption_check_interval, &group_,
                          std::bind_front(&PeerClient::FetchHash, deps.peers)) {
  if (options.retention.period > absl::ZeroDuration() || options.retention.revisions > 0) {
    compactor_.emplace(options.retention, &group_);
  }
  if (options.time_mark_interval > absl::ZeroDuration()) {
    time_marker_.emplace(options.time_mark_interval, deps.clock)
        .Start(&group_, &deps.membership->identity());
  }
  if (options.finalize_delay) {
    upgrade_finalizer_.emplace(
        UpgradeFinalizer::Options{*options.finalize_delay, options.election_timeout / 10},
        UpgradeFinalizer::Deps{&group_, deps.status_cache, &deps.membership->identity()});
  }
  if (!recovered.configurations.empty()) PublishMembers(recovered.configurations);
}

LocalMember::~LocalMember() = default;

MemberChanges::Callbacks LocalMember::MakeMemberChangeCallbacks() {
  return {
      .await_readable =
          [this](MonotonicTime deadline, group::ReadCallback done) {
            return group_.AwaitReadable(deadline, std::move(done));
          },
      .propose =
          [this](std::string change, MonotonicTime deadline, group::ProposeCallback done) {
            return group_.Propose(paxos::CommandKind::kConfiguration, std::move(change), deadline,
                                  std::move(done));
          },
      .transfer_leadership = std::bind_front(&group::Group::TransferLeadership, &group_),
      .forward_change = std::bind_front(&PeerClient::ForwardMemberChange, deps_.peers),
      .random_member_id = callbacks_.random_member_id,
      .applied_revision = [this] { return View()->revision(); },
      .fetch_hash = std::bind_front(&PeerClient::FetchHash, deps_.peers),
  };
}

void LocalMember::AttachSharding(std::unique_ptr<ShardingLayer> layer) {
  sharding_ = std::move(layer);
}

void LocalMember::Start() {
  // Connect before any log entries are applied. Otherwise, ConnectToMembers() could replace a newer
  // member list with a stale one.
  ConnectToMembers(deps_.membership->members().Get());
  deps_.state->Get()->machine->SetDamageHandler(&repairer_);
  repair_worker_->Start([this] { return repairer_.RunOnce(); });
  snapshot_receiver_.Start();
  defragmenter_.Start();
  if (sharding_) sharding_->Start();
  group_.Start();
}

void LocalMember::RejectClients() {
  deps_.membership->IgnoreRemoval();
  snapshot_receiver_.Cancel();
  group_.RejectRequests();
  if (sharding_) sharding_->RejectCalls();
}

void LocalMember::Stop() {
  RejectClients();
  repairer_.Stop();
  repair_worker_->Stop();
  if (sharding_) sharding_->Stop();
  defragmenter_.Stop();
  snapshot_receiver_.Stop();
  group_.Stop();
  deps_.state->Get()->machine->SetDamageHandler(nullptr);
}

void LocalMember::DropOut(Shortage cause) {
  // The delay lets balancers notice, and is short because writes use up the reserve meanwhile.
  const bool is_leader = deps_.status_cache->Read(Now()).is_leader;
  if (!drop_out_cause_.load() || is_leader) drop_out_time_ = Now() + election_timeout_ / 2;
  if (drop_out_cause_.exchange(cause) != cause) deps_.status_cache->NotifyChange();
  if (is_leader) member_changes_.Resign(Now() + election_timeout_, [] {});
  ignores_messages_ = Now() >= drop_out_time_;
}

void LocalMember::Return() {
  ignores_messages_ = false;
  drop_out_cause_ = std::nullopt;
}

void LocalMember::Receive(std::vector<paxos::Message> messages) {
  if (!ignores_messages_) group_.Receive(std::move(messages));
}

// --- client requests ---------------------------------------------------------------------------

void LocalMember::ProposeWithOptions(kv::Command command, MonotonicTime deadline,
                                     group::ProposeCallback done, group::ProposeOptions options) {
  command.header.allowance =
      command_limits_.AllowanceFor(command.request, command.header.allowance);
  // This member has applied the version, so the command follows it in the log.
  if (kv::RulesOf(deps_.state->Get()->machine->cluster_version()).compresses_values)
    kv::CompressValues(command.request);
  group_.Propose(paxos::CommandKind::kRequest, kv::EncodeCommand(command.request, command.header),
                 deadline, std::move(done), std::move(options));
}

uint64_t LocalMember::AwaitReadable(MonotonicTime deadline, group::ReadCallback done) {
  return group_.AwaitReadable(deadline, std::move(done), group::ReadBatcher::Dispatch::kInline);
}

void LocalMember::QueryLease(const LeaseQuery& query, MonotonicTime deadline,
                             LeaseOutcomeCallback done) {
  const LeaderCall::Deps call_deps{&group_.leader_tasks(), deps_.status_cache, deps_.clock};
  std::make_shared<LeaseCall>(call_deps, &lessor_, deps_.peers, query, deadline, std::move(done))
      ->Attempt();
}

void LocalMember::ChangeMembers(MemberChange change, MonotonicTime deadline,
                                MemberChangeCallback done) {
  member_changes_.Change(std::move(change), deadline, /*forwarded=*/false, std::move(done));
}

void LocalMember::MoveLeader(NodeId transferee, MonotonicTime deadline, TransferCallback done) {
  member_changes_.MoveLeader(transferee, deadline, std::move(done));
}

kv::Error LocalMember::CheckAdmission(const kv::Request& request,
                                      const kv::CommandHeader& header) const {
  return deps_.state->Get()->machine->Precheck(request, header);
}

void LocalMember::Defragment(std::shared_ptr<std::atomic<bool>> cancel,
                             std::function<void(absl::Status)> done) {
  // Rewriting a damaged table would stop the member.
  if (repairer_.report().is_state_damaged)
    return done(
        absl::FailedPreconditionError("the state is damaged; defragment it after its repair"));
  defragmenter_.Defragment(std::move(cancel), std::move(done));
}

Sharding* LocalMember::sharding() {
  return sharding_.get();
}

NodeStatus LocalMember::Status() const {
  NodeStatus status = deps_.status_cache->Read(Now());
  status.cluster_uuid = deps_.membership->identity().uuid();
  status.applied = group_.applier().applied();
  status.stall_duration = std::max(group_.stalled_for(), callbacks_.oldest_read());
  status.load = callbacks_.measure_load();
  status.damage = repairer_.report();
  status.damage.is_state_damaged |= repairer_.awaits_new_state();
  status.drop_out_cause = drop_out_cause_;
  return status;
}

absl::Duration LocalMember::StateStall() const {
  return std::max(group_.applier().stalled_for(), callbacks_.oldest_read());
}

DatabaseSize LocalMember::Size() const {
  const std::shared_ptr<group::State> state = deps_.state->Get();
  const uint64_t engine_bytes = state->engine->SizeInUseBytes();
  return {state->engine->SizeBytes(),
          engine_bytes - std::min(engine_bytes, state->machine->garbage_bytes())};
}

void LocalMember::SetStatusChangeCallback(std::function<void()> callback) {
  deps_.status_cache->SetChangeCallback(std::move(callback));
}

void LocalMember::SetApplyCallback(std::function<void()> callback) {
  apply_hook_.Set(std::move(callback));
}

// --- peer requests -----------------------------------------------------------------------------

bool LocalMember::HandleForwardedChange(MemberChange change, absl::Duration timeout,
                                        MemberChangeCallback done) {
  if (!deps_.status_cache->Read(Now()).is_leader) return false;
  member_changes_.Change(std::move(change), Now() + timeout, /*forwarded=*/true, std::move(done));
  return true;
}

void LocalMember::HandleForwardedQueries(std::vector<LeaseQuery> queries, absl::Duration timeout,
                                         LeaseResultsCallback done) {
  lessor_.Query(std::move(queries), Now() + timeout, std::move(done));
}

ValueCopy LocalMember::CopyValue(const kv::VersionId& id) {
  return repairer_.CopyValue(id, group_.applier().applied());
}

// --- group events ------------------------------------------------------------------------------

void LocalMember::Send(std::vector<paxos::Message> messages) {
  deps_.peers->Send(std::move(messages));
}

void LocalMember::OnStatus(const paxos::ReplicaStatus& status, MonotonicTime last_contact) {
  deps_.status_cache->Publish(status, last_contact);
  if (sharding_) sharding_->OnLeadership(status.leader_serving);
}

void LocalMember::OnProgress(std::vector<paxos::MemberProgress> progress) {
  deps_.status_cache->PublishProgress(std::move(progress));
}

bool LocalMember::IsFitToLead(const paxos::Configuration& configuration) const {
  // A successor skips the pre-vote, so one without a quorum would depose the leader in vain.
  paxos::Tally connected;
  connected.Add(deps_.status_cache->leadership().self);
  for (const auto& [peer, since] : deps_.status_cache->link_up_times()) connected.Add(peer);
  return !has_resigned_ && !drop_out_cause_.load() && connected.IsQuorum(configuration) &&
         !repairer_.report().is_impaired() && StateStall() < election_timeout_;
}

void LocalMember::OnResults(absl::Span<const kv::Result> results) {
  lessor_.OnApplied(results);
  if (sharding_) sharding_->OnResults(results);
}

void LocalMember::OnApplied() {
  apply_hook_.Call();
  if (next_configuration_slot_ && group_.applier().applied().next() >= next_configuration_slot_)
    ConnectToMembers(deps_.membership->members().Get());
}

void LocalMember::OnConfigurationChanged(const paxos::ConfigurationHistory& configurations) {
  PublishMembers(configurations);
  ConnectToMembers(configurations);
  callbacks_.on_configuration_changed();
}

void LocalMember::PublishMembers(const paxos::ConfigurationHistory& configurations) {
  if (auto status = deps_.membership->Update(configurations); !status.ok()) {
    callbacks_.fatal("applying a configuration", status);
  }
}

void LocalMember::ConnectToMembers(const paxos::ConfigurationHistory& configurations) {
  const Slot applied = deps_.state->Get()->machine->applied();
  const Slot effective_from =
      configurations.empty() ? Slot() : configurations.latest().effective_from;
  next_configuration_slot_ = effective_from > applied.next() ? effective_from : Slot();
  deps_.peers->SetPeers(deps_.membership->PeersOf(configurations, applied),
                        VersionOf(configurations));
}

void LocalMember::FetchSnapshot(const paxos::SnapshotFetch& request) {
  // The snapshot must include the slot that added this member. Otherwise, the member would be
  // missing from the snapshot and would conclude that it has been removed.
  paxos::SnapshotFetch fetch = request;
  fetch.min_slot = std::max(request.min_slot, deps_.membership->join_slot());
  snapshot_receiver_.Fetch(fetch);
}

void LocalMember::OnFetchDone(const paxos::SnapshotFetch& request,
                              const absl::StatusOr<Slot>& result) {
  if (!result.ok()) {
    deps_.logger->Warn("failed to fetch a snapshot; will retry")
        .With("peer", request.from)
        .With("error", result.status().message());
    if (absl::IsDataLoss(result.status())) repairer_.SuspectPeer(request.from);
    return group_.OnFetchDone({});
  }
  for (const std::string& warning : deps_.state_storage.store->PruneQuarantine()) {
    deps_.logger->Warn(warning);
  }
  group_.OnFetchDone({*result, deps_.membership->members().Get()});
  if (sharding_) sharding_->OnStateReplaced();
}

// --- damage ------------------------------------------------------------------------------------

void LocalMember::OnLogFailure(absl::string_view operation, const absl::Status& error) {
  callbacks_.fatal(operation, error);
}

void LocalMember::OnStateFailure(const group::State& state, absl::string_view operation,
                                 const absl::Status& error) {
  if (!absl::IsDataLoss(error)) return callbacks_.fatal(operation, error);
  MarkCorrupt(state, error);
  // The newer the quarantined state, the more values it can supply to repairs and to a recovery.
  state.engine->Flush().IgnoreError();
  if (!callbacks_.readers().has_backups) return callbacks_.fatal(operation, error);
  // A backup that has begun no longer needs the state, and cannot move to another member.
  repairer_.OnStateFailed(error);
  Resign(MonotonicTime::InfiniteFuture(), [this] { RejectClients(); });
}

void LocalMember::RebuildState(std::shared_ptr<group::State> state, absl::Status cause) {
  const auto exit = [this, state = std::move(state), cause = std::move(cause)] {
    MarkCorrupt(*state, cause);
    callbacks_.fatal("verifying the state",
                     absl::DataLossError(
                         absl::StrCat(cause.message(), "; restart the node to rebuild the state")));
  };
  if (repairer_.has_state_failed()) return exit();  // OnStateFailure() has already resigned.
  Resign(MonotonicTime::InfiniteFuture(), exit);
}

void LocalMember::MarkCorrupt(const group::State& state, const absl::Status& cause) {
  const absl::Status status = deps_.state_storage.store->MarkCorrupt(state.dir, cause);
  if (!status.ok())
    deps_.logger->Error("cannot mark the state as corrupt").With("error", status.message());
}

}  // namespace synod::cluster
