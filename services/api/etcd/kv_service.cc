// Implements etcd's KV service. Put() continues in WriteSubmitter::RunFrom() and the replicated
// log, and Range() in ScheduledRead::RunFrom().
#include <algorithm>
#include <limits>
#include <memory>
#include <string>
#include <type_traits>
#include <utility>
#include <variant>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/etcd/metadata.h"
#include "etcd/kv.pb.h"
#include "services/api/call/call.h"
#include "services/api/etcd/etcd_services.h"
#include "services/api/etcd/kv_response.h"
#include "services/api/locks/candidates.h"
#include "services/api/wire/error_table.h"
#include "services/api/wire/etcd_codec.h"
#include "services/store/kv/command/validate.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;

// etcd wraps each proposal in an envelope, which counts toward the size limit. The envelope has two
// parts. The field tag and length prefix take 4 bytes for requests of up to 2 MiB. The header with
// the request ID takes 14 bytes.
constexpr size_t kEnvelopeBytes = 4 + 14;

// --- Requests ------------------------------------------------------------------------------------

template <class Request>
absl::string_view KeyOfRequest(const Request& request) {
  return request.key();
}

absl::string_view FirstKeyOfTxn(const pb::TxnRequest& txn) {
  if (!txn.compare().empty()) return txn.compare(0).key();
  for (const pb::RequestOp& operation : txn.success()) {
    if (operation.has_request_range()) return operation.request_range().key();
    if (operation.has_request_put()) return operation.request_put().key();
    if (operation.has_request_delete_range()) return operation.request_delete_range().key();
  }
  return {};
}

// Returns whether `txn` only compares the mod_revision of a key and puts that key.
bool IsGuardedPut(const pb::TxnRequest& txn) {
  if (txn.compare_size() != 1 || txn.success_size() != 1 || !txn.failure().empty()) return false;
  const pb::Compare& guard = txn.compare(0);
  return guard.target() == pb::Compare::MOD && guard.value().empty() && guard.range_end().empty() &&
         txn.success(0).has_request_put() && txn.success(0).request_put().key() == guard.key();
}

// Returns the size that counts toward --max-request-bytes. The guard of a guarded put is exempt
// (see etcd::kGuardedPutKey). The limit on the gRPC message still bounds its size.
size_t CountedBytes(const Call& call, const pb::TxnRequest& txn) {
  const bool is_exempt = call.Metadata(etcd::kGuardedPutKey) == "true" && IsGuardedPut(txn);
  return is_exempt ? txn.success(0).request_put().ByteSizeLong() : txn.ByteSizeLong();
}

// As in etcd, the limit applies to the size of the log entry.
absl::Status CheckWriteSize(const Call& call, size_t request_bytes) {
  if (request_bytes + kEnvelopeBytes <= call.options().max_request_bytes) return absl::OkStatus();
  call.RecordLimit(Limit::kRequestSize);
  return ToStatus(etcd::Error::kRequestTooLarge);
}

// As in etcd, the size is checked after all other validation.
template <class Write>
absl::Status ValidateWrite(const Call& call, const google::protobuf::Message& request,
                           const Write& write) {
  const kv::Error error = kv::Validate(write);
  return error != kv::Error::kNone ? ToStatus(error) : CheckWriteSize(call, request.ByteSizeLong());
}

// --- Responses -----------------------------------------------------------------------------------

// These functions visit the deferred read of each operation in order, even if it is null.
template <class Response>
void VisitReads(const Response& response, absl::FunctionRef<void(const kv::DeferredRead&)> visit) {
  visit(response.deferred);
}

void VisitReads(const kv::TxnResponse& txn,
                absl::FunctionRef<void(const kv::DeferredRead&)> visit) {
  for (const kv::OperationResponse& operation : txn.responses)
    std::visit([&](const auto& response) { VisitReads(response, visit); }, operation);
}

// Returns the value of KvResponse::Source::reads, or nothing if `response` is complete.
template <class Response>
std::vector<kv::DeferredRead> DeferredReadsOf(const Response& response) {
  bool is_complete = true;
  VisitReads(response, [&](const kv::DeferredRead& read) { is_complete = is_complete && !read; });
  std::vector<kv::DeferredRead> reads;
  if (!is_complete)
    VisitReads(response, [&](const kv::DeferredRead& read) { reads.push_back(read); });
  return reads;
}

