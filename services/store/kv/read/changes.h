// Walks the history of the store in pages. Watches, the change feed and the copy of a range to
// another shard all read their changes this way.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_SERVICES_STORE_KV_READ_CHANGES_H_
#define SYNOD_SERVICES_STORE_KV_READ_CHANGES_H_

#include <cstdint>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/store/kv/model/key_range.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/mvcc/format.h"

namespace synod::kv {

class Versions;

// A change to one key. Corresponds to an etcd event. Does not own its strings.
struct Change {
  bool deleted = false;
  KeyValueView kv{};                      // only `key` and `mod_revision` are set for a delete
  std::optional<KeyValueView> prev_kv{};  // the key's previous version, if requested
  Version version{};                      // the stored form of `kv`; a tombstone for a delete
  bool is_value_omitted = false;          // see ChangeReader::WantsKeptValues()
};

// A point in the history, immediately before the change to `key` at `position`. It identifies where
// WalkChanges() starts or where it stopped.
struct ChangeCursor {
  Position position{};
  std::string key{};
};

// Selects and receives the changes of a walk, and decides where the page ends.
class ChangeReader {
 public:
  enum class Interest : uint8_t {
    kNone,
    kChange,
    kChangeWithPrevKv,
    kStop,  // the walk ends before this change
  };

  virtual ~ChangeReader() = default;

  // Called for each change before it is read.
  virtual Interest InterestIn(Revision revision, absl::string_view key, bool is_delete) = 0;

  // Returns a span that contains all keys of interest. The walk may skip other keys.
  virtual Span KeysOfInterest() const { return {}; }

  // Returns false if the reader fetches the values of puts by itself, through Change::version.
  virtual bool WantsValues() const { return true; }
  // Returns false if the reader needs no value that a put has kept from an earlier revision.
  virtual bool WantsKeptValues() const { return true; }

  // Called before visiting the keys in [lower, upper) that a bulk delete (mvcc/buckets.h) removed.
  // An empty `upper` means no bound. Returning false skips these keys without reading them.
  virtual bool WantsBulkDelete(Revision /*revision*/, absl::string_view /*lower*/,
                               absl::string_view /*upper*/) {
    return true;
  }

  // Called before each bucket of a deleted range, which may hold only keys that were already dead.
  // Returning true ends the walk there.
  virtual bool StopsBeforeBucket() { return false; }

  // The strings of `change` are valid only during the call.
  virtual void OnChange(const Change& change) = 0;

  // Called if a value of the current change is damaged. Returns true to wait for a good copy from
  // the peers, and false to treat the value as lost.
  virtual bool WaitsForRepair() const { return true; }

  // Called instead of OnChange() if a value of the change is lost. Returns true to continue the
  // walk without this change, and false to fail it.
  virtual bool OnLostValue(absl::string_view /*key*/) { return false; }
};

// Visits changes in the order in which they were made, starting at `from` and ending after
// `last_revision`. Keys removed by the same delete are visited in key order. Returns a cursor that
// points to the start of revision `last_revision` + 1, or to an earlier change if `reader` stopped
// the walk there.
//
// Changes at or below `compact_revision` have no `prev_kv`. Of the versions written in
// `compact_revision` itself, only those that still existed at the end of that revision can be read.
// Returns OutOfRange if the required history has been dropped.
absl::StatusOr<ChangeCursor> WalkChanges(const Versions& versions, const ChangeCursor& from,
                                         Revision last_revision, Revision compact_revision,
                                         ChangeReader& reader);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_READ_CHANGES_H_
