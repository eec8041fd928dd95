// The requests with which a damaged member fetches good copies and a peer's condition.
#ifndef SYNOD_SERVICES_REPLICATION_INTERFACE_VALUE_COPY_H_
#define SYNOD_SERVICES_REPLICATION_INTERFACE_VALUE_COPY_H_

#include <functional>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "common/base/ids.h"
#include "services/store/kv/mvcc/damage.h"

namespace synod::cluster {

struct ValueCopy {
  std::optional<std::string> value;  // Unset if the peer lacks the version or cannot read it.
  Slot applied;
  bool is_state_damaged = false;  // See DamageReport.
  bool is_verified = false;       // The peer has just read its whole state without an error.
};

// Blocks for up to `timeout`. An empty key requests a verification instead of a value. Thread-safe.
using ValueFetcher = std::function<absl::StatusOr<ValueCopy>(NodeId peer, const kv::VersionId& id,
                                                             absl::Duration timeout)>;

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_INTERFACE_VALUE_COPY_H_
