// What synodctl and the balancers agree on for a switch from etcd.
//
// Thread safety: constants and pure functions.
#ifndef SYNOD_COMMON_ETCD_SWITCHING_H_
#define SYNOD_COMMON_ETCD_SWITCHING_H_

#include "absl/time/time.h"
#include "etcd/kv.pb.h"

namespace synod::etcd {

// At least this much time passes between the begin of a switch and its fence. A balancer that has
// seen the phase FOLLOWING can therefore use etcd for this long without asking again.
inline constexpr absl::Duration kSwitchNoticeTime = absl::Seconds(1);

// Returns a write that changes nothing, and that a fenced etcd rejects with Error::kCorrupt.
inline etcdserverpb::DeleteRangeRequest MakeFenceProbe() {
  etcdserverpb::DeleteRangeRequest empty_range;
  empty_range.set_key("a");
  empty_range.set_range_end("a");
  return empty_range;
}

}  // namespace synod::etcd

#endif  // SYNOD_COMMON_ETCD_SWITCHING_H_
