// What the balancers have reported to this member of a standby about the etcd behind them. A
// balancer whose etcd accepts writes after the fence does not use the etcd that the standby
// follows.
//
// Thread safety: thread-safe.
#ifndef SYNOD_SERVICES_API_ETCD_UNFENCED_ETCD_REPORTS_H_
#define SYNOD_SERVICES_API_ETCD_UNFENCED_ETCD_REPORTS_H_

#include <optional>
#include <string>

#include "absl/base/thread_annotations.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "common/base/monotonic_time.h"

namespace synod::api {

class UnfencedEtcdReports {
 public:
  // Records that the etcd of the balancer at `host` accepted a write at `time`.
  void Add(absl::string_view host, MonotonicTime time) {
    const absl::MutexLock lock(&mutex_);
    if (time <= time_) return;
    host_ = std::string(host);
    time_ = time;
  }

  // Returns the host of a balancer whose etcd has accepted a write after `time`.
  std::optional<std::string> FindAfter(MonotonicTime time) const {
    const absl::MutexLock lock(&mutex_);
    return time_ > time ? std::optional(host_) : std::nullopt;
  }

 private:
  mutable absl::Mutex mutex_;
  std::string host_ ABSL_GUARDED_BY(mutex_);
  MonotonicTime time_ ABSL_GUARDED_BY(mutex_) = MonotonicTime::InfinitePast();
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_ETCD_UNFENCED_ETCD_REPORTS_H_
