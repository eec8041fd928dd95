#include "tests/sim/clients/balancer.h"

#include <algorithm>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "balancer/control/backend_monitor.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

constexpr uint64_t kClusterIdInViews = 1;  // The cluster ID that every simulated node reports.
const balancer::BackendMonitorOptions kMonitorOptions;

std::string NameOf(NodeId node) {
  return absl::StrCat("n", node.value());
}

balancer::DesiredState DesiredStateOf(const BalancerOptions& options) {
  balancer::DesiredState desired;
  desired.settings = options.settings;
  for (int i = 1; i <= options.num_seed_nodes; ++i) {
    desired.seeds.push_back(BackendAddressOf(NodeId(static_cast<uint64_t>(i))));
  }
  return desired;
}

}  // namespace

std::string BackendAddressOf(NodeId node) {
  return absl::StrCat(NameOf(node), ":2379");
}

// Mirrors the production code in view_service.cc and status_cache.cc.
balancer::NodeView ViewOf(const Node& node) {
  const paxos::ReplicaStatus status = *node.Status();
  balancer::NodeView view;
  view.cluster_id = kClusterIdInViews;
  view.cluster_uuid = ClusterUuid(0, kClusterIdInViews);
  view.member_id = node.id().value();
  view.name = NameOf(node.id());
  if (status.configuration != nullptr) {
    for (const paxos::ConfigMember& member : status.configuration->members()) {
      view.members.push_back(
          {member.id.value(), NameOf(member.id), {BackendAddressOf(member.id)}, !member.voter});
    }
  }
  view.configuration_version = status.configuration_slot.value() + 1;
  view.leader_id = status.leader.value();
  const paxos::Ballot& ballot = status.leader_ballot ? status.leader_ballot : status.promised;
  view.leader_ballot = {ballot.round, ballot.node.value()};
  view.applied_slot = node.applied().value();
  view.quorum_contact_age = node.quorum_contact_age();
  return view;
}

Balancer::VolatileState::VolatileState(uint64_t seed, const balancer::DesiredState& desired)
    : context(view_updater.Update(desired, observed, MonotonicTime()), seed, {}, &counters) {}

Balancer::Balancer(World& world, const Deps& deps, BalancerOptions options, Random random)
    : world_(world),
      nodes_(deps.nodes),
      balancers_(deps.balancers),
      history_(deps.history),
      options_(std::move(options)),
      desired_(DesiredStateOf(options_)),
      random_(random),
      process_(world.loop),
      links_(nodes_.size()) {}

Balancer::~Balancer() = default;

void Balancer::Start() {
  process_.Start();
  world_.Record(NodeId(), "balancer-start", {{"boot", process_.boot_id()}});
  volatile_state_ = std::make_unique<VolatileState>(random_.Next(), desired_);
  volatile_state_->last_alive_times.assign(nodes_.size(), world_.loop.now());
  Tick();
}

void Balancer::Crash() {
  world_.Record(NodeId(), "balancer-crash", {});
  if (!volatile_state_->calls.empty())
    world_.coverage.Hit(CoveragePoint::kBalancerCrashedWithCalls);
  process_.Kill();
  AbortCalls();
  volatile_state_.reset();
}

void Balancer::Stall(NodeId node, absl::Duration duration) {
  MonotonicTime& until = links_[node.value() - 1].stalled_until;
  until = std::max(until, world_.loop.now() + duration);
}

void Balancer::DelayViews(NodeId node, absl::Duration duration) {
  MonotonicTime& until = links_[node.value() - 1].views_delayed_until;
  until = std::max(until, world_.loop.now() + duration);
}

void Balancer::Heal() {
  for (Link& link : links_) link = Link();
  Restart();
}

bool Balancer::IsMonitoring(NodeId node) const {
  return volatile_state_->monitors.contains(BackendAddressOf(node));
}

void Balancer::AddSeeds(const std::vector<NodeId>& nodes) {
  for (const NodeId node : nodes) desired_.seeds.push_back(BackendAddressOf(node));
}

size_t Balancer::NodeIndexOf(const std::string& address) const {
  uint64_t id = 0;
  const absl::string_view digits = absl::StripSuffix(absl::StripPrefix(address, "n"), ":2379");
  if (!absl::SimpleAtoi(digits, &id)) world_.verdict.Fail(Concat("no node has address ", address));
  return static_cast<size_t>(id - 1);
}

