// The changes of keys, as watches tell them: a walk over the history of the store.
//
// Thread-safety: functions of their arguments.
#ifndef SYNOD_SERVICES_KV_READ_CHANGES_H_
#define SYNOD_SERVICES_KV_READ_CHANGES_H_

#include <cstdint>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/kv/mvcc/position.h"
#include "services/kv/types.h"

namespace synod::kv {

class Versions;

// What a command did to one key: etcd's event.
struct Change {
  bool deleted = false;
  KeyValue kv{};                       // of a deleted key: `key` and `mod_revision` only
  std::optional<KeyValue> previous{};  // as it was before the revision, if asked for
};

// Where a walk begins, or has ended: before the changes at `position` of `key` and of those behind.
struct ChangeCursor {
  Position position{};
  std::string key{};
};

class ChangeReader {
 public:
  enum class Interest : uint8_t {
    kNone,
    kChange,
    kWithPrevious,
    kStop,  // the walk ends before this change
  };

  virtual ~ChangeReader() = default;

  // Asked about each change before it is read.
  virtual Interest InterestIn(Revision revision, absl::string_view key) = 0;

  // Asked before the keys of a large delete: all that were live in [lower, upper); an empty `upper`
  // means "to the end". False passes over them without a look.
  virtual bool WantsBulkDelete(Revision revision, absl::string_view lower,
                               absl::string_view upper) = 0;

  virtual void OnChange(Change change) = 0;
};

// Walks over the changes from `from` up to revision `last`, in the order in which they were made;
// those of one delete by key. Returns where it ended: at the revision behind `last` unless the
// reader ended it. Up to `floor`, that of compaction, there are no previous versions, and at it
// only what the revision left behind. OutOfRange when what is needed has gone.
absl::StatusOr<ChangeCursor> WalkChanges(const Versions& versions, const ChangeCursor& from,
                                         Revision last, Revision floor, ChangeReader& reader);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_READ_CHANGES_H_
