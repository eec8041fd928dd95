#include "services/sharding/calls/attachment.h"

#include <algorithm>
#include <utility>
#include <variant>
#include <vector>

#include "services/api/call/shard_waits.h"
#include "services/api/call/sharded_calls.h"
#include "services/api/wire/etcd_codec.h"
#include "services/sharding/calls/gatherer.h"
#include "services/sharding/calls/lease_keys.h"
#include "services/sharding/calls/read_placement.h"
#include "services/sharding/calls/scan_service.h"
#include "services/sharding/calls/shard_handlers.h"
#include "services/sharding/calls/shard_services.h"
#include "services/sharding/calls/sharded_backup.h"
#include "services/store/kv/dedup/request_id.h"

namespace synod::sharding {
namespace {

// What a write may need from other shards.
struct ShardDependencies {
  std::vector<int64_t> leases;  // The leases of its puts, sorted and without duplicates.
  kv::Revision revision = 0;    // The highest revision of its ranges and its request ID.
};

struct ShardDependencyCollector {
  void operator()(const kv::PutRequest& put) {
    if (put.lease != 0) found.leases.push_back(put.lease);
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
// therefore carries the grants of the leases that it uses.
void FetchLeaseGrants(api::Call& call, std::vector<int64_t> leases, kv::CommandHeader& header,
                      const std::function<void()>& resume) {
  if (leases.empty()) return resume();
  const MonotonicTime deadline = call.BeginRootWait();
  auto done = [&call, &header, resume,
               deadline](absl::StatusOr<std::vector<kv::LeaseGrantId>> grants) {
    if (!grants.ok()) {
      if (deadline < call.deadline().value()) call.RecordLimit(Limit::kRequestMemory);
      return call.Fail(api::ShardWaitError(call, grants.status(), api::ChangeState::kNotCommitted));
    }
    header.lease_grants = *std::move(grants);
    resume();
  };
  call.backend().sharding()->CheckLeases(std::move(leases), deadline,
                                         api::OnLoopOf(call, std::move(done)));
}

// Lowers `revision` to what `placed` allows, or fails the call and returns false.
bool ApplyPlacement(api::Call& call, const absl::StatusOr<PlacedRead>& placed,
                    kv::Revision& revision) {
  if (!placed.ok()) {
    call.Fail(placed.status());
    return false;
  }
  revision = std::min(revision, placed->max_revision);
  return true;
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
                    std::function<void()> resume) override {
    if (!header.member) call.DetectMoveConflicts(request);
    ShardDependencies needs = FindShardDependencies(request, header.request_id);
    if (call.is_in_root()) needs.leases.clear();
    const auto is_behind = [&call, revision = needs.revision] {
      return revision > 0 && call.backend().View()->revision() < revision;
    };
    if (needs.leases.empty() && !is_behind()) return true;
    const auto proceed = [&call, &header, resume,
                          leases = std::move(needs.leases)](group::Failure failure) {
      if (failure != group::Failure::kNone) return call.FailWith(failure);
      FetchLeaseGrants(call, leases, header, resume);
    };
    const auto align_if_behind = [&call, is_behind, proceed](group::Failure failure) {
      if (failure != group::Failure::kNone || !is_behind()) return proceed(failure);
      api::AwaitAlignment(call, call.deadline().value(), proceed);
    };
    // Try a linearizable read before the more expensive alignment, because this member may merely
    // lag behind its own shard.
    call.loop().Post([&call, is_behind, align_if_behind] {
      if (!is_behind()) return align_if_behind(group::Failure::kNone);
      call.read_gate().Await(call.client(), call.deadline().value(), align_if_behind);
    });
    return false;
  }

  bool PlaceRange(api::Call& call, const kv::ReadView& view,
                  const etcdserverpb::RangeRequest& request, kv::Revision& revision,
                  std::unique_ptr<Task>& gatherer) override {
    kv::RangeRequest range = api::FromProto(request);
    call.DetectMoveConflicts(range);
    const absl::StatusOr<PlacedRead> placed = PlaceRead(view, range, call.replayed_revision());
    if (!placed.ok() || !placed->must_gather) return ApplyPlacement(call, placed, revision);
    call.FinishRead();
    call.loop().Post([this, &call, &gatherer, range = std::move(range)] {
      gatherer = NewGatherer(&call, &budgets_, range);
      gatherer->Start();
    });
    return false;
  }

  bool PlaceTxn(api::Call& call, const kv::ReadView& view, const kv::TxnRequest& txn,
                kv::Revision& revision) override {
    call.DetectMoveConflicts(txn);
    return ApplyPlacement(call, PlaceRead(view, txn, call.replayed_revision()), revision);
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
