#include "services/kv/read_view.h"

#include <utility>

#include "services/kv/mvcc/format.h"
#include "synod/sharding/v1/state.pb.h"

namespace synod::kv {

ReadResult<RangeResponse> ReadView::Range(const RangeRequest& request, ReadLimits limits) const {
  std::vector<KeyValue> kvs;
  ReadResult<RangeResponse> result =
      Range(request, limits, [&kvs](const KeyValueView& view) { kvs.push_back(ToKeyValue(view)); });
  result.response.kvs = std::move(kvs);
  return result;
}

RecordCursor ReadView::NewRecordCursor() const {
  RecordCursor cursor{applied(), revision(), compact_revision(), lost_revision()};
  if (shard_state() != nullptr) cursor.shard_change_count = shard_state()->change_count();
  return cursor;
}

}  // namespace synod::kv
