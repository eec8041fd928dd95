// The size limits of a client request. The default is the same as in etcd.
#ifndef SYNOD_COMMON_LIMITS_REQUEST_SIZE_H_
#define SYNOD_COMMON_LIMITS_REQUEST_SIZE_H_

#include <cstdint>

namespace synod {

inline constexpr int64_t kDefaultMaxRequestBytes = 1'572'864;

// A request must fit in a single Paxos value. Both the log and the peer protocol limit the size of
// a value.
inline constexpr int64_t kRequestBytesLimit = 10 << 20;

// Limit on a message between shards, which may hold all users and roles, or a page of keys that
// ends with the largest key and value.
inline constexpr int64_t kMaxShardMessageBytes = 64 << 20;

}  // namespace synod

#endif  // SYNOD_COMMON_LIMITS_REQUEST_SIZE_H_
