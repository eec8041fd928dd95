// Fuzzes the parsing, validation and execution of etcd requests. Every request that passes
// validation must produce a command that all nodes can decode and apply.
#include <variant>

#include "common/base/check.h"
#include "etcd/kv.pb.h"
#include "services/api/wire/etcd_codec.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/command/validate.h"
#include "tests/fuzz/target.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::fuzz {
namespace etcd_requests {

namespace pb = etcdserverpb;

constexpr int kMaxTxnOps = 128;

// Returns a store with a few keys that fuzzed requests are likely to hit.
kv::Store NewStore() {
  kv::Store store;
  for (const char* key : {"a", "b", "c", "b"}) store.Put(key, "1");
  store.Delete("c");
  return store;
}

void CheckEncodesAndApplies(const kv::Request& request) {
  const std::string bytes = kv::EncodeCommand(request);
  const auto decoded = kv::DecodeCommand(bytes);
  SYNOD_CHECK(decoded.ok()) << "a valid request encodes to an undecodable command";
  SYNOD_CHECK(kv::EncodeCommand(decoded->request) == bytes);
  kv::Result result = NewStore().Apply(request);
  SYNOD_CHECK(result.error != kv::Error::kUnreadable);
  if (auto* txn = std::get_if<kv::TxnResponse>(&result.response)) {
    pb::TxnResponse response;
    api::ToProto(std::move(*txn), result.revision, response);
  }
}

void RunRange(const pb::RangeRequest& message) {
  const kv::RangeRequest range = api::FromProto(message);
  if (kv::Validate(range) != kv::Error::kNone) return;
  kv::ReadResult<kv::RangeResponse> result = NewStore().TryRange(range);
  SYNOD_CHECK(result.error_or(kv::Error::kNone) != kv::Error::kUnreadable);
  if (!result) return;
  if (range.limit > 0) {
    SYNOD_CHECK(result->kvs.size() <= static_cast<size_t>(range.limit));
  }
  pb::RangeResponse response;
  api::ToProto(*std::move(result), response);
}

void RunTxn(const pb::TxnRequest& message) {
  kv::TxnRequest txn;
  if (!api::FromProto(message, kMaxTxnOps, txn).ok()) return;
  if (kv::Validate(txn, kMaxTxnOps) != kv::Error::kNone) return;
  if (!kv::IsReadOnly(txn)) return CheckEncodesAndApplies(std::move(txn));
  kv::Store store = NewStore();
  SYNOD_CHECK(store.machine().View()->Txn(txn).error_or(kv::Error::kNone) !=
              kv::Error::kUnreadable);
}

template <class Message>
void ApplyIfValid(const Message& message) {
  const auto write = api::FromProto(message);
  if (kv::Validate(write) == kv::Error::kNone) CheckEncodesAndApplies(write);
}

// Parses `bytes` as a Message and, on success, passes it to `handler`.
template <class Message, class Handler>
void ParseAndHandle(absl::string_view bytes, Handler handler) {
  Message message;
  if (message.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) handler(message);
}

// The first byte selects the request type.
void Run(absl::string_view input) {
  if (input.empty()) return;
  const absl::string_view bytes = input.substr(1);
  switch (input.front()) {
    case 'r':
      return ParseAndHandle<pb::RangeRequest>(bytes, RunRange);
    case 'p':
      return ParseAndHandle<pb::PutRequest>(bytes, ApplyIfValid<pb::PutRequest>);
    case 'd':
      return ParseAndHandle<pb::DeleteRangeRequest>(bytes, ApplyIfValid<pb::DeleteRangeRequest>);
    case 't':
      return ParseAndHandle<pb::TxnRequest>(bytes, RunTxn);
    case 'c':
      return ParseAndHandle<pb::CompactionRequest>(bytes, [](const pb::CompactionRequest& message) {
        CheckEncodesAndApplies(kv::CompactRequest{message.revision(), message.physical()});
      });
    default:
      return;
  }
}

std::vector<std::string> Seeds() {
  pb::RangeRequest range;
  range.set_key("a");
  range.set_range_end("z");
  range.set_limit(1);
  range.set_revision(3);
  range.set_sort_order(pb::RangeRequest::DESCEND);
  range.set_sort_target(pb::RangeRequest::MOD);
  range.set_max_mod_revision(4);
  pb::PutRequest put;
  put.set_key("b");
  put.set_value("2");
  put.set_prev_kv(true);
  pb::DeleteRangeRequest delete_range;
  delete_range.set_key("a");
  delete_range.set_range_end(std::string(1, '\0'));
  delete_range.set_prev_kv(true);
  pb::TxnRequest txn;
  pb::Compare* compare = txn.add_compare();
  compare->set_key("a");
  compare->set_target(pb::Compare::VALUE);
  compare->set_value("1");
  *txn.add_success()->mutable_request_range() = range;
  pb::TxnRequest read_only_txn = txn;
  *txn.add_success()->mutable_request_put() = put;
  *txn.add_failure()->mutable_request_txn() = txn;
  *txn.add_failure()->mutable_request_delete_range() = delete_range;
  pb::CompactionRequest compaction;
  compaction.set_revision(3);
  return {
      "r" + range.SerializeAsString(),         "p" + put.SerializeAsString(),
      "d" + delete_range.SerializeAsString(),  "t" + txn.SerializeAsString(),
      "t" + read_only_txn.SerializeAsString(), "c" + compaction.SerializeAsString(),
  };
}

}  // namespace etcd_requests

const Target kEtcdRequests{"etcd_requests", etcd_requests::Run, etcd_requests::Seeds};

}  // namespace synod::fuzz
