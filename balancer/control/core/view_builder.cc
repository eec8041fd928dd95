#include "balancer/control/core/view_builder.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/policies/policy.h"

namespace synod::balancer {
namespace {

class ViewBuilder {
 public:
  explicit ViewBuilder(const ViewInputs& inputs) : inputs_(inputs) {}

  View Build() {
    View view;
    const Settings& settings = inputs_.desired.settings;
    view.pool = inputs_.desired.pool;
    view.policy = settings.policy;
    if (needs_.hash_key) view.hash_metadata_key = settings.hash_metadata_key;
    view.static_weights = settings.weights;
    view.write_routing = settings.write_routing;
    view.zone = settings.zone;
    view.slow_start = settings.slow_start;
    view.generic = inputs_.generic;  // True if the backends are arbitrary gRPC servers.
    if (inputs_.generic || inputs_.cluster.members().empty()) {
      view.backends.reserve(inputs_.desired.seeds.size());
      for (const std::string& seed : inputs_.desired.seeds)
        view.backends.push_back(MakeSeedBackend(seed));
    } else {
      AddMembers(view);
      AddNonMembers(view);
    }
    if (!std::ranges::is_sorted(view.backends, {}, &Backend::address))
      std::ranges::sort(view.backends, {}, &Backend::address);
    SetClosedBackends(view);
    if (inputs_.desired.ownership) SetOwnership(view);
    if (inputs_.generic) return view;
    SetStoreState(view);
    SetLeader(view);
    SetAlarms(view);
    SetVoucher(view);
    return view;
  }

 private:
  void AddMembers(View& view) {
    for (const Member& member : inputs_.cluster.members()) {
      const auto address =
          SelectMemberAddress(inputs_.cluster, member, inputs_.observed, inputs_.desired.seeds);
      if (!address) {  // The member has not advertised an address yet.
        num_voters_without_address_ += !member.non_voting;
        if (!member.name.empty()) view.members_without_address.push_back(member.name);
        continue;
      }
      Backend backend = MakeBackend(*address, member.name);
      backend.role = member.non_voting ? BackendRole::kNonVoting : BackendRole::kVoter;
      SetState(backend);
      view.backends.push_back(std::move(backend));
    }
  }

  // Adds the seeds (the addresses from --backends) that are not members, so that the operator can
  // see why they are unused. Skips a seed that is merely another address of a known member. If the
  // address of some voter is still unknown, a seed that has never responded may be that voter, so
  // the seed is listed as a voter.
  void AddNonMembers(View& view) {
    for (const std::string& seed : inputs_.desired.seeds) {
      const bool already_listed = std::any_of(view.backends.begin(), view.backends.end(),
                                              [&](const Backend& b) { return b.address == seed; });
      if (already_listed || IsMember(ObservedStateOf(seed))) continue;
      Backend backend = MakeSeedBackend(seed);
      if (!ObservedStateOf(seed).view && num_voters_without_address_ > 0) {
        --num_voters_without_address_;
        view.backends.push_back(std::move(backend));
        continue;
      }
      backend.role = BackendRole::kNonMember;
      if (backend.state == BackendState::kReady) {
        backend.state = BackendState::kUnhealthy;
        backend.reason = "is not a member of the cluster";
      }
      backend.is_last_resort = false;
      view.backends.push_back(std::move(backend));
    }
  }

  bool IsMember(const ObservedBackend& observed) const {
    const auto& members = inputs_.cluster.members();
    return observed.view && std::any_of(members.begin(), members.end(), [&](const Member& member) {
             return inputs_.cluster.IsFromMember(*observed.view, member.id);
           });
  }

  Backend MakeSeedBackend(const std::string& address) const {
    const ObservedBackend& observed = ObservedStateOf(address);
    Backend backend = MakeBackend(address, observed.view ? observed.view->name : "");
    SetState(backend);
    return backend;
  }

  Backend MakeBackend(const std::string& address, const std::string& name) const {
    Backend backend;
    backend.address = address;
    backend.name = name.empty() ? address : name;
    const auto stats = inputs_.stats.find(address);
    backend.stats = stats == inputs_.stats.end() ? std::make_shared<BackendStats>() : stats->second;
    backend.weight = WeightOf(backend);
    backend.zone = ZoneOf(backend);
    if (inputs_.generic && inputs_.desired.registrations.contains(address))
      backend.discovery_revision = RegistrationOf(backend).create_revision;
    backend.is_drained = RegistrationOf(backend).is_draining ||
                         FindDrain(inputs_.desired.drained, backend) != nullptr;
    const ObservedBackend& observed = ObservedStateOf(address);
    if (observed.view) {
      backend.cluster_uuid = observed.view->cluster_uuid.ToString();
      backend.release = observed.view->release;
      backend.commit = observed.view->commit;
      backend.applied_slot = observed.view->applied_slot;
      backend.quorum_contact_age = QuorumContactAge(observed);
    }
    return backend;
  }

