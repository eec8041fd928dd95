// The extensions of the Watch protocol with which a balancer follows a watcher to another shard.
// See "Watches on a sharded cluster" in docs/balancer-protocol.md.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_COMMON_ETCD_WATCH_REDIRECT_H_
#define SYNOD_COMMON_ETCD_WATCH_REDIRECT_H_

#include <optional>
#include <string>

#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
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

// The field of WatchRequest that marks a restored watcher. It is absent from the .proto file, so
// that reflection and the JSON gateway show exactly etcd's messages.
inline constexpr int kRestoredFieldNumber = 1000;

// Precondition: `request` has no unknown fields.
inline void MarkAsRestored(etcdserverpb::WatchRequest& request) {
  request.GetReflection()->MutableUnknownFields(&request)->AddVarint(kRestoredFieldNumber, 1);
}
inline bool IsMarkedAsRestored(const etcdserverpb::WatchRequest& request) {
  const auto& fields = request.GetReflection()->GetUnknownFields(request);
  return !fields.empty() && fields.field(0).number() == kRestoredFieldNumber;
}

}  // namespace synod::etcd

#endif  // SYNOD_COMMON_ETCD_WATCH_REDIRECT_H_
