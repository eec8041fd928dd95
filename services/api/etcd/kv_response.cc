#include "services/api/etcd/kv_response.h"

#include <algorithm>
#include <utility>

#include "common/grpc/message_reader.h"
#include "services/api/wire/etcd_codec.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;

// Plan() encodes pairs until the response has this size.
constexpr size_t kMaxPlannedBytes = 3 << 20;
// Room for the numeric fields of one pair and for the fields that follow the last pair.
constexpr size_t kSpareBytes = 128;

// Makes room for `pair`. A large buffer grows in few steps, because each step copies it.
void ReserveSpace(const kv::KeyValueView& pair, std::string& bytes) {
  constexpr size_t kGrowthFactor = 8;
  const size_t needed = bytes.size() + pair.key.size() + pair.value.size() + kSpareBytes;
  if (needed <= bytes.capacity()) return;
  std::string larger;  // reserve() would at least double the capacity of `bytes`.
  larger.reserve(std::max(
      needed, std::min(kGrowthFactor * bytes.size(), kMaxPlannedBytes + kResponsePieceBytes)));
  larger.append(bytes).swap(bytes);
}

}  // namespace

KvResponse::Segment& KvResponse::OpenSegment() {
  if (segments_.empty()) {
    segments_.push_back({.bytes = std::string(kGrpcPrefixBytes, '\0')});
    remaining_bytes_ = kGrpcPrefixBytes;
  }
  return segments_.back().cursor.remaining_pairs == 0 ? segments_.back() : segments_.emplace_back();
}

void KvResponse::AddBytes(const std::string& bytes) {
  OpenSegment().bytes += bytes;
  remaining_bytes_ += bytes.size();
}

kv::RangeResponse KvResponse::AddPairs(int field, Source& source) {
  const kv::DeferredRead& read = source.reads.front();
  source.reads.remove_prefix(1);
  if (read == nullptr || error_ != kv::Error::kNone) return {};
  Segment& segment = OpenSegment();
  segment.cursor = {.request = *read};
  segment.field = field;
  const size_t planned_bytes = source.saves_memory ? kResponsePieceBytes : kMaxPlannedBytes;
  const auto encode = [&](const kv::KeyValueView& pair) {
    const size_t old_size = segment.bytes.size();
    ReserveSpace(pair, segment.bytes);
    AppendKeyValue(field, pair, segment.bytes);
    remaining_bytes_ += segment.bytes.size() - old_size;
    return remaining_bytes_ < planned_bytes;
  };
  const auto measure = [&](const kv::KeyValueView& pair, size_t value_bytes) {
    const size_t bytes = EncodedKeyValueSize(pair, value_bytes);
    remaining_bytes_ += bytes;
    max_pair_bytes_ = std::max(max_pair_bytes_, bytes);
  };
  auto result = source.view.BeginRange(
      segment.cursor, source.limits,
      {.pair = encode, .size = measure, .reads_values = remaining_bytes_ < planned_bytes});
  error_ = exceeds_grpc_limit() ? kv::Error::kResponseTooLarge : result.error_or(kv::Error::kNone);
  // Check for cancellation here. A short read does not, and a transaction can have thousands.
  if (error_ == kv::Error::kNone && !source.reads.empty() && source.limits.is_cancelled())
    error_ = kv::Error::kCancelled;
  size_t& sort_bytes = source.limits.max_response_bytes;
  sort_bytes -= std::min(sort_bytes, segment.cursor.sorted_index.size());
  return std::move(result).value_or({});  // The caller checks `error_`.
}

// Concatenated protobuf encodings are parsed as a single merged message.
void KvResponse::Add(const pb::RangeResponse& message, Source& source) {
  AddBytes(message.SerializeAsString());
  pb::RangeResponse summary;
  ToProto(AddPairs(pb::RangeResponse::kKvsFieldNumber, source), summary);
  key_count_ += summary.count();
  AddBytes(summary.SerializeAsString());
}

void KvResponse::Add(const pb::RangeStreamResponse& message, Source& source) {
  std::string& bytes = OpenSegment().bytes;
  const size_t offset = bytes.size();
  const size_t start = remaining_bytes_;
  Add(message.range_response(), source);
  const std::string prefix = MessageFieldPrefix(pb::RangeStreamResponse::kRangeResponseFieldNumber,
                                                remaining_bytes_ - start);
  bytes.insert(offset, prefix);
  remaining_bytes_ += prefix.size();
}

