// Reads the records that a write needs. A replica that cannot apply a chosen write must discard its
// state, so a damaged member probes each write before proposing it.
//
// Thread safety: stateless.
#ifndef SYNOD_SERVICES_STORE_KV_PROBE_WRITE_H_
#define SYNOD_SERVICES_STORE_KV_PROBE_WRITE_H_

#include <string>

#include "services/store/kv/model/types.h"
#include "services/store/kv/read_view.h"

namespace synod::kv {

// Returns the first read error. If it is kUnreadable, `failed_key` receives the affected key, the
// start of the affected range, or nothing. Covers both branches of a transaction. Does not read the
// value log.
Error ProbeWrite(const ReadView& view, const Request& request, IsCancelled is_cancelled,
                 std::string* failed_key = nullptr);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_PROBE_WRITE_H_
