#include "services/store/kv/read_view.h"

#include <utility>

#include "common/base/io_error.h"
#include "services/store/kv/mvcc/format.h"

namespace synod::kv {

ReadResult<RangeResponse> ReadView::Range(const RangeRequest& request, ReadLimits limits) const {
  std::vector<KeyValue> kvs;
  ReadResult<RangeResponse> result =
      Range(request, limits, [&kvs](const KeyValueView& view) { kvs.push_back(ToKeyValue(view)); });
  if (result) result->kvs = std::move(kvs);
  return result;
}

ReadResult<ChangeCursor> ReadView::Changes(const ChangeCursor& from, ChangeReader& reader) const {
  if (!is_readable()) return std::unexpected(open_error());
  return ToReadResult(WalkChanges(versions(), from, revision(), compact_revision(), reader));
}

Error ReadView::ToReadError(const absl::Status& status) const {
  DamageHandler* const handler = contents_.versions->damage_handler();
  const bool has_failed = absl::IsDataLoss(status) || IoErrorClassOf(status) != IoErrorClass::kNone;
  if (handler != nullptr && has_failed) handler->OnReadError(status);
  return ClassifyReadError(status);
}

Error ClassifyReadError(const absl::Status& status) {
  if (absl::IsDataLoss(status) || IsDeviceError(status)) return Error::kUnreadable;
  if (IoErrorClassOf(status) != IoErrorClass::kNone) return Error::kReadFailed;
  if (absl::IsOutOfRange(status)) return Error::kCompacted;
  return absl::IsCancelled(status) ? Error::kCancelled : Error::kUnreadable;
}

absl::Status ToReadStatus(Error error) {
  if (error != Error::kReadFailed) return absl::DataLossError("cannot read the local store");
  return WithIoErrorClass(
      absl::UnavailableError("a read of the local store failed; the member's log has the cause"),
      IoErrorClass::kOther);
}

}  // namespace synod::kv
