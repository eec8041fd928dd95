#include "services/api/wire/etcd_codec.h"

#include <google/protobuf/io/coded_stream.h>

#include <algorithm>
#include <utility>
#include <variant>

#include "common/etcd/errors.h"
#include "etcd/watch.pb.h"
#include "services/api/wire/error_table.h"
#include "services/store/kv/command/validate.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;

// --- Manual wire encoding for large responses (empty fields are omitted) -----------------------

using Output = google::protobuf::io::CodedOutputStream;

constexpr int kVarint = 0;
constexpr int kLengthDelimited = 2;

size_t EncodedFieldSize(absl::string_view bytes) {
  return bytes.empty() ? 0 : 1 + Output::VarintSize64(bytes.size()) + bytes.size();
}
size_t EncodedFieldSize(int64_t number) {
  return number == 0 ? 0 : 1 + Output::VarintSize64(static_cast<uint64_t>(number));
}

// Requires `field` < 16, so that the tag fits in one byte.
uint8_t* WriteTag(int field, int type, uint8_t* cursor) {
  *cursor = static_cast<uint8_t>(field << 3 | type);
  return cursor + 1;
}
uint8_t* WriteField(int field, absl::string_view bytes, uint8_t* cursor) {
  if (bytes.empty()) return cursor;
  cursor = Output::WriteVarint64ToArray(bytes.size(), WriteTag(field, kLengthDelimited, cursor));
  return Output::WriteRawToArray(bytes.data(), static_cast<int>(bytes.size()), cursor);
}
uint8_t* WriteField(int field, int64_t number, uint8_t* cursor) {
  if (number == 0) return cursor;
  return Output::WriteVarint64ToArray(static_cast<uint64_t>(number),
                                      WriteTag(field, kVarint, cursor));
}

size_t MessageFieldSize(size_t message_bytes) {
  return 1 + Output::VarintSize64(message_bytes) + message_bytes;
}
uint8_t* WriteLengthPrefix(int field, size_t message_bytes, uint8_t* cursor) {
  return Output::WriteVarint64ToArray(message_bytes, WriteTag(field, kLengthDelimited, cursor));
}

// Extends `out` by `bytes` and returns the start of the new space.
uint8_t* Extend(std::string& out, size_t bytes) {
  out.resize(out.size() + bytes);
  return reinterpret_cast<uint8_t*>(out.data() + out.size() - bytes);
}

// Encodes a field of type mvccpb.KeyValue.
class KeyValueField {
 public:
  explicit KeyValueField(const kv::KeyValueView& pair) : KeyValueField(pair, pair.value.size()) {}
  KeyValueField(const kv::KeyValueView& pair, size_t value_bytes)
      : pair_(pair),
        message_bytes_(EncodedFieldSize(pair.key) + EncodedFieldSize(pair.create_revision) +
                       EncodedFieldSize(pair.mod_revision) + EncodedFieldSize(pair.version) +
                       (value_bytes == 0 ? 0 : MessageFieldSize(value_bytes)) +
                       EncodedFieldSize(pair.lease)) {}

  size_t size() const { return MessageFieldSize(message_bytes_); }

  void AppendTo(int field, std::string& out) const {
    using Proto = mvccpb::KeyValue;
    // The value is appended separately, because Extend() would fill its space with zeros first.
    const size_t lease_bytes = EncodedFieldSize(pair_.lease);
    uint8_t* cursor = Extend(out, size() - pair_.value.size() - lease_bytes);
    cursor = WriteLengthPrefix(field, message_bytes_, cursor);
    cursor = WriteField(Proto::kKeyFieldNumber, pair_.key, cursor);
    cursor = WriteField(Proto::kCreateRevisionFieldNumber, pair_.create_revision, cursor);
    cursor = WriteField(Proto::kModRevisionFieldNumber, pair_.mod_revision, cursor);
    cursor = WriteField(Proto::kVersionFieldNumber, pair_.version, cursor);
    if (!pair_.value.empty()) {
      WriteLengthPrefix(Proto::kValueFieldNumber, pair_.value.size(), cursor);
      out.append(pair_.value.data(), pair_.value.size());
    }
    if (lease_bytes > 0)
      WriteField(Proto::kLeaseFieldNumber, pair_.lease, Extend(out, lease_bytes));
  }

