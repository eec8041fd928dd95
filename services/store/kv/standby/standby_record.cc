#include "services/store/kv/standby/standby_record.h"

#include <utility>

#include "common/base/status_macros.h"
#include "services/store/kv/command/standby_fields.h"

namespace synod::kv {
namespace {

absl::StatusOr<StandbyState> DecodeStandbyState(absl::string_view bytes) {
  FieldReader<void> reader(bytes, /*max_depth=*/0);
  StandbyState state;
  StandbyStateFields(reader, state);
  if (!reader.done()) return CorruptRecordError("standby state", kStandbyKey);
  return state;
}

}  // namespace

std::string EncodeStandbyState(const StandbyState& state) {
  FieldWriter<void> writer(sizeof(state));
  StandbyStateFields(writer, state);
  return std::move(writer).Finish();
}

absl::StatusOr<StandbyState> ReadStandbyState(const Versions& versions) {
  std::string bytes;
  ASSIGN_OR_RETURN(const bool found, versions.GetMeta(kStandbyKey, &bytes));
  return found ? DecodeStandbyState(bytes) : StandbyState();
}

absl::StatusOr<StandbyState> ReadStandbyState(const storage::EngineReader& reader) {
  std::string bytes;
  ASSIGN_OR_RETURN(const bool found, reader.Get(storage::Column::kMeta, kStandbyKey, &bytes));
  return found ? DecodeStandbyState(bytes) : StandbyState();
}

}  // namespace synod::kv
