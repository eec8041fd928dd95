// Reads the records that a write needs. A replica that cannot apply a chosen write must discard its
// state, so a damaged member probes each write before proposing it.
//
// Thread safety: stateless.
#ifndef SYNOD_SERVICES_STORE_KV_PROBE_WRITE_H_
#define SYNOD_SERVICES_STORE_KV_PROBE_WRITE_H_

#include <string>

#include "absl/status/status.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/mvcc/versions.h"

namespace synod::kv {

// Returns the first read error, and sets `*key` to the affected key or the start of the affected
// range, if there is one. Covers both branches of a transaction. Does not read the value log.
absl::Status ProbeWrite(const Versions& versions, RevisionBounds bounds, const Request& request,
                        std::string* key);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_PROBE_WRITE_H_
