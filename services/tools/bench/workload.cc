#include "services/tools/bench/workload.h"

#include <algorithm>
#include <array>
#include <cstring>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/parse.h"
#include "common/grpc/message_reader.h"
#include "etcd/kv.pb.h"
#include "services/tools/bench/object_text.h"

namespace synod::bench {
namespace {

constexpr std::array<absl::string_view, kOperationCount> kOperationNames = {
    "put", "get", "serializable-get", "range", "txn", "kubernetes"};
constexpr size_t kKeyDigits = 10;
constexpr size_t kObjectOffsets = 4 << 20;  // The number of distinct objects.

// In a template, keys are numbered from 0, and values consist of this byte. The expected revision
// is a varint of a fixed length, which the protobuf encoding allows for smaller numbers too.
constexpr char kValuePlaceholder = 'v';
constexpr size_t kRevisionBytes = 8;
constexpr int64_t kRevisionPlaceholder = (int64_t{1} << (7 * kRevisionBytes)) - 1;

std::string EncodeRevision(int64_t revision) {
  std::string varint;
  for (size_t i = 1; i <= kRevisionBytes; ++i, revision >>= 7) {
    varint += static_cast<char>((revision & 0x7f) | (i < kRevisionBytes ? 0x80 : 0));
  }
  return varint;
}

void FillRandomly(char* data, size_t size, Random& random) {
  uint64_t word = random.Next();
  for (; size > sizeof word; data += sizeof word, size -= sizeof word, word = random.Next()) {
    std::memcpy(data, &word, sizeof word);
  }
  std::memcpy(data, &word, size);
}

etcdserverpb::PutRequest MakePut(const Dataset& dataset, int64_t key) {
  etcdserverpb::PutRequest put;
  put.set_key(dataset.KeyOf(key));
  put.set_value(std::string(static_cast<size_t>(dataset.value_bytes), kValuePlaceholder));
  return put;
}

etcdserverpb::TxnRequest MakeKubernetesUpdate(const Dataset& dataset) {
  etcdserverpb::TxnRequest request;
  etcdserverpb::Compare& compare = *request.add_compare();
  compare.set_key(dataset.KeyOf(0));
  compare.set_target(etcdserverpb::Compare::MOD);
  compare.set_mod_revision(kRevisionPlaceholder);
  *request.add_success()->mutable_request_put() = MakePut(dataset, 0);
  request.add_failure()->mutable_request_range()->set_key(dataset.KeyOf(0));
  return request;
}

// Returns the offset just past the first occurrence of `part` at or after `start`, or npos.
size_t FindEnd(const std::string& frame, const std::string& part, size_t start) {
  const size_t position = frame.find(part, start);
  return position == std::string::npos ? position : position + part.size();
}

}  // namespace

absl::string_view NameOf(Operation operation) {
  return kOperationNames[static_cast<size_t>(operation)];
}

absl::string_view PathOf(Operation operation) {
  if (operation == Operation::kPut) return "/etcdserverpb.KV/Put";
  const bool is_txn = operation == Operation::kTxn || operation == Operation::kKubernetes;
  return is_txn ? "/etcdserverpb.KV/Txn" : "/etcdserverpb.KV/Range";
}

absl::StatusOr<std::vector<WeightedOperation>> ParseMix(absl::string_view text) {
  std::vector<WeightedOperation> mix;
  for (const std::string& part : SplitList(text)) {
    const auto [word, weight_text] = SplitAssignment(part);
    const auto name = std::find(kOperationNames.begin(), kOperationNames.end(), word);
    double weight = 1;
    const bool is_weight_valid =
        word == part || (absl::SimpleAtod(weight_text, &weight) && weight > 0);
    if (name == kOperationNames.end() || !is_weight_valid) {
      return absl::InvalidArgumentError(
          absl::StrCat("invalid operation '", part, "'; expected put, get, serializable-get, ",
                       "range, txn, kubernetes, or a weighted list such as get=9,put=1"));
    }
    mix.push_back({static_cast<Operation>(name - kOperationNames.begin()), weight});
  }
  if (mix.empty()) return absl::InvalidArgumentError("no operation specified");
  return mix;
}

bool Contains(const std::vector<WeightedOperation>& mix, Operation operation) {
  return std::ranges::count(mix, operation, &WeightedOperation::operation) > 0;
}

std::string Dataset::KeyOf(int64_t number) const {
  return absl::StrCat(key_prefix, absl::Dec(number, absl::kZeroPad10));
}

std::optional<int64_t> Dataset::NumberOf(absl::string_view key) const {
  int64_t number = 0;
  if (!absl::ConsumePrefix(&key, key_prefix) || key.size() != kKeyDigits ||
      !absl::SimpleAtoi(key, &number) || number < first_key || number - first_key >= keys) {
    return std::nullopt;
  }
  return number;
}

RequestTemplate::RequestTemplate(Operation operation, const Dataset& dataset)
    : operation_(operation), value_bytes_(static_cast<size_t>(dataset.value_bytes)) {
  int64_t put_count = 1;
  if (operation == Operation::kPut) {
    frame_ = GrpcFrame(MakePut(dataset, 0));
  } else if (operation == Operation::kKubernetes) {
    frame_ = GrpcFrame(MakeKubernetesUpdate(dataset));
    revision_offset_ = frame_.find(EncodeRevision(kRevisionPlaceholder));
  } else if (operation == Operation::kTxn) {
    put_count = keys_per_call_ = dataset.txn_puts;
    etcdserverpb::TxnRequest request;
    for (int64_t i = 0; i < put_count; ++i) {
      *request.add_success()->mutable_request_put() = MakePut(dataset, i);
    }
    frame_ = GrpcFrame(request);
  } else {
    put_count = 0;
    etcdserverpb::RangeRequest request;
    request.set_key(dataset.KeyOf(0));
    if (operation == Operation::kRange) {
      keys_per_call_ = dataset.range_keys;
      request.set_range_end(dataset.KeyOf(keys_per_call_));
      request.set_limit(keys_per_call_);
    }
    request.set_serializable(operation == Operation::kSerializableGet);
    frame_ = GrpcFrame(request);
    min_response_bytes_ =
        static_cast<size_t>(keys_per_call_) * (request.key().size() + value_bytes_);
  }
  for (size_t offset = FindEnd(frame_, dataset.key_prefix, 0); offset != std::string::npos;
       offset = FindEnd(frame_, dataset.key_prefix, offset)) {
    KeyField field{offset, 0};
    for (size_t i = 0; i < kKeyDigits; ++i)
      field.key_delta = 10 * field.key_delta + frame_[field.offset + i] - '0';
    key_fields_.push_back(field);
  }
  if (dataset.has_objects && put_count > 0)
    object_text_ = GenerateObjectText(kObjectOffsets + value_bytes_);
  // The value is the last field of an encoded put.
  size_t put_end = 0;
  for (int64_t i = 0; i < put_count; ++i) {
    put_end = FindEnd(frame_, MakePut(dataset, i).SerializeAsString(), put_end);
    value_offsets_.push_back(put_end - value_bytes_);
  }
}

std::string RequestTemplate::BuildFrame(int64_t first, Random& random, int64_t mod_revision) const {
  std::string frame = frame_;
  for (const KeyField& field : key_fields_) {
    int64_t number = first + field.key_delta;
    for (size_t i = kKeyDigits; i > 0; --i, number /= 10) {
      frame[field.offset + i - 1] = static_cast<char>('0' + number % 10);
    }
  }
  for (const size_t offset : value_offsets_) {
    if (object_text_.empty()) {
      FillRandomly(&frame[offset], value_bytes_, random);
    } else {
      object_text_.copy(&frame[offset], value_bytes_, random.Below(kObjectOffsets));
    }
  }
  if (operation_ == Operation::kKubernetes) {
    frame.replace(revision_offset_, kRevisionBytes, EncodeRevision(mod_revision));
  }
  return frame;
}

Workload::Workload(const std::vector<RequestTemplate>* requests,
                   const std::vector<WeightedOperation>& mix, const Dataset& dataset, uint64_t seed)
    : requests_(requests), first_key_(dataset.first_key), key_count_(dataset.keys), random_(seed) {
  double sum = 0;
  for (const WeightedOperation& entry : mix) cumulative_weights_.push_back(sum += entry.weight);
}

CallSpec Workload::Next() {
  size_t i = 0;
  if (cumulative_weights_.size() > 1) {
    const double sample = random_.NextDouble() * cumulative_weights_.back();
    while (i + 1 < cumulative_weights_.size() && sample >= cumulative_weights_[i]) ++i;
  }
  const RequestTemplate& request = (*requests_)[i];
  const int64_t first_key_choices = key_count_ - request.keys_per_call() + 1;
  return {&request, first_key_ + static_cast<int64_t>(
                                     random_.Below(static_cast<uint64_t>(first_key_choices)))};
}

}  // namespace synod::bench