  // If some backends have a static or registered weight, the others get a default. Otherwise,
  // setting a single weight would have no effect. Load-based weights are used only if the policy
  // needs them, because they would add noise to the least_request policy.
  std::optional<uint32_t> WeightOf(const Backend& backend) const {
    const WeightMap& weights = inputs_.desired.settings.weights;
    for (const std::string& key : {backend.name, backend.address}) {
      if (const auto found = weights.find(key); found != weights.end()) return found->second;
    }
    if (const std::optional<uint32_t> weight = RegistrationOf(backend).weight) return weight;
    if (!weights.empty()) return 1;
    if (has_registered_weights_) return RegistrationOf(backend).default_weight;
    if (!needs_.load_weights) return std::nullopt;
    const auto found = inputs_.load_weights.find(backend.address);
    if (found == inputs_.load_weights.end()) return std::nullopt;
    return found->second;
  }

  std::string ZoneOf(const Backend& backend) const {
    const ZoneMap& zones = inputs_.desired.settings.backend_zones;
    auto found = zones.find(backend.name);
    if (found == zones.end()) found = zones.find(backend.address);
    return found == zones.end() ? RegistrationOf(backend).zone : found->second;
  }

  BackendAttributes RegistrationOf(const Backend& backend) const {
    const auto found = inputs_.desired.registrations.find(backend.address);
    return found == inputs_.desired.registrations.end() ? BackendAttributes() : found->second;
  }

  void SetState(Backend& backend) const {
    const ObservedBackend& observed = ObservedStateOf(backend.address);
    std::tie(backend.state, backend.reason) = StateOf(backend, observed);
    backend.is_unreachable = !observed.connected && observed.unreachable;
    // An unhealthy but reachable node of this cluster is safe to try as a last resort, because it
    // rejects any request that it cannot serve. In generic mode (--generic, for arbitrary gRPC
    // servers), a backend is a last resort if its health checks time out or have only just begun,
    // because it may still serve calls.
    const bool may_still_serve = observed.timed_out || observed.error.empty();
    const bool is_own_node = observed.view && inputs_.cluster.IsFromCluster(*observed.view);
    backend.is_last_resort = inputs_.generic
                                 ? backend.state == BackendState::kConnecting && may_still_serve
                                 : backend.state == BackendState::kUnhealthy && is_own_node;
  }

  std::pair<BackendState, std::string> StateOf(const Backend& backend,
                                               const ObservedBackend& observed) const {
    using enum BackendState;
    if (!inputs_.generic && observed.connected && observed.view &&
        !inputs_.cluster.IsFromCluster(*observed.view)) {
      return StateOutsideCluster(observed);
    }
    if (backend.is_drained) {
      if (!observed.connected && observed.unreachable) return {kDraining, observed.error};
      return {kDraining, RegistrationOf(backend).is_draining ? "drained by its registration"
                                                             : "drained by the administrator"};
    }
    if (inputs_.desired.has_expired)
      return {kUnhealthy, "the store has not been read within the TTL of the registrations"};
    if (!observed.connected) {
      return {kConnecting, observed.error.empty() ? "not connected yet" : observed.error};
    }
    if (!inputs_.generic && !observed.has_cluster_service) {
      return {kUnhealthy,
              "is not a Synod node (no synod.cluster.v1); use --generic for other services"};
    }
    if (inputs_.silent.contains(backend.address)) return {kUnhealthy, "not responding"};
    if (observed.health == Health::kNotServing && !IsStandby(backend))
      return {kUnhealthy, "reports NOT_SERVING"};
    if (observed.health == Health::kServiceUnknown)
      return {kUnhealthy, "does not know the service in --health-check-service"};
    if (!inputs_.generic && !observed.view) return {kConnecting, "has not reported its view yet"};
    if (!inputs_.generic && backend.quorum_contact_age > kQuorumContactTimeout) {
      return {kUnhealthy, absl::StrCat("no quorum contact for more than ",
                                       absl::FormatDuration(kQuorumContactTimeout))};
    }
    if (observed.view && HasDiverged(*observed.view)) return {kUnhealthy, "has a CORRUPT alarm"};
    if (inputs_.ejected.count(backend.address) != 0) {
      return {kEjected, "temporarily ejected because its calls keep failing"};
    }
    return {kReady, ""};
  }

