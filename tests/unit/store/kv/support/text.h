// Formats responses as text, so that tests can compare them and print readable failure messages.
#ifndef SYNOD_TESTS_UNIT_STORE_KV_SUPPORT_TEXT_H_
#define SYNOD_TESTS_UNIT_STORE_KV_SUPPORT_TEXT_H_

#include <string>

#include "services/store/kv/model/types.h"
#include "services/store/kv/read/changes.h"
#include "services/store/kv/state_machine.h"

namespace synod::kv {

std::string Text(const KeyValue& kv);
std::string Text(const RangeResponse& response);
std::string Text(const PutResponse& response);
std::string Text(const DeleteRangeResponse& response);
std::string Text(const TxnResponse& response);
std::string Text(const CompactResponse& response);
std::string Text(const AlarmResponse& response);
std::string Text(const LeaseGrantResponse& response);
std::string Text(const LeaseRevokeResponse& response);
std::string Text(const LeaseCheckpointResponse& response);
std::string Text(const AuthResponse& response);
std::string Text(const OpenSessionResponse& response);
std::string Text(const RaiseClusterVersionResponse& response);
std::string Text(const ExtendLoginResponse& response);
std::string Text(const RecordBackupResponse& response);
std::string Text(const ShardResponse& response);
std::string Text(const MarkTimeResponse& response);
std::string Text(const StandbyResponse& response);
std::string Text(const BalancerRecordsResponse& response);
std::string Text(const Result& result);
std::string Text(const Change& change);

template <class T>
std::string Text(const ReadResult<T>& result) {
  if (!result) return "error " + std::to_string(static_cast<int>(result.error()));
  return Text(*result);
}

}  // namespace synod::kv

#endif  // SYNOD_TESTS_UNIT_STORE_KV_SUPPORT_TEXT_H_