 private:
  const kv::KeyValueView& pair_;
  const size_t message_bytes_;
};

// --- Requests ----------------------------------------------------------------------------------

// The enums in namespace kv have the same numeric values as etcd's. Out-of-range values become 255,
// which fails validation.
template <class Enum>
Enum EnumFromNumber(int number, int max_value) {
  return static_cast<Enum>(number < 0 || number > max_value ? 255 : number);
}

absl::Status Translate(const pb::Compare& in, kv::Compare& out) {
  if (!pb::Compare::CompareResult_IsValid(in.result()) ||
      !pb::Compare::CompareTarget_IsValid(in.target())) {
    return ToStatus(etcd::Error::kUnknownCompare);
  }
  out.result = static_cast<kv::CompareResult>(in.result());
  out.target = static_cast<kv::CompareTarget>(in.target());
  out.key = in.key();
  out.range_end = in.range_end();
  // As in etcd, only the operand field that corresponds to the target is read.
  switch (out.target) {
    case kv::CompareTarget::kVersion:
      out.number = in.version();
      break;
    case kv::CompareTarget::kCreate:
      out.number = in.create_revision();
      break;
    case kv::CompareTarget::kMod:
      out.number = in.mod_revision();
      break;
    case kv::CompareTarget::kValue:
      out.value = in.value();
      break;
    case kv::CompareTarget::kLease:
      out.number = in.lease();
      break;
  }
  return absl::OkStatus();
}

template <class In>
absl::Status TranslateNonTxnOperation(const In& in, kv::Operation& out) {
  auto operation = FromProto(in);
  if (const kv::Error error = kv::Validate(operation); error != kv::Error::kNone) {
    return ToStatus(error);
  }
  out = std::move(operation);
  return absl::OkStatus();
}

// The total number of operations in a transaction, including nested ones, is limited to
// kMaxNestedOpsFactor * max_ops. The limit is needed because an operation can take as little as two
// bytes on the wire but far more memory after conversion.
constexpr int kMaxNestedOpsFactor = 64;

int CountOperations(const pb::TxnRequest& txn) {
  int operations = txn.compare_size() + txn.success_size() + txn.failure_size();
  for (const auto* branch : {&txn.success(), &txn.failure()}) {
    for (const pb::RequestOp& item : *branch) {
      if (item.has_request_txn()) operations += CountOperations(item.request_txn());
    }
  }
  return operations;
}

absl::Status Translate(const pb::TxnRequest& in, int max_ops, kv::TxnRequest& out);

// If `in` is a nested transaction, each of its lists may have up to `max_ops` elements.
absl::Status Translate(const pb::RequestOp& in, int max_ops, kv::Operation& out) {
  switch (in.request_case()) {
    case pb::RequestOp::kRequestRange:
      return TranslateNonTxnOperation(in.request_range(), out);
    case pb::RequestOp::kRequestPut:
      return TranslateNonTxnOperation(in.request_put(), out);
    case pb::RequestOp::kRequestDeleteRange:
      return TranslateNonTxnOperation(in.request_delete_range(), out);
    case pb::RequestOp::kRequestTxn:
      return Translate(in.request_txn(), max_ops, out.emplace<kv::TxnRequest>());
    case pb::RequestOp::REQUEST_NOT_SET:
      break;
  }
  return ToStatus(kv::Error::kKeyNotFound);  // etcd returns this error for an empty operation.
}

