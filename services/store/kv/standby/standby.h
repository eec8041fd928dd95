// Applies the requests with which `synodctl migrate --follow` keeps a standby identical to etcd,
// and switches over to it. See "Following etcd" in docs/internals/protocol.md.
//
// Invariants:
//   1. Each of etcd's revisions becomes exactly one revision, with the same number. If it does not
//      fit into one request, its parts are staged until the last one arrives.
//   2. A request has an effect only in the state on which its sender has based it. Repeating one is
//      therefore harmless, and so are several senders.
//   3. Every attempt to switch has its own epoch, and is either committed or aborted, never both.
//   4. A revision is applied only if each change follows from the stored version of its key.
//
// Thread safety: stateless. See mvcc/versions.h for status codes.
#ifndef SYNOD_SERVICES_STORE_KV_STANDBY_STANDBY_H_
#define SYNOD_SERVICES_STORE_KV_STANDBY_STANDBY_H_

#include "absl/status/statusor.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/mvcc/format.h"
#include "services/store/kv/mvcc/write_set.h"

namespace synod::kv {

// Advances `state.revision` by the revisions that the request completes. The result has a
// StandbyResponse.
absl::StatusOr<Result> ApplyStandbyRequest(const StandbyRequest& request, WriteSet& writes,
                                           State& state);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_STANDBY_STANDBY_H_
