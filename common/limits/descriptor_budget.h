// Divides the file descriptors of a process among its listeners, storage, and outgoing connections.
// The shares are fixed, so a listener cannot starve other listeners or storage.
//
// A process has one listener for clients and at most two control listeners. In a node, the control
// listeners are the peer port and the metrics port. In a balancer, they are the two admin ports.
//
// Thread safety: all functions are thread-safe.
#ifndef SYNOD_COMMON_LIMITS_DESCRIPTOR_BUDGET_H_
#define SYNOD_COMMON_LIMITS_DESCRIPTOR_BUDGET_H_

#include <cstddef>

namespace synod {

// A rejected connection stays open until the error has been sent. A listener with a limit of N
// connections keeps at most N / kConnectionsPerPendingRejection rejected connections open.
inline constexpr size_t kConnectionsPerPendingRejection = 16;

struct DescriptorBudget {
  // Divides `limit` descriptors for a process that serves clients on `threads` event loops.
  static DescriptorBudget Divide(size_t limit, int threads);

  // Raises the soft RLIMIT_NOFILE to the hard limit and passes the resulting limit to Divide().
  static DescriptorBudget ForProcess(int threads = 1);

  size_t client_connections = 0;
  size_t control_connections = 0;  // Per control listener. Does not depend on `threads`.
  // Descriptors unavailable to listeners. A node uses them for files and peer connections, and a
  // balancer uses them for backend connections.
  size_t reserved = 0;
  // How many of the `reserved` descriptors one storage engine may use. Two engines are open while a
  // snapshot is being installed. This number does not depend on `threads`.
  size_t engine_files = 0;
};

}  // namespace synod

#endif  // SYNOD_COMMON_LIMITS_DESCRIPTOR_BUDGET_H_