  bool IsStandby(const Backend& backend) const {
    const std::optional<Ownership>& ownership = inputs_.desired.ownership;
    return ownership && ownership->is_elected &&
           !std::ranges::contains(ownership->owners, backend.address);
  }

  // A backend that has left the pool may still have calls, so its name need not be in the view.
  void SetClosedBackends(View& view) const {
    for (const auto& [name, drain] : inputs_.desired.drained) {
      const Backend* const successor = view.Find(name);
      if (drain.ends_calls && (successor == nullptr || successor->is_drained))
        view.closed_backends.insert(name);
    }
  }

  // Only the registry and the shared drains may decide, because all balancers have those in common.
  void SetOwnership(View& view) const {
    const DesiredState& desired = inputs_.desired;
    Ownership& ownership = view.ownership.emplace(*desired.ownership);
    if (desired.has_expired || desired.awaits_drains) {
      ownership = {.is_elected = ownership.is_elected};
      return;
    }
    if (ownership.is_elected) return;

    const bool has_weight = std::ranges::any_of(
        view.backends, [](const Backend& b) { return !b.is_drained && b.weight != 0u; });
    for (const Backend& backend : view.backends) {
      if (!backend.is_drained && (backend.weight != 0u || !has_weight))
        ownership.owners.push_back(backend.address);
    }
  }

  // A node that is down still counts, so that an outage does not turn authentication off.
  void SetStoreState(View& view) const {
    uint64_t newest_slot = 0;
    for (const auto& [address, observed] : inputs_.observed) {
      if (!observed.view || !inputs_.cluster.IsFromCluster(*observed.view)) continue;
      view.settings_version = std::max(view.settings_version, observed.view->settings_version);
      if (observed.view->applied_slot < newest_slot) continue;
      newest_slot = observed.view->applied_slot;
      view.auth_enabled = observed.view->auth_enabled;
    }
  }

  // A node whose log has diverged may never apply its own alarm, so its leader's view counts too.
  bool HasDiverged(const NodeView& node) const {
    return std::ranges::any_of(inputs_.observed, [&](const auto& entry) {
      const std::optional<NodeView>& view = entry.second.view;
      return view && view->cluster_uuid == node.cluster_uuid &&
             (view->member_id == node.member_id || view->member_id == node.leader_id) &&
             std::ranges::count(view->diverged_members, node.member_id) > 0;
    });
  }

  // Returns the state of a connected node that is not known to belong to the balancer's cluster.
  // The node has no cluster UUID yet, or the balancer has not selected the node's UUID.
  std::pair<BackendState, std::string> StateOutsideCluster(const ObservedBackend& observed) const {
    using enum BackendState;
    const std::string uuid = observed.view->cluster_uuid.ToString();
    if (uuid.empty()) {
      return {kConnecting, "has no cluster UUID yet; a new cluster waits for all initial members"};
    }
    if (!inputs_.cluster.uuid() && !inputs_.cluster.seeds_disagree()) {
      return {kConnecting, absl::StrCat("waiting for the other seeds to respond; to serve this ",
                                        "node without them, run synodctl lb adopt ", uuid)};
    }
    const std::string conflict =
        inputs_.cluster.uuid() ? absl::StrCat("not to ", inputs_.cluster.uuid().ToString())
                               : "but the seeds report different clusters, and none has a majority";
    return {kUnhealthy, absl::StrCat("belongs to cluster ", uuid, ", ", conflict,
                                     "; stop it, or switch to its cluster with synodctl lb adopt")};
  }

  void SetLeader(View& view) const {
    view.cluster_uuid = inputs_.cluster.uuid().ToString();
    view.cluster_id = inputs_.cluster.cluster_id();
    view.leader_ballot_round = inputs_.cluster.leader_ballot().round;
    if (inputs_.cluster.leader_id() == 0) return;
    std::optional<std::string> address;
    for (const Member& member : inputs_.cluster.members()) {
      if (member.id == inputs_.cluster.leader_id())
        address =
            SelectMemberAddress(inputs_.cluster, member, inputs_.observed, inputs_.desired.seeds);
    }
    for (size_t i = 0; address && i < view.backends.size(); ++i) {
      if (view.backends[i].address == *address) view.leader_index = i;
    }
    view.leader_confirmed =
        std::any_of(inputs_.observed.begin(), inputs_.observed.end(), [this](const auto& entry) {
          const ObservedBackend& observed = entry.second;
          return observed.connected && observed.view && !inputs_.silent.contains(entry.first) &&
                 inputs_.cluster.IsFromCluster(*observed.view) &&
                 observed.view->leader_id == inputs_.cluster.leader_id() &&
                 QuorumContactAge(observed) <= kQuorumContactTimeout;
        });
  }