absl::Duration Balancer::DrawDeliveryDelay(MonotonicTime stalled_until,
                                           MonotonicTime& last_arrival) {
  const MonotonicTime now = world_.loop.now();
  last_arrival = std::max(last_arrival,
                          std::max(now, stalled_until) + DrawDuration(random_, options_.latency));
  return last_arrival - now;
}

void Balancer::Tick() {
  process_.After(kTickInterval, [this] { Tick(); });
  VolatileState& state = *volatile_state_;
  const MonotonicTime now = world_.loop.now();
  for (size_t i = 0; i < nodes_.size(); ++i) {
    if (nodes_[i]->running()) state.last_alive_times[i] = now;
  }
  UpdateMonitors();
  CloseBrokenStreams();
  if (IsInjected(Bug::kKeepDeadBackends)) {
    for (const balancer::Backend& backend : state.context.view->backends)
      backend.stats->consecutive_failures = 0;
  }
  const bool has_bug = options_.bug != Bug::kNone;
  const balancer::ObservedBackends buggy_observations =
      has_bug ? ObservationsWithBug() : balancer::ObservedBackends();
  auto view =
      state.view_updater.Update(desired_, has_bug ? buggy_observations : state.observed, now);
  const bool view_changed = view->version != state.context.view->version;
  if (view_changed) state.context.router.SetView(view);
  state.context.view = std::move(view);
  CheckLeader();
  if (!view_changed) return;
  world_.Record(NodeId(), "balancer-view",
                {{"version", state.context.view->version},
                 {"leader", state.view_updater.cluster().leader_id()},
                 {"round", state.context.view->leader_ballot_round}});
  for (const balancer::Backend& backend : state.context.view->backends) {
    if (backend.state == balancer::BackendState::kEjected) {
      world_.coverage.Hit(CoveragePoint::kBackendEjected);
    }
  }
  TrackLeaderDisagreement();
  NotifyCallsOfView();
}

// Returns a copy of the observed backend state, altered to simulate the injected bug.
balancer::ObservedBackends Balancer::ObservationsWithBug() const {
  balancer::ObservedBackends observed = volatile_state_->observed;
  for (auto& [address, backend] : observed) {
    if (!backend.view) continue;
    if (IsInjected(Bug::kKeepDeadBackends)) {
      backend.connected = true;
      backend.view_receive_time = world_.loop.now();
    }
    if (IsInjected(Bug::kLatestViewWins)) {  // Ranks views by arrival time instead of by ballot.
      backend.view->leader_ballot = {
          static_cast<uint64_t>(absl::ToInt64Nanoseconds(backend.view_receive_time.SinceOrigin())),
          backend.view->leader_id};
    }
  }
  return observed;
}

void Balancer::CheckLeader() {  // Checks rule B1 in balancer.h.
  VolatileState& state = *volatile_state_;
  if (!state.view_updater.cluster().uuid())
    return;  // Views are ignored until the balancer has identified its cluster.
  for (const auto& [address, monitor] : state.monitors) {
    if (!state.observed[address].connected || monitor.leader == 0) continue;
    if (monitor.ballot > state.highest_ballot) {
      state.highest_ballot = monitor.ballot;
      state.leader = monitor.leader;
    }
  }
  if (state.view_updater.cluster().leader_id() != state.leader) {
    world_.verdict.Fail(Concat("B1: a balancer considers node ",
                               state.view_updater.cluster().leader_id(),
                               " the leader, but received a view with leader ", state.leader,
                               " at round ", state.highest_ballot.round));
  }
}

void Balancer::TrackLeaderDisagreement() {
  const uint64_t own_leader = volatile_state_->view_updater.cluster().leader_id();
  for (const auto& other : balancers_) {
    if (other.get() == this || !other->running()) continue;
    const uint64_t other_leader = other->volatile_state_->view_updater.cluster().leader_id();
    if (own_leader != 0 && other_leader != 0 && own_leader != other_leader) {
      world_.coverage.Hit(CoveragePoint::kBalancersDisagree);
    }
  }
}

