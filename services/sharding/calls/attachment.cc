#include "services/sharding/calls/attachment.h"

#include <algorithm>
#include <utility>
#include <variant>
#include <vector>

#include "services/api/call/shard_waits.h"
#include "services/api/call/sharded_calls.h"
#include "services/sharding/calls/gatherer.h"
#include "services/sharding/calls/lease_keys.h"
#include "services/sharding/calls/read_placement.h"
#include "services/sharding/calls/scan_service.h"
#include "services/sharding/calls/shard_alarms.h"
#include "services/sharding/calls/shard_handlers.h"
#include "services/sharding/calls/shard_services.h"
#include "services/sharding/calls/sharded_backup.h"
#include "services/store/kv/dedup/request_id.h"

namespace synod::sharding {
namespace {

using Resume = std::function<void(const absl::Status&)>;

// What a write may need from other shards.
struct ShardDependencies {
  std::vector<int64_t> leases;  // The leases that it uses, sorted and without duplicates.
  kv::Revision revision = 0;    // The highest revision of its ranges and its request ID.
};

struct ShardDependencyCollector {
  void operator()(const kv::PutRequest& put) {
    if (put.lease != 0) found.leases.push_back(put.lease);
  }
  void operator()(const kv::LeaseRevokeRequest& revocation) {
    // A request that names a grant continues a revocation that has been checked.
    if (revocation.grant_id == 0) found.leases.push_back(revocation.id);
  }
  void operator()(const kv::RangeRequest& range) {
    found.revision = std::max(found.revision, range.revision);
  }
  void operator()(const kv::TxnRequest& txn) {
    for (const auto* branch : {&txn.success, &txn.failure}) {
      for (const kv::Operation& operation : *branch) std::visit(*this, operation);
    }
  }
  template <class Other>
  void operator()(const Other&) {}

  ShardDependencies& found;
};

ShardDependencies FindShardDependencies(const kv::Request& request, absl::string_view request_id) {
  ShardDependencies found;
  if (const auto id = kv::ParseRequestId(request_id)) found.revision = id->revision;
  std::visit(ShardDependencyCollector{found}, request);
  std::ranges::sort(found.leases);
  found.leases.erase(std::unique(found.leases.begin(), found.leases.end()), found.leases.end());
  return found;
}

// Only the root stores leases, and the state machine cannot call another shard. The command
// therefore carries the grants of the leases that it uses, and the proposer checks that `user` may
// write their keys in other shards.
void CheckLeases(api::Call& call, std::vector<int64_t> leases, const std::string& user,
                 kv::CommandHeader& header, const Resume& resume) {
  if (leases.empty()) return resume(absl::OkStatus());
  header.lease_check_slot = call.backend().View()->applied();
  const MonotonicTime deadline = call.BeginRootWait();
  auto done = [&call, &header, resume,
               deadline](absl::StatusOr<std::vector<kv::LeaseGrantId>> grants) {
    if (!grants.ok()) {
      if (deadline < call.deadline().value()) call.RecordLimit(Limit::kRequestMemory);
      return resume(api::ShardWaitError(call, grants.status(), api::ChangeState::kNotCommitted));
    }
    header.lease_grants = *std::move(grants);
    resume(absl::OkStatus());
  };
  call.backend().sharding()->CheckLeases(std::move(leases), user, deadline,
                                         api::OnLoopOf(call, std::move(done)));
}

// A shard that missed a change of users or roles would keep serving with the old ones, so the
// change is proposed only if all shards respond.
void RequireAllShards(api::Call& call, const Resume& resume) {
  const auto done = [&call, resume](const absl::Status& status) {
    if (status.ok()) return resume(absl::OkStatus());
    resume(api::ShardWaitError(call, status, api::ChangeState::kNotCommitted));
  };
  call.backend().sharding()->Sync(call.deadline().value(), api::OnLoopOf(call, done));
}

// Lowers `revision` to what `placed` allows. Returns false if it has failed or restarted the read.
bool ApplyPlacement(api::Call& call, const absl::StatusOr<PlacedRead>& placed,
                    kv::Revision& revision) {
  if (!placed.ok()) {
    call.reader().Fail(placed.status());
    return false;
  }
  if (placed->max_revision == api::kPresentRevision || call.replayed_revision()) return true;
  // The keys are leaving or have left, so this shard's revision says nothing about them. The header
  // must still be current, which takes a revision that their new owner has reached.
  api::ScheduledRead& reader = call.reader();
  if (reader.RestartAtRevision(api::kPresentRevision)) return false;
  revision = std::min(revision, std::max({placed->max_revision, reader.aligned_revision(),
                                          call.caller_clock().seen_revision}));
  return true;
}

bool WritesKeys(const kv::Request& request) {
  return std::holds_alternative<kv::PutRequest>(request) ||
         std::holds_alternative<kv::DeleteRangeRequest>(request) ||
         std::holds_alternative<kv::TxnRequest>(request);
}

class Attachment final : public api::ShardedCalls {
 public:
  explicit Attachment(api::CallEnvironment* environment)
      : budgets_(environment->options.memory),
        handlers_(environment),
        scan_service_(environment),
        services_(environment) {}

