#include "balancer/control/timeline.h"

#include <algorithm>
#include <tuple>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "balancer/control/core/settings.h"
#include "common/diagnosis/election.h"
#include "common/etcd/shard_map.h"

namespace synod::balancer {
namespace {

// Does not split a UTF-8 sequence.
void Shorten(std::string& text, size_t max_bytes) {
  if (text.size() <= max_bytes) return;
  size_t size = max_bytes - 3;
  while (size > 0 && (static_cast<unsigned char>(text[size]) & 0xc0) == 0x80) --size;
  text.replace(size, std::string::npos, "...");
}

// Two members can advertise the same address, so a backend that also has the same name and role is
// preferred.
const Backend* FindSameBackend(const View* view, const Backend& backend) {
  if (view == nullptr) return nullptr;
  const Backend* match = nullptr;
  for (const Backend& candidate :
       std::ranges::equal_range(view->backends, backend.address, {}, &Backend::address)) {
    if (match == nullptr || (candidate.name == backend.name && candidate.role == backend.role))
      match = &candidate;
  }
  return match;
}

const char* SeverityOf(const Backend& backend) {
  if (backend.is_unreachable) return "critical";
  if (backend.state == BackendState::kReady) return "healthy";
  return backend.state == BackendState::kUnhealthy || backend.state == BackendState::kEjected
             ? "degraded"
             : "info";
}

void RecordBackendChange(const Backend* before, const Backend& backend, bool generic,
                         Timeline& timeline) {
  // A new reason alone is not a transition, because the reason can change three times within a
  // second when a node crashes.
  if (before != nullptr && before->StateName() == backend.StateName() &&
      before->role == backend.role && before->is_drained == backend.is_drained) {
    return;
  }
  Transition change{.kind = "membership",
                    .log_event = "backend state",
                    .log_fields = {{"backend", backend.name}, {"address", backend.address}}};
  if (!generic) change.log_fields.emplace_back("role", BackendRoleName(backend.role));
  change.log_fields.emplace_back("state", backend.StateName());
  change.log_fields.emplace_back("reason", backend.reason);
  if (before == nullptr) {
    change.title = absl::StrCat("Backend ", backend.NameAndAddress(), " added");
  } else if (before->role != backend.role) {
    change.title = absl::StrCat(backend.name, " changed from ", BackendRoleName(before->role),
                                " to ", BackendRoleName(backend.role));
  } else if (before->is_drained != backend.is_drained) {
    change.kind = "operator";
    change.title = absl::StrCat(backend.name, backend.is_drained ? " drained" : " undrained");
  } else {
    change.kind = "backend";
    change.severity = SeverityOf(backend);
    change.title = absl::StrCat(backend.name, " is ", backend.StateName());
    change.detail = backend.reason;
  }
  timeline.Record(std::move(change));
}

std::string ElectionTitle(const Backend& leader, const View& view) {
  return absl::StrCat(leader.name, " is the leader at ballot ", view.leader_ballot_round);
}

void RecordLeaderChange(const View& before, const View& after, Timeline& timeline) {
  const Backend* const old_leader = before.ConfirmedLeader();
  const Backend* const leader = after.ConfirmedLeader();
  if (leader == nullptr) {
    if (old_leader == nullptr) return;
    return timeline.Record({.kind = "election",
                            .severity = "degraded",
                            .title = absl::StrCat(old_leader->name, " is no longer the leader"),
                            .log_event = "leader lost",
                            .log_fields = {{"previous", old_leader->name}}});
  }
  if (old_leader != nullptr && old_leader->name == leader->name &&
      before.leader_ballot_round == after.leader_ballot_round) {
    return;
  }
  timeline.Record(
      {.kind = "election",
       .title = ElectionTitle(*leader, after),
       .log_event = "leader changed",
       .log_fields = {{"leader", leader->name},
                      {"ballot", absl::StrCat(after.leader_ballot_round, ".", leader->name)}}});
}

void RecordSettingChanges(const View& before, const View& after, Timeline& timeline) {
  const auto record = [&](std::string title) {
    timeline.Record(
        {.kind = "operator",
         .title = std::move(title),
         .log_event = "routing changed",
         .log_fields = {{"policy", after.policy},
                        {"write_routing", std::string(WriteRoutingName(after.write_routing))},
                        {"weights", FormatWeights(after.static_weights)}}});
  };
  if (before.policy != after.policy) record("Policy set to " + after.policy);
  if (before.write_routing != after.write_routing) {
    record(absl::StrCat("Write routing set to ", WriteRoutingName(after.write_routing)));
  }
  if (before.static_weights != after.static_weights) {
    record(after.static_weights.empty() ? "Weights removed"
                                        : "Weights set to " + FormatWeights(after.static_weights));
  }
}

// Records `event` for each shard of `map` that `other` lacks.
void RecordShardsOnlyIn(const shardpb::ShardMap& map, const shardpb::ShardMap& other,
                        absl::string_view verb, absl::string_view event, Timeline& timeline) {
  for (const shardpb::Shard& shard : map.shards()) {
    if (shard.name() == etcd::kRootShard || etcd::FindShard(other, shard.name()) != nullptr)
      continue;
    timeline.Record({.kind = "shard",
                     .title = absl::StrCat("Shard ", shard.name(), " ", verb),
                     .log_event = event,
                     .log_fields = {{"shard", shard.name()}, {"cluster_uuid", shard.uuid()}}});
  }
}

void RecordMoveChange(const shardpb::Move& before, const shardpb::Move& move, Timeline& timeline) {
  const bool is_unchanged = before.id() == move.id() && before.state() == move.state() &&
                            before.failures() == move.failures();
  if (move.state() == shardpb::Move::NONE || is_unchanged) return;
  const std::string prefix = absl::CHexEscape(move.prefix());
  const std::string state = absl::AsciiStrToLower(shardpb::Move::State_Name(move.state()));
  const std::string error = move.state() == shardpb::Move::COMPLETED ? "" : move.error();
  timeline.Record({.kind = "shard",
                   .severity = error.empty() ? "info" : "warning",
                   .title = absl::StrCat("Move ", state, ": ", prefix, " from ", move.source(),
                                         " to ", move.destination()),
                   .detail = error,
                   .log_event = "move state",
                   .log_fields = {{"prefix", prefix},
                                  {"source", move.source()},
                                  {"destination", move.destination()},
                                  {"state", state},
                                  {"error", error}}});
}

void RecordShardChanges(const View& before, const View& after, Timeline& timeline) {
  if (before.shard_map_error.empty() && !after.shard_map_error.empty()) {
    timeline.Record({.kind = "shard",
                     .severity = "degraded",
                     .title = "Cannot read the shard map",
                     .detail = after.shard_map_error,
                     .log_event = "cannot read the shard map",
                     .log_fields = {{"error", after.shard_map_error}}});
  }
  if (!after.shard.empty() || before.shard_map == after.shard_map) return;
  const shardpb::ShardMap& no_map = shardpb::ShardMap::default_instance();
  const shardpb::ShardMap& old_map = before.shard_map ? *before.shard_map : no_map;
  const shardpb::ShardMap& map = after.shard_map ? *after.shard_map : no_map;
  RecordShardsOnlyIn(old_map, map, "removed", "shard removed", timeline);
  RecordShardsOnlyIn(map, old_map, "added", "shard added", timeline);
  // The first map may describe a move that ended long ago.
  if (before.shard_map != nullptr || map.move().state() == shardpb::Move::RUNNING)
    RecordMoveChange(old_map.move(), map.move(), timeline);
}

}  // namespace

void Timeline::Record(Transition transition) {
  const bool is_problem = transition.severity != "info" && transition.severity != "healthy";
  LogEntry entry = is_problem ? log_->Warn(transition.log_event) : log_->Info(transition.log_event);
  entry.AsTransition();
  if (pool_ != kDefaultPool) entry.With("pool", pool_);
  for (const auto& [key, value] : std::exchange(transition.log_fields, {})) entry.With(key, value);

  transition.time = clock_->Wall();
  Shorten(transition.title, kMaxTextBytes);
  Shorten(transition.detail, kMaxTextBytes);
  const absl::MutexLock lock(&mutex_);
  if (std::ranges::count(events_, transition.kind, &Transition::kind) == kMaxEventsPerKind) {
    events_.erase(std::ranges::find(events_, transition.kind, &Transition::kind));
  }
  events_.push_back(std::move(transition));
}

void Timeline::AmendElection(absl::string_view title, std::string detail) {
  Shorten(detail, kMaxElectionDetailBytes);
  const absl::MutexLock lock(&mutex_);
  const auto event = std::find_if(events_.rbegin(), events_.rend(),
                                  [](const Transition& entry) { return entry.kind == "election"; });
  if (event != events_.rend() && event->title == title) event->detail = std::move(detail);
}

std::vector<Transition> Timeline::events() const {
  const absl::MutexLock lock(&mutex_);
  return {events_.begin(), events_.end()};
}

void RecordTransitions(const View* old_view, const View& new_view, Timeline& timeline) {
  const std::string previous_uuid = old_view == nullptr ? "" : old_view->cluster_uuid;
  if (previous_uuid != new_view.cluster_uuid) {
    const bool is_first = previous_uuid.empty();
    timeline.Record(
        {.kind = "membership",
         .severity = is_first ? "info" : "warning",
         .title = is_first ? "Cluster selected" : "Switched to another cluster",
         .detail = new_view.cluster_uuid,
         .log_event = is_first ? "cluster selected" : "cluster changed",
         .log_fields = {{"cluster_uuid", new_view.cluster_uuid}, {"previous", previous_uuid}}});
  }
  for (const Backend& backend : new_view.backends) {
    RecordBackendChange(FindSameBackend(old_view, backend), backend, new_view.generic, timeline);
  }
  if (old_view == nullptr) return;
  for (const Backend& backend : old_view->backends) {
    if (FindSameBackend(&new_view, backend) != nullptr) continue;
    timeline.Record({.kind = "membership",
                     .title = absl::StrCat("Backend ", backend.NameAndAddress(), " removed"),
                     .log_event = "backend removed",
                     .log_fields = {{"backend", backend.name}, {"address", backend.address}}});
  }
  RecordLeaderChange(*old_view, new_view, timeline);
  RecordSettingChanges(*old_view, new_view, timeline);
  RecordShardChanges(*old_view, new_view, timeline);
}

void RecordElectionDetails(const View& view, const ObservedBackends& observed, Timeline& timeline) {
  const Backend* const leader = view.ConfirmedLeader();
  if (leader == nullptr) return;
  // The followers' copies of the leader's record may lack its latest steps.
  const auto progress = [](const cluster::v1::Election* election) {
    return std::tuple(election->complete(), election->steps_size(), election->slots_size());
  };
  const cluster::v1::Election* best = nullptr;
  bool is_restricted = false;
  for (const auto& [address, backend] : observed) {
    const cluster::v1::View* const message = backend.view_message.get();
    if (message == nullptr || message->cluster_uuid() != view.cluster_uuid ||
        message->leader_ballot().round() != view.leader_ballot_round) {
      continue;
    }
    const cluster::v1::Election& election = message->elections().last();
    if (election.candidate() == leader->name &&
        election.ballot().round() == view.leader_ballot_round &&
        (best == nullptr || progress(&election) > progress(best))) {
      best = &election;
    }
    is_restricted |= message->leading() && message->has_restriction() && !message->starting();
  }
  if (best == nullptr && !is_restricted) return;
  timeline.AmendElection(
      ElectionTitle(*leader, view),
      best != nullptr ? diagnosis::SummarizeElection(*best)
                      : "The balancer needs credentials to read the record of the election.");
}

void RecordVerdict(const cluster::v1::Diagnosis& diagnosis, Timeline& timeline) {
  timeline.Record(
      {.kind = "verdict",
       .severity = diagnosis.verdict(),
       .title = diagnosis.summary(),
       .log_event = "verdict changed",
       .log_fields = {{"verdict", diagnosis.verdict()}, {"summary", diagnosis.summary()}}});
}

void BackendErrorLog::LogNewErrors(const ObservedBackends& observed, Logger& log) {
  constexpr size_t kMaxErrorsPerBackend = 4;
  std::erase_if(logged_errors_, [&observed](const auto& entry) {
    const auto found = observed.find(entry.first);
    return found == observed.end() || found->second.error.empty();
  });
  for (const auto& [address, backend] : observed) {
    if (backend.error.empty()) continue;
    std::vector<std::string>& logged_errors = logged_errors_[address];
    if (std::find(logged_errors.begin(), logged_errors.end(), backend.error) != logged_errors.end())
      continue;
    if (logged_errors.size() == kMaxErrorsPerBackend) logged_errors.erase(logged_errors.begin());
    logged_errors.push_back(backend.error);
    log.Warn("backend unreachable")
        .With("backend", backend.view ? backend.view->name : address)
        .With("address", address)
        .With("error", backend.error);
  }
}

}  // namespace synod::balancer
