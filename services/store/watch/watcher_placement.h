// Decides whether a shard serves a watcher, and through which revision. A read (see
// kv/shard/placement.h) concerns one revision, whereas a watcher also needs all later ones.
//
// Thread safety: pure functions.
#ifndef SYNOD_SERVICES_STORE_WATCH_WATCHER_PLACEMENT_H_
#define SYNOD_SERVICES_STORE_WATCH_WATCHER_PLACEMENT_H_

#include <cstdint>
#include <limits>
#include <optional>
#include <string>

#include "absl/strings/string_view.h"
#include "common/etcd/shard_map.h"
#include "services/store/kv/model/types.h"
#include "synod/sharding/v1/state.pb.h"

namespace synod::watch {

// How far this shard serves a watcher.
struct RevisionLimit {
  // No response for the watcher may report a higher revision.
  kv::Revision max_revision = std::numeric_limits<kv::Revision>::max();
  // The watcher ends at `max_revision`. Otherwise, its keys may be unfrozen.
  bool is_final = false;
  bool is_idle_above = false;  // None of the keys has changed in this shard after `max_revision`.
};

struct WatcherPlacement {
  enum class Kind : uint8_t {
    kLocal,
    kElsewhere,    // The watcher must follow `redirect`.
    kSpansShards,  // The range `prefix` is in redirect.shard, and other watched keys are not.
    kCompacted,    // This shard's history of the keys starts at redirect.revision.
  };

  Kind kind = Kind::kLocal;
  RevisionLimit limit{};  // Unless the kind is kLocal, it is final and has been reached.
  etcd::ShardRedirect redirect{};
  std::string prefix{};  // The range that decided the result, if any.
};

// Places a watcher of the nonempty interval [lower, upper) that needs the events from
// `next_revision` on. A `next_revision` of 0 selects the changes from now on.
WatcherPlacement PlaceWatcher(const shardpb::ShardState& state, absl::string_view lower,
                              absl::string_view upper, kv::Revision next_revision);

// A watcher that starts after an unordered revision may miss a later write. Returns the lowest
// revision from which a watcher is safe again, or nullopt if `start_revision` is safe.
std::optional<kv::Revision> FindSafeStart(const shardpb::ShardMap& map,
                                          kv::Revision start_revision);

// Returns the cancel reason for kElsewhere or kSpansShards. It is meant for a person unless the
// stream `follows_redirects` and there is a redirect to follow (common/etcd/watch_redirect.h).
std::string CancelReasonFor(const WatcherPlacement& placement, bool follows_redirects);

}  // namespace synod::watch

#endif  // SYNOD_SERVICES_STORE_WATCH_WATCHER_PLACEMENT_H_
