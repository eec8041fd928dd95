// The default size limit of a client request, which is the same as in etcd.
#ifndef SYNOD_COMMON_LIMITS_REQUEST_SIZE_H_
#define SYNOD_COMMON_LIMITS_REQUEST_SIZE_H_

#include <cstdint>

namespace synod {

inline constexpr int64_t kDefaultMaxRequestBytes = 1'572'864;

}  // namespace synod

#endif  // SYNOD_COMMON_LIMITS_REQUEST_SIZE_H_
