#include "tests/unit/store/kv/support/text.h"

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "services/store/kv/mvcc/format.h"

namespace synod::kv {
namespace {

std::string Text(const std::vector<KeyValue>& kvs) {
  return absl::StrJoin(
      kvs, " ", [](std::string* out, const KeyValue& kv) { absl::StrAppend(out, Text(kv)); });
}

}  // namespace

std::string Text(const KeyValue& kv) {
  return absl::StrCat(kv.key, "=", kv.value, "@", kv.mod_revision, "/c", kv.create_revision, "/v",
                      kv.version, "/l", kv.lease);
}

std::string Text(const RangeResponse& response) {
  return absl::StrCat("range [", Text(response.kvs), "] count ", response.count,
                      response.more ? " more" : "");
}

std::string Text(const PutResponse& response) {
  return absl::StrCat("put prev ", response.prev_kv ? Text(*response.prev_kv) : "none");
}

std::string Text(const DeleteRangeResponse& response) {
  return absl::StrCat("deleted ", response.deleted, " [", Text(response.prev_kvs), "]");
}

std::string Text(const TxnResponse& response) {
  return absl::StrCat(response.succeeded ? "then {" : "else {",
                      absl::StrJoin(response.responses, "; ",
                                    [](std::string* out, const OperationResponse& operation) {
                                      std::visit([out](const auto& r) { *out += Text(r); },
                                                 operation);
                                    }),
                      "}");
}

std::string Text(const CompactResponse&) {
  return "compacted";
}

std::string Text(const AlarmResponse& response) {
  return absl::StrCat("alarms [",
                      absl::StrJoin(response.alarms, " ",
                                    [](std::string* out, const Alarm& alarm) {
                                      absl::StrAppend(out, alarm.member.value(), ":",
                                                      static_cast<int>(alarm.type));
                                    }),
                      "]");
}

std::string Text(const LeaseGrantResponse& response) {
  return absl::StrCat("lease ", response.id, " of ", response.ttl, " s");
}

std::string Text(const LeaseRevokeResponse& response) {
  return absl::StrCat("lease ", response.id, " revoked with ", response.keys, " keys",
                      response.more ? " (partial)" : "");
}

std::string Text(const LeaseCheckpointResponse&) {
  return "checkpointed";
}

std::string Text(const AuthResponse&) {
  return "auth changed";
}

std::string Text(const OpenSessionResponse& response) {
  return absl::StrCat("session ", response.id);
}

std::string Text(const RaiseClusterVersionResponse& response) {
  return absl::StrCat("cluster version ", response.version);
}

std::string Text(const ExtendLoginResponse&) {
  return "login extended";
}

std::string Text(const RecordBackupResponse&) {
  return "backup recorded";
}

std::string Text(const MarkTimeResponse&) {
  return "time marked";
}

std::string Text(const StandbyResponse& response) {
  return response.is_applied ? "applied" : "not applied";
}

std::string Text(const BalancerRecordsResponse& response) {
  return absl::StrCat(response.is_applied ? "applied" : "not applied", ", version ",
                      response.version);
}

std::string Text(const ShardResponse& response) {
  return response.is_accepted ? "accepted" : "not accepted";
}

std::string Text(const Change& change) {
  return absl::StrCat(change.deleted ? "delete " : "put ", Text(ToKeyValue(change.kv)),
                      change.prev_kv ? " was " : "",
                      change.prev_kv ? Text(ToKeyValue(*change.prev_kv)) : "");
}

std::string Text(const Result& result) {
  if (result.error != Error::kNone) {
    return absl::StrCat("error ", static_cast<int>(result.error), " at ", result.revision);
  }
  return absl::StrCat(
      std::visit([](const auto& response) { return Text(response); }, result.response), " at ",
      result.revision);
}

}  // namespace synod::kv