template <class Response>
pb::ResponseHeader* HeaderOf(Response& response) {
  return response.mutable_header();
}

pb::ResponseHeader* HeaderOf(pb::RangeStreamResponse& response) {
  return response.mutable_range_response()->mutable_header();
}

// Sends `message` with the results of `reads`. Must be called from a read function.
template <class Response>
void RespondWithReads(Call& call, Response message, absl::Span<const kv::DeferredRead> reads,
                      std::shared_ptr<const kv::ReadView> view, kv::Revision revision) {
  ScheduledRead& reader = call.reader();
  call.FillHeader(revision, HeaderOf(message));
  auto response = std::make_unique<KvResponse>();
  const bool saves_memory =
      call.environment().response_budget.used() > call.options().memory.responses() / 4;
  const kv::Error error = response->Plan(message, {*view, reader.limits(), reads, saves_memory});
  if (response->exceeds_grpc_limit()) {
    call.RecordLimit(Limit::kResponseSize);
    return reader.Fail(ResponseTooLargeError(kMaxGrpcMessageBytes + 1));
  }
  if (error != kv::Error::kNone) return reader.FailOrRestart(error);
  if (response->key_count() == 0 && reader.RestartEmptyRead(*view)) return;

  if (!call.ReserveResponseMemory(response->memory_bytes())) return call.OnResponseDropped();
  if (response->remaining_bytes() >= kMinReplayableBytes) call.AnnounceOrigin(*HeaderOf(message));
  call.RespondInPieces(std::move(response), std::move(view), revision);
}

// Returns `range` with the revision at which the current read serves it.
kv::RangeRequest AtReadRevision(Call& call, kv::RangeRequest range) {
  if (range.revision <= 0) range.revision = call.reader().revision();
  return range;
}

template <class Response>
void RespondWithRange(Call& call, const kv::RangeRequest& range) {
  RespondWithReads(call, Response(),
                   {std::make_shared<kv::RangeRequest>(AtReadRevision(call, range))},
                   call.reader().view(), call.reader().revision());
}

// Encodes the pair straight from the store, which saves a copy of its value.
void RespondWithOneKey(Call& call, const kv::ReadView& view, const kv::RangeRequest& range) {
  constexpr size_t kOtherFieldsBytes = 128;  // Room for the numbers and the header.
  ScheduledRead& reader = call.reader();
  std::string fields(kGrpcPrefixBytes, '\0');
  const auto append = [&fields](const kv::KeyValueView& pair) {
    fields.reserve(pair.key.size() + pair.value.size() + kOtherFieldsBytes);
    AppendKeyValue(pb::RangeResponse::kKvsFieldNumber, pair, fields);
  };
  const kv::ReadResult<kv::RangeResponse> result =
      reader.revision() < view.revision()
          ? view.Range(AtReadRevision(call, range), reader.limits(), append)
          : view.Range(range, reader.limits(), append);
  if (!result) return reader.FailOrRestart(result.error());
  if (result->count == 0 && reader.RestartEmptyRead(view)) return;

  pb::RangeResponse response;
  response.set_count(result->count);
  call.Respond(std::move(response), reader.revision(), std::move(fields));
}

// Sends the response to a write whose command has left the reading of its pairs to this member.
template <class Response>
void RespondWithDeferredReads(Call& call, Response message, std::vector<kv::DeferredRead> deferred,
                              const kv::Result& result) {
  const auto read = [&call, &response = call.Own<Response>(std::move(message)),
                     &reads = call.Own<std::vector<kv::DeferredRead>>(std::move(deferred)),
                     revision = result.revision](const kv::ReadView&) {
    const std::shared_ptr<const kv::ReadView> pinned = call.pinned_view();
    RespondWithReads(call, response, reads, pinned ? pinned : call.reader().view(), revision);
  };
  // The write is applied, but the error of a read would tell the client that it was rejected.
  const auto on_error = [&call](const absl::Status& status) {
    const bool is_outcome_open =
        absl::IsUnavailable(status) && rpc::OutcomeOf(status).reason != rpc::Reason::kInternal;
    if (is_outcome_open || call.cancelled()) return call.Fail(status);
    call.RecordLimit(Limit::kResponseDropped);
    call.Fail(ResponseDroppedError(status.message()));
  };

  // Pin the view now, so that a compaction does not affect a read that has to wait. The read needs
  // no permissions, because the state machine has authorized it together with the write.
  call.PostToLoop([=, &call, view = result.view ? result.view : call.backend().View()] {
    call.PinView(view);
    call.Read({.access = {.level = kv::RequiredAccess::Level::kPublic},
               .linearizable = false,
               .kind = ReadKind::kRange,
               .on_error = on_error},
              read);
  });
}

