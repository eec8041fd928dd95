// The position of a version in the history of the store.
#ifndef SYNOD_SERVICES_KV_MVCC_POSITION_H_
#define SYNOD_SERVICES_KV_MVCC_POSITION_H_

#include <compare>
#include <cstdint>

#include "services/kv/model/types.h"

namespace synod::kv {

// Identifies one change, like etcd's (main, sub) revision pair. `sub` is the zero-based index of
// the change within its revision. The default value means "no position" and sorts before every
// valid position.
struct Position {
  Revision revision = 0;
  uint32_t sub = 0;

  friend auto operator<=>(const Position&, const Position&) = default;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_MVCC_POSITION_H_
