#include <optional>
#include <string>
#include <type_traits>
#include <utility>
#include <variant>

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

// If `balancer_urls` is a valid value of etcd::kClientUrlsKey, it replaces the member's client
// URLs.
void FillMember(const cluster::Member& member, absl::string_view balancer_urls, pb::Member& out) {
  out.set_id(member.id.value());
  out.set_name(member.name);
  for (const std::string& url : member.peer_urls) out.add_peerurls(url);
  if (balancer_urls.empty() || member.client_urls.empty() ||
      !absl::c_all_of(balancer_urls, absl::ascii_isgraph)) {
    for (const std::string& url : member.client_urls) out.add_clienturls(url);
  } else {
    for (const absl::string_view url : absl::StrSplit(balancer_urls, ',', absl::SkipEmpty()))
      out.add_clienturls(std::string(url));
  }
  out.set_islearner(member.non_voting);
}

class MemberListCall final : public UnaryCall<pb::MemberListRequest, pb::MemberListResponse> {
 public:
  using UnaryCall::UnaryCall;

  void Begin() override { reader().Start(request_.linearizable()); }

 private:
  void Read(const kv::ReadView& view) override {
    for (const cluster::Member& member : backend().Status().members)
      FillMember(member, Metadata(etcd::kClientUrlsKey), *response_.add_members());
    FillHeader(kNoRevision, response_.mutable_header());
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
class MemberChangeCall final : public UnaryCall<Request, Response> {
 public:
  using UnaryCall<Request, Response>::UnaryCall;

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
    const absl::string_view balancer_urls = this->Metadata(etcd::kClientUrlsKey);
    for (const cluster::Member& member : outcome.members) {
      FillMember(member, balancer_urls, *this->response_.add_members());
      if constexpr (std::is_same_v<Response, pb::MemberAddResponse>) {
        if (member.id == outcome.added_id)
          FillMember(member, balancer_urls, *this->response_.mutable_member());
      }
    }
    this->FillHeader(kNoRevision, this->response_.mutable_header());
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