template <class Response, class StoreResponse>
void RespondToWrite(Call& call, kv::Result& result) {
  auto& applied = std::get<StoreResponse>(result.response);
  std::vector<kv::DeferredRead> reads = DeferredReadsOf(applied);
  Response response;
  if constexpr (std::is_same_v<Response, pb::TxnResponse>) {
    ToProto(std::move(applied), result.revision, response);
  } else {
    ToProto(std::move(applied), response);
  }
  if (reads.empty()) return call.Respond(std::move(response), result.revision);
  RespondWithDeferredReads(call, std::move(response), std::move(reads), result);
}

// --- Handlers ------------------------------------------------------------------------------------

void Put(Call& call, const pb::PutRequest& request) {
  kv::PutRequest put = FromProto(request);
  if (auto status = ValidateWrite(call, request, put); !status.ok()) return call.Fail(status);

  call.Write(std::move(put), [&call](absl::StatusOr<kv::Result> result) {
    if (!result.ok()) return call.Fail(result.status());
    RespondToWrite<pb::PutResponse, kv::PutResponse>(call, *result);
  });
}

void DeleteRange(Call& call, const pb::DeleteRangeRequest& request) {
  kv::DeleteRangeRequest deletion = FromProto(request);
  if (auto status = ValidateWrite(call, request, deletion); !status.ok()) return call.Fail(status);

  call.writer().AuditRangeDeletes(request);
  call.Write(std::move(deletion), [&call](absl::StatusOr<kv::Result> result) {
    if (!result.ok()) return call.Fail(result.status());
    RespondToWrite<pb::DeleteRangeResponse, kv::DeleteRangeResponse>(call, *result);
  });
}

void Range(Call& call, const pb::RangeRequest& request) {
  const auto& range = call.Own<kv::RangeRequest>(FromProto(request));
  if (const kv::Error error = kv::Validate(range); error != kv::Error::kNone)
    return call.Fail(ToStatus(error));

  const ReadKind kind = kv::IsPointRead(range) ? ReadKind::kPoint : ReadKind::kShortRange;
  call.ReadKeys(range, kind, [&call, &range](const kv::ReadView& view) {
    if (kv::IsPointRead(range)) return RespondWithOneKey(call, view, range);
    RespondWithRange<pb::RangeResponse>(call, range);
  });
}

// A transaction without writes does not need the log.
void ReadOnlyTxn(Call& call, const kv::TxnRequest& txn) {
  const ReadKind kind = kv::IsPointRead(txn) ? ReadKind::kPoint : ReadKind::kRange;
  call.ReadKeys(txn, kind, [&call, &txn](const kv::ReadView& view) {
    // The store defers the ranges that exceed this limit, so that they are sent in pieces.
    kv::ReadLimits limits = call.reader().limits();
    limits.max_response_bytes = kMinChargedResponseBytes;
    const kv::Revision revision = call.reader().revision();
    auto result = view.TxnAt(revision, txn, limits);
    if (!result) return call.reader().FailOrRestart(result.error());

    const std::vector<kv::DeferredRead> reads = DeferredReadsOf(*result);
    pb::TxnResponse response;
    ToProto(*std::move(result), revision, response);
    if (reads.empty()) return call.Respond(std::move(response), revision);
    RespondWithReads(call, std::move(response), reads, call.reader().view(), revision);
  });
}

