#include "services/store/kv/dedup/response_codec.h"

#include <cstdint>
#include <type_traits>
#include <utility>
#include <variant>

#include "services/store/kv/command/command.h"
#include "services/store/kv/command/command_fields.h"
#include "services/store/kv/command/field_codec.h"
#include "services/store/kv/command/standby_fields.h"

namespace synod::kv {
namespace {

// The tag that identifies each response type in the encoding (see command/field_codec.h). These
// numbers are part of the storage format and must not change.
struct ResponseKinds {
  template <class T>
  static constexpr uint8_t Of() {
    if constexpr (std::is_same_v<T, PutResponse>) return 1;
    if constexpr (std::is_same_v<T, DeleteRangeResponse>) return 2;
    if constexpr (std::is_same_v<T, TxnResponse>) return 3;
    if constexpr (std::is_same_v<T, CompactResponse>) return 4;
    if constexpr (std::is_same_v<T, RangeResponse>) return 5;
    if constexpr (std::is_same_v<T, AlarmResponse>) return 6;
    if constexpr (std::is_same_v<T, LeaseGrantResponse>) return 7;
    if constexpr (std::is_same_v<T, LeaseRevokeResponse>) return 8;
    if constexpr (std::is_same_v<T, LeaseCheckpointResponse>) return 9;
    if constexpr (std::is_same_v<T, AuthResponse>) return 10;
    if constexpr (std::is_same_v<T, OpenSessionResponse>) return 11;
    if constexpr (std::is_same_v<T, RaiseClusterVersionResponse>) return 12;
    if constexpr (std::is_same_v<T, RecordBackupResponse>) return 13;
    if constexpr (std::is_same_v<T, ExtendLoginResponse>) return 14;
    if constexpr (std::is_same_v<T, ShardResponse>) return 15;
    if constexpr (std::is_same_v<T, MarkTimeResponse>) return 16;
    if constexpr (std::is_same_v<T, StandbyResponse>) return 17;
    if constexpr (std::is_same_v<T, BalancerRecordsResponse>) return 18;
  }
};

template <class Codec>
void Fields(Codec& codec, Of<Codec, KeyValue>& kv) {
  codec.Bytes(kv.key);
  codec.Bytes(kv.value);
  codec.Number(kv.create_revision);
  codec.Number(kv.mod_revision);
  codec.Number(kv.version);
  codec.Number(kv.lease);
}

template <class Codec>
void DeferredField(Codec& codec, Of<Codec, DeferredRead>& deferred) {
  codec.Extension(deferred, [&](Of<Codec, RangeRequest>& read) {
    Fields(codec, read);
    codec.Number(read.sub_revision);
  });
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, RangeResponse>& range) {
  codec.List(range.kvs);
  codec.Bool(range.more);
  codec.Number(range.count);
  DeferredField(codec, range.deferred);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, PutResponse>& put) {
  codec.Optional(put.prev_kv);
  DeferredField(codec, put.deferred);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, DeleteRangeResponse>& response) {
  codec.Number(response.deleted);
  codec.List(response.prev_kvs);
  DeferredField(codec, response.deferred);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, OperationResponse>& operation) {
  codec.OneOf(operation);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, TxnResponse>& txn) {
  codec.BeginNested();
  codec.Bool(txn.succeeded);
  codec.List(txn.responses);
  codec.EndNested();
}

template <class Codec>
void Fields(Codec&, Of<Codec, CompactResponse>&) {}

template <class Codec>
void Fields(Codec& codec, Of<Codec, Alarm>& alarm) {
  codec.Id(alarm.member);
  codec.Enum(alarm.type, AlarmType::kCorrupt);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, AlarmResponse>& response) {
  codec.List(response.alarms);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, LeaseGrantResponse>& grant) {
  codec.Number(grant.id);
  codec.Number(grant.ttl);
  codec.Number(grant.grant_id);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, LeaseRevokeResponse>& revoke) {
  codec.Number(revoke.id);
  codec.Number(revoke.keys);
  codec.Bool(revoke.more);
  codec.Number(revoke.grant_id);
}

template <class Codec>
void Fields(Codec&, Of<Codec, LeaseCheckpointResponse>&) {}

template <class Codec>
void Fields(Codec& codec, Of<Codec, AuthResponse>& response) {
  codec.Bytes(response.password_hash);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, OpenSessionResponse>& response) {
  codec.Number(response.id);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, RaiseClusterVersionResponse>& response) {
  codec.Enum(response.version, kNewestClusterVersion);
}

template <class Codec>
void Fields(Codec&, Of<Codec, RecordBackupResponse>&) {}

template <class Codec>
void Fields(Codec&, Of<Codec, ExtendLoginResponse>&) {}

template <class Codec>
void Fields(Codec&, Of<Codec, MarkTimeResponse>&) {}

template <class Codec>
void Fields(Codec& codec, Of<Codec, StandbyResponse>& response) {
  codec.Bool(response.is_applied);
  codec.Bytes(response.diverged_key);
  StandbyStateFields(codec, response.state);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, ShardResponse>& response) {
  codec.Bool(response.is_accepted);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, BalancerRecordsResponse>& response) {
  codec.Bool(response.is_applied);
  codec.Number(response.version);
}

}  // namespace

std::string EncodeResponse(const Response& response) {
  FieldWriter<ResponseKinds> writer(/*expected_bytes=*/15);  // Most responses need no allocation.
  writer.OneOf(response);
  return std::move(writer).Finish();
}

std::optional<Response> DecodeResponseFor(const Request& request, absl::string_view bytes) {
  FieldReader<ResponseKinds> reader(bytes, kMaxTxnDepth);
  Response response;
  reader.OneOf(response);
  // A request type and its response type have the same index in their variants.
  static_assert(std::variant_size_v<Request> == std::variant_size_v<Response>);
  if (!reader.done() || response.index() != request.index()) return std::nullopt;
  return response;
}

}  // namespace synod::kv
