// The stored form of StandbyState (standby.h). A cluster that was never a standby has no record.
//
// Thread safety: all functions are stateless. See mvcc/versions.h for status codes.
#ifndef SYNOD_SERVICES_STORE_KV_STANDBY_STANDBY_RECORD_H_
#define SYNOD_SERVICES_STORE_KV_STANDBY_STANDBY_RECORD_H_

#include <string>

#include "absl/status/statusor.h"
#include "services/storage/engine/engine.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/mvcc/versions.h"

namespace synod::kv {

inline constexpr char kStandbyKey[] = "kv.standby";

std::string EncodeStandbyState(const StandbyState& state);

// Without a record, the phase of the result is kNone.
absl::StatusOr<StandbyState> ReadStandbyState(const Versions& versions);
absl::StatusOr<StandbyState> ReadStandbyState(const storage::EngineReader& reader);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_STANDBY_STANDBY_RECORD_H_
