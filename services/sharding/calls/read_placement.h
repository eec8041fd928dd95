// Decides what a shard does with a Range, RangeStream or read-only Txn call.
//
// A response is placed only once, before its first byte. Later chunks, pieces and deferred reads
// use a fixed revision, and a previous owner keeps the keys of that revision until it is compacted.
//
// Thread safety: pure functions.
#ifndef SYNOD_SERVICES_SHARDING_CALLS_READ_PLACEMENT_H_
#define SYNOD_SERVICES_SHARDING_CALLS_READ_PLACEMENT_H_

#include <optional>

#include "absl/status/statusor.h"
#include "services/store/kv/read_view.h"

namespace synod::sharding {

struct PlacedRead {
  kv::Revision max_revision = 0;  // The highest revision that the response may report.
  bool must_gather = false;       // See gatherer.h.
};

// These functions return an error from wire/placement_error.h unless this shard serves the read.
// `replayed_revision` is as in AdmittedCall. Precondition: view.shard_state() is not null.
absl::StatusOr<PlacedRead> PlaceRead(const kv::ReadView& view, const kv::RangeRequest& range,
                                     std::optional<kv::Revision> replayed_revision);
absl::StatusOr<PlacedRead> PlaceRead(const kv::ReadView& view, const kv::TxnRequest& txn,
                                     std::optional<kv::Revision> replayed_revision);

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_CALLS_READ_PLACEMENT_H_
