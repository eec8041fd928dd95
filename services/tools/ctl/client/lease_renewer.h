// Renews a lease for the `lock`, `elect` and `lease keep-alive` commands. LeaseRenewer decides when
// and where to send each renewal. The caller is responsible for waiting between renewals, which
// lets it handle signals in the meantime.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CTL_CLIENT_LEASE_RENEWER_H_
#define SYNOD_SERVICES_TOOLS_CTL_CLIENT_LEASE_RENEWER_H_

#include <cstddef>
#include <cstdint>

#include "absl/base/thread_annotations.h"
#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "etcd/lease.pb.h"
#include "services/tools/ctl/client/session.h"

namespace synod::ctl {

class LeaseRenewer {
 public:
  // `ttl` is the TTL of a lease whose grant was requested at `grant_time`, or zero if the TTL is
  // unknown. `session` must outlive this object.
  LeaseRenewer(const Session* session, int64_t lease, absl::Duration ttl,
               MonotonicTime grant_time = SystemClock().Monotonic());

  // Sends one keep-alive request, and refreshes the auth token if necessary. The TTL in the
  // response is 0 if the lease no longer exists. The same endpoint is used until a renewal fails.
  absl::StatusOr<etcdserverpb::LeaseKeepAliveResponse> Renew();

  // Returns the time to wait before the next renewal: a third of the TTL, or less after a failure.
  absl::Duration NextRenewalDelay() const;

  // The lease may expire one TTL after it was granted or last renewed successfully. Unlike the
  // other methods, these two may be called while another thread is renewing the lease.
  MonotonicTime expiry() const;
  bool MayHaveExpired() const { return clock_.Monotonic() >= expiry(); }

 private:
  absl::Duration RenewalTimeout() const;

  const Session& session_;
  const int64_t lease_;
  const SystemClock clock_;
  absl::Duration ttl_;
  mutable absl::Mutex mutex_;
  MonotonicTime expiry_ ABSL_GUARDED_BY(mutex_);
  size_t endpoint_index_ = 0;  // The endpoint to try first.
  bool last_renewal_failed_ = false;
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_CLIENT_LEASE_RENEWER_H_
