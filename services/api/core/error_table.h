// etcd's refusals: code and text, byte for byte. Clients compare both with ==.
//
// Source: etcd's api/v3rpc/rpctypes/error.go.
// Thread-safety: pure functions.
#ifndef SYNOD_SERVICES_API_CORE_ERROR_TABLE_H_
#define SYNOD_SERVICES_API_CORE_ERROR_TABLE_H_

#include <cstddef>

#include "absl/status/status.h"
#include "services/api/backend.h"
#include "services/kv/types.h"

namespace synod::api {

// OK for kNone. kAnswerTooLarge is a write's.
absl::Status ToStatus(kv::Error error);
absl::Status ToStatus(group::MemberRejection rejection);
absl::Status ToStatus(group::Failure failure);

// What has no value in those enumerations.
struct EtcdError {
  absl::StatusCode code;
  const char* text;
};
absl::Status ToStatus(const EtcdError& error);

namespace errors {
using enum absl::StatusCode;
inline constexpr EtcdError kInvalidClientApiVersion{kInvalidArgument,
                                                    "etcdserver: invalid client api version"};
inline constexpr EtcdError kMemberBadUrls{kInvalidArgument,
                                          "etcdserver: given member URLs are invalid"};
inline constexpr EtcdError kRequestTooLarge{kInvalidArgument, "etcdserver: request is too large"};
inline constexpr EtcdError kNotLeader{kFailedPrecondition, "etcdserver: not leader"};
inline constexpr EtcdError kBadLeaderTransferee{kFailedPrecondition,
                                                "etcdserver: bad leader transferee"};
inline constexpr EtcdError kTimeoutDueToConnectionLost{
    kUnavailable, "etcdserver: request timed out, possibly due to connection lost"};
inline constexpr EtcdError kBadDowngradeFormat{kInvalidArgument,
                                               "etcdserver: wrong downgrade target version format"};
inline constexpr EtcdError kBadDowngradeTarget{kInvalidArgument,
                                               "etcdserver: invalid downgrade target version"};
inline constexpr EtcdError kAuthNotEnabled{kFailedPrecondition,
                                           "etcdserver: authentication is not enabled"};
inline constexpr EtcdError kAuthFailed{
    kInvalidArgument, "etcdserver: authentication failed, invalid user ID or password"};
inline constexpr EtcdError kInvalidAuthToken{kUnauthenticated, "etcdserver: invalid auth token"};
inline constexpr EtcdError kPermissionNotGiven{kInvalidArgument,
                                               "etcdserver: permission not given"};
inline constexpr EtcdError kWatchCanceled{kCancelled, "etcdserver: watch canceled"};
}  // namespace errors

// Ours: etcd's answers have no limit.
absl::Status ResponseTooLarge(size_t max_bytes);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CORE_ERROR_TABLE_H_
