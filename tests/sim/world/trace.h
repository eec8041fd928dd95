// Records the events of a run as a hash and, optionally, as text.
//
// Two runs with the same seed must produce the same hash. A mismatch means that some code is
// nondeterministic. For example, it may depend on a pointer value, the iteration order of a hash
// table, or the real clock.
#ifndef SYNOD_TESTS_SIM_WORLD_TRACE_H_
#define SYNOD_TESTS_SIM_WORLD_TRACE_H_

#include <cstdint>
#include <initializer_list>
#include <ostream>

#include "absl/strings/string_view.h"
#include "common/base/ids.h"
#include "common/base/monotonic_time.h"

namespace synod::sim {

// Returns a hash that, unlike absl::Hash, is stable across processes and machines.
uint64_t HashBytes(absl::string_view bytes);

class Trace {
 public:
  struct Field {
    const char* name;
    uint64_t value;
    const char* text = nullptr;  // If set, printed instead of the value.
  };

  // Writes one line per event to `out`. If `out` is null, only the hash is computed.
  explicit Trace(std::ostream* out) : out_(out) {}

  // Records an event. If `text` is not empty, it is printed instead of the fields.
  void Record(MonotonicTime now, NodeId node, absl::string_view event,
              std::initializer_list<Field> fields, absl::string_view text = "",
              absl::string_view shard = "");

  // Returns true if events are printed. If they are not, callers can skip formatting `text`.
  bool is_printing() const { return out_ != nullptr; }

  uint64_t hash() const { return hash_; }
  uint64_t events() const { return num_events_; }

 private:
  void Mix(uint64_t word);

  std::ostream* const out_;
  uint64_t hash_ = 0x9e3779b97f4a7c15;
  uint64_t num_events_ = 0;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_WORLD_TRACE_H_