void Txn(Call& call, const pb::TxnRequest& request) {
  const int max_ops = call.options().max_txn_ops;
  kv::TxnRequest txn;
  absl::Status status = FromProto(request, max_ops, txn);
  if (status.ok()) status = ToStatus(kv::Validate(txn, max_ops));
  if (!status.ok()) {
    if (etcd::ErrorOf(status) == etcd::Error::kTooManyOps) call.RecordLimit(Limit::kRequestSize);
    return call.Fail(status);
  }
  if (kv::IsReadOnly(txn)) return ReadOnlyTxn(call, call.Own<kv::TxnRequest>(std::move(txn)));

  status = CheckWriteSize(call, CountedBytes(call, request));
  if (!status.ok()) return call.Fail(status);
  call.writer().AuditRangeDeletes(request);
  const size_t failure_ops = txn.failure.size();
  if (MayAdoptKey(txn) &&
      kv::RulesOf(call.backend().View()->cluster_version()).protects_adopted_keys)
    ProtectAdoptedKey(txn);
  call.Write(std::move(txn), [&call, failure_ops](absl::StatusOr<kv::Result> result) {
    if (!result.ok()) return call.Fail(result.status());
    // The client expects responses only to its own operations.
    auto& outcome = std::get<kv::TxnResponse>(result->response);
    if (!outcome.succeeded && outcome.responses.size() > failure_ops) outcome.responses.pop_back();
    RespondToWrite<pb::TxnResponse, kv::TxnResponse>(call, *result);
  });
}

void Compact(Call& call, const pb::CompactionRequest& request) {
  if (auto status = CheckWriteSize(call, request.ByteSizeLong()); !status.ok())
    return call.Fail(status);

  const kv::CompactRequest compaction{request.revision(), request.physical()};
  call.Write(compaction, [&call](const absl::StatusOr<kv::Result>& result) {
    if (!result.ok()) return call.Fail(result.status());
    call.Respond(pb::CompactionResponse(), result->revision);
  });
}

void AuditCompact(const pb::CompactionRequest& request, AuditDetails& details) {
  details.Add("revision", absl::StrCat(request.revision()));
}

// Streams a range in chunks. Each chunk is read only after the previous one has been sent, so
// memory use is bounded by the chunk size. All chunks are read at the same revision. The call fails
// if that revision is compacted in the meantime. See rangeStream in etcd's
// server/etcdserver/v3_server.go.
class RangeChunks {
 public:
  // The arguments must outlive this object.
  RangeChunks(Call* call, const kv::RangeRequest* range)
      : call_(*call), range_(*range), next_(*range) {
    if (range_.limit > 0) remaining_keys_ = range_.limit;
    next_.limit = std::min(kInitialChunkKeys, remaining_keys_);
  }

  // The first chunk fixes the revision and counts the keys of the entire range.
  void SendFirstChunk() {
    call_.ReadKeys(range_, ReadKind::kRange, [this](const kv::ReadView& view) {
      const kv::Revision revision = call_.reader().revision();
      next_.revision = range_.revision > 0 ? range_.revision : revision;
      auto chunk = ReadChunk(view);
      if (!chunk) return call_.reader().FailOrRestart(chunk.error());
      if (chunk->count == 0 && call_.reader().RestartEmptyRead(view)) return;

      call_.FillHeader(revision, &header_);
      call_.AnnounceOrigin(header_);
      total_key_count_ = chunk->count;
      Send(*std::move(chunk));
    });
  }

 private:
  static constexpr int64_t kInitialChunkKeys = 10;
  static constexpr size_t kMaxChunkBytes = 4 << 20;  // A single pair may be larger.

  void SendNextChunk() {
    next_.skip_count = true;
    call_.Read(
        {.access = kv::RequiredAccessFor(next_), .linearizable = false, .kind = ReadKind::kRange},
        [this](const kv::ReadView& view) {
          auto chunk = ReadChunk(view);
          if (!chunk) return call_.reader().FailOrRestart(chunk.error());
          Send(*std::move(chunk));
        });
  }

  // Reads fewer keys if the chunk would be too large. A replay must produce the same chunks, so
  // their size cannot depend on how the read is scheduled.
  kv::ReadResult<kv::RangeResponse> ReadChunk(const kv::ReadView& view) {
    for (;; next_.limit /= 2) {
      kv::ReadLimits limits = call_.reader().limits();
      if (next_.limit > 1) limits.max_response_bytes = kMaxChunkBytes;
      auto chunk = view.Range(next_, limits);
      if (chunk || chunk.error() != kv::Error::kResponseTooLarge || next_.limit <= 1) return chunk;
    }
  }

