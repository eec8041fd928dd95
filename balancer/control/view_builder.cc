#include "balancer/control/view_builder.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "absl/strings/str_cat.h"

namespace synod::balancer {
namespace {

class Builder {
 public:
  explicit Builder(const ViewInputs& inputs) : in_(inputs) {}

  View Build() {
    View view;
    view.policy = in_.desired.settings.policy;
    view.write_routing = in_.desired.settings.write_routing;
    view.generic = in_.generic;
    if (in_.generic || in_.cluster.members().empty()) {
      for (const std::string& seed : in_.desired.seeds)
        view.backends.push_back(MakeSeedBackend(seed));
    } else {
      AddMembers(view);
      AddNonMembers(view);
    }
    std::sort(view.backends.begin(), view.backends.end(),
              [](const Backend& a, const Backend& b) { return a.address < b.address; });
    if (in_.generic) return view;
    SetLeader(view);
    SetAlarms(view);
    return view;
  }

 private:
  void AddMembers(View& view) {
    for (const Member& member : in_.cluster.members()) {
      const auto address = AddressOf(in_.cluster, member, in_.observed, in_.desired.seeds);
      if (!address) {  // The member has not advertised an address yet.
        voters_without_address_ += !member.non_voting;
        if (!member.name.empty()) view.members_without_address.push_back(member.name);
        continue;
      }
      Backend backend = MakeBackend(*address, member.name);
      backend.role = member.non_voting ? BackendRole::kNonVoting : BackendRole::kVoter;
      SetState(backend);
      view.backends.push_back(std::move(backend));
    }
  }

  // Adds the seeds that are not members, so that the operator can see why they are unused. Skips
  // additional addresses of known members. A seed that has never sent a view may be a voter whose
  // address is still unknown.
  void AddNonMembers(View& view) {
    for (const std::string& seed : in_.desired.seeds) {
      const bool shown = std::any_of(view.backends.begin(), view.backends.end(),
                                     [&](const Backend& b) { return b.address == seed; });
      if (shown || IsMember(ObservedAt(seed))) continue;
      Backend backend = MakeSeedBackend(seed);
      if (!ObservedAt(seed).view && voters_without_address_ > 0) {
        --voters_without_address_;
        view.backends.push_back(std::move(backend));
        continue;
      }
      backend.role = BackendRole::kNonMember;
      if (backend.state == BackendState::kReady) {
        backend.state = BackendState::kUnhealthy;
        backend.reason = "is not a member of the cluster";
      }
      backend.last_resort = false;
      view.backends.push_back(std::move(backend));
    }
  }

  bool IsMember(const ObservedBackend& observed) const {
    const auto& members = in_.cluster.members();
    return observed.view && std::any_of(members.begin(), members.end(), [&](const Member& member) {
             return in_.cluster.IsFromMember(*observed.view, member.id);
           });
  }

  Backend MakeSeedBackend(const std::string& address) const {
    const ObservedBackend& observed = ObservedAt(address);
    Backend backend = MakeBackend(address, observed.view ? observed.view->name : "");
    SetState(backend);
    return backend;
  }

  Backend MakeBackend(const std::string& address, const std::string& name) const {
    Backend backend;
    backend.address = address;
    backend.name = name.empty() ? address : name;
    const auto stats = in_.stats.find(address);
    backend.stats = stats == in_.stats.end() ? std::make_shared<BackendStats>() : stats->second;
    backend.weight = WeightOf(backend);
    const ObservedBackend& observed = ObservedAt(address);
    if (observed.view) {
      backend.cluster_uuid = observed.view->cluster_uuid.ToString();
      backend.applied_slot = observed.view->applied_slot;
      backend.quorum_contact_age = QuorumContactAge(observed);
    }
    return backend;
  }

  // If there are static weights, unlisted backends default to 1, so that setting a single weight
  // has an effect. Only the weighted policy uses load-based weights, which would add noise to
  // least_request.
  std::optional<uint32_t> WeightOf(const Backend& backend) const {
    const WeightMap& weights = in_.desired.settings.weights;
    for (const std::string& key : {backend.name, backend.address}) {
      if (const auto found = weights.find(key); found != weights.end()) return found->second;
    }
    if (!weights.empty()) return 1;
    if (in_.desired.settings.policy != "weighted") return std::nullopt;
    const auto found = in_.load_weights.find(backend.address);
    if (found == in_.load_weights.end()) return std::nullopt;
    return found->second;
  }

  void SetState(Backend& backend) const {
    const ObservedBackend& observed = ObservedAt(backend.address);
    std::tie(backend.state, backend.reason) = StateOf(backend, observed);
    // A reachable node of this cluster rejects the requests that it cannot serve, so it is safe to
    // try. In generic mode, a backend whose health checks time out may still serve other calls.
    backend.last_resort = in_.generic
                              ? backend.state == BackendState::kConnecting && observed.timed_out
                              : backend.state == BackendState::kUnhealthy && observed.view &&
                                    in_.cluster.IsFromCluster(*observed.view);
  }