  void Register(const api::CallRegistry& calls) override { services_.Register(calls); }
  void Poll() override { scan_service_.ExpirePins(); }

  bool PrepareWrite(api::Call& call, const kv::Request& request, kv::CommandHeader& header,
                    Resume resume) override {
    if (!header.member) call.DetectMoveConflicts(request);
    const std::shared_ptr<const kv::ReadView> view = call.backend().View();
    const kv::Revision proven = api::ProvenRevision(*view, call.caller_clock());
    header.min_revision = proven > view->revision() ? proven : 0;
    header.lease_check_slot = Slot();

    ShardDependencies needs = FindShardDependencies(request, header.request_id);
    const kv::Revision revision = std::max(needs.revision, call.caller_clock().seen_revision);
    const auto is_behind = [&call, revision, proven] {
      return revision > proven && revision > call.backend().View()->revision();
    };
    const std::string user = needs.leases.empty() || header.member
                                 ? ""
                                 : api::UserToCheckInShards(*view, header.principal);
    if (call.is_in_root() && user.empty()) needs.leases.clear();
    const bool changes_auth = std::holds_alternative<kv::AuthRequest>(request);
    const bool must_align = !header.member && WritesKeys(request) && api::MustAlignWrite(call);
    if (needs.leases.empty() && !changes_auth && !is_behind() && !must_align) return true;
    const auto proceed = [&call, &header, resume, user, changes_auth,
                          leases = std::move(needs.leases)](group::Failure failure) {
      if (failure != group::Failure::kNone) return resume(call.RecordFailure(failure));
      if (changes_auth) return RequireAllShards(call, resume);
      CheckLeases(call, leases, user, header, resume);
    };
    if (must_align) {
      call.loop().Post([&call, proceed] { api::AlignBeforeWrite(call, proceed); });
      return false;
    }
    const auto align_if_behind = [&call, revision, is_behind, proceed](group::Failure failure) {
      if (failure != group::Failure::kNone || !is_behind()) return proceed(failure);
      api::AwaitRevision(call, revision, call.deadline().value(),
                         [proceed](const api::RevisionWait& wait) { proceed(wait.failure); });
    };
    // Try a linearizable read before the more expensive alignment, because this member may merely
    // lag behind its own shard.
    call.loop().Post([&call, is_behind, align_if_behind] {
      if (!is_behind()) return align_if_behind(group::Failure::kNone);
      call.read_gate().Await(call.client(), call.deadline().value(), align_if_behind);
    });
    return false;
  }

  bool PlaceRange(api::Call& call, const kv::ReadView& view, const kv::RangeRequest& range,
                  kv::Revision& revision) override {
    call.DetectMoveConflicts(range);
    const absl::StatusOr<PlacedRead> placed = PlaceRead(view, range, call.replayed_revision());
    if (!placed.ok() || !placed->must_gather) return ApplyPlacement(call, placed, revision);
    call.reader().Finish();
    call.loop().Post([this, &call, &range] {
      call.Own<std::unique_ptr<Task>>(NewGatherer(&call, &budgets_, range))->Start();
    });
    return false;
  }

  // Other shards must not depend on the root, so they cover only what the balancer has seen.
  bool RestartEmptyRange(api::Call& call, const kv::ReadView& view,
                         const kv::RangeRequest& range) override {
    const kv::Revision present =
        call.is_in_root() ? api::kPresentRevision : call.caller_clock().newest.revision;
    return present > view.revision() && !range.serializable && range.revision <= 0 &&
           !call.replayed_revision() && !view.shard_state()->map().ranges().empty() &&
           call.reader().RestartAtRevision(present);
  }

  bool PlaceTxn(api::Call& call, const kv::ReadView& view, const kv::TxnRequest& txn,
                kv::Revision& revision) override {
    call.DetectMoveConflicts(txn);
    return ApplyPlacement(call, PlaceRead(view, txn, call.replayed_revision()), revision);
  }

  void RespondWithAlarms(api::Call& call, const etcdserverpb::AlarmRequest& request,
                         etcdserverpb::AlarmResponse response, kv::Revision revision) override {
    RespondWithShardAlarms(call, request, std::move(response), revision);
  }

  std::unique_ptr<Task> NewLeaseKeyWalk(const api::Call& call, kv::LeaseGrantId grant,
                                        LeaseKeys* keys,
                                        std::function<void(absl::Status)> done) override {
    return std::make_unique<LeaseKeyWalk>(&call, &budgets_.lease_keys(), grant, keys,
                                          std::move(done));
  }

  std::unique_ptr<Task> NewBackup(const api::AdmittedCall& call, BackupOptions options) override {
    return std::make_unique<ShardedBackup>(&call, &budgets_, std::move(options));
  }

 private:
  GatherBudgets budgets_;
  ShardHandlers handlers_;
  ScanService scan_service_;
  ShardServices services_;
};

}  // namespace

std::unique_ptr<api::ShardedCalls> NewShardedCalls(api::CallEnvironment* environment) {
  return std::make_unique<Attachment>(environment);
}

}  // namespace synod::sharding