  void SetAlarms(View& view) const {
    const NodeView* newest_view = nullptr;
    for (const auto& [address, observed] : inputs_.observed) {
      if (!observed.connected || !IsMember(observed)) continue;
      if (newest_view == nullptr || observed.view->applied_slot > newest_view->applied_slot) {
        newest_view = &*observed.view;
      }
    }
    if (newest_view != nullptr) view.alarms = newest_view->alarms;
  }

  // A voucher is valid on every member. The newest one is the least likely to have been revoked.
  void SetVoucher(View& view) const {
    MonotonicTime newest = MonotonicTime::InfinitePast();
    for (const auto& [address, observed] : inputs_.observed) {
      if (observed.voucher.empty() || !IsMember(observed) || observed.voucher_receive_time < newest)
        continue;
      newest = observed.voucher_receive_time;
      view.voucher = observed.voucher;
    }
  }

  // Returns the time since the node last had contact with a quorum. Requires `observed.view`, the
  // node's own view of the cluster (see observed.h), to be set.
  absl::Duration QuorumContactAge(const ObservedBackend& observed) const {
    return observed.view->quorum_contact_age + (inputs_.now - observed.view_receive_time);
  }

  const ObservedBackend& ObservedStateOf(const std::string& address) const {
    const auto found = inputs_.observed.find(address);
    return found == inputs_.observed.end() ? unobserved_backend_ : found->second;
  }

  const ViewInputs& inputs_;
  const PolicyNeeds needs_ = NeedsOfPolicy(inputs_.desired.settings.policy);
  const bool has_registered_weights_ =
      std::ranges::any_of(inputs_.desired.registrations,
                          [](const auto& entry) { return entry.second.weight.has_value(); });
  const ObservedBackend unobserved_backend_;
  size_t num_voters_without_address_ = 0;
};

auto RoutingFields(const Backend& b) {
  return std::tie(b.name, b.address, b.state, b.reason, b.role, b.is_last_resort, b.weight, b.zone,
                  b.slow_start_time, b.avoided_methods, b.stats);
}

}  // namespace

const Drain* FindDrain(const Drains& drains, const Backend& backend) {
  auto found = drains.find(backend.name);
  if (found == drains.end()) found = drains.find(backend.address);
  if (found == drains.end()) return nullptr;
  const int64_t revision = found->second.registration_revision;
  return revision == 0 || revision == backend.discovery_revision ? &found->second : nullptr;
}

View BuildView(const ViewInputs& inputs) {
  return ViewBuilder(inputs).Build();
}

bool HasSameRouting(const View& a, const View& b) {
  const auto fields = [](const View& v) {
    return std::tie(v.leader_index, v.leader_confirmed, v.leader_ballot_round, v.cluster_id,
                    v.cluster_uuid, v.policy, v.hash_metadata_key, v.write_routing, v.zone,
                    v.slow_start, v.generic, v.long_lived_methods, v.voucher, v.is_starting,
                    v.shard_map, v.shards, v.shard_map_error, v.lacks_credentials, v.alarms,
                    v.members_without_address, v.ownership, v.closed_backends);
  };
  return fields(a) == fields(b) &&
         std::equal(a.backends.begin(), a.backends.end(), b.backends.begin(), b.backends.end(),
                    [](const Backend& x, const Backend& y) {
                      return RoutingFields(x) == RoutingFields(y);
                    });
}

std::vector<std::string> BackendNames(const View& view) {
  std::set<std::string> names;
  for (const Backend& backend : view.backends) {
    names.insert(backend.name);
    names.insert(backend.address);
  }
  return {names.begin(), names.end()};
}

std::vector<std::string> ValidWeightNames(const View& view) {
  std::vector<std::string> names = BackendNames(view);
  names.insert(names.end(), view.members_without_address.begin(),
               view.members_without_address.end());
  std::sort(names.begin(), names.end());
  return names;
}

}  // namespace synod::balancer
