#include "tests/sim/world/trace.h"

#define XXH_INLINE_ALL  // Most inputs are only a few bytes long.
#include <xxhash.h>

#include <bit>
#include <iomanip>

namespace synod::sim {

uint64_t HashBytes(absl::string_view bytes) {
  return XXH3_64bits(bytes.data(), bytes.size());
}

void Trace::Mix(uint64_t word) {  // Adds `word` to the running hash of the trace.
  hash_ = std::rotl(hash_ ^ (word * 0xff51afd7ed558ccd), 29) * 0xc4ceb9fe1a85ec53;
}

void Trace::Record(MonotonicTime now, NodeId node, absl::string_view event,
                   std::initializer_list<Field> fields, absl::string_view text,
                   absl::string_view shard) {
  ++num_events_;
  Mix(static_cast<uint64_t>(absl::ToInt64Nanoseconds(now.SinceOrigin())));
  Mix(node.value());
  Mix(HashBytes(event));
  for (const Field& field : fields) Mix(field.value);
  if (out_ == nullptr) return;
  *out_ << "t=" << std::fixed << std::setprecision(6) << absl::ToDoubleSeconds(now.SinceOrigin());
  if (!shard.empty()) *out_ << " shard=" << shard;
  if (node) *out_ << " node=" << node;
  *out_ << " " << event;
  if (!text.empty()) {
    *out_ << " " << text << "\n";
    return;
  }
  for (const Field& field : fields) {
    *out_ << " " << field.name << "=";
    if (field.text != nullptr) {
      *out_ << field.text;
    } else {
      *out_ << field.value;
    }
  }
  *out_ << "\n";
}

}  // namespace synod::sim
