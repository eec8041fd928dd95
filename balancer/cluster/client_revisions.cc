#include "balancer/cluster/client_revisions.h"

#include <algorithm>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "common/etcd/metadata.h"

namespace synod::balancer {
namespace {

// Leaves room for shards that have been removed while a client stayed connected.
constexpr size_t kMaxRecordedClusters = 4 * etcd::kMaxShards;

}  // namespace

void ClientRevisions::Record(const CallContext& root, const std::string& cluster_uuid,
                             int64_t revision) {
  for (ClusterRevision& entry : revisions_) {
    if (entry.cluster_uuid != cluster_uuid ||
        (cluster_uuid.empty() && entry.root_uuid != root.view->cluster_uuid))
      continue;
    entry.revision = std::max(entry.revision, revision);
    return;
  }
  if (revisions_.size() == kMaxRecordedClusters) revisions_.erase(revisions_.begin());
  revisions_.push_back({root.view->cluster_uuid, cluster_uuid, revision});
}

void ClientRevisions::Record(const CallContext& root, const std::string& cluster_uuid,
                             const HeaderList& trailers) {
  etcd::SignedRevision received;
  if (!absl::SimpleAtoi(trailers.Get(etcd::kRevisionKey), &received.revision)) return;
  Record(root, cluster_uuid, received.revision);
  if (root.shard_map() != nullptr &&
      absl::SimpleAtoi(trailers.Get(etcd::kRevisionTagKey), &received.tag))
    newest_->Record(*root.view, received);
}

etcd::CallerClock ClientRevisions::ClockFor(const CallContext& root) const {
  const std::string& root_uuid = root.view->cluster_uuid;
  etcd::CallerClock clock{.newest = newest_->Get(*root.view)};
  for (const ClusterRevision& entry : revisions_) {
    if (entry.root_uuid == root_uuid)
      clock.seen_revision = std::max(clock.seen_revision, entry.revision);
  }
  return clock;
}

void ClientRevisions::Require(const std::string& cluster_uuid, HeaderList& headers) const {
  const auto found = std::ranges::find(revisions_, cluster_uuid, &ClusterRevision::cluster_uuid);
  if (cluster_uuid.empty() || found == revisions_.end() || found->revision <= 0) return;
  const int64_t revision = found->revision;
  // If the client's own minimum is higher or malformed, leave it for the node to handle.
  const absl::string_view text = headers.Get(etcd::kMinRevisionKey);
  int64_t requested = 0;
  if (!text.empty() && (!absl::SimpleAtoi(text, &requested) || requested >= revision)) return;
  headers.SetOrAdd(etcd::kMinRevisionKey, absl::AlphaNum(revision).Piece(), /*never_index=*/true);
}

}  // namespace synod::balancer