  // Sends `chunk`, and either completes the call or prepares the request for the next chunk.
  void Send(kv::RangeResponse chunk) {
    const bool has_more = chunk.more;
    const auto key_count = static_cast<int64_t>(chunk.kvs.size());
    std::string next_key = has_more ? chunk.kvs.back().key + '\0' : "";
    const bool is_last_chunk = !has_more || key_count == remaining_keys_;

    pb::RangeStreamResponse message;
    pb::RangeResponse& response = *message.mutable_range_response();
    ToProto(std::move(chunk), response);
    response.set_more(is_last_chunk && has_more);
    response.set_count(is_last_chunk ? total_key_count_ : 0);
    if (is_last_chunk) *response.mutable_header() = header_;
    const size_t bytes = message.ByteSizeLong();
    if (!call_.ReserveResponseMemory(bytes)) return call_.OnResponseDropped();
    if (is_last_chunk) return call_.Complete(message, header_.revision());

    // Advance only now, because a dropped chunk is read again.
    next_.key = std::move(next_key);
    remaining_keys_ -= key_count;
    AdjustKeysPerChunk(bytes);
    call_.SendChunk(GrpcFrame(message), [this] { SendNextChunk(); });
  }

  // Adjusts the number of keys per chunk, so that the size of a chunk approaches max_request_bytes.
  // `bytes` is the size of the previous chunk.
  void AdjustKeysPerChunk(size_t bytes) {
    const size_t target_bytes = call_.options().max_request_bytes;
    if (bytes < target_bytes / 2) next_.limit *= 2;
    if (bytes > target_bytes * 2) next_.limit = std::max<int64_t>(1, next_.limit / 2);
    next_.limit = std::min(next_.limit, remaining_keys_);
  }

  Call& call_;
  const kv::RangeRequest& range_;
  kv::RangeRequest next_;  // Request for the next chunk.
  int64_t remaining_keys_ = std::numeric_limits<int64_t>::max();
  pb::ResponseHeader header_;    // As of the time when the first chunk was read.
  int64_t total_key_count_ = 0;  // Number of keys in the entire range.
};

void RangeStream(Call& call, const pb::RangeRequest& request) {
  const auto& range = call.Own<kv::RangeRequest>(FromProto(request));
  if (const kv::Error error = kv::Validate(range); error != kv::Error::kNone)
    return call.Fail(ToStatus(error));
  const bool is_by_key = range.sort_target == kv::SortTarget::kKey;
  if (range.sort_order != kv::SortOrder::kNone &&
      (range.sort_order != kv::SortOrder::kAscend || !is_by_key))
    return call.Fail(absl::UnimplementedError("RangeStream does not support custom sort orders"));
  if (request.min_mod_revision() != 0 || request.max_mod_revision() != 0 ||
      request.min_create_revision() != 0 || request.max_create_revision() != 0)
    return call.Fail(absl::UnimplementedError("RangeStream does not support revision filters"));

  if (is_by_key) return call.Own<RangeChunks>(&call, &range).SendFirstChunk();
  // Any other order depends on the whole range, which is therefore sent as one chunk.
  call.ReadKeys(range, ReadKind::kRange, [&call, &range](const kv::ReadView&) {
    RespondWithRange<pb::RangeStreamResponse>(call, range);
  });
}

}  // namespace

void RegisterKvService(const CallRegistry& calls) {
  using enum Method;
  calls.Add(kRange, Range, {.logged_key = KeyOfRequest});
  calls.Add(kRangeStream, RangeStream, {.logged_key = KeyOfRequest});
  calls.Add(kPut, Put, {.logged_key = KeyOfRequest});
  calls.Add(kDeleteRange, DeleteRange, {.logged_key = KeyOfRequest});
  calls.Add(kTxn, Txn, {.logged_key = FirstKeyOfTxn});
  calls.Add(kCompact, Compact, {.audit = AuditCompact});
}

}  // namespace synod::api