absl::Status Translate(const pb::TxnRequest& in, int max_ops, kv::TxnRequest& out) {
  const int max_list_size = std::max({in.compare_size(), in.success_size(), in.failure_size()});
  if (max_list_size > max_ops) return ToStatus(kv::Error::kTooManyOps);
  for (const pb::Compare& compare : in.compare()) {
    if (compare.key().empty()) return ToStatus(kv::Error::kEmptyKey);
    if (absl::Status status = Translate(compare, out.compare.emplace_back()); !status.ok()) {
      return status;
    }
  }
  const auto translate = [&](const auto& operations, std::vector<kv::Operation>& branch) {
    branch.reserve(static_cast<size_t>(operations.size()));
    absl::Status status;
    for (auto it = operations.begin(); it != operations.end() && status.ok(); ++it) {
      status = Translate(*it, max_ops - max_list_size, branch.emplace_back());
    }
    return status;
  };
  const absl::Status status = translate(in.success(), out.success);
  return status.ok() ? translate(in.failure(), out.failure) : status;
}

// Converts the responses in a transaction one by one, and tracks the revision at which each
// operation ran. The revision increases once, at the first operation that modifies the store.
class TxnResponseConverter {
 public:
  TxnResponseConverter(const kv::TxnResponse& txn, kv::Revision final_revision)
      : revision_(HasModifiedStore(txn) ? final_revision - 1 : final_revision),
        final_revision_(final_revision) {}

  void Convert(kv::TxnResponse in, pb::TxnResponse& out) {
    out.set_succeeded(in.succeeded);
    for (kv::OperationResponse& response : in.responses) {
      std::visit([&](auto& item) { Add(std::move(item), *out.add_responses()); }, response);
    }
  }

 private:
  static bool HasModifiedStore(const kv::TxnResponse& response) {
    for (const kv::OperationResponse& item : response.responses) {
      if (std::holds_alternative<kv::PutResponse>(item)) return true;
      const auto* deletion = std::get_if<kv::DeleteRangeResponse>(&item);
      if (deletion != nullptr && deletion->deleted > 0) return true;
      const auto* nested = std::get_if<kv::TxnResponse>(&item);
      if (nested != nullptr && HasModifiedStore(*nested)) return true;
    }
    return false;
  }

  void Add(kv::RangeResponse in, pb::ResponseOp& out) {
    auto& response = *out.mutable_response_range();
    response.mutable_header()->set_revision(revision_);
    ToProto(std::move(in), response);
  }
  void Add(kv::PutResponse in, pb::ResponseOp& out) {
    auto& response = *out.mutable_response_put();
    revision_ = final_revision_;
    response.mutable_header()->set_revision(revision_);
    ToProto(std::move(in), response);
  }
  void Add(kv::DeleteRangeResponse in, pb::ResponseOp& out) {
    auto& response = *out.mutable_response_delete_range();
    if (in.deleted > 0) revision_ = final_revision_;
    response.mutable_header()->set_revision(revision_);
    ToProto(std::move(in), response);
  }
  void Add(kv::TxnResponse in, pb::ResponseOp& out) {
    auto& response = *out.mutable_response_txn();
    response.mutable_header();  // As in etcd, the header is present but empty.
    Convert(std::move(in), response);
  }

  kv::Revision revision_;
  const kv::Revision final_revision_;
};

}  // namespace

kv::RangeRequest FromProto(const pb::RangeRequest& in) {
  kv::RangeRequest out;
  out.key = in.key();
  out.range_end = in.range_end();
  out.limit = in.limit();
  out.revision = in.revision();
  out.sort_order = EnumFromNumber<kv::SortOrder>(in.sort_order(), pb::RangeRequest::SortOrder_MAX);
  out.sort_target =
      EnumFromNumber<kv::SortTarget>(in.sort_target(), pb::RangeRequest::SortTarget_MAX);
  out.serializable = in.serializable();
  out.keys_only = in.keys_only();
  out.count_only = in.count_only();
  out.min_mod_revision = in.min_mod_revision();
  out.max_mod_revision = in.max_mod_revision();
  out.min_create_revision = in.min_create_revision();
  out.max_create_revision = in.max_create_revision();
  return out;
}

