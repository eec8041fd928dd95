#include "services/kv/first_answers.h"

#include <string>
#include <type_traits>
#include <utility>
#include <variant>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "common/sha256.h"
#include "services/kv/field_codec.h"

namespace synod::kv {
namespace {

constexpr char kAnswersKey[] = "kv.answers";

std::string AnswerKey(absl::string_view request_id) {
  return absl::StrCat("kv.answer.", request_id);
}

std::string IdKey(uint64_t number) {
  return absl::StrFormat("kv.answer_id.%016x", number);
}

struct KeptAnswer {
  int64_t number = 0;
  std::string request_hash{};  // SHA-256, so that a client cannot construct a collision
  Revision revision = 0;
  std::optional<Response> response{};  // none: it was too large
};

// What there is: the answers from `first` up to `next`, excluded.
struct KeptAnswers {
  int64_t first = 0;
  int64_t next = 0;
  int64_t bytes = 0;
  Revision horizon = 0;  // no answer that is gone has a higher revision
};

// These numbers are part of the format.
struct AnswerKinds {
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
    if constexpr (std::is_same_v<T, RightsResponse>) return 10;
  }
};
using Writer = FieldWriter<AnswerKinds>;
using Reader = FieldReader<AnswerKinds>;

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
void Fields(Codec& codec, Of<Codec, RangeResponse>& range) {
  codec.List(range.kvs);
  codec.Bool(range.more);
  codec.Number(range.count);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, PutResponse>& put) {
  codec.Maybe(put.prev_kv);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, DeleteRangeResponse>& erase) {
  codec.Number(erase.deleted);
  codec.List(erase.prev_kvs);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, OperationResponse>& operation) {
  codec.OneOf(operation);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, TxnResponse>& txn) {
  codec.Enter();
  codec.Bool(txn.succeeded);
  codec.List(txn.responses);
  codec.Leave();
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
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, LeaseRevokeResponse>& revoke) {
  codec.Number(revoke.id);
  codec.Number(revoke.keys);
  codec.Bool(revoke.more);
}

template <class Codec>
void Fields(Codec&, Of<Codec, LeaseCheckpointResponse>&) {}

template <class Codec>
void Fields(Codec&, Of<Codec, RightsResponse>&) {}

template <class Codec>
void Fields(Codec& codec, Of<Codec, Response>& response) {
  codec.OneOf(response);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, KeptAnswer>& answer) {
  codec.Number(answer.number);
  codec.Bytes(answer.request_hash);
  codec.Number(answer.revision);
  codec.Maybe(answer.response);
}

template <class Codec>
void Fields(Codec& codec, Of<Codec, KeptAnswers>& answers) {
  codec.Number(answers.first);
  codec.Number(answers.next);
  codec.Number(answers.bytes);
  codec.Number(answers.horizon);
}

template <class T>
std::string Encode(const T& value) {
  Writer writer{std::string()};
  Fields(writer, value);
  return std::move(writer).Finish();
}

// The record under `key`; nothing when there is none.
template <class T>
absl::StatusOr<std::optional<T>> Read(const Versions& versions, const std::string& key) {
  std::string bytes;
  const absl::StatusOr<bool> found = versions.GetMeta(key, &bytes);
  if (!found.ok()) return found.status();
  if (!*found) return std::nullopt;
  Reader reader(bytes, kMaxTxnDepth);
  T value;
  Fields(reader, value);
  if (!reader.done()) return DamagedRecord("answer to a named write", key);
  return value;
}

absl::StatusOr<KeptAnswers> ReadKept(const Versions& versions) {
  absl::StatusOr<std::optional<KeptAnswers>> kept = Read<KeptAnswers>(versions, kAnswersKey);
  if (!kept.ok()) return kept.status();
  return kept->value_or(KeptAnswers());
}

// The same for every try: not of what the node that the try came to has drawn.
std::string HashOf(Request request) {
  if (auto* const grant = std::get_if<LeaseGrantRequest>(&request)) grant->id = 0;
  if (auto* const rights = std::get_if<RightsRequest>(&request)) {
    std::visit(
        [](auto& change) {
          if constexpr (requires { change.password_hash; }) change.password_hash.clear();
          if constexpr (requires { change.token_key; }) change.token_key.clear();
        },
        rights->change);
  }
  Sha256 hash;
  hash.Add(EncodeCommand(request));
  return hash.Finish();
}

// Request and Response list corresponding alternatives in the same order.
bool IsResponseTo(const Request& request, const Response& response) {
  static_assert(std::variant_size_v<Request> == std::variant_size_v<Response>);
  return request.index() == response.index();
}

int64_t BytesOf(absl::string_view request_id, absl::string_view record) {
  return static_cast<int64_t>(2 * request_id.size() + record.size());
}

absl::Status ForgetFirst(WriteSet& writes, KeptAnswers& kept) {
  const std::string id_key = IdKey(static_cast<uint64_t>(kept.first));
  std::string request_id;
  const absl::StatusOr<bool> found = writes.GetMeta(id_key, &request_id);
  if (!found.ok()) return found.status();
  const std::string key = AnswerKey(request_id);
  const absl::StatusOr<std::optional<KeptAnswer>> answer = Read<KeptAnswer>(writes, key);
  if (!answer.ok()) return answer.status();
  if (!*found || !answer->has_value()) return DamagedRecord("answer to a named write", id_key);
  kept.bytes -= BytesOf(request_id, Encode(**answer));
  kept.horizon = (*answer)->revision;
  ++kept.first;
  writes.EraseMeta(key);
  writes.EraseMeta(id_key);
  return absl::OkStatus();
}

}  // namespace

