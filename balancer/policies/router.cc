#include "balancer/policies/router.h"

#include <algorithm>
#include <utility>

#include "absl/hash/hash.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/check.h"
#include "common/etcd/methods.h"

namespace synod::balancer {
namespace {

// Fraction of its full share that a backend receives at the beginning of slow start.
constexpr double kMinSlowStartFraction = 0.1;
// If a pick in a large pool draws this many unsuitable backends, it looks at all of them.
constexpr int kMaxDraws = 32;
// Keeps the remembered keys of a large pool smaller than the view of its backends.
constexpr size_t kRememberedKeysPerBackend = 8;
constexpr size_t kMaxBackendsInError = 16;

bool HasZeroWeight(const Backend* backend) {
  return backend->weight == 0u;
}

bool IsInSlowStart(const Backend* backend) {
  return backend->slow_start_time.has_value();
}

using Outlook = BackendGate::Outlook;

Outlook OutlookAt(const Backend& backend, const Attempt& attempt) {
  return backend.stats->gate.OutlookFor({attempt.path, attempt.timeout});
}

bool WasTried(const Attempt& attempt, const Backend& backend) {
  return std::ranges::count(attempt.tried_addresses, backend.address) > 0;
}

// An owner has no substitute, so only evidence that a call would fail makes the call wait. A
// standby may report NOT_SERVING until just after it has won, so that does not count in an
// election.
bool TakesCalls(const Backend& owner, const Ownership& ownership) {
  if (owner.state == BackendState::kUnhealthy) return ownership.is_elected;
  return owner.state == BackendState::kReady || owner.is_last_resort;
}

std::string DescribeBackend(const Backend& backend, const Attempt& attempt) {
  std::string text = absl::StrCat(backend.NameAndAddress(), " ", backend.StateName());
  if (backend.role != BackendRole::kVoter) {
    absl::StrAppend(&text, " ", BackendRoleName(backend.role));
  }
  if (!backend.reason.empty()) absl::StrAppend(&text, ": ", backend.reason);
  if (WasTried(attempt, backend)) absl::StrAppend(&text, ", already tried");
  return text;
}

absl::string_view SuggestFix(const View& view, MethodClass method_class) {
  if (view.backends.empty() && view.pool != kDefaultPool)
    return "check that the backends are registered or listed in DNS";
  if (view.backends.empty()) return "check --backends and its DNS resolution";
  const auto any_backend = [&view](auto matches) {
    return std::any_of(view.backends.begin(), view.backends.end(), matches);
  };
  const bool has_drained_backends =
      any_backend([](const auto& b) { return b.state == BackendState::kDraining; });
  if (view.generic) {
    return has_drained_backends
               ? "undrain a backend: synodctl lb undrain ADDRESS, or change its registration"
               : "check that the backends are running and reachable from the balancer";
  }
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
  if (has_drained_backends) {
    return has_down_nodes
               ? "start the nodes that are down, or undrain a node: synodctl lb undrain NAME"
               : "undrain a node: synodctl lb undrain NAME";
  }
  return "check that the nodes are running and reachable from the balancer";
}

std::string NoBackendError(const View& view, const Attempt& attempt, MethodClass method_class) {
  std::vector<std::string> descriptions;
  for (const Backend& backend : absl::MakeConstSpan(view.backends).subspan(0, kMaxBackendsInError))
    descriptions.push_back(DescribeBackend(backend, attempt));
  if (view.backends.size() > kMaxBackendsInError)
    descriptions.push_back(absl::StrCat(view.backends.size() - kMaxBackendsInError, " more"));
  return absl::StrCat(
      "no backend available for ", attempt.path,
      view.pool == kDefaultPool ? "" : " in pool " + view.pool, ": ",
      descriptions.empty() ? "no known backends" : absl::StrJoin(descriptions, "; "), "; ",
      SuggestFix(view, method_class));
}

// Snapshots are expensive and any member can serve them, so keep them off the leader.
bool ShouldAvoidLeader(absl::string_view path) {
  return etcd::FindMethod(path) == &etcd::GetMethodInfo(etcd::Method::kSnapshot);
}

// Lock and Campaign are streams, but they write keys.
bool IsWritingStream(absl::string_view path) {
  const etcd::Method method = etcd::FindMethod(path)->method;
  return method == etcd::Method::kLock || method == etcd::Method::kCampaign;
}

// Only the leader executes writes and knows the remaining time of leases.
bool IsForwardedToLeader(absl::string_view path, MethodClass method_class) {
  if (path == etcd::GetMethodInfo(etcd::Method::kLeaseTimeToLive).path) return true;
  if (method_class != MethodClass::kStream) return method_class == MethodClass::kWrite;
  const etcd::MethodInfo* const info = etcd::FindMethod(path);
  return info != nullptr &&
         (info->method == etcd::Method::kLeaseKeepAlive || IsWritingStream(path));
}

bool AllowsReadReplicas(absl::string_view path, MethodClass method_class) {
  if (method_class != MethodClass::kStream) return method_class == MethodClass::kRead;
  return !IsWritingStream(path);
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
  IndexBackends();
  avoided_methods_.reset();
  for (const Backend& backend : view_->backends) avoided_methods_ |= backend.avoided_methods;
  const bool has_slow_start = std::ranges::any_of(
      view_->backends, [](const Backend& b) { return b.slow_start_time.has_value(); });
  slow_start_credits_.resize(has_slow_start ? view_->backends.size() : 0);
  if (policy_ != nullptr && policy_name_ == view_->policy) return;
  auto policy = MakePolicy(view_->policy);
  SYNOD_CHECK(policy.ok()) << policy.status().ToString();
  policy_ = *std::move(policy);
  policy_name_ = view_->policy;
}

void Router::IndexBackends() {
  readiness_ = Readiness::kNone;
  large_pool_.reset();
  key_owners_.clear();
  if (view_->ownership) return IndexOwners();

  for (const Backend& backend : view_->backends) {
    if (backend.role != BackendRole::kVoter || backend.state != BackendState::kReady) continue;
    readiness_ = std::max(
        readiness_, HasZeroWeight(&backend) ? Readiness::kOnlyZeroWeights : Readiness::kReady);
  }

  FindCandidates({}, MethodClass::kRead);
  ApplyZeroWeights();
  active_ = candidates_;
  if (!view_->generic || view_->backends.size() <= kMaxScannedBackends) return;
  // Without a warm backend among the preferred ones, slow start must spill over to other zones.
  const absl::Span<const Backend* const> preferred = PreferLocalZone();
  if (!std::ranges::all_of(preferred, IsInSlowStart)) large_pool_.emplace(preferred);
}

void Router::IndexOwners() {
  active_.clear();
  for (const std::string& address : view_->ownership->owners) {
    const Backend* const owner = active_.emplace_back(view_->Find(address));
    SYNOD_CHECK(owner != nullptr) << "the owner " << address << " is not a backend";
    if (TakesCalls(*owner, *view_->ownership)) readiness_ = Readiness::kReady;
  }
}

const Backend* Router::FindOwner(absl::string_view hash_key) {
  if (active_.empty()) return nullptr;
  if (view_->ownership->is_elected) return active_.front();
  return FindOwnerOfKey({MethodClass::kRead, MonotonicTime(), &random_, hash_key});
}

// The control plane empties the pool at its expiry, but after a pause of the whole process, a
// worker may run first.
void Router::PickOwner(const Attempt& attempt, MonotonicTime now, Route& route) {
  const Ownership& ownership = *view_->ownership;
  const bool has_expired = now >= ownership.expiry;
  const Backend* const owner = has_expired ? nullptr : FindOwner(attempt.hash_key);
  if (owner != nullptr && TakesCalls(*owner, ownership) && !WasTried(attempt, *owner)) {
    route.backend = owner;
    return;
  }

  const std::string cause =
      has_expired ? "the balancer has not read the store within the TTL of the registrations; "
                    "check its connection to the store"
      : owner != nullptr ? "the call's owner is " + DescribeBackend(*owner, attempt)
      : ownership.is_elected
          ? "the election has no winner with a valid registration; check the candidates"
          : "all replicas are drained, or none is registered";
  route.error = absl::StrCat("no backend available for ", attempt.path, " in pool ", view_->pool,
                             ": ", cause);
}

Route Router::Pick(const Attempt& attempt, MonotonicTime now) {
  Route route;
  route.view = view_;
  route.method_class = view_->generic ? MethodClass::kRead : ClassifyMethod(attempt.path);
  route.load_class = view_->long_lived_methods[static_cast<size_t>(attempt.method)]
                         ? MethodClass::kStream
                         : route.method_class;
  if (view_->ownership) {
    PickOwner(attempt, now, route);
    return route;
  }

  const PickContext context{route.load_class, now, &random_, attempt.hash_key};
  if (large_pool_) route.backend = PickInLargePool(attempt, context);
  if (route.backend != nullptr) return route;

  FindCandidates(attempt, route.method_class);
  if (candidates_.empty()) {
    route.error = NoBackendError(*view_, attempt, route.method_class);
    return route;
  }
  if (!view_->generic) route.backend = FindDesignatedMember(attempt, route.method_class);
  if (route.backend != nullptr) return route;

  ApplyZeroWeights();
  DropAvoidedCandidates(attempt, route.method_class);
  route.backend = Choose(context);
  if (KeepLessCongested(attempt, *route.backend)) route.backend = Choose(context);
  return route;
}

// Returns null if the pick needs to look at all backends.
const Backend* Router::PickInLargePool(const Attempt& attempt, const PickContext& context) {
  if (!attempt.hash_key.empty())
    return attempt.tried_addresses.empty() ? FindOwnerOfKey(context) : nullptr;

  const Backend* full_backend = nullptr;
  for (int i = 0; i < kMaxDraws; ++i) {
    const Backend* const backend = policy_->Draw(*large_pool_, context);
    if (WasTried(attempt, *backend)) continue;
    if (backend->avoided_methods[static_cast<size_t>(attempt.method)]) continue;
    // A draw compares only a few backends, so an idle one cannot keep winning after a rejection.
    if (context.method_class != MethodClass::kStream && IsInSlowStart(backend) &&
        !random_.Chance(SlowStartFraction(*backend, context.now))) {
      continue;
    }

    const Outlook outlook = OutlookAt(*backend, attempt);
    if (outlook == Outlook::kRoom) return backend;
    if (full_backend == nullptr || outlook == Outlook::kQueue) full_backend = backend;
  }
  // Another zone may have room.
  return large_pool_->backends().size() < active_.size() ? nullptr : full_backend;
}

// Rendezvous hashing looks at every backend, so only the first call of a key pays for it.
const Backend* Router::FindOwnerOfKey(const PickContext& context) {
  if (key_owners_.size() >= kRememberedKeysPerBackend * active_.size()) key_owners_.clear();
  const Backend*& owner = key_owners_[absl::HashOf(context.hash_key)];
  if (owner == nullptr) owner = active_[policy_->Pick(active_, context)];
  return owner;
}

// Fills candidates_ with the backends not yet tried by this call, from the first non-empty group:
// 1. Ready backends, plus ejected backends if fewer than MinActiveBackends() are ready.
// 2. Ejected backends.
// 3. Last-resort backends (see Backend::is_last_resort), unless the call is a write.
// A read replica can only be in the first group, and only if it is ready.
void Router::FindCandidates(const Attempt& attempt, MethodClass method_class) {
  const bool include_ejected = view_->ReadyVoterCount() < MinActiveBackends(*view_);
  const bool include_replicas = AllowsReadReplicas(attempt.path, method_class);
  const auto has_eligible_role = [include_replicas](const Backend& backend) {
    if (backend.role != BackendRole::kNonVoting) return backend.role == BackendRole::kVoter;
    return include_replicas && backend.state == BackendState::kReady;
  };
  const auto collect = [&](auto is_eligible) {
    for (const Backend& backend : view_->backends) {
      if (has_eligible_role(backend) && is_eligible(backend) && !WasTried(attempt, backend)) {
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

// Returns the member that must serve the call regardless of the policy and the weights, or null.
const Backend* Router::FindDesignatedMember(const Attempt& attempt,
                                            MethodClass method_class) const {
  const Backend* leader = view_->leader_index ? &view_->backends[*view_->leader_index] : nullptr;
  if (!std::ranges::contains(candidates_, leader)) leader = nullptr;
  // Send member-local calls, such as Defragment, to the first candidate, so that they consistently
  // reach the same member even if the leader is unavailable.
  if (method_class == MethodClass::kMemberLocal)
    return leader != nullptr ? leader : candidates_.front();
  if (leader == nullptr || view_->write_routing != WriteRouting::kLeader ||
      !IsForwardedToLeader(attempt.path, method_class)) {
    return nullptr;
  }
  const auto is_avoided = [method = static_cast<size_t>(attempt.method)](const Backend* backend) {
    return backend->avoided_methods[method];
  };
  return !is_avoided(leader) || std::ranges::all_of(candidates_, is_avoided) ? leader : nullptr;
}

// Keeps either the candidates with weight 0 or the others. A ready backend with weight 0 is
// preferred only to one that has a weight but is not ready.
void Router::ApplyZeroWeights() {
  if (std::ranges::none_of(candidates_, HasZeroWeight)) return;
  const Backend* const best = std::ranges::min(candidates_, {}, [](const Backend* backend) {
    return std::pair(backend->state != BackendState::kReady, HasZeroWeight(backend));
  });
  std::erase_if(candidates_, [best](const Backend* backend) {
    return HasZeroWeight(backend) != HasZeroWeight(best);
  });
}

// Leaves at least one candidate.
void Router::DropAvoidedCandidates(const Attempt& attempt, MethodClass method_class) {
  if (method_class == MethodClass::kStream && view_->leader_index && candidates_.size() > 1 &&
      ShouldAvoidLeader(attempt.path)) {
    std::erase(candidates_, &view_->backends[*view_->leader_index]);
  }
  const auto method = static_cast<size_t>(attempt.method);
  if (!avoided_methods_[method] || !attempt.hash_key.empty()) return;
  const auto is_avoided = [method](const Backend* b) { return b->avoided_methods[method]; };
  if (!std::ranges::all_of(candidates_, is_avoided)) std::erase_if(candidates_, is_avoided);
}

// Returns true if the call would have to wait for `chosen`, and the remaining candidates are
// better. A call with a hash key would rather wait for its backend than go to another one.
bool Router::KeepLessCongested(const Attempt& attempt, const Backend& chosen) {
  const Outlook outlook = OutlookAt(chosen, attempt);
  if (outlook == Outlook::kRoom || !attempt.hash_key.empty()) return false;
  std::erase_if(candidates_, [&](const Backend* b) { return OutlookAt(*b, attempt) >= outlook; });
  return !candidates_.empty();
}

// Requires at least one candidate.
const Backend* Router::Choose(const PickContext& context) {
  // Balancers differ in their zones and in when they saw a backend start, but must agree on a key.
  if (!context.hash_key.empty()) return candidates_[policy_->Pick(candidates_, context)];
  if (!slow_start_credits_.empty() && context.method_class != MethodClass::kStream)
    return ChooseWithSlowStart(context);
  const absl::Span<const Backend* const> preferred = PreferLocalZone();
  return preferred[policy_->Pick(preferred, context)];
}

// Returns the usable candidates in the balancer's zone, or all candidates if there are none.
absl::Span<const Backend* const> Router::PreferLocalZone() {
  if (view_->zone.empty()) return candidates_;
  local_candidates_.clear();
  for (const Backend* backend : candidates_) {
    if (backend->zone == view_->zone && backend->state == BackendState::kReady)
      local_candidates_.push_back(backend);
  }
  return local_candidates_.empty() ? candidates_ : local_candidates_;
}

// A token bucket limits the backend's share. Rejecting a fraction of the picks would not, because a
// policy that considers load keeps picking the idle backend.
const Backend* Router::ChooseWithSlowStart(const PickContext& context) {
  const auto credit = [this](const Backend* backend) -> double& {
    return slow_start_credits_[static_cast<size_t>(backend - view_->backends.data())];
  };
  // A share is a fraction of what the backend will get when it is warm, given its zone and weight.
  const absl::Span<const Backend* const> peers = PreferLocalZone();
  const EffectiveWeights weights(peers);
  const bool uses_weights = policy_->needs().weights;
  const auto full_weight = [&](const Backend* backend) {
    return uses_weights ? static_cast<double>(weights.Get(*backend)) : 1;
  };
  const auto weight = [&](const Backend* backend) {
    return full_weight(backend) * SlowStartFraction(*backend, context.now);
  };
  // If the whole zone is in slow start, the other zones take the calls beyond its shares.
  const bool spills =
      peers.size() < candidates_.size() && std::ranges::all_of(peers, IsInSlowStart);
  double total = 0;
  for (const Backend* backend : peers) total += spills ? full_weight(backend) : weight(backend);
  for (const Backend* backend : peers)
    credit(backend) = std::min(2., credit(backend) + weight(backend) / total);

  const auto must_wait = [&](const Backend* b) { return b->slow_start_time && credit(b) < 1; };
  if (!std::ranges::all_of(candidates_, must_wait)) std::erase_if(candidates_, must_wait);
  const absl::Span<const Backend* const> preferred = PreferLocalZone();
  const Backend* const backend = preferred[policy_->Pick(preferred, context)];
  credit(backend) = std::max(0., credit(backend) - 1);
  return backend;
}

double Router::SlowStartFraction(const Backend& backend, MonotonicTime now) const {
  if (!backend.slow_start_time) return 1;
  return std::clamp(absl::FDivDuration(now - *backend.slow_start_time, view_->slow_start),
                    kMinSlowStartFraction, 1.);
}

}  // namespace synod::balancer
