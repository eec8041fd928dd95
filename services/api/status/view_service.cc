#include "services/api/status/view_service.h"

#include <algorithm>
#include <memory>

#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/escaping.h"
#include "common/base/sha256.h"
#include "common/base/version.h"
#include "common/grpc/grpc_headers.h"
#include "common/http/server/server_connection.h"
#include "services/api/balancers/shared_state.h"
#include "services/api/call/environment.h"
#include "services/api/wire/error_table.h"
#include "services/replication/interface/sharding.h"
#include "services/replication/peers/codec/member_codec.h"
#include "services/store/kv/alarms.h"
#include "services/store/kv/balancer_records.h"
#include "services/store/kv/shard/placement.h"

namespace synod::api {
namespace {

uint64_t KeyIdOf(const kv::AuthStore& auth_store) {
  Sha256 hash;
  hash.Add(auth_store.token_key());
  return ReadBigEndian<uint64_t>(hash.Finish());
}

namespace wire = cluster::v1;

constexpr absl::Duration kDefaultInterval = absl::Seconds(1);
constexpr absl::Duration kMinInterval = absl::Milliseconds(20);

wire::View BuildFullView(const CallEnvironment& environment, bool starting) {
  const cluster::Backend& backend = *environment.backend;
  const cluster::NodeStatus status = backend.Status();
  wire::View view;
  view.set_cluster_id(status.cluster.value());
  view.set_cluster_uuid(status.cluster_uuid.ToString());
  view.set_member_id(status.self.value());
  view.set_name(status.name);
  view.set_release(BuildRelease());
  view.set_commit(BuildCommit());
  for (const cluster::Member& member : status.members)
    peers::EncodeMember(member, *view.add_members());
  view.set_configuration_version(status.configuration_version);
  view.set_leader_id(status.leader.value());
  view.mutable_leader_ballot()->set_round(status.ballot_round);
  view.mutable_leader_ballot()->set_node(status.ballot_node.value());
  view.set_leading(status.is_leader);
  view.set_chosen_slot(status.chosen.value());
  view.set_applied_slot(status.applied.value());
  const auto state = backend.View();  // A read view of the store, not a wire::View.
  view.set_revision(state->revision());
  view.set_cluster_version(state->cluster_version());
  for (const std::string& alarm : ActiveAlarms(*state)) view.add_alarms(alarm);
  for (const kv::Alarm& alarm : state->alarms().List(kv::AlarmType::kCorrupt)) {
    if (std::ranges::count(status.members, alarm.member, &cluster::Member::id) > 0)
      view.add_diverged_members(alarm.member.value());
  }
  const int64_t contact_age_ms = absl::ToInt64Milliseconds(status.quorum_contact_age);
  view.set_quorum_contact_age_ms(static_cast<uint64_t>(std::max<int64_t>(contact_age_ms, 0)));
  view.mutable_load()->set_cpu_utilization(status.load.cpu_utilization);
  view.mutable_load()->set_requests_per_second(status.load.requests_per_second);
  view.mutable_load()->set_errors_per_second(status.load.errors_per_second);
  view.mutable_load()->set_requests_in_flight(status.load.requests_in_flight);
  view.set_starting(starting);
  view.set_auth_enabled(state->auth().enabled());
  if (state->is_readable() && CheckSharesSettings(*state).ok()) {
    // Balancers ignore a version below one that they have seen, so 0 is safe after an error.
    view.set_settings_version(
        static_cast<uint64_t>(kv::ReadBalancerVersion(state->versions()).value_or(0)));
  }
  view.set_issues_vouchers(!starting && state->auth().enabled() && environment.tokens->can_sign());
  if (view.issues_vouchers()) view.set_voucher_key_id(KeyIdOf(state->auth()));
  if (kv::HasStopped(state->shard_state()))
    *view.mutable_shard_stop() = state->shard_state()->stop();
  if (kv::IsSharded(state->shard_state())) view.set_shard_name(state->shard_state()->name());
  if (const cluster::Sharding* sharding = environment.backend->sharding();
      sharding != nullptr && kv::IsSharded(state->shard_state())) {
    if (auto report = sharding->report()) *view.mutable_shard_report() = *std::move(report);
  }
  if (environment.options.conditions) {
    for (const wire::Condition& condition : environment.options.conditions())
      *view.add_conditions() = condition;
  }
  if (environment.options.elections) *view.mutable_elections() = environment.options.elections();
  return view;
}

// A view is this node's report on the state of the cluster (see view_service.h). This function
// removes the fields that only authorized clients may see. The MemberList and Status RPCs protect
// the same information. The node's own ID and name are kept because they are not secret: every
// response carries them, even the response to AuthStatus, which requires no authentication.
wire::View ToRestrictedView(wire::View view) {
  wire::Restriction& restriction = *view.mutable_restriction();
  restriction.set_starting(view.starting());
  restriction.set_member_count(static_cast<uint32_t>(view.members_size()));
  for (const wire::Member& member : view.members()) {
    if (member.id() == view.member_id()) restriction.set_non_voting(member.non_voting());
  }
  for (wire::Condition& condition : *view.mutable_conditions()) {
    condition.clear_peer_id();
    condition.clear_shard();
    if (condition.kind() == wire::Condition::PEER_URL_CHANGED) condition.clear_reason();
  }
  if (view.has_shard_stop()) view.mutable_shard_stop()->clear_evidence();
  view.clear_shard_report();
  view.clear_elections();
  view.clear_members();
  view.clear_revision();
  if (view.leader_id() != view.member_id()) view.clear_leader_id();
  if (view.leader_ballot().node() != view.member_id()) view.mutable_leader_ballot()->clear_node();
  return view;
}

}  // namespace

struct ViewService::Views {
  explicit Views(const CallEnvironment& environment)
      : starting(!environment.startup_gate.is_open()),
        full(BuildFullView(environment, starting)),
        restricted(ToRestrictedView(full)),
        state(environment.backend->View()) {}

