#include "tests/bench/load/workload.h"

#include <algorithm>
#include <array>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "common/grpc/message_reader.h"
#include "etcd/kv.pb.h"

namespace synod::bench {
namespace {

constexpr std::array<absl::string_view, kOperationCount> kOperationNames = {
    "put", "get", "serializable-get", "range", "txn"};
constexpr absl::string_view kKeyPrefix = "bench/";
constexpr size_t kKeyDigits = 10;

// Returns the key with the given number. In a request template, keys are numbered from 0.
// BuildFrame() later offsets them by the index of the request's first key.
std::string KeyOf(int64_t number) {
  return absl::StrCat(kKeyPrefix, absl::Dec(number, absl::kZeroPad10));
}

// Returns a value that compresses poorly and never contains kKeyPrefix.
std::string RandomValue(int64_t bytes) {
  Random random(1);
  std::string value(static_cast<size_t>(bytes), 'v');
  for (char& c : value) c = static_cast<char>('A' + random.Below(58));
  return value;
}

void SetPut(int64_t key, const std::string& value, etcdserverpb::PutRequest* put) {
  put->set_key(KeyOf(key));
  put->set_value(value);
}

}  // namespace

absl::string_view NameOf(Operation operation) {
  return kOperationNames[static_cast<size_t>(operation)];
}

absl::string_view PathOf(Operation operation) {
  if (operation == Operation::kPut) return "/etcdserverpb.KV/Put";
  return operation == Operation::kTxn ? "/etcdserverpb.KV/Txn" : "/etcdserverpb.KV/Range";
}

absl::StatusOr<std::vector<WeightedOperation>> ParseMix(absl::string_view text) {
  std::vector<WeightedOperation> mix;
  for (const absl::string_view part : absl::StrSplit(text, ',', absl::SkipEmpty())) {
    const std::vector<absl::string_view> words = absl::StrSplit(part, absl::MaxSplits('=', 1));
    const auto name = std::find(kOperationNames.begin(), kOperationNames.end(), words[0]);
    double weight = 1;
    if (name == kOperationNames.end() ||
        (words.size() > 1 && (!absl::SimpleAtod(words[1], &weight) || !(weight > 0)))) {
      return absl::InvalidArgumentError(
          absl::StrCat("invalid operation '", part, "'; expected put, get, serializable-get, ",
                       "range, txn, or a weighted list such as get=9,put=1"));
    }
    mix.push_back({static_cast<Operation>(name - kOperationNames.begin()), weight});
  }
  if (mix.empty()) return absl::InvalidArgumentError("no operation specified");
  return mix;
}

RequestTemplate::RequestTemplate(Operation operation, const Dataset& dataset)
    : operation_(operation) {
  const auto value_bytes = static_cast<size_t>(dataset.value_bytes);
  if (operation == Operation::kPut) {
    etcdserverpb::PutRequest request;
    SetPut(0, RandomValue(dataset.value_bytes), &request);
    frame_ = GrpcFrame(request);
  } else if (operation == Operation::kTxn) {
    keys_per_call_ = dataset.txn_puts;
    const std::string value = RandomValue(dataset.value_bytes);
    etcdserverpb::TxnRequest request;
    for (int64_t i = 0; i < keys_per_call_; ++i) {
      SetPut(i, value, request.add_success()->mutable_request_put());
    }
    frame_ = GrpcFrame(request);
  } else {
    etcdserverpb::RangeRequest request;
    request.set_key(KeyOf(0));
    if (operation == Operation::kRange) {
      keys_per_call_ = dataset.range_keys;
      request.set_range_end(KeyOf(keys_per_call_));
    }
    request.set_serializable(operation == Operation::kSerializableGet);
    frame_ = GrpcFrame(request);
    min_response_bytes_ =
        static_cast<size_t>(keys_per_call_) * (kKeyPrefix.size() + kKeyDigits + value_bytes);
  }
  for (size_t position = frame_.find(kKeyPrefix.data(), 0, kKeyPrefix.size());
       position != std::string::npos;
       position = frame_.find(kKeyPrefix.data(), position + 1, kKeyPrefix.size())) {
    KeyField field{position + kKeyPrefix.size(), 0};
    for (size_t i = 0; i < kKeyDigits; ++i)
      field.key_delta = 10 * field.key_delta + frame_[field.offset + i] - '0';
    key_fields_.push_back(field);
  }
}

std::string RequestTemplate::BuildFrame(int64_t first) const {
  std::string frame = frame_;
  for (const KeyField& field : key_fields_) {
    int64_t number = first + field.key_delta;
    for (size_t i = kKeyDigits; i > 0; --i, number /= 10) {
      frame[field.offset + i - 1] = static_cast<char>('0' + number % 10);
    }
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
