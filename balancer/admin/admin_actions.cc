#include "balancer/admin/admin_actions.h"

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "balancer/admin/balancer_list.h"
#include "balancer/admin/override_edits.h"
#include "balancer/admin/routes_update.h"
#include "balancer/control/core/view_builder.h"
#include "balancer/policies/policy.h"
#include "common/base/escaping.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/etcd/shard_map.h"

namespace synod::balancer {
namespace {

using cluster::v1::BalancerReport;
using cluster::v1::ChangeSettingsRequest;
using cluster::v1::SharedSettings;

// A balancer that reaches the store obeys within a second.
constexpr absl::Duration kConfirmationTime = absl::Seconds(3);

// Returns `pools`, or the first error that `check` finds in one of them.
absl::StatusOr<std::vector<StateSource>> Validate(
    absl::StatusOr<std::vector<StateSource>> pools,
    absl::FunctionRef<absl::Status(const StateSource&)> check) {
  RETURN_IF_ERROR(pools.status());
  for (const StateSource& pool : *pools) RETURN_IF_ERROR(check(pool));
  return pools;
}

absl::Status CheckUsesPolicy(const StateSource& pool) {
  if (!pool.view()->ownership) return absl::OkStatus();
  return absl::FailedPreconditionError(absl::StrCat(
      "in pool ", pool.view()->pool, ", the registry alone decides which replica gets a call"));
}

// Returns the error that Control::ChangeWeights() would return.
absl::Status CheckNewWeights(const StateSource& pool, WeightMap weights) {
  RETURN_IF_ERROR(CheckUsesPolicy(pool));
  Settings settings = pool.control->settings();
  const WeightMap current = std::exchange(settings.weights, weights);
  RETURN_IF_ERROR(CheckSettings(settings));
  for (const auto& [name, weight] : current) weights.erase(name);
  return CheckWeightNames(weights, ValidWeightNames(*pool.view()));
}

absl::Status CheckAllowsLocalDrain(const StateSource& pool) {
  const std::shared_ptr<const View> view = pool.view();
  if (!view->ownership || view->ownership->is_elected) return absl::OkStatus();
  return absl::FailedPreconditionError(
      absl::StrCat("pool ", view->pool,
                   " is exclusive, so all balancers must agree on its drains; drain it "
                   "without --local, or set drain in the registration"));
}

bool HasReachableMember(const View& view) {
  return std::ranges::any_of(view.backends, [&view](const Backend& backend) {
    return !backend.is_unreachable && backend.state != BackendState::kConnecting &&
           !view.cluster_uuid.empty() && backend.cluster_uuid == view.cluster_uuid;
  });
}

// The settings only make sense in the store, so there is no local form of these changes.
absl::Status RequireSharing(SettingsEditor& editor) {
  const std::optional<std::string> reason = editor.FindLocalReason();
  return reason ? absl::FailedPreconditionError(*reason) : absl::OkStatus();
}

absl::StatusOr<v1::BalancerList> StoreAndConfirm(SettingsEditor& editor,
                                                 SettingsEditor::Edit edit) {
  ASSIGN_OR_RETURN(const SharedSettings stored, editor.Change(edit));
  ASSIGN_OR_RETURN(const SharedSnapshot snapshot,
                   editor.Await(stored.version(), kConfirmationTime,
                                [](const BalancerReport&) { return true; }));
  return DescribeBalancers(snapshot, {.settings_version = stored.version()});
}

}  // namespace

// --- Changes that have a local and a shared form -------------------------------------------------

AdminActions::Result AdminActions::SetPolicy(const AdminCaller& caller,
                                             const v1::SetPolicyRequest& request) const {
  const std::string policy = absl::StrReplaceAll(request.policy(), {{"-", "_"}});
  const bool is_root = request.pool().ends_with(absl::StrCat("/", etcd::kRootShard));
  AuditRecord::Details details = {{"policy", request.policy()}};
  if (is_root) details.emplace_back("shard", etcd::kRootShard);

  Pools pools = Validate(SelectPools(request.pool()), [&policy](const StateSource& pool) {
    const absl::Status status = CheckUsesPolicy(pool);
    return status.ok() ? MakePolicy(policy).status() : status;
  });
  const std::string name = pools.ok() && !is_root ? pools->front().view()->pool : request.pool();
  // The shards inherit only a change of the root's policy, and may have been given another since.
  if (pools.ok()) {
    for (StateSource& source : pools_()) {
      if (source.view()->pool.starts_with(name + "/")) pools->push_back(std::move(source));
    }
  }

  return Run(caller, {"SetPolicy", details, request.local(), pools,
                      [&](const StateSource& pool) {
                        return is_root ? pool.control->SetRootPolicy(policy)
                                       : pool.control->SetPolicy(policy);
                      },
                      [&](const SharedSnapshot& snapshot, SharedSettings& settings) {
                        StorePolicy(snapshot, name, policy, settings);
                        return absl::OkStatus();
                      }});
}

AdminActions::Result AdminActions::SetWeights(const AdminCaller& caller,
                                              const v1::SetWeightsRequest& request) const {
  const WeightMap weights(request.weights().begin(), request.weights().end());
  const Pools pools = Validate(SelectPools(request.pool()), [&weights](const StateSource& pool) {
    return CheckNewWeights(pool, weights);
  });
  return Run(caller, {"SetWeights",
                      {{"weights", FormatWeights(weights)}},
                      request.local(),
                      pools,
                      [&](const StateSource& pool) { return pool.control->SetWeights(weights); },
                      [&](const SharedSnapshot& snapshot, SharedSettings& settings) {
                        StoreWeights(snapshot, pools->front().view()->pool, weights, settings);
                        return absl::OkStatus();
                      }});
}

AdminActions::Result AdminActions::ChangeWeights(const AdminCaller& caller,
                                                 const std::vector<WeightChange>& changes,
                                                 bool is_local) const {
  Pools pools = std::vector<StateSource>();
  std::map<const Control*, const WeightChange*> change_of;
  std::vector<std::string> weights;
  std::vector<std::string> removed;
  for (const WeightChange& change : changes) {
    weights.push_back(FormatWeights(change.weights));
    removed.append_range(change.removed);
    const Pools selected = Validate(SelectPools(change.pool), [&change](const StateSource& pool) {
      return CheckNewWeights(pool, change.weights);
    });
    if (pools.ok() && !selected.ok()) pools = selected.status();
    if (!pools.ok()) continue;
    if (!change_of.emplace(selected->front().control, &change).second) {
      pools = absl::InvalidArgumentError("a pool is listed twice");
      continue;
    }
    pools->push_back(selected->front());
  }

  const auto apply_locally = [&change_of](const StateSource& pool) {
    const WeightChange& change = *change_of.at(pool.control);
    return pool.control->ChangeWeights(change.weights, change.removed);
  };
  // Another operator's weights may be stored without having reached this balancer yet.
  const auto store = [&](const SharedSnapshot& snapshot, SharedSettings& settings) {
    for (const StateSource& pool : *pools) {
      const WeightChange& change = *change_of.at(pool.control);
      WeightMap merged =
          FindStoredWeights(snapshot, pool.view()->pool).value_or(pool.control->settings().weights);
      for (const std::string& name : change.removed) merged.erase(name);
      for (const auto& [name, weight] : change.weights) merged[name] = weight;
      StoreWeights(snapshot, pool.view()->pool, merged, settings);
    }
    return absl::OkStatus();
  };
  const AuditRecord::Details details = {{"weights", absl::StrJoin(weights, ",")},
                                        {"replaces", absl::StrJoin(removed, ",")}};
  return Run(caller, {"SetWeights", details, is_local, pools, apply_locally, store});
}

AdminActions::Result AdminActions::Drain(const AdminCaller& caller,
                                         const v1::DrainRequest& request) const {
  const std::string& name = request.backend();
  const Pools pools = SelectPools(request.pool(), name);
  const auto apply_locally = [&](const StateSource& pool) {
    // No pool may change unless all can.
    RETURN_IF_ERROR(Validate(pools, CheckAllowsLocalDrain).status());
    return pool.control->SetDrained(name, /*drained=*/true, request.end_calls());
  };
  const auto store = [&](const SharedSnapshot& snapshot, SharedSettings& settings) {
    absl::Status missing;
    bool has_stored = false;
    for (const StateSource& pool : *pools) {
      const absl::StatusOr<Backend> backend = pool.control->FindDrainTarget(name, /*drained=*/true);
      if (backend.ok())
        StoreDrain(snapshot, pool.view()->pool, *backend, request.end_calls(), settings);
      has_stored |= backend.ok();
      missing.Update(backend.status());
    }
    return has_stored ? absl::OkStatus() : missing;
  };

  AuditRecord::Details details = {{"backend", name}};
  if (request.end_calls()) details.emplace_back("end_calls", "true");
  return Run(caller, {"Drain", details, request.local(), pools, apply_locally, store});
}

AdminActions::Result AdminActions::Undrain(const AdminCaller& caller,
                                           const v1::DrainRequest& request) const {
  const std::string& name = request.backend();
  const Pools selected = SelectPools(request.pool(), name);
  // The store may have a drain for a pool that this balancer no longer has.
  const Pools pools = selected.ok() || request.local() || follower_->target().store() == nullptr
                          ? selected
                          : std::vector<StateSource>();
  const auto apply_locally = [&](const StateSource& pool) {
    RETURN_IF_ERROR(Validate(pools, CheckAllowsLocalDrain).status());
    return pool.control->SetDrained(name, /*drained=*/false);
  };
  const auto store = [&](const SharedSnapshot& snapshot, SharedSettings& settings) -> absl::Status {
    const bool has_erased = EraseDrain(snapshot, request.pool(), name, settings);
    for (const StateSource& pool : *pools) {
      const absl::StatusOr<Backend> backend =
          pool.control->FindDrainTarget(name, /*drained=*/false);
      if (!backend.ok() && !has_erased) return backend.status();
      if (backend.ok()) StoreUndrain(snapshot, pool.view()->pool, backend->name, settings);
    }
    return has_erased ? absl::OkStatus() : selected.status();
  };

  Result result =
      Run(caller, {"Undrain", {{"backend", name}}, request.local(), pools, apply_locally, store});
  if (result.ok() && !result->balancers.local_reason().empty()) RETURN_IF_ERROR(selected.status());
  return result;
}

AdminActions::Result AdminActions::Reset(const AdminCaller& caller,
                                         const v1::ResetRequest& request) const {
  Pools pools = request.pool().empty() ? pools_() : SelectPools(request.pool());
  return Run(caller, {"Reset",
                      {},
                      request.local(),
                      pools,
                      [](const StateSource& pool) {
                        pool.control->DiscardLocalSettings();
                        return absl::OkStatus();
                      },
                      [&request](const SharedSnapshot& snapshot, SharedSettings& settings) {
                        ResetOverrides(snapshot, request.pool(), settings);
                        return absl::OkStatus();
                      }});
}

AdminActions::Result AdminActions::Run(const AdminCaller& caller, const Change& change) const {
  if (!change.pools.ok())
    return Audit(caller, change.action, change.details, change.pools.status());
  SettingsEditor editor(follower_, &caller, clock_);
  if (change.is_local)
    return RunLocally(caller, change, editor, "the change was made with --local");
  if (const std::optional<std::string> reason = editor.FindLocalReason())
    return RunLocally(caller, change, editor, *reason);

  AuditRecord::Details details = change.details;
  std::vector<std::string> names;
  for (const StateSource& pool : *change.pools) names.push_back(pool.view()->pool);
  if (names != std::vector<std::string>{kDefaultPool})
    details.emplace_back("pool", ListNames(names));
  const auto edit = [&](const SharedSnapshot& snapshot, ChangeSettingsRequest& request) {
    request.set_description(EscapeForDisplay(
        absl::StrCat(change.action, " ", absl::StrJoin(details, " ", absl::PairFormatter("=")))));
    return change.store(snapshot, *request.mutable_settings());
  };
  absl::StatusOr<v1::BalancerList> balancers = StoreAndConfirm(editor, edit);
  RETURN_IF_ERROR(Audit(caller, change.action, details, balancers.status()));
  return Outcome{*change.pools, *std::move(balancers)};
}

AdminActions::Result AdminActions::RunLocally(const AdminCaller& caller, const Change& change,
                                              SettingsEditor& editor,
                                              const std::string& reason) const {
  if (const absl::Status status = editor.CheckOperator(); !status.ok())
    return Audit(caller, change.action, change.details, status);
  for (const StateSource& pool : *change.pools) {
    AuditRecord::Details details = change.details;
    if (pool.view()->pool != kDefaultPool) details.emplace_back("pool", pool.view()->pool);
    RETURN_IF_ERROR(Audit(caller, change.action, std::move(details), change.apply_locally(pool)));
  }

  follower_->target().AwaitWorkers();
  follower_->Notify();
  Outcome outcome{*change.pools};
  outcome.balancers.set_local_reason(reason);
  return outcome;
}

// --- Other changes -------------------------------------------------------------------------------

AdminActions::Result AdminActions::AdoptCluster(const AdminCaller& caller,
                                                const v1::AdoptClusterRequest& request) const {
  const Pools pools = SelectPools(request.pool());
  AuditRecord::Details details = {{"cluster_uuid", request.cluster_uuid()}};
  if (!pools.ok()) return Audit(caller, "AdoptCluster", details, pools.status());

  const StateSource& pool = pools->front();
  if (pool.view()->pool != kDefaultPool) details.emplace_back("pool", pool.view()->pool);
  // Once the store has been lost, no node can check a login, and the operator must still recover.
  const std::shared_ptr<const Control> store = follower_->target().store();
  absl::Status status;
  if (store != nullptr && HasReachableMember(*store->view()))
    status = SettingsEditor(follower_, &caller, clock_).CheckOperator();
  if (status.ok()) status = pool.control->AdoptCluster(request.cluster_uuid());
  RETURN_IF_ERROR(Audit(caller, "AdoptCluster", details, status));
  return Outcome{*pools};
}

AdminActions::Result AdminActions::ForgetBalancer(const AdminCaller& caller,
                                                  const v1::ForgetBalancerRequest& request) const {
  const auto forget = [&request](const SharedSnapshot& snapshot, ChangeSettingsRequest& change) {
    change.set_description(EscapeForDisplay("forget balancer " + request.name()));
    for (const BalancerReport& report : snapshot.balancers) {
      if (report.name() == request.name() && !report.id().empty())
        change.add_forgotten_ids(report.id());
    }
    if (change.forgotten_ids_size() > 0) return absl::OkStatus();
    return absl::NotFoundError(absl::StrCat("no balancer named ", QuoteValue(request.name()),
                                            " has reported; see 'synodctl lb status'"));
  };
  SettingsEditor editor(follower_, &caller, clock_);
  const absl::Status status = RequireSharing(editor);
  const absl::StatusOr<v1::BalancerList> balancers =
      status.ok() ? StoreAndConfirm(editor, forget) : status;
  RETURN_IF_ERROR(
      Audit(caller, "ForgetBalancer", {{"balancer", request.name()}}, balancers.status()));
  return Outcome{.balancers = *balancers};
}

AdminActions::Result AdminActions::ApplyRoutes(const AdminCaller& caller,
                                               const v1::ApplyRoutesRequest& request) const {
  SettingsEditor editor(follower_, &caller, clock_);
  const absl::Status status = RequireSharing(editor);
  // Validation connects to the backends in the text, so the login must be checked first.
  const auto current = status.ok() ? editor.GetRoutes(/*version=*/std::nullopt) : status;
  const absl::StatusOr<v1::BalancerList> balancers =
      current.ok() ? UpdateRoutes(editor, follower_->target(), request, *current)
                   : current.status();

  AuditRecord::Details details = {{"base_version", absl::StrCat(request.base_version())}};
  if (request.dry_run()) details.emplace_back("dry_run", "true");
  RETURN_IF_ERROR(Audit(caller, "ApplyRoutes", details, balancers.status()));
  return Outcome{.balancers = *balancers};
}

// --- Reads ---------------------------------------------------------------------------------------

absl::StatusOr<v1::StoredRoutes> AdminActions::GetRoutes(
    const AdminCaller& caller, const v1::GetRoutesRequest& request) const {
  SettingsEditor editor(follower_, &caller, clock_);
  RETURN_IF_ERROR(RequireSharing(editor));
  ASSIGN_OR_RETURN(
      const cluster::v1::GetRoutesResponse stored,
      editor.GetRoutes(request.version() != 0 ? std::optional(request.version()) : std::nullopt));

  v1::StoredRoutes routes;
  routes.set_text(stored.text());
  for (const cluster::v1::RoutesHistory::Entry& entry : stored.history().entries()) {
    v1::StoredRoutes::Version& version = *routes.add_history();
    version.set_version(entry.version());
    version.set_time_ms(entry.time_ms());
    version.set_author(EscapeForDisplay(entry.author()));
    version.set_bytes(entry.bytes());
  }
  return routes;
}

absl::StatusOr<v1::BalancerList> AdminActions::GetDrain(const AdminCaller& caller,
                                                        const v1::DrainRequest& request) const {
  // Without this check, an undrain by another operator would look like the end of the calls.
  std::string name = request.backend();
  for (const StateSource& pool :
       SelectPools(request.pool(), name).value_or(std::vector<StateSource>())) {
    const absl::StatusOr<Backend> backend = pool.control->FindDrainTarget(name, /*drained=*/true);
    if (!backend.ok()) continue;
    name = backend->name;
    if (!backend->is_drained)
      return absl::FailedPreconditionError(absl::StrCat(name, " is no longer drained"));
  }

  SettingsEditor editor(follower_, &caller, clock_);
  const bool is_local = request.local() || editor.FindLocalReason();
  ASSIGN_OR_RETURN(const SharedSnapshot snapshot, is_local ? editor.ReadOwn() : editor.Read());
  // The drain itself was confirmed, so later changes need not be.
  uint64_t drain_version = 0;
  for (const auto& [pool, overrides] : snapshot.settings.pools()) {
    const auto drain = overrides.drains().find(name);
    if (drain != overrides.drains().end())
      drain_version = std::max(drain_version, drain->second.version());
  }
  if (!is_local && snapshot.settings.version() < snapshot.own().applied_version())
    return absl::UnavailableError("the node that lists the balancers lags behind");
  v1::BalancerList list =
      DescribeBalancers(snapshot, {.settings_version = drain_version, .drained_backend = name});
  if (is_local) list.set_local_reason("the drain is local");
  return list;
}

absl::StatusOr<v1::CallExplanation> AdminActions::ExplainCall(
    const AdminCaller& caller, const v1::ExplainCallRequest& request,
    const ExplainedRouting& routing) const {
  RETURN_IF_ERROR(SettingsEditor(follower_, &caller, clock_).CheckOperator());
  if (routing.routes.is_pending)
    return absl::UnavailableError(
        "the balancer has no stored routes yet; see 'synodctl lb status'");
  return balancer::ExplainCall(request, routing, clock_->Monotonic());
}

v1::BalancerList AdminActions::ListBalancers(const AdminCaller& caller) const {
  SettingsEditor editor(follower_, &caller, clock_);
  v1::BalancerList list;
  if (const std::optional<std::string> reason = editor.FindLocalReason()) {
    if (follower_->target().store() != nullptr) list.set_local_reason(*reason);
    return list;
  }

  const absl::StatusOr<SharedSnapshot> snapshot = editor.Read();
  if (!snapshot.ok()) {
    list.set_error(EscapeForDisplay(snapshot.status().message()));
    return list;
  }
  return DescribeBalancers(*snapshot, {.settings_version = snapshot->settings.version(),
                                       .routes_version = snapshot->settings.routes_version()});
}

// --- Common steps --------------------------------------------------------------------------------

AdminActions::Pools AdminActions::SelectPools(const std::string& pool,
                                              const std::string& backend) const {
  std::vector<StateSource> pools = pools_();
  if (!pool.empty()) {
    ASSIGN_OR_RETURN(const StateSource named_pool, FindPoolOrRoot(pools, pool));
    return std::vector{named_pool};
  }
  // A cluster with shards counts as one pool.
  if (backend.empty())
    std::erase_if(pools, [](const StateSource& source) { return !source.view()->shard.empty(); });
  if (pools.size() == 1) return pools;
  if (!backend.empty()) {
    std::erase_if(pools, [&](const StateSource& source) {
      return !source.control->FindDrainTarget(backend, /*drained=*/true).ok() &&
             !source.control->IsDrained(backend);
    });
    if (!pools.empty()) return pools;
    return absl::NotFoundError(
        absl::StrCat("no pool has the backend \"", backend, "\"; see synodctl lb status"));
  }
  const absl::StatusOr<StateSource> default_pool = FindPool(pools, kDefaultPool);
  if (default_pool.ok()) return std::vector{*default_pool};
  return absl::InvalidArgumentError("the balancer has several pools; select one with --pool");
}

absl::Status AdminActions::Audit(const AdminCaller& caller, absl::string_view action,
                                 AuditRecord::Details details, absl::Status status) const {
  if (!caller.user.empty()) details.emplace_back("login", caller.user);
  details.emplace_back("interface", caller.interface);
  log_->Audit(
      {.action = action,
       .outcome = absl::IsUnavailable(status) ? AuditOutcome::kUnknown : AuditOutcomeOf(status),
       .certificate = caller.certificate,
       .client = caller.address,
       .details = std::move(details),
       .error = std::string(status.message())});
  return status;
}

}  // namespace synod::balancer
