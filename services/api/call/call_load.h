// Records the traffic of calls in the member's LoadSketch.
//
// Thread safety: the functions may be called from any thread once admission has been decided.
#ifndef SYNOD_SERVICES_API_CALL_CALL_LOAD_H_
#define SYNOD_SERVICES_API_CALL_CALL_LOAD_H_

#include "services/api/call/admitted_call.h"
#include "services/api/telemetry/load_sketch.h"

namespace synod::api {

// Separates a caller's address from that of the untrusted proxy that has reported it.
inline constexpr absl::string_view kViaProxy = " via ";

// Attributes `traffic` to `call` and to the keys of `request`, which is null or a request message
// of the call's method.
void RecordLoad(const AdmittedCall& call, const Traffic& traffic,
                const google::protobuf::Message* request = nullptr);

// Attributes `traffic` to `call` and to `keys`.
void RecordLoad(const AdmittedCall& call, const Traffic& traffic, const kv::KeyRange& keys);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_CALL_LOAD_H_
