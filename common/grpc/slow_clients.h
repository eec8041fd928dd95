// How long a client may take to send a request or to read an answer. Meanwhile it holds memory that
// others may wait for. The same for calls by gRPC and by JSON.
#ifndef SYNOD_COMMON_GRPC_SLOW_CLIENTS_H_
#define SYNOD_COMMON_GRPC_SLOW_CLIENTS_H_

#include <algorithm>
#include <cstddef>

#include "absl/status/status.h"
#include "absl/strings/str_cat.h"
#include "absl/time/time.h"

namespace synod {

// The server's limit, and a second for each 64 KiB.
inline absl::Duration TransferTimeout(size_t bytes, absl::Duration limit) {
  return limit + absl::Seconds(bytes / (64 << 10));
}

// While others find no memory, a request, or the end of an answer, has a second, and another for
// each 2 MiB.
inline constexpr absl::Duration kMemoryPressureTimeout = absl::Seconds(1);
inline absl::Duration TransferTimeoutUnderPressure(size_t bytes) {
  return kMemoryPressureTimeout + absl::Seconds(1) * bytes / (2 << 20);
}

// The bytes of an answer that its client is given time for. A large one must be seen to move.
inline size_t BytesDue(size_t response_bytes, size_t unsent) {
  constexpr size_t kMaxAheadBytes = 8 << 20;
  return response_bytes - std::min(response_bytes, unsent) + std::min(unsent, kMaxAheadBytes);
}

// Smaller ones take nothing of the memory that calls share: the number of streams bounds them. So
// ordinary calls never wait for a slow client.
inline constexpr size_t kCountedRequestBytes = 4 << 10;
inline constexpr size_t kCountedResponseBytes = 64 << 10;

inline absl::Status RequestTooSlow(absl::Duration timeout) {
  return absl::DeadlineExceededError(
      absl::StrCat("synod: request was not fully received within ", absl::FormatDuration(timeout)));
}

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_SLOW_CLIENTS_H_