  std::pair<BackendState, std::string> StateOf(const Backend& backend,
                                               const ObservedBackend& observed) const {
    using enum BackendState;
    if (!in_.generic && observed.connected && observed.view &&
        !in_.cluster.IsFromCluster(*observed.view)) {
      return StateOutsideCluster(observed);
    }
    if (in_.desired.drained.count(backend.name) != 0 ||
        in_.desired.drained.count(backend.address) != 0) {
      return {kDraining, "drained by the administrator"};
    }
    if (!observed.connected) {
      return {kConnecting, observed.error.empty() ? "not connected yet" : observed.error};
    }
    if (!in_.generic && !observed.has_cluster_service) {
      return {kUnhealthy,
              "is not a Synod node (no synod.cluster.v1); use --generic for other services"};
    }
    if (observed.health == Health::kNotServing) return {kUnhealthy, "reports NOT_SERVING"};
    if (!in_.generic && !observed.view) return {kConnecting, "has not reported its view yet"};
    if (!in_.generic && backend.quorum_contact_age > kQuorumContactTimeout) {
      return {kUnhealthy, absl::StrCat("no quorum contact for more than ",
                                       absl::FormatDuration(kQuorumContactTimeout))};
    }
    if (in_.ejected.count(backend.address) != 0) {
      return {kEjected, "temporarily ejected after too many consecutive failures"};
    }
    return {kReady, ""};
  }

  // Returns the state of a connected node that does not report the UUID of the served cluster.
  std::pair<BackendState, std::string> StateOutsideCluster(const ObservedBackend& observed) const {
    using enum BackendState;
    const std::string uuid = observed.view->cluster_uuid.ToString();
    if (uuid.empty()) {
      return {kConnecting, "has no cluster UUID yet; a new cluster waits for all initial members"};
    }
    if (!in_.cluster.uuid() && !in_.cluster.seeds_disagree()) {
      return {kConnecting, "waiting for the other seeds to respond"};
    }
    const std::string conflict = in_.cluster.uuid()
                                     ? absl::StrCat("not to ", in_.cluster.uuid().ToString())
                                     : "but the seeds report different clusters without a majority";
    return {kUnhealthy, absl::StrCat("belongs to cluster ", uuid, ", ", conflict,
                                     "; stop it, or serve its cluster with synodctl lb adopt")};
  }

  void SetLeader(View& view) const {
    view.cluster_uuid = in_.cluster.uuid().ToString();
    view.cluster_id = in_.cluster.cluster_id();
    view.leader_ballot_round = in_.cluster.leader_ballot().round;
    if (in_.cluster.leader_id() == 0) return;
    std::optional<std::string> address;
    for (const Member& member : in_.cluster.members()) {
      if (member.id == in_.cluster.leader_id())
        address = AddressOf(in_.cluster, member, in_.observed, in_.desired.seeds);
    }
    for (size_t i = 0; address && i < view.backends.size(); ++i) {
      if (view.backends[i].address == *address) view.leader = i;
    }
    view.leader_confirmed =
        std::any_of(in_.observed.begin(), in_.observed.end(), [this](const auto& entry) {
          const ObservedBackend& observed = entry.second;
          return observed.connected && observed.view && in_.cluster.IsFromCluster(*observed.view) &&
                 observed.view->leader_id == in_.cluster.leader_id() &&
                 QuorumContactAge(observed) <= kQuorumContactTimeout;
        });
  }

  void SetAlarms(View& view) const {
    const NodeView* latest = nullptr;
    for (const auto& [address, observed] : in_.observed) {
      if (!observed.connected || !IsMember(observed)) continue;
      if (latest == nullptr || observed.view->applied_slot > latest->applied_slot) {
        latest = &*observed.view;
      }
    }
    if (latest != nullptr) view.alarms = latest->alarms;
  }

  // Requires `observed.view` to be set.
  absl::Duration QuorumContactAge(const ObservedBackend& observed) const {
    return observed.view->quorum_contact_age + (in_.now - observed.received_at);
  }

  const ObservedBackend& ObservedAt(const std::string& address) const {
    const auto found = in_.observed.find(address);
    return found == in_.observed.end() ? unknown_ : found->second;
  }

  const ViewInputs& in_;
  const ObservedBackend unknown_;
  size_t voters_without_address_ = 0;
};

auto RoutingFields(const Backend& b) {
  return std::tie(b.name, b.address, b.state, b.reason, b.role, b.last_resort, b.weight, b.stats);
}

}  // namespace

View BuildView(const ViewInputs& inputs) {
  return Builder(inputs).Build();
}

bool SameForRouting(const View& a, const View& b) {
  const auto fields = [](const View& v) {
    return std::tie(v.leader, v.leader_ballot_round, v.cluster_id, v.cluster_uuid, v.policy,
                    v.write_routing, v.generic);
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

std::vector<std::string> WeightNames(const View& view) {
  std::vector<std::string> names = BackendNames(view);
  names.insert(names.end(), view.members_without_address.begin(),
               view.members_without_address.end());
  std::sort(names.begin(), names.end());
  return names;
}

}  // namespace synod::balancer
