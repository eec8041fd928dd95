#include "balancer/cluster/stages/shard_key.h"

#include <algorithm>

#include "common/base/bytes.h"
#include "common/grpc/message_reader.h"
#include "etcd/election.pb.h"
#include "etcd/kv.pb.h"
#include "google/protobuf/io/coded_stream.h"

namespace synod::balancer {
namespace {

// The field of the key, name or leader in every request except a Txn.
constexpr int kShardKeyField = 1;
constexpr int kMaxScannedTxnDepth = 8;

// Iterates over the fields of a message that may be truncated. Stops at a wire type that etcd's
// requests do not use.
class FieldScanner {
 public:
  explicit FieldScanner(absl::string_view message) : remaining_(message) {}

  bool Next() {
    constexpr uint32_t kVarint = 0;
    constexpr uint32_t kLengthDelimited = 2;
    google::protobuf::io::CodedInputStream input(
        reinterpret_cast<const uint8_t*>(remaining_.data()), static_cast<int>(remaining_.size()));
    const uint32_t tag = input.ReadTag();
    const uint32_t type = tag & 7;
    const bool is_supported = type == kVarint || type == kLengthDelimited;
    if (tag == 0 || !is_supported || !input.ReadVarint64(&value)) return false;
    number = static_cast<int>(tag >> 3);
    remaining_.remove_prefix(static_cast<size_t>(input.CurrentPosition()));
    bytes = remaining_.substr(0, type == kVarint ? 0 : value);
    remaining_.remove_prefix(bytes.size());
    return true;
  }

  int number = 0;
  uint64_t value = 0;
  absl::string_view bytes;

 private:
  absl::string_view remaining_;
};

absl::string_view ScanBytesField(absl::string_view message, int number) {
  for (FieldScanner field(message); field.Next();) {
    if (field.number == number) return field.bytes;
  }
  return {};
}

absl::string_view ScanTxnKey(absl::string_view txn, int depth) {
  for (FieldScanner field(txn); depth < kMaxScannedTxnDepth && field.Next();) {
    absl::string_view key;
    if (field.number == etcdserverpb::TxnRequest::kCompareFieldNumber) {
      key = ScanBytesField(field.bytes, etcdserverpb::Compare::kKeyFieldNumber);
    } else if (FieldScanner operation(field.bytes); operation.Next()) {
      key = operation.number == etcdserverpb::RequestOp::kRequestTxnFieldNumber
                ? ScanTxnKey(operation.bytes, depth + 1)
                : ScanBytesField(operation.bytes, kShardKeyField);
    }
    if (!key.empty()) return key;
  }
  return {};
}

ShardKey ScanRangeRequest(absl::string_view message) {
  using etcdserverpb::RangeRequest;
  ShardKey result;
  for (FieldScanner field(message); field.Next();) {
    if (field.number == RangeRequest::kKeyFieldNumber) {
      result.key = std::string(field.bytes);
    } else if (field.number == RangeRequest::kRangeEndFieldNumber) {
      result.range_end = std::string(field.bytes);
    } else if (field.number == RangeRequest::kRevisionFieldNumber) {
      result.revision = static_cast<int64_t>(field.value);
    }
  }
  return result;
}

ShardKey ScanRequestMessage(etcd::Method method, absl::string_view message) {
  using enum etcd::Method;
  if (method == kRange || method == kRangeStream) return ScanRangeRequest(message);
  if (method == kTxn) return {std::string(ScanTxnKey(message, /*depth=*/0))};
  const absl::string_view field = ScanBytesField(message, kShardKeyField);
  if (method == kProclaim || method == kResign)
    return {std::string(ScanBytesField(field, v3electionpb::LeaderKey::kKeyFieldNumber))};
  // The keys of a lock or an election are under its name followed by a slash.
  if (method == kLock || method == kCampaign || method == kLeader || method == kObserve)
    return {std::string(field) + "/"};
  return {std::string(field)};
}

size_t ScannedSize(absl::string_view body) {
  return std::min<size_t>(ReadBigEndian<uint32_t>(body.substr(1)), kMaxScannedRequestBytes);
}

}  // namespace

bool IsRoutedByKey(etcd::Method method) {
  using enum etcd::Method;
  return method == kRange || method == kRangeStream || method == kPut || method == kDeleteRange ||
         method == kTxn || method == kLock || method == kUnlock || method == kCampaign ||
         method == kProclaim || method == kLeader || method == kObserve || method == kResign;
}

bool IsRoutedByName(etcd::Method method) {
  using enum etcd::Method;
  return method == kMemberList || method == kMemberAdd || method == kMemberRemove ||
         method == kMemberUpdate || method == kMemberPromote || method == kStatus ||
         method == kAlarm || method == kDefragment || method == kHash || method == kHashKv ||
         method == kMoveLeader || method == kDowngrade || method == kWatchView ||
         method == kFinalizeUpgrade || method == kTraceWrite || method == kHealthCheck ||
         method == kHealthWatch || method == kGrowth;
}

bool CanScanShardKey(absl::string_view body) {
  return body.size() >= kGrpcPrefixBytes && body.size() - kGrpcPrefixBytes >= ScannedSize(body);
}

std::optional<ShardKey> ScanShardKey(etcd::Method method, absl::string_view body) {
  if (!CanScanShardKey(body) || body.front() != 0) return std::nullopt;
  ShardKey result = ScanRequestMessage(method, body.substr(kGrpcPrefixBytes, ScannedSize(body)));
  if (result.key.empty()) return std::nullopt;
  return result;
}

absl::string_view ShardOf(const shardpb::ShardMap& map, const ShardKey& key) {
  const absl::string_view shard = etcd::ShardFor(etcd::FindRange(map, key.key), key.revision);
  if (key.range_end.empty() || shard == etcd::kRootShard) return shard;
  const bool is_unbounded = key.range_end == absl::string_view("\0", 1);
  for (const etcd::ShardSegment& segment :
       etcd::SplitAtRanges(map, key.key, is_unbounded ? absl::string_view() : key.range_end)) {
    if (etcd::ShardFor(segment.range, key.revision) != shard) return etcd::kRootShard;
  }
  return shard;
}

}  // namespace synod::balancer
