// The history recorded by the clients of a robustness test. All times come from the same monotonic
// clock.
#ifndef SYNOD_TESTS_E2E_ROBUSTNESS_HISTORY_H_
#define SYNOD_TESTS_E2E_ROBUSTNESS_HISTORY_H_

#include <cstdint>
#include <string>
#include <vector>

#include "common/base/monotonic_time.h"

namespace synod::e2e {

// The state of a key at one point in time. Version 0 means that the key does not exist.
struct KeyState {
  std::string value = {};
  int64_t version = 0;

  friend bool operator==(const KeyState&, const KeyState&) = default;
};

// A linearizable get, a put, or a put that is conditional on the key's version. The keys used by
// these operations are never deleted, and every put writes a unique value.
struct KeyOperation {
  enum class Outcome {
    kRead,         // A get, or a conditional put whose condition was false.
    kWritten,      // A put that was acknowledged.
    kNotExecuted,  // A failed put that, according to the server, had no effect.
    kUnknown,      // A failed put that may nevertheless have taken effect.
  };

  Outcome outcome = Outcome::kUnknown;
  std::string key = {};
  std::string value = {};  // Empty for a get.
  MonotonicTime send_time = {};
  // The remaining fields are set only for kRead and kWritten.
  MonotonicTime return_time = {};
  KeyState state_before = {};  // The state of the key just before the operation.
  int64_t revision = 0;        // From the response header.
};

struct WatchEvent {
  int64_t revision = 0;
  std::string key = {};
  KeyState state_after = {};
  MonotonicTime receive_time = {};
};

// The client's record of a lease that has a single key attached.
struct LeaseRecord {
  std::string key = {};
  // The earliest time at which the lease may expire: one TTL after the client sent the last
  // acknowledged grant or renewal.
  MonotonicTime valid_until = {};
  // Time at which a renewal first reported that the lease does not exist.
  MonotonicTime expiry_report_time = MonotonicTime::InfiniteFuture();
};

struct History {
  // The revision of the store before the first operation.
  int64_t start_revision = 0;
  // If true, the history covers one range of a sharded cluster, so its revisions have gaps.
  bool is_sharded = false;
  std::vector<KeyOperation> operations = {};
  // All events after start_revision, read before a compaction or at the end of the test. Every
  // response and every watcher's events are checked against this list.
  std::vector<WatchEvent> event_log = {};
  // The events that each watcher received, concatenated across all of its connections.
  std::vector<std::vector<WatchEvent>> watcher_events = {};
  std::vector<LeaseRecord> leases = {};
  // Violations that a client saw directly, such as an anonymous call that succeeded.
  std::vector<std::string> violations = {};
};

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_ROBUSTNESS_HISTORY_H_
