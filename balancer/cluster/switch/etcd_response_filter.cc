#include "balancer/cluster/switch/etcd_response_filter.h"

#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "balancer/cluster/switch/switch_stage.h"
#include "common/etcd/metadata.h"
#include "common/grpc/message_reader.h"
#include "etcd/cluster.pb.h"

namespace synod::balancer {

bool ParseUnaryMessage(absl::string_view frame, google::protobuf::MessageLite& message) {
  return frame.size() >= kGrpcPrefixBytes && frame.front() == '\0' &&
         message.ParseFromString(std::string(frame.substr(kGrpcPrefixBytes)));
}

// etcd cannot replay a response.
bool EtcdResponseFilter::ContinueAfterReset() {
  return !stage_.is_active() && relay_.ContinueAfterReset();
}

void EtcdResponseFilter::OnRequestSent() {
  if (stage_.is_active()) stage_.ReadQueueKey();
  relay_.OnRequestSent();
}

void EtcdResponseFilter::PrepareRetry() {
  held_headers_.reset();
  member_list_.clear();
  held_renewals_.clear();
  held_trailers_.reset();
  relay_.PrepareRetry();
}

void EtcdResponseFilter::ReleaseHeaders() {
  if (held_headers_)
    relay_.OnResponseHeaders(*std::exchange(held_headers_, std::nullopt), /*end_stream=*/false);
}

bool EtcdResponseFilter::ReleaseProvenRenewals() {
  if (held_renewals_.empty() || held_renewals_.front().first > stage_.usable_until()) return false;

  std::string bytes;
  std::erase_if(held_renewals_, [&](const auto& renewal) {
    const bool is_proven = renewal.first <= stage_.usable_until();
    if (is_proven) bytes += renewal.second;
    return is_proven;
  });
  relay_.OnResponseData(bytes);
  if (!held_renewals_.empty()) return true;

  stage_.StopWaiting();
  if (!held_trailers_) return true;
  OnResponseEnd(*std::exchange(held_trailers_, std::nullopt));
  OnBackendDone(/*failure=*/nullptr);
  return true;
}

void EtcdResponseFilter::OnResponseHeaders(HeaderList&& headers, bool end_stream) {
  if (end_stream) {
    stage_.Finish();
  } else if (stage_.is_active() && !stage_.is_stream()) {
    held_headers_ = std::move(headers);
    return;
  }
  relay_.OnResponseHeaders(std::move(headers), end_stream);
}

// Clients that follow the member list must find the balancer there, and nothing else. As in the
// list of a node, only one member has its URLs.
bool EtcdResponseFilter::ReleaseMemberList() {
  etcdserverpb::MemberListResponse list;
  if (!ParseUnaryMessage(std::exchange(member_list_, {}), list)) {
    call_.Fail({.reason = "cannot read etcd's member list", .advice = "do not compress the call"});
    return false;
  }
  const std::vector<std::string> urls =
      absl::StrSplit(call_.request_headers().Get(etcd::kClientUrlsKey), ',', absl::SkipEmpty());
  for (etcdserverpb::Member& member : *list.mutable_members()) {
    member.clear_clienturls();
    if (member.id() == list.header().member_id())
      member.mutable_clienturls()->Assign(urls.begin(), urls.end());
  }
  ReleaseHeaders();
  relay_.OnResponseData(GrpcFrame(list));
  return true;
}

void EtcdResponseFilter::OnResponseData(absl::string_view bytes) {
  if (!stage_.is_active()) return relay_.OnResponseData(bytes);
  if (stage_.method() == etcd::Method::kMemberList) return absl::StrAppend(&member_list_, bytes);
  ReleaseHeaders();
  // Synod restarts each lease at the commit, which covers only the renewals that were sent earlier.
  if (stage_.method() != etcd::Method::kLeaseKeepAlive ||
      (held_renewals_.empty() && stage_.Now() <= stage_.usable_until()))
    return relay_.OnResponseData(bytes);
  held_renewals_.emplace_back(stage_.Now(), bytes);
  stage_.AwaitProof();
}

void EtcdResponseFilter::OnResponseEnd(HeaderList&& trailers) {
  if (!held_renewals_.empty()) {
    call_.Cancel(CallResult::kCancelled, NGHTTP2_NO_ERROR);
    held_trailers_ = std::move(trailers);
    return;
  }
  if (!member_list_.empty() && !ReleaseMemberList()) return;
  stage_.Finish();
  ReleaseHeaders();
  relay_.OnResponseEnd(std::move(trailers));
}

void EtcdResponseFilter::OnBackendDone(const CallFailure* failure) {
  stage_.Finish();
  relay_.OnBackendDone(failure);
}

}  // namespace synod::balancer
