#include "balancer/cluster/revision_stage.h"

#include <utility>

#include "common/etcd/metadata.h"
#include "common/grpc/grpc_headers.h"

namespace synod::balancer {

Step RevisionStage::Before(CallStateMachine& backend) {
  const CallContext& shard = backend.context();
  if (&shard == shard_ || shard.view->generic) return Step::Continue();

  HeaderList& headers = backend.request_headers();
  if (std::exchange(shard_, &shard) == nullptr) {
    if (const absl::string_view text = headers.Get(etcd::kMinRevisionKey); !text.empty())
      client_min_revision_ = std::string(text);
  } else if (headers.Has(kOriginKey)) {
    return Step::Continue();  // A replay needs the revision of its origin.
  } else {
    // The minimum must not depend on the previous shard, because that shard may be down.
    headers.RemoveIf([](absl::string_view name) { return name == etcd::kMinRevisionKey; });
    if (!client_min_revision_.empty())
      headers.Add(etcd::kMinRevisionKey, client_min_revision_, /*never_index=*/true);
  }
  AddHeaders(shard, headers);
  return Step::Continue();
}

void RevisionStage::AddHeaders(const CallContext& shard, HeaderList& headers) const {
  const PoolContext& root = call_.pool();
  if (root.shard_map() != nullptr) {
    headers.SetOrAdd(etcd::kClockKey, etcd::FormatCallerClock(revisions_.ClockFor(root)),
                     /*never_index=*/true);
    if (!root.worker.options.align_writes) headers.SetOrAdd(etcd::kAlignWritesKey, "false");
  }

  using enum etcd::Method;
  const etcd::Method method = call_.method()->method;
  if ((method == kRange || method == kRangeStream || method == kTxn) && root.hides_failures())
    revisions_.Require(shard.view->cluster_uuid, headers);
}

}  // namespace synod::balancer
