#include "balancer/policies/router.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/check.h"
#include "common/etcd/methods.h"

namespace synod::balancer {
namespace {

bool WasTried(const Attempt& attempt, const Backend& backend) {
  const auto& tried = attempt.tried_addresses;
  return std::find(tried.begin(), tried.end(), backend.address) != tried.end();
}

std::string DescribeBackend(const Backend& backend, const Attempt& attempt) {
  std::string text = absl::StrCat(backend.NameAndAddress(), " ", BackendStateName(backend.state));
  if (backend.role != BackendRole::kVoter) {
    absl::StrAppend(&text, " ", BackendRoleName(backend.role));
  }
  if (!backend.reason.empty()) absl::StrAppend(&text, ": ", backend.reason);
  if (WasTried(attempt, backend)) absl::StrAppend(&text, ", already tried");
  return text;
}

absl::string_view SuggestFix(const View& view, MethodClass method_class) {
  if (view.backends.empty()) return "check --backends and its DNS resolution";
  const auto any_backend = [&view](auto matches) {
    return std::any_of(view.backends.begin(), view.backends.end(), matches);
  };
  const bool has_down_nodes =
      !view.members_without_address.empty() ||
      any_backend([](const auto& b) { return b.state == BackendState::kConnecting; });
  if (method_class == MethodClass::kWrite &&
      any_backend([](const auto& b) { return b.is_last_resort; })) {
    return has_down_nodes
               ? "no quorum for writes; start the nodes that are down, or wait for busy nodes to "
                 "recover"
               : "the nodes are reachable but not accepting writes; run synodctl doctor";
  }
  if (any_backend([](const auto& b) { return b.state == BackendState::kDraining; })) {
    return has_down_nodes
               ? "start the nodes that are down, or undrain a node: synodctl lb undrain NAME"
               : "undrain a node: synodctl lb undrain NAME";
  }
  return "check that the nodes are running and reachable from the balancer";
}

std::string NoBackendError(const View& view, const Attempt& attempt, MethodClass method_class) {
  std::vector<std::string> descriptions;
  for (const Backend& backend : view.backends)
    descriptions.push_back(DescribeBackend(backend, attempt));
  return absl::StrCat(
      "no backend available for ", attempt.path, ": ",
      descriptions.empty() ? "no known backends" : absl::StrJoin(descriptions, "; "), "; ",
      SuggestFix(view, method_class));
}

// Snapshots are expensive and any member can serve them, so keep them off the leader.
bool ShouldAvoidLeader(absl::string_view path) {
  return etcd::FindMethod(path) == &etcd::GetMethodInfo(etcd::Method::kSnapshot);
}

}  // namespace

MethodClass ClassifyMethod(absl::string_view path) {
  const etcd::MethodInfo* const method = etcd::FindMethod(path);
  return method == nullptr ? MethodClass::kWrite : method->kind;
}

Router::Router(std::shared_ptr<const View> view, uint64_t seed) : random_(seed) {
  SetView(std::move(view));
}

void Router::SetView(std::shared_ptr<const View> view) {
  view_ = std::move(view);
  candidates_.clear();
  if (policy_ != nullptr && policy_name_ == view_->policy) return;
  auto policy = MakePolicy(view_->policy);
  SYNOD_CHECK(policy.ok()) << policy.status().ToString();
  policy_ = *std::move(policy);
  policy_name_ = view_->policy;
}

Route Router::Pick(const Attempt& attempt, absl::Duration now) {
  Route route;
  route.view = view_;
  route.method_class = view_->generic ? MethodClass::kRead : ClassifyMethod(attempt.path);
  FindCandidates(attempt, route.method_class);
  if (route.method_class == MethodClass::kStream && view_->leader_index && candidates_.size() > 1 &&
      ShouldAvoidLeader(attempt.path)) {
    std::erase(candidates_, &view_->backends[*view_->leader_index]);
  }
  if (candidates_.empty()) {
    route.error = NoBackendError(*view_, attempt, route.method_class);
  } else {
    route.backend = Choose({route.method_class, now, &random_});
  }
  return route;
}

// Fills candidates_ with the voters not yet tried by this call, from the first non-empty group:
// 1. Ready backends, plus ejected backends if fewer than MinActiveBackends() are ready.
// 2. Ejected backends.
// 3. Last-resort backends (see Backend::is_last_resort), unless the call is a write.
void Router::FindCandidates(const Attempt& attempt, MethodClass method_class) {
  const bool include_ejected = view_->ReadyVoterCount() < MinActiveBackends(*view_);
  const auto collect = [&](auto is_eligible) {
    for (const Backend& backend : view_->backends) {
      if (backend.role == BackendRole::kVoter && is_eligible(backend) &&
          !WasTried(attempt, backend)) {
        candidates_.push_back(&backend);
      }
    }
    return !candidates_.empty();
  };
  candidates_.clear();
  if (collect([include_ejected](const Backend& backend) {
        return backend.state == BackendState::kReady ||
               (include_ejected && backend.state == BackendState::kEjected);
      })) {
    return;
  }
  if (collect([](const Backend& b) { return b.state == BackendState::kEjected; })) return;
  if (method_class == MethodClass::kWrite) return;
  collect([](const Backend& b) { return b.is_last_resort && b.state != BackendState::kDraining; });
}

// Requires at least one candidate.
const Backend* Router::Choose(const PickContext& context) {
  const bool prefers_leader = context.method_class == MethodClass::kMemberLocal ||
                              (context.method_class == MethodClass::kWrite &&
                               view_->write_routing == WriteRouting::kLeader);
  if (prefers_leader && view_->leader_index) {
    const Backend* leader = &view_->backends[*view_->leader_index];
    if (std::count(candidates_.begin(), candidates_.end(), leader) != 0) return leader;
  }
  // Send member-local calls, such as Defragment, to the first candidate, so that they consistently
  // reach the same member even if the leader is unavailable.
  if (candidates_.size() == 1 || context.method_class == MethodClass::kMemberLocal) {
    return candidates_.front();
  }
  return candidates_[policy_->Pick(candidates_, context)];
}

}  // namespace synod::balancer
