// Reads stored values in order to verify them. A value that no read can return is ignored.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_SERVICES_STORE_KV_READ_SCRUB_H_
#define SYNOD_SERVICES_STORE_KV_READ_SCRUB_H_

#include <cstdint>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "services/store/kv/mvcc/damage.h"

namespace synod::kv {

class Versions;
struct RevisionBounds;

// The progress of a pass over the newest versions and then over the history. It stays valid across
// writes and views.
struct ScrubCursor {
  std::string next_key{};
  std::optional<Revision> last_revision{};  // Set once the pass has reached the history.
  Position next_position{};
  bool is_done = false;
};

// Reads, and thereby repairs, a bounded number of values. Returns their total size. Lost values
// are not an error.
absl::StatusOr<uint64_t> ScrubValues(const Versions& versions, RevisionBounds bounds,
                                     ScrubCursor& cursor);

// Returns the stored bytes of a version's value, or NotFound if the version is compacted or not
// applied yet. If the value is damaged and `repair` is false, returns DataLoss.
absl::StatusOr<std::string> ReadVersion(const Versions& versions, RevisionBounds bounds,
                                        const VersionId& id, bool repair);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_READ_SCRUB_H_