  // True until the node has completed its first linearizable read. This field must be initialized
  // before `state`, so that `state` is at least as recent as that read whenever `starting` is
  // false.
  const bool starting;
  const wire::View full;
  const wire::View restricted;
  const std::shared_ptr<const kv::ReadView> state;
};

ViewService::ViewService(const CallEnvironment* environment)
    : environment_(*environment), backend_(environment->backend) {}

const wire::View& ViewService::SelectView(const Views& views, const Stream& stream,
                                          StreamState& stream_state) const {
  stream_state.sent_while_starting = views.starting;
  if (const auto& revoked = environment_.options.revoked_certificates;
      revoked != nullptr && HasRevokedCertificate(stream.request_headers(), *revoked->Current())) {
    return views.restricted;
  }
  const Credentials credentials = stream.credentials();
  // Any verified client certificate is accepted, even if its common name is not a user name. A
  // balancer therefore does not need a user account.
  if (!credentials.certificate_name.empty()) return views.full;
  if (views.starting) return views.restricted;
  const kv::AuthStore& auth_store = views.state->auth();
  if (!auth_store.enabled()) return views.full;
  if (stream_state.checked_auth_version != VersionOf(auth_store)) {
    stream_state.checked_auth_version = VersionOf(auth_store);
    const PrincipalResult caller = ResolvePrincipal(credentials, environment_.logins, auth_store);
    if (!caller) stream_state.checked_auth_version.reset();
    stream_state.authenticated = caller && caller->has_value() && !(*caller)->user.empty();
  }
  return stream_state.authenticated ? views.full : views.restricted;
}

// Clients send their passwords to a listed URL, so an ordinary user must not be able to add one.
void ViewService::UpdateDirectory(const Stream& stream, StreamState& stream_state,
                                  const Views& views) const {
  const kv::AuthStore& auth_store = views.state->auth();
  if (!stream_state.balancer_url || views.starting ||
      stream_state.balancer_auth_version == VersionOf(auth_store))
    return;
  stream_state.balancer_auth_version = VersionOf(auth_store);

  bool is_trusted =
      !auth_store.enabled() || environment_.IsTrustedProxy(*stream.client_connection());
  if (!is_trusted) {
    const PrincipalResult caller =
        ResolvePrincipal(stream.credentials(), environment_.logins, auth_store);
    if (!caller) stream_state.balancer_auth_version.reset();
    is_trusted =
        caller && caller->has_value() && IsTrustedAsBalancer(auth_store.FindUser((*caller)->user));
  }
  if (!is_trusted) return environment_.balancers.Remove(&stream);
  environment_.balancers.Add(&stream,
                             {*stream_state.balancer_url, stream.client_connection()->host()});
}

// Releases before 2.2 announce only their URL.
void ViewService::NoteIfUnconfirmed(const Stream& stream, const StreamState& stream_state,
                                    const wire::View& view) const {
  constexpr size_t kMaxNameBytes = 300;
  constexpr absl::Duration kBalancerStartTime = absl::Seconds(10);
  const absl::string_view name = stream.Metadata(etcd::kBalancerNameKey).substr(0, kMaxNameBytes);
  if ((name.empty() && !stream_state.balancer_url) || !stream.Metadata(kClientKey).empty()) return;

  const bool lacks_credentials = view.has_restriction() && !view.restriction().starting();
  const bool may_be_starting = backend_->Now() - stream_state.start_time < kBalancerStartTime;
  if (!name.empty() && !lacks_credentials && may_be_starting)
    return environment_.balancers.RemoveUnconfirmed(&stream);
  environment_.balancers.AddUnconfirmed(
      &stream,
      {EscapeForDisplay(name.empty() ? stream_state.balancer_url->ToString() : std::string(name)),
       stream.client_connection()->host()});
}

void ViewService::PublishTo(Stream& stream, StreamState& stream_state, const Views& views) const {
  UpdateDirectory(stream, stream_state, views);
  wire::View view = SelectView(views, stream, stream_state);
  NoteIfUnconfirmed(stream, stream_state, view);
  const shardpb::ShardState* const shard = views.state->shard_state();
  if (shard == nullptr || view.has_restriction()) {
    stream_state.published_map_version = stream_state.sent_map_version = 0;
  } else {
    view.set_shard_name(shard->name());  // A root without other shards still has a map.
    if (!stream.HasPendingValue())
      stream_state.sent_map_version = stream_state.published_map_version;
    stream_state.published_map_version = shard->map().version();
    if (shard->map().version() != stream_state.sent_map_version)
      *view.mutable_shard_map() = shard->map();
  }
  stream.Publish(std::move(view));
}

std::vector<std::string> ActiveAlarms(const kv::ReadView& state) {
  const kv::ActiveAlarms active = state.alarms().active();
  std::vector<std::string> alarm_names;
  if (active.no_space) alarm_names.push_back("NOSPACE");
  if (active.corrupt) alarm_names.push_back("CORRUPT");
  if (kv::HasStopped(state.shard_state())) alarm_names.push_back("STOPPED");
  return alarm_names;
}

void ViewService::Register(GrpcMethods& methods) {
  methods[etcd::GetMethodInfo(etcd::Method::kWatchView).path] = [this](const GrpcCallArgs& args) {
    return std::make_unique<Stream>(args, this, environment_.CertificateName(args));
  };
}

void ViewService::OnOpen(Stream* stream, const wire::WatchViewRequest& request) {
  const absl::Duration interval =
      request.interval_ms() == 0
          ? kDefaultInterval
          : std::max(absl::Milliseconds(request.interval_ms()), kMinInterval);
  const size_t max_streams = environment_.options.memory.Grow(kMaxStreams);
  absl::MutexLock lock(&mutex_);
  if (shut_down_) {
    stream->End(ToStatus(group::Failure::kStopped));
  } else if (streams_.size() >= max_streams && HasStream(stream->client_connection())) {
    stream->RecordLimit(Limit::kStreams);
    stream->End(absl::ResourceExhaustedError(absl::StrCat("synod: too many view streams (limit ",
                                                          max_streams, "); close unused streams")));
  } else {
    StreamState& stream_state = streams_[{stream->client_connection(), stream}];
    if (const auto url = ParseUrl(stream->Metadata(etcd::kBalancerUrlKey)); url.ok())
      stream_state.balancer_url = *url;
    stream_state.start_time = backend_->Now();
    PublishTo(*stream, stream_state, Views(environment_));
    stream_state.host = stream->client_connection()->host();
    stream_state.interval = interval;
    ++stream_count_by_host_[stream_state.host];
    stream_state.next_send_time = backend_->Now() + EffectiveInterval(stream_state);
  }
}

void ViewService::OnDestroyed(Stream* stream) {
  absl::MutexLock lock(&mutex_);
  const auto removed = streams_.extract({stream->client_connection(), stream});
  if (removed.empty()) return;
  environment_.balancers.Remove(stream);
  environment_.balancers.RemoveUnconfirmed(stream);
  const std::string& host = removed.mapped().host;
  if (--stream_count_by_host_[host] == 0) stream_count_by_host_.erase(host);
}

bool ViewService::HasStream(const ServerConnection* connection) const {
  const auto entry = streams_.lower_bound({connection, nullptr});
  return entry != streams_.end() && entry->first.first == connection;
}

absl::Duration ViewService::EffectiveInterval(const StreamState& stream_state) const {
  const int stream_count = stream_count_by_host_.at(stream_state.host);
  return std::max(stream_state.interval, absl::Seconds(stream_count) / kMaxViewsPerSecondPerHost);
}

absl::Duration ViewService::Publish(bool send_to_all) {
  absl::MutexLock lock(&mutex_);
  const MonotonicTime now = backend_->Now();
  absl::Duration next_delay = absl::InfiniteDuration();
  const bool startup_complete = environment_.startup_gate.is_open();
  std::optional<Views> views;
  for (auto& [key, stream_state] : streams_) {
    const bool must_announce_startup = startup_complete && stream_state.sent_while_starting;
    if (send_to_all || stream_state.next_send_time <= now || must_announce_startup) {
      if (!views) views.emplace(environment_);
      PublishTo(*key.second, stream_state, *views);
      stream_state.next_send_time = now + EffectiveInterval(stream_state);
    }
    next_delay = std::min(next_delay, stream_state.next_send_time - now);
  }
  return std::max(next_delay, kMinInterval);  // Publish() scans all streams, so limit its rate.
}

void ViewService::Shutdown() {
  absl::MutexLock lock(&mutex_);
  shut_down_ = true;
  for (const auto& [key, stream_state] : streams_)
    key.second->End(ToStatus(group::Failure::kStopped));
}

}  // namespace synod::api
