// Checks whether a server is still running, before a step that is safe only if it has stopped.
//
// Thread safety: stateless.
#ifndef SYNOD_COMMON_NET_LIVENESS_H_
#define SYNOD_COMMON_NET_LIVENESS_H_

#include <cstdint>
#include <future>

#include "common/net/url.h"

namespace synod {

enum class Liveness : uint8_t {
  kStopped,  // Every address of the host refuses connections.
  kUnknown,  // The host may be lost, or beyond a network partition.
  kRunning,  // An address accepts connections.
};

// Connects to `server` on a new thread, which waits up to three seconds per address. Skips the
// handshake, because a server that is paused or rejects a certificate is running nevertheless.
std::future<Liveness> ProbeLiveness(const HostPort& server);

}  // namespace synod

#endif  // SYNOD_COMMON_NET_LIVENESS_H_