std::optional<Revision> SeenRevision(absl::string_view request_id) {
  const size_t slash = request_id.find('/');
  Revision revision = 0;
  if (slash == absl::string_view::npos || slash + 1 == request_id.size() ||
      !absl::SimpleAtoi(request_id.substr(0, slash), &revision) || revision < 1) {
    return std::nullopt;
  }
  return revision;
}

absl::StatusOr<std::optional<Result>> FindAnswer(const Versions& versions, const Command& command,
                                                 Revision revision) {
  const std::string& request_id = command.header.request_id;
  const absl::StatusOr<std::optional<KeptAnswer>> answer =
      Read<KeptAnswer>(versions, AnswerKey(request_id));
  if (!answer.ok()) return answer.status();
  if (answer->has_value()) {
    const KeptAnswer& kept = **answer;
    if (kept.request_hash != HashOf(command.request)) {
      return Result{.error = Error::kRequestIdInUse, .response = {}, .revision = revision};
    }
    if (!kept.response.has_value()) {
      return Result{.error = Error::kAnswerDropped, .response = {}, .revision = kept.revision};
    }
    if (!IsResponseTo(command.request, *kept.response)) {
      return DamagedRecord("stored response", AnswerKey(request_id));
    }
    return Result{.error = Error::kNone,
                  .response = *kept.response,
                  .revision = kept.revision,
                  .repeated = true};
  }
  const absl::StatusOr<KeptAnswers> kept = ReadKept(versions);
  if (!kept.ok()) return kept.status();
  const Revision seen = SeenRevision(request_id).value_or(0);
  if (seen > revision) {
    return Result{.error = Error::kFutureRevision, .response = {}, .revision = revision};
  }
  if (seen <= kept->horizon) {
    return Result{.error = Error::kRequestIdTooOld, .response = {}, .revision = revision};
  }
  return std::nullopt;
}

void ForgetAnswers(WriteSet& writes, Revision horizon) {
  writes.PutMeta(kAnswersKey, Encode(KeptAnswers{.horizon = horizon}));
}

absl::Status KeepAnswer(WriteSet& writes, const Command& command, const Result& result,
                        const AnswerBounds& bounds) {
  // The end of a lease in parts has its answer with the last one.
  const auto* const revoked = std::get_if<LeaseRevokeResponse>(&result.response);
  if (revoked != nullptr && revoked->more) return absl::OkStatus();
  absl::StatusOr<KeptAnswers> kept = ReadKept(writes);
  if (!kept.ok()) return kept.status();
  const std::string& request_id = command.header.request_id;
  KeptAnswer answer{.number = kept->next++,
                    .request_hash = HashOf(command.request),
                    .revision = result.revision,
                    .response = result.response};
  std::string record = Encode(answer);
  if (record.size() > bounds.answer_bytes) {
    answer.response.reset();
    record = Encode(answer);
  }
  kept->bytes += BytesOf(request_id, record);
  writes.PutMeta(AnswerKey(request_id), std::move(record));
  writes.PutMeta(IdKey(static_cast<uint64_t>(answer.number)), request_id);
  while (static_cast<uint64_t>(kept->next - kept->first) > bounds.answers ||
         static_cast<uint64_t>(kept->bytes) > bounds.bytes) {
    if (const absl::Status status = ForgetFirst(writes, *kept); !status.ok()) return status;
  }
  writes.PutMeta(kAnswersKey, Encode(*kept));
  return absl::OkStatus();
}

}  // namespace synod::kv
