// Counters for the calls of one gRPC method, maintained by GrpcCall (server_call.h).
//
// Thread safety: thread-safe. The counters are updated independently of each other.
#ifndef SYNOD_COMMON_GRPC_METHOD_STATS_H_
#define SYNOD_COMMON_GRPC_METHOD_STATS_H_

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>

#include "absl/status/status.h"

namespace synod {

struct GrpcMethodStats {
  static constexpr size_t kCodeCount = static_cast<size_t>(absl::StatusCode::kUnauthenticated) + 1;

  std::atomic<uint64_t> started{0};
  // Sizes of the messages, including their length prefixes.
  std::atomic<uint64_t> received_bytes{0};
  std::atomic<uint64_t> sent_bytes{0};
  // Indexed by status code. Every started call is eventually counted exactly once.
  std::array<std::atomic<uint64_t>, kCodeCount> handled{};
};

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_METHOD_STATS_H_
