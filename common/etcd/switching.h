// What synodctl, the standby and the balancers agree on for a switch from etcd.
//
// The fence is a CORRUPT alarm, with which etcd rejects all changes of keys and leases. Its member
// ID names the standby and the epoch. Unlike a cluster ID, which a copy of etcd can share, it
// therefore identifies the etcd from which the standby takes over.
//
// Thread safety: constants and pure functions.
#ifndef SYNOD_COMMON_ETCD_SWITCHING_H_
#define SYNOD_COMMON_ETCD_SWITCHING_H_

#include <cstdint>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/base/bytes.h"
#include "common/base/sha256.h"
#include "etcd/kv.pb.h"

namespace synod::etcd {

// At least this much time passes between a fence and its commit. A balancer that has seen etcd
// accept a write can therefore use etcd for this long, whichever standby may be switching.
inline constexpr absl::Duration kMinFenceTime = absl::Milliseconds(500);

inline constexpr uint64_t kFenceEpochMask = 0xffffff;

// Returns the member ID of the fence's alarms. It grows with the epoch.
inline uint64_t FenceId(absl::string_view standby_uuid, int64_t epoch) {
  Sha256 hash;
  hash.Add(standby_uuid);
  return (ReadBigEndian<uint64_t>(hash.Finish()) & ~kFenceEpochMask) |
         (static_cast<uint64_t>(epoch) & kFenceEpochMask);
}

inline bool AreFencesOfOneStandby(uint64_t a, uint64_t b) {
  return (a ^ b) <= kFenceEpochMask;
}

// Returns a request that a fenced etcd rejects with Error::kCorrupt. etcd takes a nested
// transaction for a write. This one names no key, so it changes nothing and needs no permission.
inline etcdserverpb::TxnRequest MakeFenceProbe() {
  etcdserverpb::TxnRequest request;
  request.add_success()->mutable_request_txn();
  return request;
}

}  // namespace synod::etcd

#endif  // SYNOD_COMMON_ETCD_SWITCHING_H_
