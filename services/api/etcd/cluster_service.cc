#include <string>
#include <type_traits>
#include <utility>
#include <vector>

#include "absl/algorithm/container.h"
#include "absl/strings/ascii.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
#include "common/etcd/metadata.h"
#include "common/net/url.h"
#include "etcd/cluster.pb.h"
#include "services/api/call/call.h"
#include "services/api/etcd/etcd_services.h"
#include "services/api/wire/error_table.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;

// As in etcd, the headers of membership responses carry no revision.
constexpr kv::Revision kNoRevision = 0;

// Returns the URLs that replace the members' client URLs, or none if the caller is not a balancer.
std::vector<std::string> BalancerUrls(absl::string_view client_urls, absl::string_view listen_url,
                                      const ServerConnection& connection,
                                      const BalancerDirectory& directory) {
  if (!absl::c_all_of(client_urls, absl::ascii_isgraph)) return {};
  std::vector<std::string> urls = absl::StrSplit(client_urls, ',', absl::SkipEmpty());
  if (urls.empty()) return urls;
  const absl::StatusOr<Url> caller_url = ParseUrl(listen_url);
  const absl::StatusOr<Url> client_url = ParseUrl(urls.front());
  if (!caller_url.ok() || !client_url.ok()) return urls;
  for (const std::string& url :
       directory.OtherUrls({*caller_url, connection.host()}, *client_url)) {
    if (!absl::c_linear_search(urls, url)) urls.push_back(url);
  }
  return urls;
}

// Returns the member that is listed with the balancers' URLs. Clients ignore learners and members
// without a name. The leader is preferred, because calls such as Status reach it at these URLs.
NodeId MemberForBalancers(const std::vector<cluster::Member>& members, NodeId leader) {
  NodeId chosen;
  for (const cluster::Member& member : members) {
    if (!member.non_voting && !member.name.empty() && (!chosen || member.id == leader))
      chosen = member.id;
  }
  return chosen;
}

// Tools take each client URL for a way to one member. If every member had the balancers' URLs, they
// would report on members that they have not reached, so the other members have no URL.
void FillMembers(const std::vector<cluster::Member>& members, NodeId leader,
                 const std::vector<std::string>& balancer_urls,
                 google::protobuf::RepeatedPtrField<pb::Member>& list) {
  const NodeId member_for_balancers = MemberForBalancers(members, leader);
  for (const cluster::Member& member : members) {
    pb::Member& out = *list.Add();
    out.set_id(member.id.value());
    out.set_name(member.name);
    out.set_islearner(member.non_voting);
    out.mutable_peerurls()->Assign(member.peer_urls.begin(), member.peer_urls.end());
    if (balancer_urls.empty()) {
      out.mutable_clienturls()->Assign(member.client_urls.begin(), member.client_urls.end());
    } else if (member.id == member_for_balancers) {
      out.mutable_clienturls()->Assign(balancer_urls.begin(), balancer_urls.end());
    }
  }
}

template <class Response>
Response ListOfMembers(const Call& call, const std::vector<cluster::Member>& members,
                       NodeId leader) {
  Response response;
  FillMembers(
      members, leader,
      BalancerUrls(call.Metadata(etcd::kClientUrlsKey), call.Metadata(etcd::kBalancerUrlKey),
                   call.connection(), call.environment().balancers),
      *response.mutable_members());
  call.FillHeader(kNoRevision, response.mutable_header());
  return response;
}

void MemberList(Call& call, const pb::MemberListRequest& request) {
  const ReadOptions options{.access = kv::RequiredAccessFor(kv::ListMembersAction()),
                            .linearizable = request.linearizable()};
  call.Read(options, [&call](const kv::ReadView& view) {
    const cluster::NodeStatus status = call.backend().Status();
    const std::vector<cluster::Member> members = call.Metadata(etcd::kListRemovedKey) == "true"
                                                     ? call.options().removed_members()
                                                     : status.members;
    call.Complete(ListOfMembers<pb::MemberListResponse>(call, members, status.leader),
                  view.revision());
  });
}

