// Divides the file descriptors of a process among its listeners, storage, and outgoing connections.
// The shares are fixed, so a listener cannot starve other listeners or storage.
//
// A process has one listener for clients and at most two control listeners: peers and metrics in a
// node, the two admin ports in a balancer.
//
// Thread safety: all functions are thread-safe.
#ifndef SYNOD_COMMON_LIMITS_DESCRIPTOR_BUDGET_H_
#define SYNOD_COMMON_LIMITS_DESCRIPTOR_BUDGET_H_

#include <cstddef>

namespace synod {

// For every this many connections, a listener may keep one more open while it waits to send a
// rejection.
inline constexpr size_t kConnectionsPerRejection = 16;

struct DescriptorBudget {
  // Divides `limit` descriptors for a process that serves clients on `threads` event loops.
  static DescriptorBudget Divide(size_t limit, int threads);

  // Raises the soft RLIMIT_NOFILE to the hard limit and divides the result.
  static DescriptorBudget ForProcess(int threads = 1);

  size_t client_connections = 0;
  size_t control_connections = 0;  // For each control listener. Independent of `threads`.
  // Descriptors unavailable to listeners. A node uses them for files and peer connections, and a
  // balancer for backend connections.
  size_t reserved = 0;
  // The part of `reserved` for one storage engine. Two engines are open while a snapshot is being
  // installed. Independent of `threads`.
  size_t engine_files = 0;
};

}  // namespace synod

#endif  // SYNOD_COMMON_LIMITS_DESCRIPTOR_BUDGET_H_
