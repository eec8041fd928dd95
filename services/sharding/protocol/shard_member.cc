#include "services/sharding/protocol/shard_member.h"

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"

namespace synod::sharding {
namespace {

absl::Status MemberStoppingError() {
  return absl::UnavailableError("synod: the member is stopping");
}

void LogMapChanges(const shardpb::ShardMap& before, const shardpb::ShardMap& after,
                   Logger& logger) {
  for (const shardpb::Shard& shard : after.shards()) {
    if (etcd::FindShard(before, shard.name()) == nullptr)
      logger.Info("shard added").With("shard", shard.name());
  }
  for (const shardpb::Shard& shard : before.shards()) {
    if (etcd::FindShard(after, shard.name()) == nullptr)
      logger.Info("shard removed").With("shard", shard.name());
  }
  if (etcd::LastUnorderedRevision(after) > etcd::LastUnorderedRevision(before)) {
    logger.Warn("a shard has written without the root; canceling watchers that start in between")
        .AsTransition()
        .With("first_revision", after.unordered().rbegin()->first())
        .With("last_revision", after.unordered().rbegin()->last());
  }
  for (const shardpb::Range& range : before.ranges()) {
    if (etcd::FindRange(after, range.prefix()) == nullptr)
      logger.Info("range merged into the root").With("prefix", range.prefix());
  }
  for (const shardpb::Range& range : after.ranges()) {
    if (range.phase_version() <= before.version()) continue;
    logger.Info("range changed phase")
        .With("prefix", range.prefix())
        .With("phase", absl::AsciiStrToLower(shardpb::Range::Phase_Name(range.phase())))
        .With("owner", range.owner())
        .With("other", range.other())
        .With("map_version", after.version());
  }
  const shardpb::Move& move = after.move();
  if (move.failures() > (move.id() == before.move().id() ? before.move().failures() : 0)) {
    logger.Warn(move.state() == shardpb::Move::ABORTED ? "move aborted" : "move failed; will retry")
        .AsTransition()
        .With("prefix", move.prefix())
        .With("error", move.error());
  }
}

void LogStop(const shardpb::ShardState& state, Logger& logger) {
  if (!state.has_stop()) {
    logger.Info("shard resumed").With("shard", state.name());
    return;
  }
  logger.Error("shard stopped; run 'synodctl doctor'")
      .AsTransition()
      .With("shard", state.name())
      .With("cause", etcd::DescribeStopReason(state.stop().reason()))
      .With("evidence", state.stop().evidence());
}

}  // namespace

ShardMember::ShardMember(const ShardOptions& options, NodeId self, const LocalShard::Deps& deps,
                         cluster::ShardClient* client, std::function<void()> on_map_change)
    : local_(options, self, deps),
      on_map_change_(std::move(on_map_change)),
      caller_(&local_, client, std::bind_front(&ShardMember::Dispatch, this)),
      start_verifications_(
          &local_, "of this member", [this](const auto&, ShardCallback<bool> done) {
            if (has_verified_start_) return done(true);
            verifier_.VerifyStart(local_.Now() + kBatchCallTimeout, OrFail(done, [=, this](bool) {
                                    has_verified_start_ = true;
                                    Wake();
                                    done(true);
                                  }));
          }) {}

void ShardMember::Start() {
  local_.tasks.Start();
  local_.disk_tasks.Start();
  Wake();
}

void ShardMember::RejectCalls() {
  std::map<uint64_t, StatusCallback> calls;
  {
    absl::MutexLock lock(&mutex_);
    is_rejecting_ = true;
    calls.swap(pending_calls_);
  }
  for (const auto& [id, done] : calls) done(MemberStoppingError());
}

void ShardMember::Stop() {
  RejectCalls();
  local_.disk_tasks.Stop();
  local_.tasks.Stop();
}

void ShardMember::OnLeadership(bool is_leader) {
  if (is_leader_.exchange(is_leader) != is_leader) Wake();
}

void ShardMember::OnResults(absl::Span<const kv::Result> results) {
  for (const kv::Result& result : results) {
    if (std::holds_alternative<kv::ShardResponse>(result.response)) Wake();
    const auto* revocation = std::get_if<kv::LeaseRevokeResponse>(&result.response);
    if (revocation != nullptr || std::holds_alternative<kv::LeaseGrantResponse>(result.response))
      have_leases_changed_ = true;
    if (revocation == nullptr || revocation->more || !is_coordinating_) continue;
    // No client waits for an expiry, so the leader ends the lease in the shards. A failure can be
    // ignored, because the audit will find the keys.
    local_.tasks.Post([this, grant = kv::LeaseGrantId{revocation->id, revocation->grant_id}] {
      leases_.End(grant, /*user=*/"", local_.Now() + kBatchCallTimeout, [](const auto&) {});
    });
  }
}

void ShardMember::Wake() {
  if (!is_awake_.exchange(true)) local_.tasks.Post([this] { Advance(); });
}

void ShardMember::Advance() {
  // The flag is cleared before the view is read, so that a later change schedules another run.
  is_awake_ = false;
  const ShardView view = local_.View();
  const shardpb::ShardMap& map = view.map();
  if (map.version() > logged_map_.version()) {
    on_map_change_();
    // Do not log the first map after a restart, because it contains only old changes.
    if (logged_map_.version() > 0) LogMapChanges(logged_map_, map, local_.logger);
    logged_map_ = map;
  }
  if (std::exchange(has_logged_stop_, view.has_stopped()) != view.has_stopped())
    LogStop(view.state(), local_.logger);
  MaybeVerify(view);
  const bool is_root_leader = is_leader_ && view.is_root() && map.version() > 0 &&
                              has_verified_start_ && !view.has_stopped();
  is_coordinating_ = is_root_leader && etcd::HasShards(map);
  std::optional<shardpb::Report> report;
  if (is_coordinating_) {
    if (coordinator_ == nullptr)
      coordinator_ = std::make_shared<Coordinator>(
          Coordinator::Deps{&local_, &caller_, &syncer_, [this] { Wake(); }});
    if (have_leases_changed_.exchange(false)) coordinator_->RequestCheckpoints();
    coordinator_->Advance(view);
    report = syncer_.MakeReport(map);
  } else {
    coordinator_.reset();
  }
  // The audit outlasts the last shard, whose ranges may have returned with keys of ended leases.
  if (is_root_leader) {
    leases_.Audit(map);
    local_.tasks.Cancel(timer_);
    timer_ = local_.tasks.RunAt(local_.Now() + local_.options.audit_interval, [this] { Wake(); });
  }
  absl::MutexLock lock(&mutex_);
  report_.swap(report);
}

void ShardMember::MaybeVerify(const ShardView& view) {
  const bool is_needed =
      !has_verified_start_ || (is_leader_ && !view.is_root() && !view.has_stopped());
  if (view.store->shard_state() == nullptr || !is_needed || local_.Now() < next_verification_time_)
    return;
  next_verification_time_ = MonotonicTime::InfiniteFuture();
  const auto done = [this] {
    next_verification_time_ = local_.Now() + local_.options.verify_interval;
    local_.tasks.RunAt(next_verification_time_, [this] { Wake(); });
  };
  if (has_verified_start_) return verifier_.VerifyWithRoot(/*is_starting=*/false, done);
  Verify(local_.Now() + kBulkCallTimeout, [done](const absl::Status&) { done(); });
}

void ShardMember::Verify(MonotonicTime deadline, StatusCallback done) {
  start_verifications_.Add({}, deadline,
                           [done](const absl::StatusOr<bool>& result) { done(result.status()); });
}

bool ShardMember::is_verified() const {
  return has_verified_start_ || local_.View().store->shard_state() == nullptr;
}

void ShardMember::AwaitVerification(MonotonicTime deadline, StatusCallback done) {
  Run(std::move(done), std::bind_front(&ShardMember::Verify, this, deadline));
}

std::optional<shardpb::Report> ShardMember::report() const {
  absl::MutexLock lock(&mutex_);
  return report_;
}

// The check of `is_rejecting_` and the registration share one critical section, so that
// RejectCalls() misses no call. Whoever removes a call from `pending_calls_` runs its callback. The
// lock is released first, because the callback may start another call.
template <class Done, class Operation>
void ShardMember::Run(Done done, Operation operation) {
  absl::ReleasableMutexLock lock(&mutex_);
  if (is_rejecting_) {
    lock.Release();
    return done(MemberStoppingError());
  }
  // Only `pending_calls_` owns the callback, so that its captures do not outlive the call.
  const uint64_t id = ++last_call_id_;
  auto owner = std::make_shared<Done>(std::move(done));
  Done complete = [this, id, callback = owner.get()](auto result) {
    absl::ReleasableMutexLock inner_lock(&mutex_);
    const auto call = pending_calls_.extract(id);
    inner_lock.Release();
    if (call) (*callback)(std::move(result));
  };
  pending_calls_[id] = [owner = std::move(owner)](absl::Status error) {
    (*owner)(std::move(error));
  };
  lock.Release();
  local_.tasks.Post([operation = std::move(operation), complete = std::move(complete)]() mutable {
    operation(std::move(complete));
  });
}

template <class Done, class Operation>
void ShardMember::RunInRoot(MonotonicTime deadline, Done done, Operation operation) {
  Run(std::move(done), [=, this](Done complete) {
    local_.Read(deadline, OrFail(complete, [=](const ShardView& view) {
                  if (view.is_root()) return operation(complete);
                  complete(absl::FailedPreconditionError(
                      absl::StrCat("synod: this member belongs to shard ", view.state().name(),
                                   "; send the request to the root or to a balancer")));
                }));
  });
}

bool ShardMember::Authenticate(const cluster::ShardCredentials& credentials) const {
  const ShardView view = local_.View();
  const std::string& secret = view.state().secret();
  if (!view.is_root())
    return credentials.caller == etcd::kRootShard && SecretsMatch(credentials.secret, secret);
  // A removed shard is not in the map, so its secret is rejected without a change of the root's.
  const shardpb::Shard* caller = etcd::FindShard(view.map(), credentials.caller);
  return caller != nullptr &&
         SecretsMatch(credentials.secret, DeriveShardSecret(secret, caller->uuid()));
}

cluster::Sharding::Callers ShardMember::CallersOf(const shardpb::Request& request) {
  // A cluster has no secret until it has joined. ShardServer::Join() does its own checks.
  if (request.has_identify() || request.has_join()) return Callers::kAnyone;
  if (request.has_check_leases() || request.has_align()) return Callers::kAnyShard;
  absl::MutexLock lock(&handlers_mutex_);
  const auto found = handlers_.find(request.kind_case());
  return found != handlers_.end() ? found->second.callers : Callers::kRoot;
}

void ShardMember::Serve(const cluster::ShardCredentials& credentials, shardpb::Request request,
                        MonotonicTime deadline, ShardCallback<shardpb::Response> done) {
  if (request.has_verify()) {
    return Run(std::move(done), std::bind_front(&ShardVerifier::Serve, &verifier_, credentials,
                                                request.verify(), deadline));
  }
  const Callers callers = CallersOf(request);
  const bool is_eligible = callers == Callers::kAnyShard || credentials.caller == etcd::kRootShard;
  const bool is_allowed = callers == Callers::kAnyone || (Authenticate(credentials) && is_eligible);
  if (!is_allowed)
    return done(absl::UnauthenticatedError("synod: the call requires the credentials of a shard"));
  Run(std::move(done), std::bind_front(&ShardMember::Dispatch, this, std::move(request), deadline));
}

void ShardMember::SetHandler(shardpb::Request::KindCase kind, Callers callers, Handler handler) {
  absl::MutexLock lock(&handlers_mutex_);
  handlers_.erase(kind);
  if (handler) handlers_[kind] = {callers, std::move(handler)};
}

void ShardMember::Dispatch(const shardpb::Request& request, MonotonicTime deadline,
                           ShardCallback<shardpb::Response> done) {
  // A stopped shard only reports its status, and lets the root add it again.
  if (const ShardView view = local_.View();
      view.has_stopped() && !request.has_sync() && !request.has_identify() && !request.has_join())
    return done(etcd::ShardStoppedError(view.state().name(), view.state().stop()));
  if (request.has_align()) return ServeAlign(request.align(), deadline, std::move(done));
  if (request.has_check_leases()) {
    return RunInRoot(deadline, std::move(done),
                     std::bind_front(&ShardLeases::ServeCheck, &leases_, request.check_leases()));
  }
  {
    absl::MutexLock lock(&handlers_mutex_);
    if (const auto found = handlers_.find(request.kind_case()); found != handlers_.end())
      return found->second.handler(request, deadline, std::move(done));
  }
  server_.Serve(request, deadline, std::move(done));
}

void ShardMember::ServeAlign(const shardpb::AlignRequest& request, MonotonicTime deadline,
                             ShardCallback<shardpb::Response> done) {
  const auto respond = [done](cluster::Alignment alignment) {
    shardpb::Response response;
    response.mutable_align()->set_revision(alignment.revision);
    response.mutable_align()->set_is_incomplete(!alignment.is_complete);
    done(response);
  };
  if (!request.only_reachable()) {
    return Align({request.shards().begin(), request.shards().end()}, deadline,
                 OrFail(done, [respond](kv::Revision revision) { respond({revision, true}); }));
  }
  // The alignment may skip the caller, but later writes must still follow the caller's.
  const auto cover_caller = [=, this, revision = request.revision()](cluster::Alignment alignment) {
    server_.RaiseRevision(revision, deadline, [=](const absl::Status& status) {
      status.ok() ? respond(alignment) : done(status);
    });
  };
  syncer_.AlignReachable(deadline, OrFail(done, cover_caller));
}

void ShardMember::Call(std::string shard, shardpb::Request request, MonotonicTime deadline,
                       ShardCallback<shardpb::Response> done) {
  Run(std::move(done), std::bind_front(&ShardCaller::Call, &caller_, std::move(shard),
                                       std::move(request), deadline));
}

void ShardMember::CheckLeases(std::vector<int64_t> leases, std::string user, MonotonicTime deadline,
                              ShardCallback<std::vector<kv::LeaseGrantId>> done) {
  Run(std::move(done),
      std::bind_front(&ShardLeases::Check, &leases_, std::move(leases), std::move(user), deadline));
}

void ShardMember::RaiseRevision(kv::Revision revision, MonotonicTime deadline,
                                StatusCallback done) {
  Run(std::move(done), std::bind_front(&ShardServer::RaiseRevision, &server_, revision, deadline));
}

void ShardMember::AlignReachable(MonotonicTime deadline, ShardCallback<cluster::Alignment> done) {
  Run(std::move(done), std::bind_front(&ShardSyncer::AlignReachable, &syncer_, deadline));
}

void ShardMember::AlignWrite(kv::Revision revision, MonotonicTime deadline,
                             ShardCallback<cluster::Alignment> done) {
  Run(std::move(done), [=, this](ShardCallback<cluster::Alignment> complete) {
    const auto on_aligned = [=, this](cluster::Alignment alignment) {
      const auto finish = [=](const absl::Status& status) {
        status.ok() ? complete(alignment) : complete(status);
      };
      if (alignment.revision == 0) return server_.RecordIsolation(revision, deadline, finish);
      // The root does not raise a shard that it still considers silent.
      server_.RaiseRevision(alignment.revision, deadline, finish);
    };
    syncer_.AlignReachable(deadline, OrFail(complete, on_aligned));
  });
}

void ShardMember::Align(std::vector<std::string> shards, MonotonicTime deadline,
                        ShardCallback<kv::Revision> done) {
  if (local_.View().is_root())
    return RunInRoot(deadline, std::move(done),
                     std::bind_front(&ShardSyncer::Align, &syncer_, std::move(shards), deadline));
  // Only the root can call the other shards, so it aligns them on behalf of this member.
  shardpb::Request request;
  request.mutable_align()->mutable_shards()->Assign(shards.begin(), shards.end());
  Run(std::move(done), [=, this](ShardCallback<kv::Revision> complete) {
    caller_.Call(etcd::kRootShard, request, deadline,
                 OrFail(complete, [=, this](const shardpb::Response& response) {
                   // Catch up with a linearizable read, because another member of this shard may
                   // have received the Sync.
                   local_.Read(deadline, OrFail(complete, [=](const ShardView&) {
                                 complete(response.align().revision());
                               }));
                 }));
  });
}

void ShardMember::Sync(MonotonicTime deadline, StatusCallback done) {
  RunInRoot(deadline, std::move(done), [this, deadline](StatusCallback complete) {
    syncer_.SyncAll(
        {}, /*revision=*/0, deadline,
        [complete](const absl::StatusOr<kv::Revision>& result) { complete(result.status()); });
  });
}

void ShardMember::PrepareCompaction(kv::Revision revision, MonotonicTime deadline,
                                    StatusCallback done) {
  RunInRoot(deadline, std::move(done),
            std::bind_front(&ShardSyncer::PrepareCompaction, &syncer_, revision, deadline));
}

void ShardMember::EndLease(kv::LeaseGrantId grant, std::string user, MonotonicTime deadline,
                           ShardCallback<kv::Revision> done) {
  RunInRoot(deadline, std::move(done), [=, this](ShardCallback<kv::Revision> complete) {
    leases_.End(grant, user, deadline, OrFail(complete, [=, this](kv::Revision revision) {
                  server_.RaiseRevision(revision, deadline, [=](const absl::Status& status) {
                    status.ok() ? complete(revision) : complete(status);
                  });
                }));
  });
}

void ShardMember::AddShard(shardpb::AddShardRequest request, MonotonicTime deadline,
                           ShardCallback<shardpb::ShardMap> done) {
  RunInRoot(deadline, std::move(done),
            std::bind_front(&ShardAdmin::AddShard, &admin_, std::move(request), deadline));
}

void ShardMember::RemoveShard(shardpb::RemoveShardRequest request, MonotonicTime deadline,
                              ShardCallback<shardpb::ShardMap> done) {
  RunInRoot(deadline, std::move(done),
            std::bind_front(&ShardAdmin::RemoveShard, &admin_, std::move(request), deadline));
}

void ShardMember::StartMove(shardpb::MoveRequest request, MonotonicTime deadline,
                            ShardCallback<shardpb::ShardMap> done) {
  RunInRoot(deadline, std::move(done),
            std::bind_front(&ShardAdmin::StartMove, &admin_, std::move(request), deadline));
}

void ShardMember::CheckMove(shardpb::CheckMoveRequest request, MonotonicTime deadline,
                            ShardCallback<shardpb::CheckMoveResponse> done) {
  RunInRoot(deadline, std::move(done),
            std::bind_front(&ShardAdmin::CheckMove, &admin_, std::move(request), deadline));
}

void ShardMember::AbortMove(shardpb::AbortMoveRequest request, MonotonicTime deadline,
                            ShardCallback<shardpb::ShardMap> done) {
  RunInRoot(deadline, std::move(done),
            std::bind_front(&ShardAdmin::AbortMove, &admin_, std::move(request), deadline));
}

void ShardMember::ListShards(shardpb::ListShardsRequest request, MonotonicTime deadline,
                             ShardCallback<shardpb::ListShardsResponse> done) {
  RunInRoot(deadline, std::move(done),
            std::bind_front(&ShardAdmin::ListShards, &admin_, std::move(request), deadline));
}

}  // namespace synod::sharding
