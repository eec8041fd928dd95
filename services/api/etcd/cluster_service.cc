#include <optional>
#include <string>
#include <type_traits>
#include <utility>
#include <variant>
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

// A call whose response lists the members.
template <class Request, class Response>
class MembershipCall : public UnaryCall<Request, Response> {
 public:
  using UnaryCall<Request, Response>::UnaryCall;

 protected:
  void FillResponse(const std::vector<cluster::Member>& members, NodeId leader) {
    FillMembers(
        members, leader,
        BalancerUrls(this->Metadata(etcd::kClientUrlsKey), this->Metadata(etcd::kBalancerUrlKey),
                     this->connection(), this->environment().balancers),
        *this->response_.mutable_members());
    this->FillHeader(kNoRevision, this->response_.mutable_header());
  }
};

class MemberListCall final : public MembershipCall<pb::MemberListRequest, pb::MemberListResponse> {
 public:
  using MembershipCall::MembershipCall;

  void Begin() override { reader().Start(request_.linearizable()); }

 private:
  void Read(const kv::ReadView& view) override {
    const cluster::NodeStatus status = backend().Status();
    FillResponse(status.members, status.leader);
    Complete(view.revision());
  }
  kv::RequiredAccess RequiredAccess() const override {
    return kv::RequiredAccessFor(kv::ListMembersAction());
  }
};

// Converts a request to a membership change. Returns nullopt if the peer URLs are invalid.
std::optional<cluster::MemberChange> ToMemberChange(const pb::MemberAddRequest& request) {
  auto urls = NormalizePeerUrls({request.peerurls().begin(), request.peerurls().end()});
  if (!urls.ok()) return std::nullopt;
  return cluster::AddMember{*std::move(urls), request.islearner()};
}
std::optional<cluster::MemberChange> ToMemberChange(const pb::MemberRemoveRequest& request) {
  return cluster::RemoveMember{NodeId(request.id())};
}
std::optional<cluster::MemberChange> ToMemberChange(const pb::MemberUpdateRequest& request) {
  auto urls = NormalizePeerUrls({request.peerurls().begin(), request.peerurls().end()});
  if (!urls.ok()) return std::nullopt;
  return cluster::UpdateMember{NodeId(request.id()), *std::move(urls)};
}
std::optional<cluster::MemberChange> ToMemberChange(const pb::MemberPromoteRequest& request) {
  return cluster::PromoteMember{NodeId(request.id())};
}

// Handles MemberAdd, MemberRemove, MemberUpdate and MemberPromote.
template <class Request, class Response>
class MemberChangeCall final : public MembershipCall<Request, Response> {
 public:
  using MembershipCall<Request, Response>::MembershipCall;

  void Begin() override {
    change_ = ToMemberChange(this->request_);
    if (!change_) return this->Fail(ToStatus(errors::kMemberBadUrls));
    if (auto* removal = std::get_if<cluster::RemoveMember>(&*change_)) {
      const absl::string_view list = this->Metadata(etcd::kKeptVotersKey);
      for (const absl::string_view text : absl::StrSplit(list, ',', absl::SkipEmpty())) {
        uint64_t id = 0;
        if (!absl::SimpleAtoi(text, &id)) {
          return this->Fail(
              absl::InvalidArgumentError("synod: synod-kept-voters must list decimal member IDs"));
        }
        removal->kept_voters.push_back(NodeId(id));
      }
    }
    this->reader().Authorize(/*linearizable=*/true);
  }

 private:
  void OnAuthorized() override {
    this->backend().ChangeMembers(*std::move(change_), this->deadline().value(),
                                  [this](cluster::MemberOutcome outcome) { OnChanged(outcome); });
  }

  void OnChanged(const cluster::MemberOutcome& outcome) {
    if (outcome.failure != group::Failure::kNone) return this->FailWith(outcome.failure);
    if (outcome.rejection == cluster::MemberRejection::kTooManyNonVoting)
      this->RecordLimit(Limit::kMembers);
    if (outcome.rejection != cluster::MemberRejection::kNone) {
      if (!outcome.detail.empty())
        return this->Fail(absl::AbortedError("synod: " + outcome.detail));
      return this->Fail(ToStatus(outcome.rejection));
    }
    this->FillResponse(outcome.members, this->backend().Status().leader);
    if constexpr (std::is_same_v<Response, pb::MemberAddResponse>) {
      for (const pb::Member& member : this->response_.members()) {
        if (member.id() == outcome.added_id.value()) *this->response_.mutable_member() = member;
      }
    }
    this->Complete(this->backend().View()->revision());
  }

  std::optional<cluster::MemberChange> change_;
};

}  // namespace

// Even if MemberAdd requests a voting member, the new member starts as a learner. Once it has
// caught up, it is promoted automatically (see member_change.h).
void RegisterClusterService(const CallRegistry& calls) {
  using enum Method;
  calls.Add<MemberListCall>(kMemberList);
  calls.Add<MemberChangeCall<pb::MemberAddRequest, pb::MemberAddResponse>>(kMemberAdd);
  calls.Add<MemberChangeCall<pb::MemberRemoveRequest, pb::MemberRemoveResponse>>(kMemberRemove);
  calls.Add<MemberChangeCall<pb::MemberUpdateRequest, pb::MemberUpdateResponse>>(kMemberUpdate);
  calls.Add<MemberChangeCall<pb::MemberPromoteRequest, pb::MemberPromoteResponse>>(kMemberPromote);
}

}  // namespace synod::api