void Balancer::UpdateMonitors() {
  VolatileState& state = *volatile_state_;
  const MonotonicTime now = world_.loop.now();
  const std::set<std::string> addresses =
      balancer::AddressesToMonitor(state.view_updater.cluster(), state.observed, desired_.seeds);
  const auto should_monitor = [&addresses](const auto& entry) {
    return addresses.contains(entry.first);
  };
  std::erase_if(state.monitors, [&](const auto& entry) { return !should_monitor(entry); });
  std::erase_if(state.observed, [&](const auto& entry) { return !should_monitor(entry); });
  for (const std::string& address : addresses) {
    const auto [entry, is_new] = state.monitors.try_emplace(address);
    BackendMonitor& monitor = entry->second;
    if (is_new) monitor.last_activity_time = now;
    state.observed.try_emplace(address);
    const size_t node = NodeIndexOf(address);
    const bool has_restarted =
        monitor.stream_id != 0 && nodes_[node]->boot_id() != monitor.node_boot_id;
    const bool is_connection_dead = has_restarted || !nodes_[node]->running();
    if (monitor.stream_id != 0 && is_connection_dead && links_[node].stalled_until <= now) {
      Disconnect(address, "connection closed");
    } else if (now - monitor.last_activity_time > kMonitorOptions.idle_timeout) {
      Disconnect(address, "not responding; reconnecting");
    }
    if (monitor.stream_id == 0 && now >= monitor.retry_at) OpenViewStream(address, monitor);
  }
}

void Balancer::Disconnect(const std::string& address, const std::string& error) {
  BackendMonitor& monitor = volatile_state_->monitors[address];
  monitor.stream_id = 0;
  monitor.last_activity_time = world_.loop.now();
  balancer::ObservedBackend& observed = volatile_state_->observed[address];
  observed.connected = false;
  observed.error = error;
}

void Balancer::OpenViewStream(const std::string& address, BackendMonitor& monitor) {
  const size_t node = NodeIndexOf(address);
  monitor.retry_at = world_.loop.now() + kMonitorOptions.retry_interval;
  if (!nodes_[node]->HasJoined()) return;
  monitor.stream_id = next_stream_id_++;
  monitor.node_boot_id = nodes_[node]->boot_id();
  world_.loop.After(
      DrawDeliveryDelay(links_[node].stalled_until, links_[node].last_request_arrival),
      [this, address, node, boot_id = monitor.node_boot_id, stream = monitor.stream_id] {
        if (nodes_[node]->boot_id() == boot_id) {
          nodes_[node]->After(absl::ZeroDuration(),
                              [this, address, stream] { PublishView(address, stream); });
        }
      });
}

// Simulates the node's side of the view stream. The node sends a view periodically until the stream
// is closed.
void Balancer::PublishView(const std::string& address, uint64_t stream_id) {
  if (!running()) return;
  const auto monitor = volatile_state_->monitors.find(address);
  if (monitor == volatile_state_->monitors.end() || monitor->second.stream_id != stream_id) return;
  const size_t node = NodeIndexOf(address);
  Link& link = links_[node];
  process_.After(DrawDeliveryDelay(std::max(link.stalled_until, link.views_delayed_until),
                                   link.last_view_arrival),
                 [this, address, stream_id, view = ViewOf(*nodes_[node])]() mutable {
                   OnView(address, stream_id, std::move(view));
                 });
  nodes_[node]->After(kMonitorOptions.view_interval,
                      [this, address, stream_id] { PublishView(address, stream_id); });
}

void Balancer::OnView(const std::string& address, uint64_t stream_id, balancer::NodeView view) {
  const auto found = volatile_state_->monitors.find(address);
  if (found == volatile_state_->monitors.end() || found->second.stream_id != stream_id) return;
  if (!nodes_[NodeIndexOf(address)]->running() &&
      world_.loop.now() - volatile_state_->last_alive_times[NodeIndexOf(address)] >
          absl::Seconds(1)) {
    world_.coverage.Hit(CoveragePoint::kLateViewOfDeadNode);
  }
  volatile_state_->last_alive_times[NodeIndexOf(address)] = world_.loop.now();
  BackendMonitor& monitor = found->second;
  monitor.last_activity_time = world_.loop.now();
  monitor.ballot = view.leader_ballot;
  monitor.leader = view.leader_id;
  balancer::ObservedBackend& observed = volatile_state_->observed[address];
  observed.connected = true;
  observed.error.clear();
  observed.view = std::move(view);
  observed.view_receive_time = world_.loop.now();
}

}  // namespace synod::sim