template <class Response>
void RespondToMemberChange(Call& call, const cluster::MemberOutcome& outcome) {
  if (outcome.failure != group::Failure::kNone) return call.FailWith(outcome.failure);
  if (outcome.rejection == cluster::MemberRejection::kTooManyNonVoting)
    call.RecordLimit(Limit::kMembers);
  if (outcome.rejection != cluster::MemberRejection::kNone) {
    return call.Fail(outcome.detail.empty() ? ToStatus(outcome.rejection)
                                            : absl::AbortedError("synod: " + outcome.detail));
  }

  auto response = ListOfMembers<Response>(call, outcome.members, call.backend().Status().leader);
  if constexpr (std::is_same_v<Response, pb::MemberAddResponse>) {
    for (const pb::Member& member : response.members()) {
      if (member.id() == outcome.added_id.value()) *response.mutable_member() = member;
    }
  }
  call.Complete(response, call.backend().View()->revision());
}

// The state machine does not authorize membership changes, so the check is linearizable.
template <class Response>
void ChangeMembers(Call& call, const cluster::MemberChange& change) {
  call.Authorize({.access = AdminAccess()}, [&call, change] {
    call.backend().ChangeMembers(change, call.deadline().value(),
                                 [&call](const cluster::MemberOutcome& outcome) {
                                   RespondToMemberChange<Response>(call, outcome);
                                 });
  });
}

// Even if the request is for a voting member, the new member starts as a learner. Once it has
// caught up, it is promoted automatically (see member_change.h).
void MemberAdd(Call& call, const pb::MemberAddRequest& request) {
  auto urls = NormalizePeerUrls({request.peerurls().begin(), request.peerurls().end()});
  if (!urls.ok()) return call.Fail(ToStatus(etcd::Error::kMemberBadUrls));
  ChangeMembers<pb::MemberAddResponse>(call,
                                       cluster::AddMember{*std::move(urls), request.islearner()});
}

void AuditMemberAdd(const pb::MemberAddRequest& request, AuditDetails& details) {
  details.AddUrls("peer_urls", request.peerurls());
  details.AddFlag("learner", request.islearner());
}

void MemberRemove(Call& call, const pb::MemberRemoveRequest& request) {
  cluster::RemoveMember removal{NodeId(request.id())};
  const absl::string_view kept_voters = call.Metadata(etcd::kKeptVotersKey);
  for (const absl::string_view text : absl::StrSplit(kept_voters, ',', absl::SkipEmpty())) {
    uint64_t id = 0;
    if (!absl::SimpleAtoi(text, &id)) {
      return call.Fail(
          absl::InvalidArgumentError("synod: synod-kept-voters must list decimal member IDs"));
    }
    removal.kept_voters.push_back(NodeId(id));
  }
  ChangeMembers<pb::MemberRemoveResponse>(call, removal);
}

void MemberUpdate(Call& call, const pb::MemberUpdateRequest& request) {
  auto urls = NormalizePeerUrls({request.peerurls().begin(), request.peerurls().end()});
  if (!urls.ok()) return call.Fail(ToStatus(etcd::Error::kMemberBadUrls));
  ChangeMembers<pb::MemberUpdateResponse>(
      call, cluster::UpdateMember{NodeId(request.id()), *std::move(urls)});
}

void AuditMemberUpdate(const pb::MemberUpdateRequest& request, AuditDetails& details) {
  details.AddMember(request.id());
  details.AddUrls("peer_urls", request.peerurls());
}

void MemberPromote(Call& call, const pb::MemberPromoteRequest& request) {
  ChangeMembers<pb::MemberPromoteResponse>(call, cluster::PromoteMember{NodeId(request.id())});
}

template <class Request>
void AuditMemberId(const Request& request, AuditDetails& details) {
  details.AddMember(request.id());
}

}  // namespace

void RegisterClusterService(const CallRegistry& calls) {
  using enum Method;
  calls.Add(kMemberList, MemberList);
  calls.Add(kMemberAdd, MemberAdd, {.audit = AuditMemberAdd});
  calls.Add(kMemberRemove, MemberRemove, {.audit = AuditMemberId});
  calls.Add(kMemberUpdate, MemberUpdate, {.audit = AuditMemberUpdate});
  calls.Add(kMemberPromote, MemberPromote, {.audit = AuditMemberId});
}

}  // namespace synod::api
