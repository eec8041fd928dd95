// Brings the metadata records (read/record_pages.h) of a lagging replica up to date.
//
// Thread safety: stateless.
#ifndef SYNOD_SERVICES_KV_UPDATE_METADATA_H_
#define SYNOD_SERVICES_KV_UPDATE_METADATA_H_

#include <cstddef>

#include "services/kv/read/record_pages.h"
#include "services/storage/engine/engine.h"

namespace synod::kv {

// Updates `older`, a page of metadata at `cursor` from an earlier slot, to the state of `reader`.
// This succeeds despite damage in the files that `reader` had already written at that slot. Adds
// about `max_bytes` at most, and ends the page before a record that is uncertain.
RecordPage UpdateMetadataPage(const storage::EngineReader& reader, const RecordCursor& cursor,
                              RecordPage older, size_t max_bytes);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_UPDATE_METADATA_H_
