#include "services/tools/ctl/client/lease_renewer.h"

#include <algorithm>
#include <memory>

#include "absl/time/clock.h"
#include "common/base/status_macros.h"
#include "etcd/lease.grpc.pb.h"

namespace synod::ctl {
namespace {

namespace pb = etcdserverpb;

absl::StatusOr<pb::LeaseKeepAliveResponse> SendKeepAlive(
    const Session& session, const absl::StatusOr<std::shared_ptr<grpc::Channel>>& channel,
    int64_t lease, absl::Duration timeout) {
  if (!channel.ok()) return channel.status();
  pb::LeaseKeepAliveRequest request;
  request.set_id(lease);
  pb::LeaseKeepAliveResponse response;
  bool got_response = false;
  const auto attempt = [&](const std::shared_ptr<grpc::Channel>& connection) {
    const auto context = session.NewContext();
    context->set_deadline(absl::ToChronoTime(absl::Now() + timeout));
    const auto stream = pb::Lease::NewStub(connection)->LeaseKeepAlive(context.get());
    got_response = stream->Write(request) && stream->WritesDone() && stream->Read(&response);
    return ToAbslStatus(stream->Finish());
  };
  RETURN_IF_ERROR(session.CallWithTokenRefresh(*channel, attempt));
  if (!got_response) return absl::UnavailableError("keep-alive stream ended without a response");
  return response;
}

}  // namespace

LeaseRenewer::LeaseRenewer(const Session* session, int64_t lease, absl::Duration ttl,
                           MonotonicTime grant_time)
    : session_(*session), lease_(lease), ttl_(ttl), expiry_(grant_time + ttl) {}

absl::StatusOr<pb::LeaseKeepAliveResponse> LeaseRenewer::Renew() {
  // Reconnect for every renewal, so that an unreachable member is detected within the dial timeout.
  // A request on an existing connection would fail only after the longer command timeout.
  const auto channel = session_.ConnectStartingAt(&endpoint_index_);
  const MonotonicTime send_time = clock_.Monotonic();
  auto response = SendKeepAlive(session_, channel, lease_, RenewalTimeout());
  last_renewal_failed_ = !response.ok();
  if (response.ok()) {
    if (response->ttl() > 0) ttl_ = absl::Seconds(response->ttl());
    absl::ReleasableMutexLock lock(&mutex_);
    expiry_ = send_time + absl::Seconds(response->ttl());
    lock.Release();
    session_.FollowMembers(*channel);
  } else {
    endpoint_index_ = (endpoint_index_ + 1) % session_.endpoints().size();
  }
  return response;
}

// A frozen member may keep a connection open, and must leave time to try another one.
absl::Duration LeaseRenewer::RenewalTimeout() const {
  constexpr absl::Duration kMinTimeout = absl::Seconds(1);
  if (ttl_ == absl::ZeroDuration() || session_.endpoints().size() == 1)
    return session_.command_timeout();
  return std::min(session_.command_timeout(), std::max(ttl_ / 4, kMinTimeout));
}

absl::Duration LeaseRenewer::NextRenewalDelay() const {
  const absl::Duration interval = ttl_ / 3;
  return last_renewal_failed_ ? std::min(interval, kRetryInterval) : interval;
}

MonotonicTime LeaseRenewer::expiry() const {
  absl::MutexLock lock(&mutex_);
  return expiry_;
}

}  // namespace synod::ctl
