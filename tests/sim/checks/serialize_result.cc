#include "tests/sim/checks/serialize_result.h"

#include <cstdint>
#include <variant>

#include "common/base/bytes.h"

namespace synod::sim {
namespace {

void AppendNumber(std::string& out, int64_t number) {
  AppendFixed(out, static_cast<uint64_t>(number));
}

void AppendKeyValue(std::string& out, const kv::KeyValue& kv) {
  AppendBytes(out, kv.key);
  AppendBytes(out, kv.value);
  AppendNumber(out, kv.create_revision);
  AppendNumber(out, kv.mod_revision);
  AppendNumber(out, kv.version);
  AppendNumber(out, kv.lease);
}

void AppendResponse(std::string& out, const kv::RangeResponse& response) {
  AppendNumber(out, response.count);
  AppendNumber(out, response.more ? 1 : 0);
  AppendNumber(out, static_cast<int64_t>(response.kvs.size()));
  for (const kv::KeyValue& kv : response.kvs) AppendKeyValue(out, kv);
}

void AppendResponse(std::string& out, const kv::PutResponse& response) {
  AppendNumber(out, response.prev_kv ? 1 : 0);
  if (response.prev_kv) AppendKeyValue(out, *response.prev_kv);
}

void AppendResponse(std::string& out, const kv::DeleteRangeResponse& response) {
  AppendNumber(out, response.deleted);
  AppendNumber(out, static_cast<int64_t>(response.prev_kvs.size()));
  for (const kv::KeyValue& kv : response.prev_kvs) AppendKeyValue(out, kv);
}

void AppendResponse(std::string& out, const kv::CompactResponse&) {
  AppendNumber(out, 0);
}

void AppendResponse(std::string& out, const kv::AlarmResponse& response) {
  for (const kv::Alarm& alarm : response.alarms) {
    AppendNumber(out, static_cast<int64_t>(alarm.member.value()));
    AppendNumber(out, static_cast<int64_t>(alarm.type));
  }
}

void AppendResponse(std::string& out, const kv::LeaseGrantResponse& response) {
  AppendNumber(out, response.id);
  AppendNumber(out, response.ttl);
  AppendNumber(out, response.grant_id);
}

void AppendResponse(std::string& out, const kv::LeaseRevokeResponse& response) {
  AppendNumber(out, response.id);
  AppendNumber(out, response.keys);
  AppendNumber(out, response.grant_id);
}

void AppendResponse(std::string&, const kv::LeaseCheckpointResponse&) {}
void AppendResponse(std::string&, const kv::AuthResponse&) {}
void AppendResponse(std::string&, const kv::RecordBackupResponse&) {}
void AppendResponse(std::string&, const kv::ExtendLoginResponse&) {}
void AppendResponse(std::string&, const kv::MarkTimeResponse&) {}
void AppendResponse(std::string&, const kv::StandbyResponse&) {}
void AppendResponse(std::string&, const kv::BalancerRecordsResponse&) {}

void AppendResponse(std::string& out, const kv::RaiseClusterVersionResponse& response) {
  AppendNumber(out, response.version);
}

void AppendResponse(std::string& out, const kv::OpenSessionResponse& response) {
  AppendNumber(out, response.id);
}

void AppendResponse(std::string& out, const kv::ShardResponse& response) {
  AppendNumber(out, response.is_accepted ? 1 : 0);
}

void AppendResponse(std::string& out, const kv::TxnResponse& response) {
  AppendNumber(out, response.succeeded ? 1 : 0);
  for (const kv::OperationResponse& operation_response : response.responses) {
    AppendNumber(out, static_cast<int64_t>(operation_response.index()));
    std::visit([&out](const auto& inner) { AppendResponse(out, inner); }, operation_response);
  }
}

}  // namespace

std::string SerializeForComparison(const kv::Result& result) {
  std::string out;
  AppendNumber(out, static_cast<int64_t>(result.error));
  AppendNumber(out, result.revision);
  if (result.error != kv::Error::kNone) return out;
  AppendNumber(out, static_cast<int64_t>(result.response.index()));
  std::visit([&out](const auto& response) { AppendResponse(out, response); }, result.response);
  return out;
}

std::string SerializeForComparison(const kv::RangeResponse& response) {
  std::string out;
  AppendResponse(out, response);
  return out;
}

}  // namespace synod::sim
