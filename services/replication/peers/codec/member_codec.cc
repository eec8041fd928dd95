#include "services/replication/peers/codec/member_codec.h"

#include <algorithm>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "common/net/url.h"

namespace synod::peers {
namespace {

constexpr size_t kMaxMemberNameBytes = 255;

template <class Urls>
std::vector<std::string> ToVector(const Urls& urls) {
  return {urls.begin(), urls.end()};
}

class ChangeEncoder {
 public:
  explicit ChangeEncoder(paxos::v1::ChangeMembersRequest& out) : out_(out) {}

  void operator()(const cluster::AddMember& change) {
    auto* out = out_.mutable_add();
    out->mutable_peer_urls()->Assign(change.peer_urls.begin(), change.peer_urls.end());
    out->set_non_voting(change.non_voting);
  }
  void operator()(const cluster::RemoveMember& change) {
    out_.set_remove_id(change.id.value());
    for (const NodeId id : change.kept_voters) out_.add_kept_voters(id.value());
  }
  void operator()(const cluster::UpdateMember& change) {
    auto* out = out_.mutable_update();
    out->set_id(change.id.value());
    out->mutable_peer_urls()->Assign(change.peer_urls.begin(), change.peer_urls.end());
  }
  void operator()(const cluster::PromoteMember& change) { out_.set_promote_id(change.id.value()); }
  void operator()(const cluster::JoinMember& change) {
    EncodeJoinMember(change, *out_.mutable_join());
  }

 private:
  paxos::v1::ChangeMembersRequest& out_;
};

}  // namespace

void EncodeMember(const cluster::Member& member, cluster::v1::Member& out) {
  out.set_id(member.id.value());
  out.set_name(member.name);
  out.mutable_peer_urls()->Assign(member.peer_urls.begin(), member.peer_urls.end());
  out.mutable_client_urls()->Assign(member.client_urls.begin(), member.client_urls.end());
  out.set_non_voting(member.non_voting);
  out.set_min_cluster_version(member.supported_versions.min);
  out.set_max_cluster_version(member.supported_versions.max);
}

cluster::Member DecodeMember(const cluster::v1::Member& in) {
  return {NodeId(in.id()),          in.name(),
          ToVector(in.peer_urls()), ToVector(in.client_urls()),
          in.non_voting(),          {in.min_cluster_version(), in.max_cluster_version()}};
}

void EncodeJoinMember(const cluster::JoinMember& member, paxos::v1::JoinMember& out) {
  out.set_id(member.id.value());
  out.set_name(member.name);
  out.mutable_peer_urls()->Assign(member.peer_urls.begin(), member.peer_urls.end());
  out.set_non_voting(member.non_voting);
  out.set_replaced_id(member.replaced_id.value());
}

absl::StatusOr<cluster::JoinMember> DecodeJoinMember(const paxos::v1::JoinMember& in) {
  if (in.id() == 0) return absl::InvalidArgumentError("the member ID is zero");
  if (in.name().empty() || in.name().size() > kMaxMemberNameBytes) {
    return absl::InvalidArgumentError(absl::StrCat("the member name is ", in.name().size(),
                                                   " bytes long; it must have 1 to ",
                                                   kMaxMemberNameBytes, " bytes"));
  }
  // The name must be usable in --initial-cluster and `member prune --keep`, and safe to print.
  if (std::ranges::any_of(in.name(),
                          [](char c) { return absl::ascii_iscntrl(c) || c == ',' || c == '='; })) {
    return absl::InvalidArgumentError(
        "the member name contains a comma, an equal sign or a control character");
  }
  ASSIGN_OR_RETURN(auto urls, NormalizePeerUrls(ToVector(in.peer_urls())));
  return cluster::JoinMember{NodeId(in.id()), in.name(), std::move(urls), in.non_voting(),
                             NodeId(in.replaced_id())};
}

void EncodeMemberChange(const cluster::MemberChange& change, paxos::v1::ChangeMembersRequest& out) {
  std::visit(ChangeEncoder(out), change);
}

absl::StatusOr<cluster::MemberChange> DecodeMemberChange(
    const paxos::v1::ChangeMembersRequest& in) {
  using Request = paxos::v1::ChangeMembersRequest;
  switch (in.change_case()) {
    case Request::kAdd: {
      ASSIGN_OR_RETURN(auto urls, NormalizePeerUrls(ToVector(in.add().peer_urls())));
      return cluster::AddMember{std::move(urls), in.add().non_voting()};
    }
    case Request::kRemoveId: {
      cluster::RemoveMember removal{NodeId(in.remove_id())};
      for (const uint64_t id : in.kept_voters()) removal.kept_voters.push_back(NodeId(id));
      return removal;
    }
    case Request::kUpdate: {
      ASSIGN_OR_RETURN(auto urls, NormalizePeerUrls(ToVector(in.update().peer_urls())));
      return cluster::UpdateMember{NodeId(in.update().id()), std::move(urls)};
    }
    case Request::kPromoteId:
      return cluster::PromoteMember{NodeId(in.promote_id())};
    case Request::kJoin: {
      ASSIGN_OR_RETURN(auto member, DecodeJoinMember(in.join()));
      return member;
    }
    case Request::CHANGE_NOT_SET:
      break;
  }
  return absl::InvalidArgumentError("the member change is missing or has an unknown type");
}

void EncodeMemberOutcome(const cluster::MemberOutcome& outcome,
                         paxos::v1::ChangeMembersResponse& out) {
  out.set_failure(static_cast<uint32_t>(outcome.failure));
  out.set_detail(outcome.detail);
  out.set_rejection(static_cast<uint32_t>(outcome.rejection));
  out.set_added_id(outcome.added_id.value());
  for (const cluster::Member& member : outcome.members) EncodeMember(member, *out.add_members());
}

cluster::MemberOutcome DecodeMemberOutcome(const paxos::v1::ChangeMembersResponse& in) {
  if (in.failure() > static_cast<uint32_t>(group::Failure::kTimeoutNotApplied) ||
      in.rejection() > static_cast<uint32_t>(cluster::MemberRejection::kNotVerified)) {
    return {group::Failure::kTimeout, cluster::MemberRejection::kNone, {}, {}};  // Outcome unknown.
  }
  cluster::MemberOutcome outcome;
  outcome.failure = static_cast<group::Failure>(in.failure());
  outcome.detail = in.detail();
  outcome.rejection = static_cast<cluster::MemberRejection>(in.rejection());
  outcome.added_id = NodeId(in.added_id());
  for (const cluster::v1::Member& member : in.members()) {
    outcome.members.push_back(DecodeMember(member));
  }
  return outcome;
}

}  // namespace synod::peers
