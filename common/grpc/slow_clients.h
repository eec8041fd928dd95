// Time limits for a client to send a request or read a response. A slow client holds memory that
// other clients may be waiting for. The limits apply to both gRPC and JSON calls. See
// slow_client_timer.h for the shorter limit under memory pressure.
#ifndef SYNOD_COMMON_GRPC_SLOW_CLIENTS_H_
#define SYNOD_COMMON_GRPC_SLOW_CLIENTS_H_

#include <algorithm>
#include <cstddef>

#include "absl/status/status.h"
#include "absl/strings/str_cat.h"
#include "absl/time/time.h"

namespace synod {

// Returns `base_timeout` plus one second per 64 KiB.
inline absl::Duration TransferTimeout(size_t bytes, absl::Duration base_timeout) {
  return base_timeout + absl::Seconds(bytes / (64 << 10));
}

// Returns the size to pass to TransferTimeout() for a response. The size is the number of bytes
// already sent plus up to 8 MiB of the unsent bytes. The timeout of a large response therefore
// grows only as long as the client keeps reading.
inline size_t BytesForTimeout(size_t response_bytes, size_t unsent_bytes) {
  constexpr size_t kMaxCountedUnsentBytes = 8 << 20;
  return response_bytes - std::min(response_bytes, unsent_bytes) +
         std::min(unsent_bytes, kMaxCountedUnsentBytes);
}

// Messages below these sizes are not charged to the shared memory budgets, because the limit on
// concurrent streams already bounds the memory that they can use. As a result, a typical call never
// has to wait for memory that a slow client is holding.
inline constexpr size_t kMinChargedRequestBytes = 4 << 10;
inline constexpr size_t kMinChargedResponseBytes = 64 << 10;

inline absl::Status RequestTooSlowError(absl::Duration timeout) {
  return absl::DeadlineExceededError(
      absl::StrCat("synod: request was not fully received within ", absl::FormatDuration(timeout)));
}

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_SLOW_CLIENTS_H_
