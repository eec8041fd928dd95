// Determines the identity of a node that runs with --initial-cluster-state=auto.
//
//   data directory  behavior
//   initialized     as for "existing" (bootstrap.h)
//   empty           waits until the node can bootstrap or join a cluster
//                   (cluster/membership/join_decision.h)
//   removed         as for "empty" if --instance-id has changed; otherwise waits for shutdown, so
//                   that a restart does not undo the member's removal
//
// Thread safety: all functions are stateless. They block on network and disk I/O.
#ifndef SYNOD_SERVICES_NODE_AUTO_BOOTSTRAP_H_
#define SYNOD_SERVICES_NODE_AUTO_BOOTSTRAP_H_

#include <functional>
#include <memory>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "common/base/clock.h"
#include "common/log/logger.h"
#include "common/tls/tls_context.h"
#include "services/cluster/membership/join_decision.h"
#include "services/node/bootstrap.h"
#include "services/node/config/options.h"

namespace synod::node {

struct AutoBootstrapDeps {
  std::shared_ptr<TlsContext> client_tls;  // Used to dial https URLs. May be null.
  std::function<bool()> stop_requested;
  Logger* logger;
  const Clock* clock;
};

// Determines the identity according to the table above. While the data directory is empty, listens
// on the peer port so that other empty nodes can discover this one. Returns Cancelled on shutdown.
// All other errors are local, such as a port in use. An unavailable peer is never an error.
absl::StatusOr<NodeIdentity> AutoBootstrap(const NodeOptions& options,
                                           const AutoBootstrapDeps& deps);

// Runs `attempt` with backoff for as long as it returns Unavailable, and logs those errors as the
// reason for waiting. Returns the first other result, or Cancelled on shutdown.
absl::Status WaitForCluster(const AutoBootstrapDeps& deps,
                            absl::FunctionRef<absl::Status()> attempt);

// Asks the seeds and `known_members` for a few seconds whether `member` was removed
// (cluster::IsRemovalConfirmed()). If so, erases its data and returns true. Returns only disk
// errors. Precondition: the data directory is closed.
absl::StatusOr<bool> EraseIfRemoved(const NodeOptions& options, const AutoBootstrapDeps& deps,
                                    const cluster::FormerMember& member,
                                    const std::vector<cluster::Member>& known_members);

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_AUTO_BOOTSTRAP_H_
