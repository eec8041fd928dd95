// Implements etcd's KV service. Begin() validates a request and hands it to one of two pipelines:
//
//   put   WriteCall::Begin(), WriteSubmitter::RunFrom(), the replicated log, WriteCall::OnApplied()
//   get   RangeCall::Begin(), ScheduledRead::RunFrom(), RangeCall::Read()
//
// In a cluster without shards, shard_state() is null and sharded_calls() is never used.
#include <algorithm>
#include <limits>
#include <memory>
#include <string>
#include <type_traits>
#include <utility>
#include <variant>
#include <vector>

#include "common/etcd/metadata.h"
#include "etcd/kv.pb.h"
#include "services/api/call/call.h"
#include "services/api/call/call_audit.h"
#include "services/api/call/shard_waits.h"
#include "services/api/call/sharded_calls.h"
#include "services/api/etcd/etcd_services.h"
#include "services/api/etcd/kv_response.h"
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

template <class Request>
absl::string_view FirstKey(const Request& request) {
  return request.key();
}

absl::string_view FirstKey(const pb::CompactionRequest&) {
  return {};
}

absl::string_view FirstKey(const pb::TxnRequest& txn) {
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

template <class Request, class Response>
class KvCall : public UnaryCall<Request, Response> {
 public:
  using UnaryCall<Request, Response>::UnaryCall;

 protected:
  // Like writer().Submit(), but rejects requests that are too large. As in etcd, the limit applies
  // to the size of the log entry and is checked after all other validation.
  void ProposeWithSizeCheck(kv::Request request) {
    if (CountedBytes() + kEnvelopeBytes > this->options().max_request_bytes) {
      this->RecordLimit(Limit::kRequestSize);
      return this->Fail(ToStatus(errors::kRequestTooLarge));
    }
    this->writer().Submit(std::move(request));
  }

  // Sends `message` with the results of `reads`. Must be called from Read(), which may run again.
  void ReplyWithReads(Response message, absl::Span<const kv::DeferredRead> reads,
                      std::shared_ptr<const kv::ReadView> view, kv::Revision revision) {
    this->FillHeader(revision, HeaderOf(message));
    auto response = std::make_unique<KvResponse>();
    const bool saves_memory =
        this->environment().response_budget.used() > this->options().memory.responses() / 4;
    const kv::Error error =
        response->Plan(message, {*view, this->reader().limits(), reads, saves_memory});
    if (response->exceeds_grpc_limit()) {
      this->RecordLimit(Limit::kResponseSize);
      return this->Fail(ResponseTooLargeError(kMaxGrpcMessageBytes + 1));
    }
    if (error != kv::Error::kNone) return this->reader().FailOrRestart(error);
    if constexpr (std::is_same_v<Request, pb::RangeRequest>) {
      if (response->key_count() == 0 && this->is_sharded() &&
          this->sharded_calls().RestartEmptyRange(*this, *view, this->request_))
        return;
    }
    if (!this->ReserveResponseMemory(response->memory_bytes())) return this->OnResponseDropped();
    if (response->remaining_bytes() >= kMinReplayableBytes)
      this->AnnounceOrigin(*HeaderOf(message));
    this->CompleteInPieces(std::move(response), std::move(view), revision);
  }

  absl::string_view LoggedKey() const final { return FirstKey(this->request_); }

 private:
  // Returns the size that counts toward --max-request-bytes. The guard of a guarded put is exempt
  // (see etcd::kGuardedPutKey). The limit on the gRPC message still bounds its size.
  size_t CountedBytes() const {
    if constexpr (std::is_same_v<Request, pb::TxnRequest>) {
      if (this->Metadata(etcd::kGuardedPutKey) == "true" && IsGuardedPut(this->request_))
        return this->request_.success(0).request_put().ByteSizeLong();
    }
    return this->request_.ByteSizeLong();
  }
};

class RangeCall final : public KvCall<pb::RangeRequest, pb::RangeResponse> {
 public:
  using KvCall::KvCall;

  void Begin() override {
    range_ = FromProto(request_);
    if (const kv::Error error = kv::Validate(range_); error != kv::Error::kNone) {
      return Fail(ToStatus(error));
    }
    reader().Start(!range_.serializable || IsRoutedByNewerMap(),
                   kv::IsPointRead(range_) ? ReadKind::kPoint : ReadKind::kShortRange);
  }

 private:
  static constexpr size_t kOtherFieldsBytes = 128;  // Room for the numbers and the header.

  void Read(const kv::ReadView& view) override {
    kv::Revision revision = ReadRevision(view);
    if (view.shard_state() != nullptr &&
        !sharded_calls().PlaceRange(*this, view, request_, revision, gatherer_))
      return;
    // The revision is older than the view only in a replay, or if the keys are leaving this shard.
    if (range_.revision <= 0 && revision < view.revision()) range_.revision = revision;
    if (kv::IsPointRead(range_)) return ReadOneKey(view, revision);
    auto read = std::make_shared<kv::RangeRequest>(range_);
    if (read->revision <= 0) read->revision = revision;
    ReplyWithReads({}, {std::move(read)}, reader().view(), revision);
  }

  void ReadOneKey(const kv::ReadView& view, kv::Revision revision) {
    const kv::ReadResult<kv::RangeResponse> result =
        view.Range(range_, reader().limits(), [&](const kv::KeyValueView& pair) {
          encoded_fields_.reserve(pair.key.size() + pair.value.size() + kOtherFieldsBytes);
          AppendKeyValue(pb::RangeResponse::kKvsFieldNumber, pair, encoded_fields_);
        });
    if (result.error != kv::Error::kNone) {
      DropResponse();
      return reader().FailOrRestart(result.error);
    }
    if (result.response.count == 0 && is_sharded() &&
        sharded_calls().RestartEmptyRange(*this, view, request_))
      return;
    response_.set_count(result.response.count);
    Reply(revision);
  }
  kv::RequiredAccess RequiredAccess() const override { return kv::RequiredAccessFor(range_); }
  void OnChunkSent() override { gatherer_->OnChunkSent(); }

  kv::RangeRequest range_;
  std::unique_ptr<ShardedCalls::Task> gatherer_;  // Null unless the range spans shards.
};

// Streams a range in chunks. Each chunk is read only after the previous one has been sent, so
// memory use is bounded by the chunk size. All chunks are read at the same revision. The call fails
// if that revision is compacted in the meantime. See rangeStream in etcd's
// server/etcdserver/v3_server.go.
//
// An order other than that of the keys depends on the whole range, which is then sent as one chunk.
class RangeStreamCall final : public KvCall<pb::RangeRequest, pb::RangeStreamResponse> {
 public:
  using KvCall::KvCall;

  void Begin() override {
    range_ = FromProto(request_);
    if (const kv::Error error = kv::Validate(range_); error != kv::Error::kNone) {
      return Fail(ToStatus(error));
    }
    const bool has_default_order =
        range_.sort_order == kv::SortOrder::kNone ||
        (range_.sort_order == kv::SortOrder::kAscend && range_.sort_target == kv::SortTarget::kKey);
    if (!has_default_order) {
      return Fail(absl::UnimplementedError("RangeStream does not support custom sort orders"));
    }
    if (request_.min_mod_revision() != 0 || request_.max_mod_revision() != 0 ||
        request_.min_create_revision() != 0 || request_.max_create_revision() != 0) {
      return Fail(absl::UnimplementedError("RangeStream does not support revision filters"));
    }
    if (is_chunked()) {
      if (range_.limit > 0) remaining_keys_ = range_.limit;
      range_.limit = std::min(kInitialChunkKeys, remaining_keys_);
    }
    reader().Start(!range_.serializable || IsRoutedByNewerMap(), ReadKind::kRange);
  }

 private:
  static constexpr int64_t kInitialChunkKeys = 10;
  static constexpr size_t kMaxChunkBytes = 4 << 20;  // A single pair may be larger.

  kv::RequiredAccess RequiredAccess() const override { return kv::RequiredAccessFor(range_); }

  bool is_chunked() const { return request_.sort_target() == pb::RangeRequest::KEY; }

  // A replay must produce the same chunks, so their size cannot depend on how the read is
  // scheduled.
  kv::ReadLimits ChunkLimits() {
    kv::ReadLimits limits = reader().limits();
    if (range_.limit > 1) limits.max_response_bytes = kMaxChunkBytes;
    return limits;
  }

  void Read(const kv::ReadView& view) override {
    kv::Revision revision = ReadRevision(view);
    const bool is_first_chunk = !range_.skip_count;
    if (is_first_chunk && view.shard_state() != nullptr &&
        !sharded_calls().PlaceRange(*this, view, request_, revision, gatherer_))
      return;
    if (range_.revision <= 0 && revision < view.revision()) range_.revision = revision;
    if (!is_chunked()) {
      auto read = std::make_shared<kv::RangeRequest>(range_);
      if (read->revision <= 0) read->revision = revision;
      return ReplyWithReads({}, {std::move(read)}, reader().view(), revision);
    }
    auto chunk = ReadChunk(view);
    if (chunk.error != kv::Error::kNone) return reader().FailOrRestart(chunk.error);
    if (is_first_chunk) {
      if (chunk.response.count == 0 && is_sharded() &&
          sharded_calls().RestartEmptyRange(*this, view, request_))
        return;
      FillHeader(revision, &header_);
      AnnounceOrigin(header_);
      total_key_count_ = chunk.response.count;
      if (range_.revision <= 0) range_.revision = revision;
      range_.skip_count = true;
    }
    RespondWith(std::move(chunk.response));
  }

  // Reads fewer keys if the chunk would be too large.
  kv::ReadResult<kv::RangeResponse> ReadChunk(const kv::ReadView& view) {
    auto chunk = view.Range(range_, ChunkLimits());
    while (chunk.error == kv::Error::kResponseTooLarge && range_.limit > 1) {
      range_.limit /= 2;
      chunk = view.Range(range_, ChunkLimits());
    }
    return chunk;
  }

  // Sends `chunk`, and either completes the call or prepares the request for the next chunk.
  void RespondWith(kv::RangeResponse chunk) {
    const bool has_more = chunk.more;
    const auto key_count = static_cast<int64_t>(chunk.kvs.size());
    std::string next_key = has_more ? chunk.kvs.back().key + '\0' : "";
    const bool is_last_chunk = !has_more || key_count == remaining_keys_;
    pb::RangeResponse& response = *response_.mutable_range_response();
    ToProto(std::move(chunk), response);
    response.set_more(is_last_chunk && has_more);
    response.set_count(is_last_chunk ? total_key_count_ : 0);
    if (is_last_chunk) *response.mutable_header() = header_;
    const size_t bytes = response_.ByteSizeLong();
    const bool is_memory_reserved = ReserveResponseMemory(bytes);
    if (is_memory_reserved && is_last_chunk) return Complete(header_.revision());
    std::string message = is_memory_reserved ? GrpcFrame(response_) : "";
    pb::RangeStreamResponse().Swap(&response_);
    if (!is_memory_reserved) return OnResponseDropped();
    range_.key = std::move(next_key);
    remaining_keys_ -= key_count;
    AdjustKeysPerChunk(bytes);
    SendChunk(std::move(message));
  }

  // Adjusts the number of keys per chunk, so that the size of a chunk approaches max_request_bytes.
  // `bytes` is the size of the previous chunk.
  void AdjustKeysPerChunk(size_t bytes) {
    const size_t target_bytes = options().max_request_bytes;
    if (bytes < target_bytes / 2) range_.limit *= 2;
    if (bytes > target_bytes * 2) range_.limit = std::max<int64_t>(1, range_.limit / 2);
    range_.limit = std::min(range_.limit, remaining_keys_);
  }

  void OnChunkSent() override {
    if (gatherer_ != nullptr) return gatherer_->OnChunkSent();
    reader().Start(/*linearizable=*/false, ReadKind::kRange);
  }

  kv::RangeRequest range_;  // Request for the next chunk.
  int64_t remaining_keys_ = std::numeric_limits<int64_t>::max();
  pb::ResponseHeader header_;    // As of the time when the first chunk was read.
  int64_t total_key_count_ = 0;  // Number of keys in the entire range.

  std::unique_ptr<ShardedCalls::Task> gatherer_;  // Null unless the range spans shards.
};

// Base class of the writes that can return key-value pairs. If the command deferred their reads,
// the call continues as a read.
template <class Request, class Response>
class MutationCall : public KvCall<Request, Response> {
 public:
  using KvCall<Request, Response>::KvCall;

 protected:
  // Sends `response_` with the results of `reads`. Must be called from OnApplied().
  void ReplyToWrite(std::vector<kv::DeferredRead> reads, const kv::Result& result) {
    if (reads.empty()) return this->Reply(result.revision);
    reads_ = std::move(reads);
    revision_ = result.revision;
    // Pin the view now, so that a compaction does not affect a read that has to wait.
    this->PostToLoop([this, view = result.view ? result.view : this->backend().View()] {
      this->PinView(view);
      this->reader().Start(/*linearizable=*/false, ReadKind::kRange);
    });
  }

  bool has_deferred_reads() const { return !reads_.empty(); }

  void Read(const kv::ReadView&) override {
    const std::shared_ptr<const kv::ReadView> view = this->pinned_view();
    this->ReplyWithReads(this->response_, reads_, view ? view : this->reader().view(), revision_);
  }

  // Requires no permissions, because the state machine has authorized the reads together with the
  // write.
  kv::RequiredAccess RequiredAccess() const override {
    kv::RequiredAccess access;
    access.level = kv::RequiredAccess::Level::kPublic;
    return access;
  }

  void Fail(const absl::Status& status) override {
    const AuditOutcome outcome = CallAuditOutcome(status, this->writer().has_proposed());
    if (outcome != AuditOutcome::kFailure) AuditOnce({.outcome = outcome, .status = status});
    // Once the write is applied, report a dropped response, because the error of a read would tell
    // the client that the write was rejected.
    if (!has_deferred_reads() || absl::IsUnavailable(status) || this->cancelled())
      return Call::Fail(status);
    this->RecordLimit(Limit::kResponseDropped);
    Call::Fail(ResponseDroppedError(status.message()));
  }

 private:
  void OnExecuted(const kv::Result& result) final { AuditOnce(AuditedWrite::Executed(result)); }

  std::unique_ptr<group::LateResultHandler> MakeLateResultHandler() final {
    if constexpr (std::is_same_v<Request, pb::PutRequest>) {
      return nullptr;
    } else {
      return MakeLateAudit(*this, this->request_);
    }
  }

  void AuditOnce([[maybe_unused]] const AuditedWrite& write) {
    if constexpr (!std::is_same_v<Request, pb::PutRequest>) {
      if (!std::exchange(is_audited_, true)) AuditRangeDeletes(*this, this->request_, write);
    }
  }

  bool is_audited_ = false;
  std::vector<kv::DeferredRead> reads_;
  kv::Revision revision_ = 0;
};

// Handles Put and DeleteRange.
template <class Request, class Response, class StoreResponse>
class WriteCall final : public MutationCall<Request, Response> {
 public:
  using MutationCall<Request, Response>::MutationCall;

  void Begin() override {
    auto write = FromProto(this->request_);
    if (const kv::Error error = kv::Validate(write); error != kv::Error::kNone) {
      return this->Fail(ToStatus(error));
    }
    this->ProposeWithSizeCheck(std::move(write));
  }

 private:
  void OnApplied(kv::Result result) override {
    auto& response = std::get<StoreResponse>(result.response);
    std::vector<kv::DeferredRead> reads = DeferredReadsOf(response);
    ToProto(std::move(response), this->response_);
    this->ReplyToWrite(std::move(reads), result);
  }
};
using PutCall = WriteCall<pb::PutRequest, pb::PutResponse, kv::PutResponse>;
using DeleteRangeCall =
    WriteCall<pb::DeleteRangeRequest, pb::DeleteRangeResponse, kv::DeleteRangeResponse>;

class TxnCall final : public MutationCall<pb::TxnRequest, pb::TxnResponse> {
 public:
  using MutationCall::MutationCall;

  void Begin() override {
    const int max_ops = options().max_txn_ops;
    absl::Status status = FromProto(request_, max_ops, txn_);
    if (status.ok()) status = ToStatus(kv::Validate(txn_, max_ops));
    if (!status.ok()) {
      if (status == ToStatus(kv::Error::kTooManyOps)) RecordLimit(Limit::kRequestSize);
      return Fail(status);
    }
    if (!kv::IsReadOnly(txn_)) return ProposeWithSizeCheck(std::move(txn_));
    reader().Start(!kv::IsSerializable(txn_) || IsRoutedByNewerMap(),
                   kv::IsPointRead(txn_) ? ReadKind::kPoint : ReadKind::kRange);
  }

 private:
  void Read(const kv::ReadView& view) override {
    if (has_deferred_reads()) return MutationCall::Read(view);
    kv::ReadLimits limits = reader().limits();
    limits.max_response_bytes = kMinChargedResponseBytes;
    kv::Revision revision = ReadRevision(view);
    if (view.shard_state() != nullptr && !sharded_calls().PlaceTxn(*this, view, txn_, revision))
      return;
    auto [error, result] = view.TxnAt(revision, txn_, limits);
    if (error != kv::Error::kNone) return reader().FailOrRestart(error);
    const std::vector<kv::DeferredRead> reads = DeferredReadsOf(result);
    ToProto(std::move(result), revision, response_);
    if (reads.empty()) return Reply(revision);
    ReplyWithReads(std::exchange(response_, {}), reads, reader().view(), revision);
  }
  kv::RequiredAccess RequiredAccess() const override {
    return has_deferred_reads() ? MutationCall::RequiredAccess() : kv::RequiredAccessFor(txn_);
  }
  absl::Status TooManyFieldsError() const override { return ToStatus(kv::Error::kTooManyOps); }

  void OnApplied(kv::Result result) override {
    auto& response = std::get<kv::TxnResponse>(result.response);
    std::vector<kv::DeferredRead> reads = DeferredReadsOf(response);
    ToProto(std::move(response), result.revision, response_);
    ReplyToWrite(std::move(reads), result);
  }

  kv::TxnRequest txn_;
};

class CompactCall final : public KvCall<pb::CompactionRequest, pb::CompactionResponse> {
 public:
  using KvCall::KvCall;

  void Begin() override {
    // Preparing the shards makes them do work, so the client must be authorized first.
    if (is_sharded()) return reader().Authorize(/*linearizable=*/false);
    Propose();
  }

 private:
  void OnAuthorized() override {
    const auto done = [this](const absl::Status& status) {
      if (!status.ok()) return Fail(ShardWaitError(*this, status, ChangeState::kNotCommitted));
      ResetDeadline();
      Propose();
    };
    backend().sharding()->PrepareCompaction(request_.revision(), deadline().value(),
                                            OnLoopOf(*this, done));
  }
  void Propose() {
    ProposeWithSizeCheck(kv::CompactRequest{request_.revision(), request_.physical()});
  }
  void OnApplied(kv::Result result) override { ReplyAfterShardSync(result.revision); }
};

}  // namespace

void RegisterKvService(const CallRegistry& calls) {
  using enum Method;
  calls.Add<RangeCall>(kRange);
  calls.Add<RangeStreamCall>(kRangeStream);
  calls.Add<PutCall>(kPut);
  calls.Add<DeleteRangeCall>(kDeleteRange);
  calls.Add<TxnCall>(kTxn);
  calls.Add<CompactCall>(kCompact);
}

}  // namespace synod::api