kv::PutRequest FromProto(const pb::PutRequest& in) {
  kv::PutRequest out;
  out.key = in.key();
  out.value = in.value();
  out.lease = in.lease();
  out.prev_kv = in.prev_kv();
  out.ignore_value = in.ignore_value();
  out.ignore_lease = in.ignore_lease();
  return out;
}

kv::DeleteRangeRequest FromProto(const pb::DeleteRangeRequest& in) {
  kv::DeleteRangeRequest out;
  out.key = in.key();
  out.range_end = in.range_end();
  out.prev_kv = in.prev_kv();
  return out;
}

absl::Status FromProto(const pb::TxnRequest& in, int max_ops, kv::TxnRequest& out) {
  if (CountOperations(in) / kMaxNestedOpsFactor > max_ops) return ToStatus(kv::Error::kTooManyOps);
  return Translate(in, max_ops, out);
}

void ToProto(kv::KeyValue in, mvccpb::KeyValue& out) {
  out.set_key(std::move(in.key));
  out.set_value(std::move(in.value));
  out.set_create_revision(in.create_revision);
  out.set_mod_revision(in.mod_revision);
  out.set_version(in.version);
  out.set_lease(in.lease);
}

void ToProto(kv::RangeResponse in, pb::RangeResponse& out) {
  out.mutable_kvs()->Reserve(static_cast<int>(in.kvs.size()));
  for (kv::KeyValue& item : in.kvs) ToProto(std::move(item), *out.add_kvs());
  out.set_more(in.more);
  out.set_count(in.count);
}

void AppendKeyValue(int field, const kv::KeyValueView& pair, std::string& message) {
  KeyValueField(pair).AppendTo(field, message);
}

size_t EncodedKeyValueSize(const kv::KeyValueView& pair, size_t value_bytes) {
  return KeyValueField(pair, value_bytes).size();
}

std::string MessageFieldPrefix(int field, size_t message_bytes) {
  std::string prefix;
  WriteLengthPrefix(field, message_bytes,
                    Extend(prefix, MessageFieldSize(message_bytes) - message_bytes));
  return prefix;
}

std::string EncodeEvent(const kv::Change& change, bool with_prev_kv) {
  using mvccpb::Event;
  const int64_t type = change.deleted ? Event::DELETE : Event::PUT;
  const KeyValueField current(change.kv);
  const size_t previous_bytes =
      with_prev_kv && change.prev_kv ? KeyValueField(*change.prev_kv).size() : 0;
  const size_t event_bytes = EncodedFieldSize(type) + current.size() + previous_bytes;
  std::string encoded;
  const size_t total_bytes = MessageFieldSize(event_bytes);
  encoded.reserve(total_bytes);
  uint8_t* cursor = Extend(encoded, total_bytes - current.size() - previous_bytes);
  cursor = WriteLengthPrefix(pb::WatchResponse::kEventsFieldNumber, event_bytes, cursor);
  WriteField(Event::kTypeFieldNumber, type, cursor);
  current.AppendTo(Event::kKvFieldNumber, encoded);
  if (previous_bytes > 0)
    KeyValueField(*change.prev_kv).AppendTo(Event::kPrevKvFieldNumber, encoded);
  return encoded;
}

void ToProto(kv::PutResponse in, pb::PutResponse& out) {
  if (in.prev_kv.has_value()) ToProto(*std::move(in.prev_kv), *out.mutable_prev_kv());
}

void ToProto(kv::DeleteRangeResponse in, pb::DeleteRangeResponse& out) {
  out.set_deleted(in.deleted);
  for (kv::KeyValue& item : in.prev_kvs) ToProto(std::move(item), *out.add_prev_kvs());
}

void ToProto(kv::TxnResponse in, kv::Revision revision, pb::TxnResponse& out) {
  TxnResponseConverter converter(in, revision);
  converter.Convert(std::move(in), out);
}

}  // namespace synod::api
