#include "services/tools/ctl/client/survey.h"

#include <algorithm>
#include <future>
#include <set>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/strip.h"
#include "absl/time/clock.h"
#include "common/base/status_macros.h"
#include "common/diagnosis/diagnose.h"
#include "common/diagnosis/roster.h"
#include "synod/cluster/v1/cluster.grpc.pb.h"

namespace synod::ctl {
namespace {

using diagnosis::Observation;

using ObservationMap = std::map<std::string, Observation>;

// Bounds the number of threads, because the member lists come from the network.
constexpr size_t kMaxSurveyedMembers = 256;
// A node that has had no contact with a quorum for this long cannot authenticate a user.
constexpr uint64_t kMaxContactAgeForLoginMs = 2000;

absl::StatusOr<Observation> ObserveAddress(const Session& session, const std::string& address) {
  const auto channel = session.Dial(address);
  auto view = FetchFullestView(session, channel);
  if (view.ok()) {
    return Observation{.address = address,
                       .view = std::make_shared<cluster::v1::View>(*std::move(view))};
  }
  // Without a user, the error comes from some other gRPC service behind a generic balancer.
  if (absl::IsUnauthenticated(view.status()) && session.has_user()) return view.status();
  return Observation{.address = address,
                     .state = Observation::State::kUnreachable,
                     .reason = std::string(view.status().message()),
                     .is_silent = !channel.ok()};
}

// Observes the addresses that are not in `observations` yet.
absl::Status ObserveAll(const Session& session, const std::set<std::string>& addresses,
                        ObservationMap& observations) {
  std::vector<std::future<absl::StatusOr<Observation>>> results;
  for (const std::string& address : addresses) {
    if (observations.contains(address)) continue;
    results.push_back(std::async(std::launch::async, ObserveAddress, std::cref(session), address));
  }
  for (auto& result : results) {
    ASSIGN_OR_RETURN(const Observation observation, result.get());
    observations[observation.address] = observation;
  }
  return absl::OkStatus();
}

std::set<std::string> ListedAddresses(const ObservationMap& observations) {
  std::set<std::string> addresses;
  for (const auto& [address, observation] : observations) {
    if (observation.current_view() == nullptr) continue;
    for (const cluster::v1::Member& member : observation.view->members()) {
      if (member.client_urls().empty() || addresses.size() == kMaxSurveyedMembers) continue;
      addresses.emplace(absl::StripPrefix(member.client_urls(0), "http://"));
    }
  }
  return addresses;
}

// Returns the certificate conditions of an endpoint that may be a balancer. If the endpoint is just
// another address of a node, its view already contains them, and the result is empty.
std::vector<cluster::v1::Condition> EndpointCertificates(const Session& session,
                                                         const Observation& endpoint) {
  const absl::StatusOr<std::string> body = session.FetchHttp(endpoint.address, "/certificates");
  if (!body.ok()) return {};
  auto conditions = diagnosis::CertificateConditions(ParseExpiries(*body), absl::Now());
  std::erase_if(conditions, [&](const cluster::v1::Condition& condition) {
    return std::ranges::any_of(endpoint.view->conditions(), [&](const auto& reported) {
      constexpr double kToleranceSeconds = 60;
      return reported.flag() == condition.flag() &&
             std::abs(reported.value() - condition.value()) < kToleranceSeconds;
    });
  });
  return conditions;
}

}  // namespace

absl::StatusOr<cluster::v1::View> FetchView(
    const Session& session, const absl::StatusOr<std::shared_ptr<grpc::Channel>>& channel) {
  if (!channel.ok()) return channel.status();
  const auto context = session.NewContext();
  const auto stub = cluster::v1::Cluster::NewStub(*channel);
  const auto reader = stub->WatchView(context.get(), {});
  cluster::v1::View view;
  if (reader->Read(&view)) {
    context->TryCancel();
    return view;
  }
  RETURN_IF_ERROR(ToAbslStatus(reader->Finish()));
  return absl::UnimplementedError("the server sent no cluster view");
}

absl::StatusOr<cluster::v1::View> FetchFullestView(
    const Session& session, const absl::StatusOr<std::shared_ptr<grpc::Channel>>& channel) {
  auto view = FetchView(session, channel);
  if (!view.ok() || !view->has_restriction() || view->restriction().starting() ||
      view->quorum_contact_age_ms() > kMaxContactAgeForLoginMs || !session.has_user()) {
    return view;
  }
  const absl::Status status = session.Authenticate(*channel);
  if (absl::IsUnauthenticated(status)) return status;
  return status.ok() ? FetchView(session, channel) : view;
}

absl::Status CheckUnrestricted(const cluster::v1::View& view) {
  if (!view.has_restriction()) return absl::OkStatus();
  return view.restriction().starting()
             ? absl::UnavailableError("the node is still starting; retry or use another endpoint")
             : absl::UnauthenticatedError("authentication is enabled; set --user");
}

absl::Status CheckUnrestricted(const Session& session, const cluster::v1::View& view) {
  if (view.has_restriction() && !view.restriction().starting() && session.has_user())
    return absl::UnavailableError("cannot log in, which requires a quorum");
  return CheckUnrestricted(view);
}

absl::Status CheckReachedAll(const diagnosis::Evidence& evidence) {
  const diagnosis::Roster roster = diagnosis::BuildRoster(evidence);
  std::vector<std::string> missing;
  for (const diagnosis::RosterEntry& member : roster.members) {
    if (member.view() == nullptr) missing.push_back(member.name);
  }
  for (const Observation* observation : roster.unused) {
    if (observation->is_silent) missing.push_back(observation->address);
  }
  if (!missing.empty())
    return absl::UnavailableError("no response from " + absl::StrJoin(missing, ", "));
  for (const diagnosis::RosterEntry& member : roster.members) {
    if (!member.Conditions(cluster::v1::Condition::DROPPED_OUT).empty())
      return absl::UnavailableError(member.name + " has dropped out, so its data is out of date");
  }
  if (roster.members.empty()) return absl::UnavailableError("no member has responded");
  if (roster.unlisted_count == 0) return absl::OkStatus();
  return absl::UnavailableError(absl::StrCat(
      roster.unlisted_count, " of ", roster.unlisted_count + roster.members.size(),
      " members are not listed; that requires --user, a quorum and a node that has started"));
}

absl::StatusOr<diagnosis::Evidence> Survey::Run() {
  const std::set<std::string> endpoints(session_.endpoints().begin(), session_.endpoints().end());
  std::set<std::string> members;
  for (const auto& [address, observation] : members_) members.insert(address);
  std::set<std::string> addresses = endpoints;
  addresses.insert(members.begin(), members.end());

  // A member may know addresses that the endpoints do not, which takes a third round.
  ObservationMap observations;
  for (int round = 0; round < 3; ++round) {
    RETURN_IF_ERROR(ObserveAll(session_, addresses, observations));
    addresses = ListedAddresses(observations);
  }
  if (!addresses.empty()) members = addresses;

  diagnosis::Evidence evidence;
  evidence.must_cover_all_members = true;
  for (const std::string& endpoint : endpoints) {
    if (members.contains(endpoint)) continue;
    const Observation& observation = evidence.observations.emplace_back(observations[endpoint]);
    if (observation.view == nullptr) continue;
    evidence.other_conditions[endpoint] = EndpointCertificates(session_, observation);
  }
  ObservationMap previous = std::exchange(members_, {});
  for (auto& [address, observation] : observations) {
    if (!members.contains(address)) continue;
    if (observation.view == nullptr) observation.view = previous[address].view;
    evidence.observations.push_back(members_[address] = observation);
  }
  return evidence;
}

}  // namespace synod::ctl
