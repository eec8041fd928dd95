// The extensions of the Watch protocol with which a balancer follows a watcher to another shard.
// See "Watches on a sharded cluster" in docs/internals/balancer-protocol.md.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_COMMON_ETCD_WATCH_REDIRECT_H_
#define SYNOD_COMMON_ETCD_WATCH_REDIRECT_H_

#include <optional>
#include <string>

#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/etcd/revision_clock.h"
#include "common/etcd/shard_map.h"
#include "etcd/watch.pb.h"

namespace synod::etcd {

// The values of kWatchRedirectsKey (metadata.h). With either value, the node sends redirects. On a
// multiplexed stream, every watcher also keeps its ID, and only marked requests restore watchers.
inline constexpr char kForwardedWatch[] = "forwarded";
inline constexpr char kMultiplexedWatch[] = "multiplexed";

inline constexpr char kWatchRedirectPrefix[] = "synod-redirect: ";

// These functions convert a redirect to and from a WatchResponse's cancel_reason.
inline std::string FormatWatchRedirect(const ShardRedirect& redirect) {
  return absl::StrCat(kWatchRedirectPrefix, FormatShardRedirect(redirect));
}
inline std::optional<ShardRedirect> ParseWatchRedirect(absl::string_view cancel_reason) {
  if (!absl::ConsumePrefix(&cancel_reason, kWatchRedirectPrefix)) return std::nullopt;
  return ParseShardRedirect(cancel_reason);
}

// The fields of WatchRequest that mark a restored watcher, and that hold the caller's clock for a
// new one. They are absent from the .proto file, so that reflection and the JSON gateway show
// exactly etcd's messages.
inline constexpr int kRestoredFieldNumber = 1000;
inline constexpr int kClockFieldNumber = 1001;

// Precondition: `request` has no unknown fields.
inline void MarkAsRestored(etcdserverpb::WatchRequest& request) {
  request.GetReflection()->MutableUnknownFields(&request)->AddVarint(kRestoredFieldNumber, 1);
}
inline bool IsMarkedAsRestored(const etcdserverpb::WatchRequest& request) {
  const auto& fields = request.GetReflection()->GetUnknownFields(request);
  return !fields.empty() && fields.field(0).number() == kRestoredFieldNumber;
}

// A stream's metadata is too old for its later watchers, so each creation carries the clock.
// Precondition: `request` has no unknown fields.
inline void SetCallerClock(const CallerClock& clock, etcdserverpb::WatchRequest& request) {
  request.GetReflection()->MutableUnknownFields(&request)->AddLengthDelimited(
      kClockFieldNumber, FormatCallerClock(clock));
}
inline std::optional<CallerClock> FindCallerClock(const etcdserverpb::WatchRequest& request) {
  const auto& fields = request.GetReflection()->GetUnknownFields(request);
  if (fields.empty() || fields.field(0).number() != kClockFieldNumber ||
      fields.field(0).type() != google::protobuf::UnknownField::TYPE_LENGTH_DELIMITED)
    return std::nullopt;
  return ParseCallerClock(fields.field(0).length_delimited());
}

}  // namespace synod::etcd

#endif  // SYNOD_COMMON_ETCD_WATCH_REDIRECT_H_
