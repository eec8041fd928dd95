// Identifies a write within a session, so that the write executes at most once. Balancers send the
// identifier as the synod-session metadata, and nodes store it in the log.
//
// A session has kSessionSlots slots, and each slot holds the result of one write. The owner of the
// session uses a slot for one write at a time, with increasing sequence numbers. Unlike a sliding
// window, slots let later writes proceed while an earlier write is stuck.
//
// Sources: Ongaro, "Consensus: Bridging Theory and Practice", section 6.3; RFC 8881,
// section 2.10.6. Thread safety: pure functions.
#ifndef SYNOD_COMMON_ETCD_SESSION_WRITE_H_
#define SYNOD_COMMON_ETCD_SESSION_WRITE_H_

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "absl/strings/string_view.h"

namespace synod::etcd {

inline constexpr size_t kSessionSlots = 256;

struct SessionWrite {
  int64_t session = 0;                    // Assigned by the cluster when the session is opened.
  int64_t secret = 0;                     // Chosen at random when the session is opened.
  int64_t sequence = 0;                   // Nonnegative. The same in every retry of a write.
  int64_t first_incomplete_sequence = 0;  // The owner never retries a lower sequence number.

  size_t slot() const { return static_cast<uint64_t>(sequence) % kSessionSlots; }

  friend bool operator==(const SessionWrite&, const SessionWrite&) = default;
};

// These functions convert to and from the value of the synod-session metadata, which consists of
// the four fields in hexadecimal, separated by slashes. ParseSessionWrite() returns nullopt if the
// text is malformed.
std::string FormatSessionWrite(const SessionWrite& write);
std::optional<SessionWrite> ParseSessionWrite(absl::string_view text);

}  // namespace synod::etcd

#endif  // SYNOD_COMMON_ETCD_SESSION_WRITE_H_