void KvResponse::Add(const pb::PutResponse& message, Source& source) {
  AddBytes(message.SerializeAsString());
  AddPairs(pb::PutResponse::kPrevKvFieldNumber, source);
}

void KvResponse::Add(const pb::DeleteRangeResponse& message, Source& source) {
  AddBytes(message.SerializeAsString());
  AddPairs(pb::DeleteRangeResponse::kPrevKvsFieldNumber, source);
}

void KvResponse::Add(const pb::TxnResponse& message, Source& source) {
  pb::TxnResponse head;
  *head.mutable_header() = message.header();
  head.set_succeeded(message.succeeded());
  AddBytes(head.SerializeAsString());
  for (const pb::ResponseOp& operation : message.responses()) {
    std::string& bytes = OpenSegment().bytes;
    const size_t offset = bytes.size();
    const size_t start = remaining_bytes_;
    if (operation.has_response_range()) Add(operation.response_range(), source);
    if (operation.has_response_put()) Add(operation.response_put(), source);
    if (operation.has_response_delete_range()) Add(operation.response_delete_range(), source);
    if (operation.has_response_txn()) Add(operation.response_txn(), source);
    const size_t size = remaining_bytes_ - start;
    std::string prefix = MessageFieldPrefix(operation.response_case(), size);
    prefix.insert(0,
                  MessageFieldPrefix(pb::TxnResponse::kResponsesFieldNumber, prefix.size() + size));
    bytes.insert(offset, prefix);
    remaining_bytes_ += prefix.size();
  }
}

bool KvResponse::exceeds_grpc_limit() const {
  return remaining_bytes_ > kGrpcPrefixBytes + kMaxGrpcMessageBytes;
}

kv::Error KvResponse::FinishPlan() {
  if (exceeds_grpc_limit()) return kv::Error::kResponseTooLarge;
  std::string prefix;
  AddGrpcPrefix(remaining_bytes_ - kGrpcPrefixBytes, prefix);
  std::string& head = segments_.front().bytes;
  std::ranges::copy(prefix, head.begin());
  // Only the size of a response is charged to the client, so do not keep much unused capacity.
  if (head.capacity() > 2 * (head.size() + kSpareBytes)) head.shrink_to_fit();
  return error_;
}

size_t KvResponse::memory_bytes() const {
  size_t bytes = 0;
  if (max_pair_bytes_ > 0 && !segments_.empty()) {
    // The encoded bytes become the next piece, so they and the later pieces share their memory.
    const size_t piece_bytes = kMaxOverlapBytes + kResponsePieceBytes + max_pair_bytes_;
    bytes = piece_bytes - std::min(piece_bytes, segments_.front().bytes.size());
  }
  for (const Segment& segment : segments_)
    bytes += sizeof segment + segment.bytes.size() + segment.cursor.sorted_index.size();
  return bytes;
}

kv::ReadResult<std::string> KvResponse::NextPiece(const kv::ReadView& view, bool is_original_view) {
  std::string piece = std::exchange(segments_.front().bytes, {});
  // Reading from only one range bounds the duration, however few pairs the ranges return.
  for (bool has_read = false; !segments_.empty(); segments_.pop_front()) {
    Segment& segment = segments_.front();
    piece += std::exchange(segment.bytes, {});
    if (segment.cursor.remaining_pairs == 0) continue;
    if (piece.size() >= kResponsePieceBytes || has_read) break;
    has_read = true;
    piece.reserve(kResponsePieceBytes + max_pair_bytes_ + kSpareBytes);
    segment.cursor.has_changed_view = !is_original_view;
    const kv::Error error = view.ContinueRange(segment.cursor, [&](const kv::KeyValueView& pair) {
      AppendKeyValue(segment.field, pair, piece);
      return piece.size() < kResponsePieceBytes;
    });
    if (error != kv::Error::kNone) return std::unexpected(error);
    if (segment.cursor.remaining_pairs > 0) break;
  }
  // Both passes read the same revision, so they can differ only if the store is damaged.
  if (segments_.empty() ? piece.size() != remaining_bytes_ : piece.size() >= remaining_bytes_)
    return std::unexpected(kv::Error::kUnreadable);
  remaining_bytes_ -= piece.size();
  return piece;
}

absl::string_view KvResponse::lost_key() const {
  return segments_.empty() ? absl::string_view() : segments_.front().cursor.lost_key;
}

}  // namespace synod::api
