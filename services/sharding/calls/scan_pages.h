// Executes a ScanRequest (protos/synod/sharding/v1/shard.proto) on the views of one member.
//
// Thread safety: stateless. Blocks on disk I/O.
#ifndef SYNOD_SERVICES_SHARDING_CALLS_SCAN_PAGES_H_
#define SYNOD_SERVICES_SHARDING_CALLS_SCAN_PAGES_H_

#include <memory>
#include <vector>

#include "absl/status/statusor.h"
#include "common/etcd/shard_map.h"
#include "services/store/kv/read_view.h"
#include "synod/sharding/v1/shard.pb.h"

namespace synod::sharding {

using ScanViews = std::vector<std::shared_ptr<const kv::ReadView>>;

// Reads each span from the first of the `pinned` views that serves it, or else from `latest`, which
// is then added to `pinned`. Returns DataLoss if a value is lost, Unavailable if this member cannot
// read its store, and DeadlineExceeded soon after `is_expired` returns true.
absl::StatusOr<shardpb::ScanResponse> ExecuteScan(const shardpb::ScanRequest& request,
                                                  const std::shared_ptr<const kv::ReadView>& latest,
                                                  ScanViews& pinned, kv::IsCancelled is_expired);

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_CALLS_SCAN_PAGES_H_
