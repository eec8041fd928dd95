#include "services/store/kv/read_view.h"

#include <utility>

#include "services/store/kv/mvcc/format.h"

namespace synod::kv {

ReadResult<RangeResponse> ReadView::Range(const RangeRequest& request, ReadLimits limits) const {
  std::vector<KeyValue> kvs;
  ReadResult<RangeResponse> result =
      Range(request, limits, [&kvs](const KeyValueView& view) { kvs.push_back(ToKeyValue(view)); });
  result.response.kvs = std::move(kvs);
  return result;
}

}  // namespace synod::kv
