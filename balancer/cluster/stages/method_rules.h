// Derives the treatment of a call to a Synod cluster from its row in common/etcd/methods.h and from
// its metadata.
//
// Thread safety: pure functions.
#ifndef SYNOD_BALANCER_CLUSTER_STAGES_METHOD_RULES_H_
#define SYNOD_BALANCER_CLUSTER_STAGES_METHOD_RULES_H_

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/failover/call_state_machine.h"
#include "balancer/policies/retry.h"
#include "common/etcd/methods.h"
#include "common/http/header_list.h"

namespace synod::balancer {

// Like HeaderList::Get(), but also accepts the prefix that the JSON gateway removes.
absl::string_view FindClientMetadata(const HeaderList& headers, absl::string_view name);
// Returns true if the client has assigned its own ID to a write.
bool HasRequestId(const HeaderList& headers);
// Returns true if the client wants the call to fail while the cluster has no leader.
bool RequiresLeader(const HeaderList& headers);

// In these two functions, `method` is null if the method is unknown.
MethodTraits TraitsOf(const etcd::MethodInfo* method);
// Returns the rules for a client's call.
RetryRules ChooseRetryRules(const etcd::MethodInfo* method, const HeaderList& headers,
                            absl::Duration max_wait);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_STAGES_METHOD_RULES_H_
