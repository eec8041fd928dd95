// Hashes this member's store for the leader's corruption check (corruption_checker.h).
//
// Thread safety: HashStore() is thread-safe. It blocks, possibly for minutes.
#ifndef SYNOD_SERVICES_CLUSTER_MAINTENANCE_STORE_HASH_H_
#define SYNOD_SERVICES_CLUSTER_MAINTENANCE_STORE_HASH_H_

#include "absl/status/statusor.h"
#include "services/cluster/interface/backend.h"

namespace synod::cluster {

// Returns the hash of the store at `revision`. If this member is lagging, it catches up first.
// Errors:
//   Unavailable  This member cannot complete a linearizable read.
//   OutOfRange   The revision has been compacted or has not been applied by any member.
//   Cancelled    `is_cancelled` returned true.
//   DataLoss     The store cannot be read.
absl::StatusOr<kv::HashResponse> HashStore(Backend& backend, kv::Revision revision,
                                           kv::IsCancelled is_cancelled);

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_CLUSTER_MAINTENANCE_STORE_HASH_H_
