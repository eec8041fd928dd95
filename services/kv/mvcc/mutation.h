// The puts and deletes of one command. All of them share the next revision; the command makes that
// revision only when it changes something.
//
// Not thread-safe. Status codes: versions.h.
#ifndef SYNOD_SERVICES_KV_MVCC_MUTATION_H_
#define SYNOD_SERVICES_KV_MVCC_MUTATION_H_

#include <cstddef>
#include <cstdint>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/types/span.h"
#include "services/kv/mvcc/write_set.h"
#include "services/kv/read/range.h"
#include "services/kv/types.h"

namespace synod::kv {

class Mutation {
 public:
  // `bounds`: the store before the command.
  Mutation(WriteSet& writes, Bounds bounds) : writes_(writes), bounds_(bounds) {}

  // Precondition of a put: CheckPut (txn.h) passed. When `allowance` is exceeded the response is
  // worth nothing, and what was written of the command must be undone.
  absl::StatusOr<PutResponse> Put(const PutRequest& request, RequestBudget& budget);
  absl::StatusOr<DeleteRangeResponse> DeleteRange(const DeleteRangeRequest& request,
                                                  RequestBudget& budget);

  // Deletes `keys`, which are all the live keys of `lease` below `upper`, ascending. An empty
  // `upper` means no bound.
  absl::Status DeleteLeaseKeys(int64_t lease, absl::Span<const std::string> keys,
                               absl::string_view upper);

  const Versions& versions() const { return writes_; }

  // The newest revision now: what later operations of the command read, and its result's revision.
  Revision revision() const { return bounds_.revision + (changes_ > 0 ? 1 : 0); }

 private:
  // Makes `next` the newest version of `key`; `current` is the present one, null when there is
  // none.
  absl::Status Write(absl::string_view key, const NewestRecord* current, const Version& next);

  // Prepares `lease`, which must exist, for a key that it does not have yet. Returns its grant
  // number.
  absl::StatusOr<int64_t> Attach(int64_t lease, const std::string& key);

  // Deletes the live keys of a part of one or two buckets. Gives their number.
  absl::StatusOr<int64_t> DeleteEdge(const Span& span, Position position);
  absl::Status Delete(absl::string_view key, Position position);

  Position next_position() const { return {bounds_.revision + 1, changes_}; }

  WriteSet& writes_;
  const Bounds bounds_;
  uint32_t changes_ = 0;  // a delete is one, whatever the number of its keys
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_MVCC_MUTATION_H_
