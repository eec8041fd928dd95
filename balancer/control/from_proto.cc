#include "balancer/control/from_proto.h"

#include <algorithm>
#include <utility>

#include "absl/algorithm/container.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "common/base/utf8.h"
#include "common/net/url.h"

namespace synod::balancer {
namespace {

// Extracts the cause from the end of the error message. gRPC connection errors have the form
// "failed to connect to all addresses; last error: UNKNOWN: ipv4:...: <cause>".
std::string RootCause(const grpc::Status& status) {
  const std::string message = status.error_message();
  const size_t colon = message.rfind(": ");
  return colon == std::string::npos ? message : message.substr(colon + 2);
}

}  // namespace

NodeView FromProto(const cluster::v1::View& message) {
  NodeView view;
  view.cluster_id = message.cluster_id();
  view.cluster_uuid = ClusterUuid::Parse(message.cluster_uuid()).value_or(ClusterUuid());
  view.member_id = message.member_id();
  view.name = message.name();
  view.release = message.release();
  view.commit = message.commit();
  for (const cluster::v1::Member& member_proto : message.members()) {
    Member member;
    member.id = member_proto.id();
    member.name = member_proto.name();
    member.non_voting = member_proto.non_voting();
    for (const std::string& text : member_proto.client_urls()) {
      const auto url = ParseUrl(text);
      if (url.ok()) member.client_addresses.push_back(url->address.ToString());
    }
    view.members.push_back(std::move(member));
  }
  view.configuration_version = message.configuration_version();
  view.leader_id = message.leader_id();
  view.leader_ballot = {message.leader_ballot().round(), message.leader_ballot().node()};
  view.applied_slot = message.applied_slot();
  view.quorum_contact_age = absl::Milliseconds(message.quorum_contact_age_ms());
  if (message.has_load()) {
    view.cpu_utilization = message.load().cpu_utilization();
    view.requests_per_second = message.load().requests_per_second();
    view.errors_per_second = message.load().errors_per_second();
  }
  for (const char* alarm : {"NOSPACE", "CORRUPT", "STOPPED"}) {
    if (absl::c_linear_search(message.alarms(), alarm)) view.alarms.push_back(alarm);
  }
  view.diverged_members.assign(message.diverged_members().begin(),
                               message.diverged_members().end());
  if (message.has_restriction()) {
    constexpr uint32_t kMaxMemberCount = 256;
    view.restriction = {message.restriction().non_voting(),
                        std::min(message.restriction().member_count(), kMaxMemberCount),
                        message.restriction().starting()};
  }
  if (message.has_settings_version()) view.settings_version = message.settings_version();
  view.auth_enabled = message.auth_enabled();
  view.shard_name = message.shard_name();
  if (message.has_shard_report())
    view.shard_report = std::make_shared<sharding::v1::Report>(message.shard_report());
  return view;
}

bool IndicatesUnreachable(const grpc::Status& status) {
  // CANCELLED is normal, because a server cancels its streams when it shuts down.
  const bool closed_normally = status.ok() || status.error_code() == grpc::StatusCode::CANCELLED;
  return !closed_normally && !RootCause(status).empty();
}

std::string DescribeError(const grpc::Status& status) {
  if (!IndicatesUnreachable(status)) return "the connection was closed";
  const std::string cause = RootCause(status);
  return absl::StrCat("cannot be reached: ", IsUtf8(cause) ? cause : absl::CHexEscape(cause));
}

}  // namespace synod::balancer
